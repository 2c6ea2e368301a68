"""Two clusters boot in turn, on a host whose speed changes."""

from openssi_build.bench.boot_stages import compare_boots


def test_a_host_that_gets_faster_between_two_boots_does_not_decide_the_ratio():
    ours, theirs = (({"power-on to UP": s} for s in series) for series in ([300, 300, 165], [290, 150, 150]))
    (row,) = compare_boots({"ours": lambda: next(ours), "peer": lambda: next(theirs)}, None, 3, lambda _: None)
    assert (row.ours, row.theirs) == (165, 150)
