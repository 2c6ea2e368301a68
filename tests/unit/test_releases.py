"""What the named releases offered is still there with its meaning, and changed packages have a higher version."""

from __future__ import annotations

import argparse

import pytest
from debian.debian_support import Version
from support.releases.named_releases import RECORDS, describe_sources, read_named_releases
from support.releases.offered_commands import Sections, describe_parser
from support.releases.offered_python import takes_same_calls
from support.releases.offers import KINDS, find_broken_offers, format_offers, list_offers, parse_offers
from support.tools import ROOT

RELEASES = read_named_releases()
# Differences in the list that are none to a script, each with the reason.
HARMLESS = {
    "task qualify: --name": "without it, the kernel of the first [[initrd]]: trixie-amd64 unless that names another",
    "task qualify: -v": "it is --version before a version, else --verbose: see test_tasks.py",
    "command mkinitrd: --compress": "without it, that of mkinitrd's settings: zstd unless they name another",
    "command onall: -x": "it is --exclude before a set of nodes, else --others: see test_many_nodes.py",
}


@pytest.fixture(scope="module")
def offers() -> Sections:
    """What this tree offers; Python's names are looked up one by one."""
    return list_offers(ROOT, set(KINDS) - {"python"})


def test_nothing_that_a_release_offered_is_gone_or_has_another_meaning(offers: Sections) -> None:
    faults = {
        name: f"{release}: {name}: {fault}"
        for release in RELEASES
        for name, fault in find_broken_offers(parse_offers((RECORDS / f"{release}.txt").read_text()), offers)
    }
    if lines := [line for name, line in faults.items() if name not in HARMLESS]:
        pytest.fail(
            "\n".join(["restore these (RELEASING.md); a task's new parameter goes last:", *lines]), pytrace=False
        )
    assert HARMLESS.keys() <= faults.keys()


def test_a_source_package_that_has_changed_since_a_release_has_a_higher_version() -> None:
    """It compares recorded hashes, so a shallow clone is checked as a whole one is."""
    now, newest = describe_sources(ROOT), [*RELEASES.values()][-1]
    for source in now.keys() & newest.sources.keys():
        (version, files), (old_version, old_files) = now[source], newest.sources[source]
        where = "debian/changelog" if source == "openssi" else f"packaging/derived/{source}/recipe.toml"
        remedy = f"{source} differs from release {newest.name}, which is {old_version}: raise {where} (RELEASING.md)"
        assert Version(version) > Version(old_version) or (version, files) == (old_version, old_files), remedy


@pytest.mark.parametrize(
    ("before", "now", "broken"),
    [
        ("[task a]\n--b\tswitch", "[task c]\n--b\tswitch", ["task a"]),
        ("[task a]\n--b\tswitch", "[task a]\n--b\tvalue", ["task a: --b"]),
        ("[task a]\n--b\tvalue = 3", "[task a]\n--b\tvalue = 4", ["task a: --b"]),
        ("[task a]\n--b\tvalue", "[task a]\n--b\tvalue\nrequired\t--b", ["task a: required"]),
        ("[task a]\n--b\tvalue\nrequired\t--b", "[task a]\n--b\tvalues\n--c\tswitch", []),
        ("[task a]\n--b\tvalue\nword 1\t--b", "[task a]\n--b\tvalue\n--c\tvalue\nword 1\t--c", ["task a: word 1"]),
        ("[task a]\n--b\tswitch\n-b\t--b", "[task a]\n--b\tswitch\n--bb\tswitch\n-b\t--bb", ["task a: -b"]),
        ("[command a]\n--b\tswitch\n-b\t--b", "[command a]\n--c\tswitch\n--b\t--c\n-b\t--c", []),
        ("[command a]\n--b choice x\n--b choice y", "[command a]\n--b choice x", ["command a: --b choice y"]),
        ("[json task a]\nkey", "[json task a]\nother", ["json task a: key"]),
        ("[settings a]\nt\ttable", "[settings a]\nt\ttable\nt.k\tint\nt.required\tt.k", ["settings a: t.required"]),
        ("[settings a]\nk\tint", "[settings a]\nk\tint\nt\ttable\nt.k\tint\nt.required\tt.k", []),
        ("[python openssi.nothing]", "", ["python openssi.nothing"]),
        (
            "[python openssi.core.run]\nnothing\nError",
            "",
            ["python openssi.core.run: nothing"],
        ),  # Error is imported there
        ("[python openssi.core.run]\nfind_program\t(name)", "", ["python openssi.core.run: find_program"]),
    ],
)
def test_a_broken_offer_is_found(before: str, now: str, broken: list[str]) -> None:
    assert [name for name, _ in find_broken_offers(parse_offers(before), parse_offers(now))] == broken


@pytest.mark.parametrize(
    ("now", "fits"),
    [
        ("(a, b=1, d=0, *, c=..., e=None)", True),
        ("(a=0, b=1, c=2)", True),
        ("(a, d=0, b=1, *, c=...)", False),
        ("(a, b=2, *, c=...)", False),
        ("(a, *, b=1, c=...)", False),
        ("(a, b=1, *, c)", False),
        ("(a, b=1, *, c=..., d)", False),
        ("(a, b=1)", False),
        ("", False),
    ],
)
def test_parameters_may_only_be_added(now: str, fits: bool) -> None:
    assert takes_same_calls("(a, b=1, *, c=...)", now) == fits


def test_a_parser_is_recorded_with_its_order_and_defaults() -> None:
    parser = argparse.ArgumentParser(add_help=False)
    parser.add_argument("-t", "--timeout", default=5)
    parser.add_argument("action", choices=["on"])
    parser.add_argument("node", nargs="?")
    text = (
        "[a]\n--timeout\tvalue = 5\n-t\t--timeout\nword 1\tvalue\nword 1 choice on\nword 2\tvalue?\nrequired\tword1\n"
    )
    assert format_offers({"a": dict(describe_parser(parser))}) == text
    assert format_offers(parse_offers(text)) == text
