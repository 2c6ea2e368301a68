"""Random days of a site with two suites: after each step its clients follow and CI can take over, or the step was refused."""

from __future__ import annotations

import json
import random
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.repository.played_site import PlayedSite, RefusedError, TimedClient, timed_clients
from support.tools import exhaustive_except

from openssi_build.project import Project
from openssi_build.repository.snapshots import read_newest_snapshot
from openssi_build.verify.loopback_web import serve_directory

pytestmark = pytest.mark.integration
STABLE, TESTING = "trixie", "trixie-testing"
KEY_STEPS = ("keys rotate", "keys rotate --finish", "keys standby", "keys revoke")
# All that a step of the model may be refused for.
REASONS = (
    r"clients of \S+ trust .* alone.*\(first inv renew, inv publish",
    r"(a|no) rotation is under way",
    r"no older snapshot has other packages",
    r"openssi-archive-keyring .*: clients need it",
    r"expired [0-9.]+ days ago",
)


@pytest.fixture(scope="module")
def clients(project: Project) -> Iterator[list[TimedClient]]:
    with timed_clients(project, ["bookworm", "trixie"]) as machines:
        yield machines


class Days:
    """The steps that a seed chooses; some of them wait for the next publish."""

    def __init__(self, site: PlayedSite, seed: int) -> None:
        self.site, self.random, self.tools = site, random.Random(seed), 0
        self.has_new_keys = False  # that have signed nothing yet

    def choose(self) -> str:
        kind = self.random.choice(("build", "add", "promote", "withdraw", "rollback", "keys", "keys", "keys", "days"))
        if kind == "add":
            self.tools += 1
            package = self.site.packages.deb("tool", f"{self.tools}.0")
            return f"add {package} --suite {self.random.choice((STABLE, TESTING))}"
        if kind == "withdraw":
            rows = [row for row in json.loads(self.site.inv("list --json")) if row["architecture"] != "images"]
            row = self.random.choice(rows)
            return f"withdraw {row['package']}={row['version']} --why wrong"
        if kind == "days":
            self.site.pass_days(self.random.choice((1, 20, 45)))
        return {
            "build": "build-repo",
            "promote": f"promote '*' --from {TESTING} --to {STABLE}",
            "rollback": self.random.choice(("rollback", f"rollback --suite {STABLE}", f"rollback --suite {TESTING}")),
            "keys": self.random.choice(KEY_STEPS),
            "days": "renew",
        }[kind]

    def play(self) -> bool:
        """Take a step; return True if the target has got its result."""
        line = self.choose()
        before = read_newest_snapshot(self.site.root / "out/repo")
        print(line)
        try:
            self.site.inv(line)
            is_signed = read_newest_snapshot(self.site.root / "out/repo") != before
            self.has_new_keys = line in KEY_STEPS or (self.has_new_keys and not is_signed)
        except RefusedError as refusal:
            print(refusal)
            assert any(re.search(reason, str(refusal)) for reason in REASONS), refusal
            assert read_newest_snapshot(self.site.root / "out/repo") == before
            if "expired" not in str(refusal):
                return False
            self.site.inv("renew --expired")
        if line != "renew" and self.random.random() < 1 / 3:
            return False
        self.site.inv("renew publish" if self.has_new_keys else "publish")
        self.has_new_keys = False
        return True


@pytest.mark.parametrize("seed", exhaustive_except(range(1, 8), 1))
def test_no_sequence_of_steps_strands_a_client(
    clients: list[TimedClient], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    site = PlayedSite(tmp_path, monkeypatch)
    days = Days(site, seed)
    with serve_directory(tmp_path) as uri:
        site.inv(
            f"init --uri {uri}/www --to {site.www} --testing --packages tool", "keys make", "build-repo", "publish"
        )
        for client, suite in zip(clients, ("", TESTING) if seed % 2 else (TESTING, ""), strict=True):
            client.subscribe(site, suite)
        for _ in range(10 if seed == 1 else 30):
            if days.play():
                site.inv("verify-repo site --quick", "pull", "verify-repo --quick", root=site.clone())
            for client in clients:
                client.follow(site)
