"""The answers of ssi-create: any text is taken, or refused in one line."""

import dataclasses
import tomllib
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.cluster import machine_tree

from openssi.cluster.provision import answers, first_node_plan
from openssi.cluster.provision.answers import Answers
from openssi.core.errors import Error

NICS = [machine_tree.NIC, machine_tree.OUTER]
_LIKELY = st.sampled_from(
    ["", "eth1", "P", "galaxy", "sun", "10.0.0.1", "10.0.0.9", "10.0.0.254", "10.0.0.100-10.0.0.120", "10.0.0.9-", "-1"]
)
_TEXT = st.none() | _LIKELY | st.text(max_size=20)
_ANSWERS = st.builds(
    Answers,
    st.none() | st.integers(-1, 200),
    _TEXT,
    _TEXT,
    _TEXT,
    _TEXT,
    st.none() | st.booleans(),
    _TEXT,
    _TEXT,
    _TEXT,
)
_GOOD = Answers(1, "eth1", "P", "", "galaxy", root_failover=False)


@pytest.mark.parametrize(("mtu", "recorded"), [(1500, None), (9000, 9000), (1450, 1450)])
def test_the_mtu_of_the_card_is_recorded_unless_it_is_the_usual_one(mtu: int, recorded: int | None) -> None:
    complete = answers.check_answers(_GOOD, [dataclasses.replace(machine_tree.NIC, mtu=mtu)], {})
    assert tomllib.loads(first_node_plan.settings_from_answers(complete).text).get("mtu") == recorded


@given(_ANSWERS)
def test_what_is_taken_fits_the_network(given_answers: Answers) -> None:
    try:
        complete = answers.check_answers(given_answers, NICS, {})
    except Error as problem:
        assert "\n" not in str(problem)
        return
    assert 1 <= complete.number <= 125
    own = first_node_plan.settings_from_answers(complete)
    # what is written can be read again
    assert tomllib.loads(own.text)["service-address"] == complete.service_address
    assert complete.service_address not in (complete.nic.ip, complete.cvip)


@given(st.sampled_from([field.name for field in dataclasses.fields(Answers)]), _LIKELY | st.text(max_size=30))
def test_one_odd_answer_among_good_ones_is_taken_or_named(name: str, text: str) -> None:
    if name in ("node_number", "root_failover"):
        return
    try:
        complete = answers.check_answers(dataclasses.replace(_GOOD, **{name: text}), NICS, {})  # type: ignore[arg-type]
        first_node_plan.settings_from_answers(complete)
    except Error as problem:
        assert "\n" not in str(problem)
        assert "expected" in str(problem) or "taken" in str(problem)


@given(st.binary(max_size=200) | st.text(max_size=100).map(lambda text: f"clustername = '{text}'".encode()))
def test_any_file_of_answers_is_read_or_refused(tmp_path_factory: pytest.TempPathFactory, content: bytes) -> None:
    path = Path(tmp_path_factory.getbasetemp()) / "answers.toml"
    path.write_bytes(content)
    try:
        answers.read_answers(path)
    except Error as problem:
        assert str(path) in str(problem)


def test_the_cvip_is_never_leased_to_a_new_machine() -> None:
    given_cvip = dataclasses.replace(_GOOD, cvip="10.0.0.200")
    assert answers.check_answers(given_cvip, NICS, {}).pool == ("10.0.0.128", "10.0.0.199")
    with pytest.raises(Error, match=r"contains 10\.0\.0\.200, which is taken"):
        answers.check_answers(dataclasses.replace(given_cvip, pool="10.0.0.128-10.0.0.253"), NICS, {})
