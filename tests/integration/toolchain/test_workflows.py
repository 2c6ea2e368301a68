"""The ready workflows of GitHub and GitLab: valid by the publishers' schemas, and their shell is shell."""

from __future__ import annotations

import io
import os
import re
import shutil
import sys
import tarfile
from hashlib import sha256
from pathlib import Path

import pytest
from support.toolchain.tasks import tasks_by_name
from support.toolchain.workflows import GITHUB, GITLAB, job_runs, jobs, load, steps
from support.tools import needs

from openssi.core import run
from openssi_build.dev.file_runs import select_shard

pytestmark = pytest.mark.integration
RELEASE = ("pull", "build", "rebuild", "sign", "publish")  # the jobs of a tag


@pytest.mark.parametrize(
    "words",
    [
        ["--builtin-schema", "vendor.github-workflows", GITHUB],
        ["--builtin-schema", "vendor.gitlab-ci", "--data-transform", "gitlab-ci", GITLAB],
    ],
)
def test_the_workflows_fit_their_schemas(root: Path, words: list[str]) -> None:
    run.run([sys.executable, "-m", "check_jsonschema", *words], cwd=root)


def test_the_workflow_gives_an_attacker_nothing_to_use(root: Path) -> None:
    argv: list[str | Path] = [
        Path(sys.executable).with_name("zizmor"),
        "--offline",
        "--quiet",
        "--no-config",
        "--persona",
        "auditor",
    ]
    run.run([*argv, GITHUB], cwd=root)


def test_what_can_move_is_named_by_its_hash(root: Path) -> None:
    for workflow in (GITHUB, GITLAB):
        text = (root / workflow).read_text()
        assert set(re.findall(r"debian:[0-9]+\b(?!@sha256:[0-9a-f]{64}\b)\S*", text)) == set()
        assert set(re.findall(r"uses: (?!\S+@[0-9a-f]{40} # v)\S+", text)) == set()


def test_the_signer_shares_its_machine_with_no_other_job(root: Path) -> None:
    tags = {name: job.get("tags", ["privileged"]) for name, job in jobs(root, GITLAB).items()}
    assert [name for name, others in tags.items() if set(others) & set(tags["sign"])] == ["sign"]


def test_a_mirror_that_withholds_a_source_stops_a_job(root: Path) -> None:
    for workflow in (GITHUB, GITLAB):
        updates = re.findall(r"apt-get .*update", (root / workflow).read_text())
        assert set(updates) == {"apt-get -q -o APT::Update::Error-Mode=any update"}


def test_what_is_signed_comes_from_no_cache(root: Path) -> None:
    assert (root / ".ci/release").read_text().count("./inv build-repo --strict --no-cache --unsigned ") == 1
    for job in RELEASE:
        assert not any("cache" in step.get("uses", "") for step in jobs(root, GITHUB)[job]["steps"])
        assert jobs(root, GITLAB)[job]["cache"] == []


def test_no_secret_reaches_the_package_managers(root: Path) -> None:
    text = (root / GITLAB).read_text()  # GitHub hands a secret to one step alone
    assert re.findall(r"^ +- (?!\$WITHOUT_SECRETS ).*apt-get", text, re.MULTILINE) == []
    refused = re.findall(r"refuse ([A-Z].*?)[;\n]", (root / ".ci/release").read_text().replace("\\\n", ""))
    command = load(root / GITLAB)["variables"]["WITHOUT_SECRETS"]
    assert set(command.replace("-u", "").split()) == {"env", *" ".join(refused).split()}
    release = (root / ".ci/release").read_text().replace('"$2"', "site")
    for job in ("pull", "publish"):  # ./inv installs Debian's and Python's packages when a task is first called
        calls = re.findall(r"\./inv ([\w -]*\w)", release.partition(f"\n{job}:2)")[2].partition(";;")[0])
        install = f"./inv --install-only {' '.join(calls)}"
        first, gitlab = (steps(root)[f"{workflow} {job}"][-2] for workflow in (GITHUB, GITLAB))
        assert (first, gitlab) == (install, f"$WITHOUT_SECRETS {install}")
        (found,) = job_runs(root, GITHUB, job, {})
        assert [step.get("env", {}) for step in found if step.get("run") == first] == [{}]


