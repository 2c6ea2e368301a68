import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import spellings

from openssi.core.errors import Error
from openssi.core.network.addresses import parse_interface, parse_ipv4, parse_mac


def test_macs_are_taken_in_the_forms_people_paste() -> None:
    assert parse_mac("52-54-00-AB-cd-01") == parse_mac(" 52:54:00:ab:CD:01\n") == "52:54:00:ab:cd:01"


@pytest.mark.parametrize(
    "text",
    ["", "52:54:00:00:00", "52:54:00:00:00:0g", "52:54:00:00:00:01\nx", "01:00:5e:00:00:01", "00:00:00:00:00:00"],
)
def test_what_is_no_cards_mac_is_an_error_for_users_and_for_checks(text: str) -> None:
    for kind in (Error, ValueError):
        with pytest.raises(kind, match="MAC"):
            parse_mac(text)


@pytest.mark.parametrize("text", ["", "10.0.0", "10.0.0.256", "::1", "127.0.0.1", "224.0.0.1", "0.0.0.0", "250.0.0.1"])
def test_an_address_that_no_machine_can_have_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="address"):
        parse_ipv4(text)


@pytest.mark.parametrize("text", ["", "eth 1", "eth1\n", "eth/1", "sixteen-letters-"])
def test_a_name_that_no_interface_has_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="interface"):
        parse_interface(text)
    assert parse_interface("enp0s16") == "enp0s16"


@given(spellings.MACS, st.data())
def test_every_usual_spelling_is_the_same_mac(mac: str, data: st.DataObject) -> None:
    assert parse_mac(data.draw(spellings.spell_mac(mac))) == mac


@pytest.mark.parametrize("text", ["52:54:00:00:00:1", "02:52:54:00:00:00:01", "5254.0000.001", "52540000001"])
def test_a_digit_too_few_or_a_pair_too_many_is_not_guessed(text: str) -> None:
    with pytest.raises(ValueError, match="expected six hex pairs"):
        parse_mac(text)
