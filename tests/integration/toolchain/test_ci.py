"""The workflows' jobs that build, sign and publish a tag, run step by step as shell, each in a clean clone."""

from __future__ import annotations

import contextlib
import json
import mmap
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
from support.repository.publishing import object_server, ssh_server, web_server
from support.toolchain import workflows
from support.toolchain.checkout import clone, lend_venv
from support.tools import ROOT, exhaustive_except, needs

from openssi.core import run
from openssi_build.packages import source_package
from openssi_build.repository.snapshots import read_snapshots
from openssi_build.signing import signers

pytestmark = pytest.mark.integration
# By which a job knows its forge, and the tag.
FORGE_VARIABLES = {
    workflows.GITHUB: ("GITHUB_ACTIONS", "GITHUB_REF_NAME"),
    workflows.GITLAB: ("GITLAB_CI", "CI_COMMIT_TAG"),
}


# The environment whose secrets a job may have; the other jobs have none.
ENVIRONMENTS = {"pull": "target", "sign": "signing", "publish": "target"}
# The programs that have the signing key: the shell that gets it from the forge, and the signer.
SIGNERS = {"sh", "release", "unshare", "python3"}
# The variable with the directories of the cache that `build-repo --no-cache` uses all the same.
LENT = "OPENSSI_TEST_LENT"
# The artifacts that GitLab's job for signing downloads, by the number that its API has for their job.
JOBS = {7: "build", 8: "rebuild"}


def find_secrets(content: bytes | mmap.mmap, secrets: Mapping[str, str]) -> list[str]:
    """Return the names of the ``secrets`` that are in ``content``."""
    return [name for name, secret in secrets.items() if content.find(secret.encode()) >= 0]


class Pipeline:
    """The jobs of a workflow on a tag; ``artifacts`` has a directory for each that they hand on, ``outputs`` their outputs.

    The job named by ``compiles`` builds our packages even if the cache has them.
    """

    def __init__(self, workflow: str, origin: Path, base: Mapping[str, str], variables: workflows.Variables) -> None:
        self.workflow = workflow
        self.origin = origin
        self.base = base
        self.variables = variables
        self.top = origin.parent / Path(workflow).stem
        self.artifacts = self.top / "artifacts"
        self.outputs: dict[str, str] = {}
        self.compiles = ""

    def run_jobs(self) -> None:
        """Run the jobs of a tag in their order."""
        for name in ("pull", "build", "rebuild", "sign", "publish"):
            self.run_job(name)

    def run_job(self, name: str) -> None:
        """Run a job; no process of it may have a secret of another environment, and no artifact any secret."""
        (steps,) = workflows.job_runs(self.origin, self.workflow, name, self.variables, self.outputs)
        foreign = self._list_secrets(*(self.variables.keys() - {ENVIRONMENTS.get(name)}))
        found = self._run_steps(self.top / name, steps, foreign)
        if name == "sign":
            assert self._list_holders(self._list_secrets("signing")) == SIGNERS
        for path in filter(Path.is_file, (self.artifacts / name).glob("*")):
            with path.open("rb") as stream, mmap.mmap(stream.fileno(), 0, access=mmap.ACCESS_READ) as content:
                assert find_secrets(content, self._list_secrets(*self.variables)) == [], path
        outputs = workflows.fill(workflows.jobs(self.origin, self.workflow)[name].get("outputs", {}), found)
        self.outputs |= {f"needs.{name}.outputs.{key}": value for key, value in outputs.items()}

    def _list_secrets(self, *environments: str) -> dict[str, str]:
        return {key: value for name in environments for key, value in self.variables[name].items() if value}

    def _run_steps(self, tree: Path, steps: list[dict[str, Any]], foreign: Mapping[str, str]) -> dict[str, str]:
        """Run the steps in a clean clone ``tree``; return their outputs by dotted name."""
        run.run(["git", "clone", "--quiet", self.origin, tree])
        lend_venv(tree)
        cached = [path for path in Path(self.base["XDG_CACHE_HOME"], "openssi").iterdir() if path.is_dir()]
        lent = ":".join(str(path) for path in cached if path.name != "builds" or tree.name != self.compiles)
        found: dict[str, str] = {}
        for step in steps:
            action, words = step.get("uses", ""), step.get("with", {})
            if "upload-artifact" in action:
                shutil.copytree(tree / "out/job", self.artifacts / words["name"])
            elif "download-artifact" in action:
                shutil.copytree(self.artifacts / words["name"], tree / "out/job", dirs_exist_ok=True)
            # The machine's packages are tried on a clean machine: test_newcomer.py.
            elif "run" in step and "apt-get" not in step["run"]:
                output = tree.with_suffix(".output")
                output.write_text("")
                env = {"CI_PROJECT_DIR": str(tree), "GITHUB_OUTPUT": str(output), LENT: lent}
                self._run_shell(step["run"], tree, {**self.base, **env, **step.get("env", {})}, foreign)
                pairs = (line.split("=", 1) for line in output.read_text().splitlines())
                found |= {f"steps.{step.get('id')}.outputs.{key}": value for key, value in pairs}
        shutil.rmtree(tree)
        return found

    def _run_shell(self, script: str, tree: Path, env: Mapping[str, str], foreign: Mapping[str, str]) -> None:
        """Run a step, and look at what the kernel hands to each program of it: that is in /proc/PID/environ, however short it runs."""
        log, trace = self.top / "log", self.top / "trace"
        argv = ["strace", "--follow-forks", "--seccomp-bpf", "--trace=execve,execveat", "--signal=none", "--quiet=all"]
        argv += ["--no-abbrev", "--string-limit=100000", f"--output={trace}"]
        try:
            run.run([*argv, "sh", "-eu", "-c", script], cwd=tree, env=env, log_to=log, timeout=1500)
        except Exception:
            print(log.read_text(errors="replace")[-4000:])
            raise
        # In the trace, a line end is an escape.
        lines = {name: max(secret.splitlines(), key=len) for name, secret in foreign.items()}
        with trace.open("rb") as stream, mmap.mmap(stream.fileno(), 0, access=mmap.ACCESS_READ) as content:
            assert content.find(b"LC_ALL=C.UTF-8") >= 0
            assert find_secrets(content, lines) == []

    def _list_holders(self, secrets: Mapping[str, str]) -> set[str]:
        """Return the programs of the last step that were started with one of ``secrets`` in their environment."""
        lines = {name: max(secret.splitlines(), key=len) for name, secret in secrets.items()}
        calls = (call for call in (self.top / "trace").read_text().splitlines() if find_secrets(call.encode(), lines))
        return {Path(call.split('"')[1]).name for call in calls}


