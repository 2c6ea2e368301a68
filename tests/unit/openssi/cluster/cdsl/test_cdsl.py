"""Files that differ from node to node."""

from __future__ import annotations

from pathlib import Path

import pytest

from openssi.cluster.cdsl import cdsl
from openssi.core.errors import Error

MOTD = Path("/etc/motd")


@pytest.fixture
def cluster(tmp_path: Path) -> Path:
    for name in ("node1", "node2", "node12", "nodename-is-no-node"):
        (tmp_path / "cluster" / name).mkdir(parents=True)
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/motd").write_text("hello\n")
    (tmp_path / "etc/motd").chmod(0o640)
    return tmp_path


def test_a_local_file_is_a_link_and_every_node_starts_with_a_copy(cluster: Path) -> None:
    assert cdsl.make_path_local(cluster, MOTD) == [1, 2, 12]
    assert (cluster / "etc/motd").readlink() == Path("/cluster/self/etc/motd")
    for number in (1, 2, 12):
        copy = cluster / f"cluster/node{number}/etc/motd"
        assert (copy.read_text(), copy.stat().st_mode & 0o777) == ("hello\n", 0o640)
    assert [path.name for path in (cluster / "etc").iterdir()] == ["motd"]
    assert cdsl.make_path_local(cluster, MOTD) == []


def test_the_copies_stay_if_a_program_replaces_the_link_after_an_interrupted_change(cluster: Path) -> None:
    cdsl.make_path_local(cluster, MOTD)
    (cluster / cdsl.CHANGE).write_text(f"{MOTD}\n")
    (cluster / "etc/.motd.openssi-new").write_text("half")
    (cluster / "etc/motd").unlink()
    (cluster / "etc/motd").write_text("by sed -i\n")
    cdsl.recover_cdsl_change(cluster)
    assert (cluster / "cluster/node2/etc/motd").read_text() == "hello\n"


def test_a_directory_goes_and_comes_back_with_all_that_is_in_it(cluster: Path) -> None:
    directory = cluster / "var/lib/ntp"
    directory.mkdir(parents=True)
    (directory / "drift").write_text("1.5")
    (directory / "link").symlink_to("drift")
    cdsl.make_path_local(cluster, Path("/var/lib/ntp"))
    assert (cluster / "cluster/node12/var/lib/ntp/link").readlink() == Path("drift")
    cdsl.make_path_global(cluster, Path("/var/lib/ntp"), 2)
    assert not directory.is_symlink()
    assert (directory / "link").read_text() == "1.5"
    assert not (cluster / "cluster/node1/var/lib/ntp").exists()


def test_links_that_lead_out_of_a_local_path_lead_to_the_same_file_as_before(cluster: Path) -> None:
    (cluster / "etc/localtime").symlink_to("../usr/share/zoneinfo/Europe/Paris")
    (cluster / "etc/rc2.d").mkdir()
    (cluster / "etc/rc2.d/S01cron").symlink_to("../init.d/cron")
    (cluster / "etc/rc2.d/K01cron").symlink_to("S01cron")
    cdsl.make_path_local(cluster, Path("/etc/localtime"))
    cdsl.make_path_local(cluster, Path("/etc/rc2.d"))
    own = cluster / "cluster/node2/etc"
    assert (own / "localtime").readlink() == Path("/usr/share/zoneinfo/Europe/Paris")
    assert (own / "rc2.d/S01cron").readlink() == Path("/etc/init.d/cron")
    assert (own / "rc2.d/K01cron").readlink() == Path("S01cron")


def test_a_path_that_is_another_by_a_link_is_refused_with_its_name(cluster: Path) -> None:
    (cluster / "var").mkdir()
    (cluster / "run/own").mkdir(parents=True)
    (cluster / "var/run").symlink_to("/run")
    (cluster / "settings").symlink_to("etc")
    with pytest.raises(Error, match=r"^/run/own: /run can't differ"):
        cdsl.make_path_local(cluster, Path("/var/run/own"))
    with pytest.raises(Error, match=r"^/settings/motd: is /etc/motd, by a link \(mklocalfile /etc/motd\)$"):
        cdsl.make_path_local(cluster, Path("/settings/motd"))