def test_no_builder_may_have_any_of_the_credentials_that_the_manual_names(root: Path) -> None:
    named = set(re.findall(r"`((?:AWS|GOOGLE|AZURE)_[A-Z_]+)`", (root / "docs/publish-targets.md").read_text()))
    secret = {name for name in named if re.search("KEY$|TOKEN|SECRET|CREDENTIALS|ACCOUNT$|CONFIG_FILE", name)}
    assert len(secret) > 12
    for name in secret:
        code, _, err = run.run_status([root / ".ci/release", "build"], env={name: "x"})
        assert (code, err.decode()[: len(name) + 7]) == (1, f"error: {name}")


def test_both_work_by_the_same_commands(root: Path) -> None:
    jobs = steps(root)
    commands = {"test": ".ci/run", "trial": "./inv build-repo --strict --development-key"}
    commands |= {"exhaustive": '.ci/run --exhaustive --shard "$SHARD"'}
    commands |= {"failover": '.ci/run --only failover --shard "$SHARD"'}
    commands |= {job: f".ci/release {job}{' site' if job in ('pull', 'publish') else ''}" for job in RELEASE}
    for job, command in commands.items():
        assert jobs[f"{GITHUB} {job}"][-1] == jobs[f"{GITLAB} {job}"][-1] == command


def test_the_long_tests_run_by_the_schedule_alone(root: Path) -> None:
    assert re.search(r"^  schedule:\n    - cron: ", (root / GITHUB).read_text(), re.MULTILINE)
    github = {name for name, job in jobs(root, GITHUB).items() if job.get("if") == "github.event_name == 'schedule'"}
    rules = [{"if": '$CI_PIPELINE_SOURCE == "schedule"'}]
    gitlab = {name for name, job in jobs(root, GITLAB).items() if job["rules"] == rules}
    assert github == gitlab == {"exhaustive", "failover"}


def test_the_schedule_runs_the_jobs_of_a_tag_too(root: Path) -> None:
    github, gitlab = jobs(root, GITHUB), jobs(root, GITLAB)
    assert github["pull"]["if"].endswith(" || github.event_name == 'schedule'")
    for job in (
        "sign",
        "publish",
    ):  # GitHub skips all that follows a skipped job, unless it has a function of the status
        assert "!cancelled() && " in github[job]["if"]
    rule = {"if": '$CI_PIPELINE_SOURCE == "schedule"', "exists": ["packaging/published.toml"]}
    assert [name for name, job in gitlab.items() if rule in job["rules"]] == list(RELEASE)
    assert {"job": "test", "artifacts": False, "optional": True} in gitlab["sign"]["needs"]


@pytest.mark.parametrize("workflow", [GITHUB, GITLAB])
def test_the_shards_have_each_file_of_failover_once_and_an_hour_for_it(root: Path, workflow: str) -> None:
    names = sorted(path.name for path in root.glob("tests/failover/test_*.py"))
    shards = [select_shard(names, steps[-1]["env"]["SHARD"]) for steps in job_runs(root, workflow, "failover", {})]
    assert sorted(name for shard in shards for name in shard) == names
    job = jobs(root, workflow)["failover"]
    minutes = job.get("timeout-minutes") or int(job["timeout"].removesuffix(" minutes"))
    assert 60 * max(map(len, shards)) + 45 <= minutes <= 360  # 45 fill an empty cache; GitHub allows 360


@pytest.mark.parametrize("workflow", [GITHUB, GITLAB])
def test_the_shards_of_the_variants_have_each_file_once_for_each_debian(root: Path, workflow: str) -> None:
    names = sorted(path.name for path in root.glob("tests/boot/test_*.py"))
    shards = [select_shard(names, steps[-1]["env"]["SHARD"]) for steps in job_runs(root, workflow, "exhaustive", {})]
    assert sorted(name for shard in shards for name in shard) == sorted(2 * names)