@pytest.fixture(scope="module")
def signing(cache: Path, built_repo: Path) -> tuple[str, bytes]:
    """The secret and the public key that sign the repositories of the tests."""
    needs("gpgv", "ssh", "sshd", "rsync", "git")
    with signers.open_signer(signers.DEVELOPMENT_SIGNING, cache / "trial") as signer:
        return signer.secret_keys().decode(), signer.public_keys()


def make_origin(top: Path, keyring: bytes, tables: str) -> Path:
    """Return the repository of a project whose settings know the targets ``tables`` and the public key."""
    origin = clone(ROOT, top / "origin")
    (origin / "packaging/keyring.gpg").write_bytes(keyring)  # not in the source package, which would be built again
    program, settings, gitlab = (origin / name for name in (".ci/release", "openssi.toml", workflows.GITLAB))
    script = program.read_text()
    assert script.count("./inv publish") == 1
    program.write_text(script.replace("./inv publish", "./inv publish --development-key"))
    # Chroots, procps and kernels take minutes: the empty cache of a run is given what other tests have built from nothing.
    module = origin / "src/openssi_build/cache.py"
    before = "    directory.chmod(0o755)\n    with _lock_directory(directory):\n"
    lend = f'    for lent in os.environ["{LENT}"].split(":"):\n        (directory / Path(lent).name).symlink_to(lent)\n'
    assert module.read_text().count(before) == 1
    module.write_text(module.read_text().replace(before, lend + before))
    # Each workflow publishes to another kind of target.
    gitlab.write_text(gitlab.read_text().replace(" site\n", " objects\n"))
    text = settings.read_text().replace("[signing]\n", '[signing]\nkeyring = "packaging/keyring.gpg"\n')
    settings.write_text(f"{text}\n{tables}")
    author = ["-c", "user.name=Test", "-c", "user.email=test@example.org"]
    for words in (["add", "--all"], [*author, "commit", "--quiet", "--message", "set up"]):
        run.run(["git", *words], cwd=origin)
    return origin


def open_pipeline(
    workflow: str, origin: Path, cache: Path, signing: Mapping[str, str], target: Mapping[str, str]
) -> Pipeline:
    """Return the pipeline of a tag of ``origin``, with the secrets of both environments."""
    version = str(source_package.read_source_version(origin).version).partition("-")[0]
    forge, tag = FORGE_VARIABLES[workflow]
    base = {"HOME": str(origin.parent), "XDG_CACHE_HOME": str(cache.parent), forge: "true", tag: f"v{version}"}
    return Pipeline(workflow, origin, base, {"signing": signing, "target": target})


def check_published(pipeline: Pipeline, uri: str) -> None:
    argv = ["./inv", "verify-repo", "--quick", "--repo", uri]
    assert b"no faults" in run.output(argv, cwd=pipeline.origin, env=pipeline.base, timeout=600)


