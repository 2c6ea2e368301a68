"""What ssi-status --check says about LTSP's own files on a cluster; real images are read by an integration test."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster.clusters import make_cluster

from openssi.cluster.checks import health
from openssi.cluster.config import configuration
from openssi.initrd.formats import cpio

_LTSP_NFS = "/srv/ltsp\t*(ro,async,crossmnt,no_subtree_check,no_root_squash,insecure)\n"


def _check(root: Path, contents: dict[str, str | bytes]) -> list[str]:
    make_cluster(root)
    (root / "srv/ltsp").mkdir(parents=True)
    for name, content in contents.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content.encode() if isinstance(content, str) else content)
    return [problem.text for problem in health._CHECKS["ltsp"](configuration.load_cluster(root))]


def _pack(accounts: bytes) -> bytes:
    return cpio.pack_cpio([cpio.file_entry("etc/ltsp/passwd", accounts)], 0)


@pytest.mark.parametrize(
    ("name", "content", "warning"),
    [
        ("etc/exports.d/ltsp-nfs.exports", _LTSP_NFS, "/srv/ltsp in /etc/exports.d/ltsp-nfs.exports opens the root"),
        ("etc/exports", "/ \\\n *(ro)\n", "/ in /etc/exports exports the cluster's keys"),
        ("cluster/etc/exports", '"/cluster" pc(ro,subtree_check)', '"/cluster" in /cluster/etc/exports exports the'),
        ("srv/tftp/ltsp/ltsp.img", _pack(b"alice:x:1000"), "/srv/tftp/ltsp/ltsp.img lists the cluster's accounts"),
    ],
    ids=["ltsp nfs", "root", "cluster", "ltsp initrd"],
)
def test_what_offers_keys_or_accounts_is_reported(
    tmp_path: Path, name: str, content: str | bytes, warning: str
) -> None:
    (text,) = _check(tmp_path, {name: content})
    assert text.startswith(warning)


def test_the_exports_to_nodes_and_harmless_files_are_not(tmp_path: Path) -> None:
    exports = f"# {_LTSP_NFS}/home *(rw)\n/srv/ltsp *(ro,subtree_check)\n"
    assert _check(tmp_path, {"etc/exports": exports, "srv/tftp/ltsp/ltsp.img": _pack(b"")}) == []


def test_an_image_that_cannot_be_read_is_reported_wherever_ltsp_keeps_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("openssi.core.run.find_program", lambda _: None)
    contents: dict[str, str | bytes] = {
        "etc/ltsp/ltsp.conf": '[server]\nBASE_DIR="/opt/ltsp"\n',
        "opt/ltsp/images/a.img": "",
    }
    assert _check(tmp_path, contents) == ["/opt/ltsp/images/a.img may have the cluster's keys: not checked"]
