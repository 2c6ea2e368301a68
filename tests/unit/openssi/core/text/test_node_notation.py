import pytest
from hypothesis import given
from hypothesis import strategies as st

from openssi.core.errors import Error
from openssi.core.text.node_notation import expand_node_numbers

_RANGES = st.tuples(st.integers(1, 125), st.integers(0, 4), st.sampled_from(["{}", "[{}]", "node[{}]", "Node[{}]"]))


@given(st.lists(_RANGES, min_size=1, max_size=4), st.sampled_from([",", ":", ", ", " "]), st.integers(1, 125))
def test_every_spelling_is_the_same_set(ranges: list[tuple[int, int, str]], sign: str, without: int) -> None:
    text = sign.join(form.format(f"{first}-{first + more}" if more else first) for first, more, form in ranges)
    numbers = {number for first, more, _ in ranges for number in range(first, first + more + 1)}
    assert set(expand_node_numbers(text)) == numbers
    assert set(expand_node_numbers(f"{text}!node{without}")) == numbers - {without}


@pytest.mark.parametrize("text", ["5-2", "2,,3", "2-", "node[2", "@up", "1-99999999999", "2;3"])
def test_what_is_no_set_is_an_error(text: str) -> None:
    with pytest.raises(Error, match="nodes '"):
        expand_node_numbers(text)