def check_renewal(pipeline: Pipeline, site: Path, schedule: Mapping[str, str]) -> None:
    """Commit the state that the tag has published to ``site``, and run the jobs again with the variables of the ``schedule``."""
    state = (pipeline.top / "log").read_text().rpartition("commit this as packaging/published.toml:\n")[2]
    (pipeline.origin / "packaging/published.toml").write_text(state)
    author = ["-c", "user.name=Test", "-c", "user.email=test@example.org"]
    for words in (["add", "packaging"], [*author, "commit", "--quiet", "--message", "published"]):
        run.run(["git", *words], cwd=pipeline.origin)
    shutil.rmtree(pipeline.artifacts)
    pipeline.base = {**pipeline.base, **schedule}
    pipeline.run_jobs()
    released, renewed = read_snapshots(site)
    assert (renewed.note, renewed.indexes) == ("signed again", released.indexes)
    assert renewed.valid_until > released.valid_until


@contextlib.contextmanager
def gitlab_api(pipeline: Pipeline) -> Iterator[dict[str, str]]:
    """Serve the artifacts of a pipeline as GitLab's API does; yield the variables by which a job finds them."""
    project = pipeline.top / "api/projects/1"
    for number, job in JOBS.items():
        (project / f"jobs/{number}/artifacts/out").mkdir(parents=True)
        (project / f"jobs/{number}/artifacts/out/job").symlink_to(pipeline.artifacts / job)
    (project / "pipelines/2").mkdir(parents=True)
    (project / "pipelines/2/jobs").write_text(json.dumps([{"id": id_, "name": job} for id_, job in JOBS.items()]))
    with web_server(pipeline.top / "api") as uri:
        yield {"CI_API_V4_URL": uri, "CI_PROJECT_ID": "1", "CI_PIPELINE_ID": "2"}


@pytest.mark.parametrize("workflow", exhaustive_except(FORGE_VARIABLES, workflows.GITHUB))
def test_a_tag_is_built_twice_signed_and_published_by_jobs_that_have_only_their_own_secrets(
    workflow: str, cache: Path, tmp_path: Path, signing: tuple[str, bytes]
) -> None:
    needs("curl", "jq", "strace")
    with (
        ssh_server(tmp_path / "ssh") as ssh,
        web_server(tmp_path / "ssh/site") as uri,
        object_server() as objects,
    ):
        assert ssh.identity and ssh.known_hosts
        tables = f"""
[[publish]]
name = "site"
to = "{ssh.to}"
identity = "out/keys/publish"
known-hosts = "out/keys/known-hosts"

[[publish]]
name = "objects"
to = "{objects.to}"
endpoint = "{objects.endpoint}"
"""
        origin = make_origin(tmp_path, signing[1], tables)
        lend_venv(origin)
        # A forge gives an empty text for a secret that it does not have.
        key = {"OPENSSI_SIGNING_KEY": signing[0], "OPENSSI_SIGNING_PASSPHRASE": ""}
        if workflow == workflows.GITHUB:
            credentials = {"OPENSSI_SSH_KEY": ssh.identity.read_text()}
            credentials["OPENSSI_SSH_KNOWN_HOSTS"] = ssh.known_hosts.read_text()
            pipeline = open_pipeline(workflow, origin, cache, key, credentials)
            pipeline.run_jobs()
            check_published(pipeline, uri)
            check_renewal(pipeline, tmp_path / "ssh/site", {"GITHUB_EVENT_NAME": "schedule", "GITHUB_REF_NAME": "main"})
        else:
            credentials = {"AWS_ACCESS_KEY_ID": "an-id-of-this-test", "AWS_SECRET_ACCESS_KEY": "a-secret-of-this-test"}
            pipeline = open_pipeline(
                workflow, origin, cache, {**key, "OPENSSI_READ_TOKEN": "a-token-of-this-test"}, credentials
            )
            # So that two builds are compared, and not one with itself. Without --exhaustive, test_reproduce.py compares them.
            pipeline.compiles = "rebuild"
            with gitlab_api(pipeline) as variables:
                pipeline.base = {**pipeline.base, **variables}
                pipeline.run_jobs()
            check_published(pipeline, f"{objects.endpoint}/{objects.to.removeprefix('s3://')}")


def test_a_program_that_has_a_foreign_secret_for_a_moment_is_noticed(tmp_path: Path) -> None:
    needs("strace")
    secrets = {"OPENSSI_SIGNING_KEY": "first\nthe second line of the key"}
    (tmp_path / "key").write_text(secrets["OPENSSI_SIGNING_KEY"])
    pipeline = Pipeline(workflows.GITHUB, tmp_path / "origin", {}, {})
    pipeline.top.mkdir()
    pipeline._run_shell("cat key | (true)", tmp_path, {}, secrets)
    with pytest.raises(AssertionError, match="OPENSSI_SIGNING_KEY"):
        pipeline._run_shell("(key=$(cat key) env true) & wait", tmp_path, {}, secrets)
