"""What a later release has stored is refused in one line with the remedy: it is never called damaged, and never replaced."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest
from support.releases.earlier_sites import EarlierSite, hash_files
from support.tools import needs

from openssi_build.publish.publisher import STATE
from openssi_build.repository.freshness import FILE

pytestmark = pytest.mark.integration
RECORD = "snapshots/1/snapshot.json"
OF_REPOSITORY = ("snapshots", "build-repo", "add {deb}", "rollback 1", "publish --to site", "pull --from site")
# The tasks that read each file.
READERS = {
    "openssi.toml": ("snapshots",),
    str(FILE): ("build-repo", "publish --to site", "pull --from site", "verify-repo --quick"),
    f"out/repo/{RECORD}": (*OF_REPOSITORY, "verify-repo --quick"),
    f"www/{RECORD}": ("pull --from site", "verify-repo --quick {www}"),
    f"www/{STATE}": ("publish --to site", "pull --from site", "verify-repo --quick {www}"),
    "www/snapshots.json": ("verify-repo --quick {www}",),
}


@pytest.fixture(scope="module")
def published(tmp_path_factory: pytest.TempPathFactory) -> EarlierSite:
    """A site of this release."""
    needs("gpg", "gpgv")
    site = EarlierSite(tmp_path_factory.mktemp("s"))
    settings = 'format = 2\n[repository]\npackages = ["tool"]\nuri = "http://127.0.0.1/openssi"\n'
    (site.root / "openssi.toml").write_text(f'{settings}[[publish]]\nname = "site"\nto = "./www"\n')
    site.inv("keys make")
    site.inv("build-repo", version="1.0")
    site.inv("publish --to site")
    return site


def raise_format(path: Path) -> None:
    """Give a file of format 2 the next one, and a key that this release does not know."""
    text = path.read_text()
    if path.suffix == ".toml":
        assert "format = 2\n" in text
        path.write_text(text.replace("format = 2\n", "format = 3\nnovel = true\n"))
    else:
        assert json.loads(text)["format"] == 2
        path.write_text('{"format": 3, "novel": true}')


@pytest.mark.parametrize("name", READERS)
def test_a_newer_format_is_refused_in_one_line(
    published: EarlierSite, tmp_path_factory: pytest.TempPathFactory, name: str
) -> None:
    site = published.copy(tmp_path_factory.mktemp("s"))
    raise_format(site.root / name)
    refusal = (
        r": has format 3, and openssi \S+ reads formats up to 2 \(upgrade this toolchain to the release that wrote it\)"
    )
    before = hash_files(site.www), hash_files(site.repo)
    for number, line in enumerate(READERS[name]):
        if line.startswith("pull") and name.startswith("www/"):
            assert hash_files(site.repo) == before[1]
            shutil.rmtree(site.repo)
        printed = site.inv(line.format(www=site.www, deb=site.maker.deb("tool")), version=f"2.{number}", status=1)
        assert re.fullmatch(rf"error: .*{re.escape(Path(name).name)}{refusal}", printed.splitlines()[-1]), line
        assert not re.search("damaged|hash|fault", printed), line
    assert hash_files(site.www) == before[0]
    assert name.startswith("www/") or hash_files(site.repo) == before[1]