def test_a_copy_that_differs_is_not_dropped_unless_forced(cluster: Path) -> None:
    cdsl.make_path_local(cluster, MOTD)
    (cluster / "cluster/node2/etc/motd").write_text("mine\n")
    with pytest.raises(
        Error,
        match=r"^/etc/motd: the copy of node 2 differs from that of node 1 \(--force discards the other copies\)$",
    ):
        cdsl.make_path_global(cluster, MOTD, 1)
    assert (cluster / "etc/motd").is_symlink()
    cdsl.make_path_global(cluster, MOTD, 2, force=True)
    assert (cluster / "etc/motd").read_text() == "mine\n"


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("/etc/absent", "/etc/absent: no such file or directory"),
        ("/usr/share", "/usr/share: /usr can't differ from node to node"),
        ("/cluster/node1", "/cluster/node1: /cluster can't differ"),
        ("etc/motd", "etc/motd: expected an absolute path"),
        ("/", "/: expected an absolute path"),
        ("/etc/../etc/motd", "expected an absolute path"),
    ],
)
def test_what_can_not_be_local_is_refused_and_named(cluster: Path, path: str, message: str) -> None:
    with pytest.raises(Error, match=message):
        cdsl.make_path_local(cluster, Path(path))


def test_a_path_below_a_local_directory_is_refused(cluster: Path) -> None:
    (cluster / "srv/own").mkdir(parents=True)
    cdsl.make_path_local(cluster, Path("/srv/own"))
    with pytest.raises(Error, match="/srv/own/x: /srv/own is already node-specific"):
        cdsl.make_path_local(cluster, Path("/srv/own/x"))


@pytest.mark.parametrize(
    ("path", "reason"),
    [
        ("/etc", "/etc: /etc/motd in it is already node-specific"),
        ("/var/lib", "/var/lib: /var/lib/systemd in it is already node-specific"),
        ("/var/lib/systemd", "/var/lib/systemd: already node-specific"),
        ("/var/tmp", "/var/tmp: already node-specific"),
        ("/var/lib/systemd/x", "/var/lib/systemd/x: /var/lib/systemd is already node-specific"),
    ],
)
def test_a_directory_with_something_local_in_it_is_refused_and_nothing_is_lost(
    cluster: Path, path: str, reason: str
) -> None:
    cdsl.make_path_local(cluster, MOTD)
    (cluster / "cluster/node2/etc/motd").write_text("mine\n")
    (cluster / "var/lib/systemd/x").mkdir(parents=True)
    with pytest.raises(Error, match=f"^{reason}$"):
        cdsl.make_path_local(cluster, Path(path))
    assert (cluster / "cluster/node2/etc/motd").read_text() == "mine\n"


def test_without_nodes_nothing_is_touched(tmp_path: Path) -> None:
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/motd").write_text("hello\n")
    with pytest.raises(Error, match=r"/cluster: no node here \(run ssi-create"):
        cdsl.make_path_local(tmp_path, MOTD)
    assert (tmp_path / "etc/motd").read_text() == "hello\n"
    assert not (tmp_path / "cluster").exists()


def test_a_file_that_is_shared_or_absent_on_the_node_can_not_be_made_global(cluster: Path) -> None:
    with pytest.raises(Error, match="/etc/motd: not node-specific"):
        cdsl.make_path_global(cluster, MOTD, 1)
    cdsl.make_path_local(cluster, MOTD)
    with pytest.raises(Error, match="/etc/motd: node 3 has no copy"):
        cdsl.make_path_global(cluster, MOTD, 3)


def test_an_error_on_the_way_leaves_the_old_file_and_no_rest(cluster: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(path: Path, target: Path) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(Path, "symlink_to", broken)
    with pytest.raises(KeyboardInterrupt):
        cdsl.make_path_local(cluster, MOTD)
    assert (cluster / "etc/motd").read_text() == "hello\n"
    assert [*cluster.rglob("*.openssi-*"), *cluster.rglob("cdsl-change")] == []
    assert not (cluster / "cluster/node1/etc/motd").exists()


def test_the_links_of_a_node_are_found_and_mounted_directories_hold_none(cluster: Path) -> None:
    for path in ("srv/own", "var/lib/systemd"):
        (cluster / path).mkdir(parents=True)
    cdsl.make_path_local(cluster, MOTD)
    cdsl.make_path_local(cluster, Path("/srv/own"))
    (cluster / "cluster/node1/etc/no-link").touch()
    (cluster / "cluster/node1/var/lib/systemd/deep").mkdir(parents=True)
    assert cdsl.list_cdsls(cluster, 1) == [MOTD, Path("/srv/own")]
