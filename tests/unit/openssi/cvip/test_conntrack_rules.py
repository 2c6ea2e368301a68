"""When the director loads and removes its nftables table; tests/boot/test_cvip_firewalls.py shows what the rules do."""

import pytest

from openssi.core import run
from openssi.cvip.conntrack_rules import ConntrackRules


@pytest.fixture
def loaded(monkeypatch):
    """The inputs that nft has got; the last one is its ruleset."""
    inputs = []
    monkeypatch.setattr(run, "run", lambda _, input, **__: inputs.append(input))
    monkeypatch.setattr(run, "run_status", lambda *_, **__: (0, inputs[-1], b""))
    return inputs


def test_only_the_director_has_the_table_and_it_is_loaded_once(loaded):
    rules = ConntrackRules("10.0.0.100", pytest.fail)
    for wanted in (False, True, True, False, False):
        rules.keep(wanted=wanted)
    assert [b"notrack" in text for text in loaded] == [True, False]


@pytest.mark.parametrize("ruleset", [b"", b"ip daddr 10.0.0.100 notrack"], ids=["flushed", "saved with another CVIP"])
def test_a_lost_table_is_loaded_again_and_reported(loaded, ruleset):
    said = []
    rules = ConntrackRules("10.0.0.10", said.append)
    rules.keep(wanted=True)
    loaded.append(ruleset)
    rules.keep(wanted=True)
    assert loaded[-1] == loaded[0]
    assert said == ["nftables table ip openssi-cvip: removed by another program, and loaded again"]


def test_a_missing_nft_is_reported_once_and_ends_nothing(monkeypatch):
    def refuse(argv, **_):
        raise run.missing_program(argv[0])

    monkeypatch.setattr(run, "run", refuse)
    said = []
    rules = ConntrackRules("10.0.0.100", said.append)
    for _ in range(2):
        rules.keep(wanted=True)
    assert said == ["nftables table ip openssi-cvip: nft: not found (apt install nftables)"]
