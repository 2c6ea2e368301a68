"""A module that has moved is importable by its old name, in every spelling; test_releases.py looks up each recorded name."""

from __future__ import annotations

import sys

import pytest
from support.tools import ROOT

from openssi.core import run


def printed_by(program):
    return run.output([sys.executable, "-B", "-c", program], env={"PYTHONPATH": str(ROOT / "src")}).decode().strip()


@pytest.mark.parametrize(
    "statement",
    [
        "import openssi.cluster.power_control as old",
        "from openssi.cluster import power_control as old",
        "import openssi.cluster.power_control; old = openssi.cluster.power_control",
    ],
)
def test_an_old_name_gives_the_same_module_as_the_new_one(statement):
    program = f"{statement}\nfrom openssi.cluster.ha import bmc\nprint(old is bmc, bmc.__spec__.name)"
    assert printed_by(program) == "True openssi.cluster.ha.bmc"


@pytest.mark.parametrize(
    "statement",
    [
        "from openssi.cluster.membership import Member",
        "from openssi.cluster.membership import *",
        "from openssi.cluster import membership; Member = membership.Member",
    ],
)
def test_a_package_gives_the_names_of_the_module_that_had_its_name(statement):
    assert printed_by(f"{statement}\nprint(Member.__module__)") == "openssi.cluster.membership.serf"


def test_a_module_of_such_a_package_does_not_load_the_former_one():
    program = "import sys\nfrom openssi.cluster.cdsl import directory_events\nprint('openssi.cluster.cdsl.cdsl' in sys.modules)"
    assert printed_by(program) == "False"


def test_a_name_that_never_was_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        __import__("openssi.cluster.nothing")
