import pytest
from hypothesis import given
from hypothesis import strategies as st

from openssi.cluster.etc import blocks
from openssi.core.errors import Error

HOSTS = "127.0.0.1\tlocalhost\n127.0.1.1\tsun.example.org\tsun\n\n::1 ip6-localhost\n"


def test_a_block_is_put_at_the_end_and_replaced_in_place() -> None:
    text = blocks.put_block("a\n", ["1"], "x")
    assert text == f"a\n{blocks.BEGIN}\n1\n{blocks.END}\n"
    assert blocks.put_block(text + "b\n", ["2"], "x") == f"a\n{blocks.BEGIN}\n2\n{blocks.END}\nb\n"


def test_a_lone_mark_is_an_error_with_its_line() -> None:
    with pytest.raises(Error, match="x: line 2"):
        blocks.remove_block(f"a\n{blocks.END}\n", "x")


_TEXT = st.text(alphabet="ab #\n", max_size=40)


@given(_TEXT, st.lists(st.text(alphabet="xyz", max_size=5)))
def test_taking_the_block_out_gives_the_original_back(original: str, lines: list[str]) -> None:
    assert blocks.restore_text(blocks.put_block(original, lines, "x"), original, "x") == original


@given(_TEXT, _TEXT)
def test_what_others_added_meanwhile_stays(original: str, more: str) -> None:
    current = blocks.put_block(original, ["mine"], "x") + more
    plain = blocks.restore_text(current, original, "x")
    assert plain.endswith(more) and plain.startswith(original)


def test_debians_line_for_the_own_name_is_parked_and_comes_back() -> None:
    parked = blocks.park_hostname(HOSTS, "sun")
    assert "# openssi: 127.0.1.1\tsun.example.org\tsun\n" in parked
    assert blocks.parked_names(parked, "sun") == ["sun.example.org", "sun"]
    assert blocks.parked_names(parked, "earth") == ["earth"]
    assert blocks.unpark_hostname(parked) == HOSTS


def test_a_line_for_another_name_is_left_alone() -> None:
    assert blocks.park_hostname(HOSTS, "earth") == HOSTS


def _resolve(hosts: str) -> dict[str, set[str]]:
    """Return the addresses of each name, as the C library reads them."""
    addresses: dict[str, set[str]] = {}
    for words in (line.partition("#")[0].lower().split() for line in hosts.splitlines()):
        for name in words[1:]:
            addresses.setdefault(name, set()).add(words[0])
    return addresses


@given(
    st.sampled_from(["", " ", "\t"]),
    st.sampled_from(["127.0.0.1", "127.0.1.1", "127.0.0.2", "::1", "0:0:0:0:0:0:0:1"]),
    st.sampled_from(["sun", "SUN", "Sun.example.org sun"]).flatmap(lambda own: st.permutations([own, "localhost"])),
    st.sampled_from(["\n", "\r\n", " # mine\n"]),
)
def test_a_node_s_name_leaves_any_loopback_line_and_localhost_stays(
    indent: str, address: str, names: list[str], end: str
) -> None:
    hosts = f"{indent}{address} {' '.join(names)}{end}10.9.9.9 other\n"
    parked = blocks.park_hostname(hosts, "sun")
    assert _resolve(parked) == {"localhost": {address}, "other": {"10.9.9.9"}}
    assert "sun" in blocks.parked_names(parked, "sun") and "localhost" not in blocks.parked_names(parked, "sun")
    assert blocks.park_hostname(parked, "sun") == parked
    assert blocks.unpark_hostname(parked) == hosts


def test_two_nodes_leave_one_line_and_a_name_added_meanwhile_survives_the_undo() -> None:
    hosts = "127.0.0.1 localhost sun earth db\n127.0.0.1 sun.ads.example\n"
    parked = blocks.park_hostname(blocks.park_hostname(hosts, "sun"), "earth")
    assert set(_resolve(parked)) == {"localhost", "db", "sun.ads.example"}
    assert blocks.parked_names(parked, "earth") == ["earth"]
    assert blocks.unpark_hostname(parked) == hosts
    assert "wiki" in _resolve(blocks.unpark_hostname(parked.replace("localhost db", "localhost db wiki")))


def test_the_full_name_alone_on_debians_line_is_the_node_s() -> None:
    parked = blocks.park_hostname("127.0.1.1 sun.example.org\n", "sun")
    assert (_resolve(parked), blocks.parked_names(parked, "sun")) == ({}, ["sun.example.org", "sun"])
