"""The ready workflows, as GitHub and GitLab would run them."""

from __future__ import annotations

import copy
import itertools
import re
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path
from typing import Any

from invoke.vendor import yaml

GITHUB = ".github/workflows/ci.yml"
GITLAB = ".gitlab-ci.yml"

# The variables that a forge keeps for each of its environments, by environment and name.
Variables = Mapping[str, Mapping[str, str]]
# The values that ``${{ }}`` can refer to, by dotted name: ``needs.build.outputs.sha256``.
Contexts = Mapping[str, str]


def load(path: Path) -> Any:
    """Return the content of a YAML file."""
    return copy.deepcopy(_parse(path.read_text()))


@cache
def _parse(text: str) -> Any:
    read: Callable[[str], Any] = yaml.safe_load
    return read(text)


def jobs(root: Path, workflow: str) -> dict[str, Any]:
    """Return the jobs of a workflow by name, with what GitLab's extend."""
    content = load(root / workflow)
    if workflow == GITHUB:
        return dict(content["jobs"])
    known = {name: job for name, job in content.items() if isinstance(job, dict)}
    return {name: known.get(job.get("extends"), {}) | job for name, job in known.items() if "script" in job}


def steps(root: Path) -> dict[str, list[str]]:
    """Return the shell of each job by ``FILE JOB``."""
    return {
        f"{workflow} {name}": [step["run"] for step in job_runs(root, workflow, name, {})[0] if "run" in step]
        for workflow in (GITHUB, GITLAB)
        for name in jobs(root, workflow)
    }


def job_runs(
    root: Path, workflow: str, name: str, variables: Variables, contexts: Contexts | None = None
) -> list[list[dict[str, Any]]]:
    """Return the steps of each run of a job, one for each entry of its matrix, in GitHub's form.

    A step has ``run`` (shell) with ``env``, or ``uses`` (an action) with ``with``. GitLab's artifacts become the actions that GitHub
    has for them. ``contexts`` has the outputs of other jobs.
    """
    job = jobs(root, workflow)[name]
    environment = job.get("environment", "")
    own = variables.get(environment["name"] if isinstance(environment, dict) else environment, {})
    if workflow == GITHUB:
        matrix = job.get("strategy", {}).get("matrix", {})
        known = dict(contexts or {}) | {f"{kind}.{key}": own[key] for key in own for kind in ("secrets", "vars")}
        return [
            fill(job["steps"], known | {f"matrix.{key}": value for key, value in entry.items()})
            for entry in _entries(matrix)
        ]
    (matrix,) = job.get("parallel", {}).get("matrix", [{}])
    content = load(root / GITLAB)
    scripts = [*content["default"]["before_script"], *job["script"]]
    own = {"WITHOUT_SECRETS": content["variables"]["WITHOUT_SECRETS"], **own}
    return [
        [
            # A need that is more than a name is written as one without artifacts.
            *(
                {"uses": "download-artifact", "with": {"name": needed}}
                for needed in job.get("needs", [])
                if isinstance(needed, str)
            ),
            *({"run": script, "env": {**own, **entry}} for script in scripts),
            *([{"uses": "upload-artifact", "with": {"name": name}}] if job.get("artifacts") else []),
        ]
        for entry in _entries(matrix)
    ]


def _entries(matrix: Mapping[str, list[str]]) -> list[dict[str, str]]:
    return [dict(zip(matrix, values, strict=True)) for values in itertools.product(*matrix.values())]


def fill(value: Any, contexts: Contexts) -> Any:
    """Return a value of the workflow with its expressions of ``contexts`` evaluated; what is missing there is empty."""
    if isinstance(value, dict):
        return {key: fill(item, contexts) for key, item in value.items()}
    if isinstance(value, list):
        return [fill(item, contexts) for item in value]
    if isinstance(value, str):
        names = r"\$\{\{ ((?:secrets|vars|matrix|needs|steps)\.[\w.]+) \}\}"
        return re.sub(names, lambda found: contexts.get(found[1], ""), value)
    return value
