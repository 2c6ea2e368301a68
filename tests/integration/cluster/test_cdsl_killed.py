"""Making a file local or global, killed before every single change of the disk."""

from __future__ import annotations

import errno
from functools import partial
from itertools import count, takewhile
from pathlib import Path

import pytest
from support import killed

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration
from openssi.core import files

pytestmark = pytest.mark.integration


def rests(root: Path) -> list[Path]:
    return [path for path in root.rglob("*") if ".openssi-" in path.name or path.name == "cdsl-change"]


def no_exchange(first: Path, second: Path) -> None:
    """Fail as NFS does."""
    raise OSError(errno.EINVAL, "Invalid argument")


def content(path: Path) -> str:
    return (path / "a.conf" if path.is_dir() else path).read_text()


def whole(root: Path, path: Path) -> None:
    """Assert that ``path`` is a link with a copy on each node, or there and no copy is."""
    copies = [root / f"cluster/node{number}" / path.relative_to("/") for number in (1, 2, 12)]
    if cdsl.is_cdsl(root, path):
        assert [content(copy) for copy in copies] == ["mine\n"] * 3
    else:
        assert content(root / path.relative_to("/")) == "mine\n"
        assert not any(copy.exists() for copy in copies)
    assert rests(root) == []


@pytest.mark.parametrize(("name", "atomic"), [("foo.d", True), ("foo.d", False), ("motd", True)])
@pytest.mark.parametrize("back", [False, True])
def test_killed_anywhere_it_is_local_or_global_and_the_next_call_goes_on(
    memory: Path, monkeypatch: pytest.MonkeyPatch, name: str, *, atomic: bool, back: bool
) -> None:
    if not atomic:
        monkeypatch.setattr(files, "exchange_names", no_exchange)
    path = Path("/etc", name)

    def prepared(root: Path) -> Path:
        for number in (1, 2, 12):
            (root / f"cluster/node{number}").mkdir(parents=True)
        place = root / "etc" / name
        (place if name == "foo.d" else place.parent).mkdir(parents=True)
        (place / "a.conf" if name == "foo.d" else place).write_text("mine\n")
        if back:
            cdsl.make_path_local(root, path)
        return root

    def turned(root: Path) -> None:
        if back:
            cdsl.make_path_global(root, path, 2)
        else:
            cdsl.make_path_local(root, path)

    def died(step: int) -> bool:
        root = prepared(memory / str(step))
        if not killed.at(step, root, partial(turned, root)):
            return False
        place = root / "etc" / name
        if atomic:
            assert place.is_symlink() or content(place) == "mine\n", f"step {step}: nothing there"
        with configuration.lock_cluster(root):
            cdsl.recover_cdsl_change(root)
        whole(root, path)
        if cdsl.is_cdsl(root, path) == back:
            turned(root)
        assert cdsl.is_cdsl(root, path) != back
        whole(root, path)
        return True

    assert len(list(takewhile(died, count(1)))) > 10