@pytest.mark.parametrize("workflow", [GITHUB, GITLAB])
def test_each_job_has_the_secrets_of_its_own_environment_alone(root: Path, workflow: str) -> None:
    variables = {"signing": {"OPENSSI_SIGNING_KEY": "signing"}, "target": {"AWS_SECRET_ACCESS_KEY": "target"}}
    for job in jobs(root, workflow):
        runs = job_runs(root, workflow, job, variables)
        values = {value for steps in runs for step in steps for value in step.get("env", {}).values()}
        expected = {"sign": {"signing"}, "pull": {"target"}, "publish": {"target"}}.get(job, set())
        assert values & {"signing", "target"} == expected, job
        assert len(runs) == {"test": 2, "exhaustive": 6, "failover": 8}.get(job, 1)


@pytest.mark.parametrize("workflow", [GITHUB, GITLAB])
def test_a_job_with_a_secret_takes_nothing_that_a_builder_could_have_replaced(root: Path, workflow: str) -> None:
    outputs = {f"needs.{job}.outputs.sha256": f"left by {job}" for job in RELEASE}
    taken = {"pull": [], "build": ["pull"], "rebuild": ["pull"], "sign": ["build", "rebuild"], "publish": ["sign"]}
    if workflow == GITLAB:
        taken["sign"] = []  # artifacts of a builder would be unpacked over the checkout, and could set variables
    for job, names in taken.items():
        (found,) = job_runs(root, workflow, job, {}, outputs)
        assert [step["with"]["name"] for step in found if "download-artifact" in step.get("uses", "")] == names, job
        if workflow == GITHUB:  # where each job can replace all artifacts
            hashes = {key: value for step in found for key, value in step.get("env", {}).items() if "SHA256" in key}
            assert hashes == {f"{name.upper()}_SHA256": f"left by {name}" for name in names}


def test_their_shell_passes_shellcheck_and_runs_what_is_there(root: Path) -> None:
    needs("shellcheck")
    for job, scripts in steps(root).items():
        script = "\n".join(["#!/bin/sh", "set -eu", *scripts, ""])
        code, out, _ = run.run_status(["shellcheck", "--shell=sh", "-"], input=script.encode())
        assert code == 0, f"{job}: {out.decode()}"
        for program in re.findall(r"(?:^|\s)(\.?\.?/?(?:\.ci/\w+|inv))\b", script):
            assert os.access(root / program, os.X_OK), f"{job}: {program}"
    scripts = [script for job in steps(root).values() for script in job]
    tasks = set(re.findall(r"\./inv ([a-z][a-z-]*)", "\n".join(scripts) + (root / ".ci/release").read_text()))
    assert tasks
    assert tasks <= set(tasks_by_name())


@pytest.mark.parametrize("kind", ["link", "pipe"])
def test_an_archive_of_another_job_unpacks_into_its_own_directory_alone(root: Path, tmp_path: Path, kind: str) -> None:
    (tmp_path / ".ci").mkdir()
    shutil.copy(root / ".ci/release", tmp_path / ".ci")
    (tmp_path / "out/job").mkdir(parents=True)
    with tarfile.open(tmp_path / "out/job/unsigned.tar", "w") as tar:
        entry = tarfile.TarInfo("unsigned" if kind == "link" else "unsigned/pipe")
        entry.type, entry.linkname = (tarfile.SYMTYPE, ".") if kind == "link" else (tarfile.FIFOTYPE, "")
        tar.addfile(entry)
        inside = tarfile.TarInfo("unsigned/venv")
        inside.size = 1
        tar.addfile(inside, io.BytesIO(b"x"))
    code, _, err = run.run_status([tmp_path / ".ci/release", "sign"], env={"OPENSSI_SIGNING_KEY": "x"})
    assert code != 0
    assert b"unsigned.tar: " in err
    assert not (tmp_path / "out/venv").exists()


