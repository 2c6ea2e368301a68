"""Where a service writes on the shared root, and who has a file open."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import create_cluster

from openssi.cluster.cdsl import cdsl
from openssi.cluster.state import open_files, service_state
from openssi.cluster.state.open_files import OpenFile
from openssi.core.errors import Error

NFS_ROOT = "1 0 0:1 / / rw - nfs4 10.0.0.254:/ rw\n"


@pytest.fixture
def root(tmp_path):
    create_cluster(machine_tree.bootable(machine_tree.make(tmp_path)))
    write(tmp_path, "run/ssi/nodenum", "2\n")
    write(tmp_path, "run/ssi/role", "node\n")
    return tmp_path


def write(root, name, text=""):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)


def places(root, unit, files=()):
    return [str(path) for path in service_state.find_shared_state(root, unit, files)]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("StateDirectory=a a/b c:link\nLogsDirectory=%p", ["/var/lib/a", "/var/lib/c", "/var/log/one"]),
        ("CacheDirectory=a\nCacheDirectory=\nCacheDirectory=b", ["/var/cache/b"]),
        ("DynamicUser=yes\nStateDirectory=a", ["/var/lib/private/a"]),
        ("StateDirectory=a \\\r\n# no \\\n b /absolute", ["/var/lib/a", "/var/lib/b"]),
        ("StateDirectory=a-%H\n#StateDirectory=b", []),
        ('ReadWritePaths=-/srv/data/ \\\n "/srv/with blank" -/srv/absent', ["/srv/data", "/srv/with blank"]),
        ("ReadWriteDirectories=/ /var /var/log /etc/hosts /run /var/lib/chrony /usr/lib", []),
    ],
)
def test_the_places_that_a_unit_declares(root, settings, expected):
    write(root, "usr/lib/systemd/system/one.service", f"[Unit]\nDescription=it's\n[Service]\n{settings}\n")
    for name in ("srv/data/file", "srv/with blank/file", "var/log/file"):
        write(root, name)
    assert places(root, "one.service") == expected


def test_a_socket_stands_for_its_service_and_an_instance_has_its_template_and_drop_ins(root):
    write(root, "usr/lib/systemd/system/one.socket", "[Socket]\nService=db@main.service\n")
    write(root, "usr/lib/systemd/system/db@.service", "[Service]\nStateDirectory=db/%i\n")
    write(root, "etc/systemd/system/db@main.service.d/own.conf", "[Service]\nLogsDirectory=own\n")
    assert places(root, "one.socket") == ["/var/lib/db/main", "/var/log/own"]


def test_an_open_file_counts_with_its_directory_and_what_is_split_no_longer_does(root):
    for name in ("srv/data/file", "var/log/one.log", "srv/other/file"):
        write(root, name)
    files = [OpenFile(path, 1, 9, "one", "one.service") for path in ("/srv/data/file", "/var/log/one.log")]
    files.append(OpenFile("/srv/other/file", 1, 8, "two", "two.service"))
    assert places(root, "one.service", files) == ["/srv/data", "/var/log/one.log"]
    cdsl.make_path_local(root, Path("/srv/data"))
    assert places(root, "one.service", files) == ["/var/log/one.log"]


def test_a_file_of_each_node_does_not_hide_the_shared_rest_and_links_are_followed(root):
    write(root, "usr/lib/systemd/system/one.service", "[Service]\nStateDirectory=a\nReadWritePaths=/srv/first\n")
    for name in ("var/lib/a/pid", "srv/real/file", "var/lib/misspelt/file"):
        write(root, name)
    cdsl.make_path_local(root, Path("/var/lib/a/pid"))
    (root / "srv/first").symlink_to("/srv/second")
    (root / "srv/second").symlink_to("real")
    assert places(root, "one.service") == ["/srv/real", "/var/lib/a"]
    assert places(root, "misspelt.service") == []


def add_process(root, pid, program, group, cwd, *opened, mounts=NFS_ROOT):
    for name, text in {"comm": f"{program}\n", "cgroup": f"0::{group}\n", "mountinfo": mounts}.items():
        write(root, f"proc/{pid}/{name}", text)
    (root / f"proc/{pid}/cwd").symlink_to(cwd)
    (root / f"proc/{pid}/fd").mkdir()
    for number, path in enumerate(opened):
        (root / f"proc/{pid}/fd/{number}").symlink_to(path)


def test_only_what_a_service_writes_on_the_shared_root_is_listed(root):
    own = NFS_ROOT + "2 1 0:1 / /var/lib/own rw - nfs4 10.0.0.254:/cluster/node2/var/lib/own rw\n"
    own += "3 1 8:1 / /scratch rw - ext4 /dev/sda1 rw\n"
    opened = ("/srv/log", "/var/lib/own/a", "/scratch/a", "/run/a", "socket:[1]", "/srv/b (deleted)", "/cluster/self/a")
    add_process(root, 7, "db", "/system.slice/system-db.slice/db@1.service", "/var/lib/db", *opened, mounts=own)
    add_process(root, 8, "vi", "/user.slice/user-0.slice/session-1.scope", "/var/lib/db", "/srv/log")
    assert open_files.list_open_files(root) == [
        OpenFile(path, 2, 7, "db", "db@1.service") for path in ("/srv/log", "/var/lib/db")
    ]


def test_a_path_in_use_is_refused_with_its_processes_as_plain_text(root):
    add_process(root, 7, "d\x1bb", "/", "/", "/var/lib/db/file")
    add_process(root, 8, "sh", "/", "/cluster/self/var/lib/db")
    add_process(root, 9, "other", "/", "/var/lib/db2")
    with pytest.raises(Error, match=r"^/var/lib/db: in use by d\?b \(7\) on node 2, sh \(8\) on node 2 \(stop\)$"):
        open_files.require_unused(root, [Path("/var/lib/db")], "stop")
    open_files.require_unused(root, [Path("/var/lib/d")], "stop")


def test_only_one_service_on_two_nodes_collides():
    files = [OpenFile("/a", node, 5, "p", unit) for node, unit in ((1, "a"), (3, "a"), (2, "b"))]
    assert service_state.list_collisions([*files, OpenFile("/a", 2, 6, "p", "b")]) == {("a", "/a"): [1, 3]}