def test_a_tag_is_built_only_if_the_state_of_the_release_before_is_committed(root: Path, tmp_path: Path) -> None:
    for name in (".ci", "debian", "packaging"):
        (tmp_path / name).mkdir()
    shutil.copy(root / ".ci/release", tmp_path / ".ci")
    (tmp_path / "inv").write_text("#!/bin/sh\n[ -e empty ] || mkdir -p out/repo/snapshots\n")
    (tmp_path / "inv").chmod(0o755)
    changelog, note = tmp_path / "debian/changelog", tmp_path / "packaging/published.toml"

    def pull(*entries: str) -> bytes:
        changelog.write_text("".join(f"openssi {entry}; urgency=medium\n\n  * (x) y\n\n" for entry in entries))
        code, _, err = run.run_status([tmp_path / ".ci/release", "pull", "site"])
        assert code == (1 if b"error: " in err else 0), err
        return err.partition(b"error: ")[2]

    third, second, first = "(3.2.0-1) trixie", "(3.1.0-1) trixie", "(3.0.0-1) trixie"
    (tmp_path / "empty").touch()
    assert pull(third, second, first) == b"", "a site that begins with this release"
    (tmp_path / "empty").unlink()
    assert pull(first) == b""
    lacking = b"packaging/published.toml lacks the release 3.1.0-1 to site: commit"
    assert pull(third, second, first).startswith(lacking)
    state = '\n[[target]]\nname = "{}"\nrelease = "{}"\n'
    for other in (state.format("site", "3.0.0-1"), state.format("other", "3.1.0-1") + state.format("site", "3.0.0-1")):
        note.write_text(other)
        assert pull(third, second, first).startswith(lacking)
        assert pull(third, "(3.1.0-1) UNRELEASED", first) == b""
    for published in ("3.1.0-1", "3.2.0-1"):
        note.write_text(state.format("site", published) + state.format("other", "3.0.0-1"))
        assert pull(third, second, first) == b""


def test_nothing_is_signed_with_a_network(root: Path, tmp_path: Path) -> None:
    for name in (".ci", "bin", "out/job/unsigned"):
        (tmp_path / name).mkdir(parents=True)
    shutil.copy(root / ".ci/release", tmp_path / ".ci")
    with tarfile.open(tmp_path / "out/job/unsigned.tar", "w") as tar:
        tar.add(tmp_path / "out/job/unsigned", "unsigned")
    unshare = tmp_path / "bin/unshare"  # as in a container without the capability
    unshare.write_text("#!/bin/sh\nexit 1\n")
    unshare.chmod(0o755)
    env = {"OPENSSI_SIGNING_KEY": "x", "PATH": f"{unshare.parent}:{os.environ['PATH']}"}
    code, _, err = run.run_status([tmp_path / ".ci/release", "sign"], env=env)
    assert (code, err[:42]) == (1, b"error: it would sign with a network: give ")


@pytest.mark.parametrize(
    ("words", "variable", "files"),
    [
        ("build", "PULL_SHA256", ("repo.tar", "date")),
        ("rebuild", "PULL_SHA256", ("repo.tar", "date")),
        ("sign", "BUILD_SHA256", ("unsigned.tar",)),
        ("publish site", "SIGN_SHA256", ("signed.tar",)),
    ],
)
def test_an_artifact_that_another_job_replaced_is_refused(
    root: Path, tmp_path: Path, words: str, variable: str, files: tuple[str, ...]
) -> None:
    (tmp_path / ".ci").mkdir()
    shutil.copy(root / ".ci/release", tmp_path / ".ci")
    (tmp_path / "out/job").mkdir(parents=True)
    for name in files:
        (tmp_path / "out/job" / name).write_text(f"{name} of a builder")
    listed = "".join(f"{sha256(f'{name} of a builder'.encode()).hexdigest()}  {name}\n" for name in files)
    env = {"OPENSSI_SIGNING_KEY": "x"} if words == "sign" else {}
    env |= {"GITHUB_ACTIONS": "true", variable: sha256(listed.encode()).hexdigest()}
    replaced = f"error: {' '.join(files)}: not as the job '{variable.partition('_')[0].lower()}' left it"
    *_, err = run.run_status([tmp_path / ".ci/release", *words.split()], env=env)
    assert not err.decode().startswith(replaced)  # it fails later: these are not tar files
    (tmp_path / "out/job" / files[-1]).write_text("of another one")
    for known in (env, env | {variable: ""}):
        code, _, err = run.run_status([tmp_path / ".ci/release", *words.split()], env=known)
        assert code == 1
        assert err.decode().startswith(replaced)


@pytest.mark.parametrize(
    ("environment", "words", "message"),
    [
        ({}, "", "usage: .ci/release pull TARGET | build | rebuild | sign | publish TARGET"),
        ({}, "build site", "usage: "),
        ({"CI_COMMIT_TAG": "v0.1"}, "pull site", "error: tag v0.1, but debian/changelog has "),
        ({"OPENSSI_SIGNING_KEY": "x"}, "pull site", "error: OPENSSI_SIGNING_KEY is set in the job 'pull': "),
        ({"OPENSSI_SIGNING_KEY": "x"}, "build", "error: OPENSSI_SIGNING_KEY is set in the job 'build': "),
        ({"OPENSSI_SSH_KEY": "x"}, "rebuild", "error: OPENSSI_SSH_KEY is set in the job 'rebuild': "),
        ({"AWS_SECRET_ACCESS_KEY": "x"}, "sign", "error: AWS_SECRET_ACCESS_KEY is set in the job 'sign': "),
        ({}, "sign", "error: OPENSSI_SIGNING_KEY is empty"),
        ({"OPENSSI_SIGNING_KEY": "x", "GITLAB_CI": "true"}, "sign", "error: OPENSSI_READ_TOKEN is empty"),
        ({"OPENSSI_SIGNING_PASSPHRASE": "x"}, "publish site", "error: OPENSSI_SIGNING_PASSPHRASE is set in the job"),
    ],
)
def test_a_step_of_a_release_refuses_before_it_begins(
    root: Path, environment: dict[str, str], words: str, message: str
) -> None:
    code, _, err = run.run_status([root / ".ci/release", *words.split()], env=environment)
    assert code != 0
    assert err.decode().startswith(message)
    assert err.count(b"\n") == 1


def run_publish(root: Path, tmp_path: Path, inv: str) -> tuple[int, bytes, bytes]:
    """Run the last step of a release, with the shell ``inv`` in place of ./inv."""
    (tmp_path / ".ci").mkdir()
    shutil.copy(root / ".ci/release", tmp_path / ".ci")
    (tmp_path / "inv").write_text(f"#!/bin/sh\n{inv}\n")
    (tmp_path / "inv").chmod(0o755)
    for name in ("packaging", "out/repo", "out/job"):
        (tmp_path / name).mkdir(parents=True)
    run.run(["tar", "-C", tmp_path / "out", "-cf", tmp_path / "out/job/signed.tar", "repo"])
    return run.run_status([tmp_path / ".ci/release", "publish", "site"])


def test_a_pipeline_that_was_overtaken_is_told_to_begin_again(root: Path, tmp_path: Path) -> None:
    code, _, err = run_publish(root, tmp_path, '[ "$1" != publish ]')
    assert (code, err.decode().count("\n")) == (1, 1)
    assert err.decode().endswith("If another pipeline was quicker, run this one again from its first job\n")


def test_the_published_state_is_in_the_log_alone_where_no_other_job_can_write(root: Path, tmp_path: Path) -> None:
    code, out, _ = run_publish(root, tmp_path, "echo state >packaging/published.toml")
    assert (code, out) == (0, b"commit this as packaging/published.toml:\nstate\n")
    for workflow in (GITHUB, GITLAB):
        (found,) = job_runs(root, workflow, "publish", {})
        assert not any("upload-artifact" in step.get("uses", "") for step in found)
