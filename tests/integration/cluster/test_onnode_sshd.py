"""onnode with a real sshd: two nodes on one root, in network namespaces; user may be whom, and what users may read."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.cluster.package_chroot import ANSWERS, PackageChroot
from support.tools import ROOT

pytestmark = pytest.mark.integration

SECRETS = ("cluster/etc/serf-key", "etc/ssh/ssh_host_ed25519_key", "etc/ssh/ssh_host_rsa_key")


@pytest.fixture(scope="module")
def machine(root: Path, cache: Path, built_repo: Path) -> Iterator[PackageChroot]:
    """The first node of a cluster of two."""
    with package_chroot.machine(root, cache, built_repo) as debian:
        debian.answer(ANSWERS)
        code, output = debian.apt("install", *debian.debs)
        assert code == 0, output
        # stand-ins, so that there is something to serve
        for name in ("vmlinuz", "openssi-initrd.img"):
            (debian.tree / f"boot/{name}-6.12.1-amd64").write_text(name)
        argv = ["ssi-addnode", "--node-number", "2", "--mac", "52:54:00:00:00:02", "--ip", "10.0.0.2", "--yes"]
        debian.session.run(argv, timeout=600)
        yield debian


@pytest.fixture(scope="module")
def results(machine: PackageChroot) -> dict[str, tuple[int, str]]:
    """The exit status and output of each check of the script."""
    for name in ("two_nodes.sh", "exec_functions.py"):
        machine.session.copy_in(ROOT / "tests/support/programs" / name, f"/{name}")
    code, out, err = machine.session.status(["sh", "/two_nodes.sh"], timeout=800)
    log = machine.tree / "tmp/sshd.log"
    assert code == 0, (out + err).decode() + (log.read_text() if log.exists() else "")
    answers = {}
    for name, status, text in re.findall(r"(?m)^([\w.-]+)=(\d+):(.*)$", out.decode()):
        answers[name] = (int(status), text)
    return answers


@pytest.mark.parametrize("user", ["root", "alice"])
def test_a_call_keeps_what_the_caller_has(results: dict[str, tuple[int, str]], user: str) -> None:
    assert results["namespace"] == (0, "1")
    assert results[user] == (0, user)
    assert results[f"{user}_directory"] == (0, "/var/tmp")
    assert results[f"{user}_environment"] == (0, "two/lines 'quoted' $x;/of/mine;C.UTF-8;120000/")
    assert results[f"{user}_input"] == (0, "through and out")
    assert results[f"{user}_status"] == (7, "")
    assert results[f"{user}_terminal"] == (0, "vt100")
    assert results[f"{user}_signal"] == (42, "got it")


@pytest.mark.parametrize("user", ["root", "alice"])
def test_the_environment_is_in_no_command_line_of_either_node(results: dict[str, tuple[int, str]], user: str) -> None:
    assert results[f"{user}_secret"] == (0, "words-of-it between-us")
    # onnode and ssh here, a shell there and the command
    assert int(results[f"{user}_words_seen"][1]) >= 4
    assert results[f"{user}_secret_seen"] == (1, "0")


def test_a_signal_reaches_the_caller_s_processes_alone(results: dict[str, tuple[int, str]]) -> None:
    assert results["signal_past_decoys"] == (42, "got it")
    assert results["decoy_of_bob_lives"] == (0, "")


def test_a_user_is_himself_without_onnode_too(results: dict[str, tuple[int, str]]) -> None:
    assert results["bare_root"] == results["bare_again"] == (0, "root")
    assert results["bare_alice"] == (0, "alice")


@pytest.mark.parametrize("user", ["alice_as_bob", "alice_as_root", "root_as_bob", "outside", "outside_alice"])
def test_nobody_is_another_and_nobody_is_known_from_outside(results: dict[str, tuple[int, str]], user: str) -> None:
    status, text = results[user]
    assert status == 255
    assert "Permission denied (" in text


def test_users_read_no_secret_and_no_foreign_connection(results: dict[str, tuple[int, str]]) -> None:
    for path in SECRETS:
        assert results[f"reads_{Path(path).name}"] == (1, "")
    assert results["alice_keysign"][0] != 0
    assert results["steals_connection"][0] != 0


def test_users_write_nowhere_beside_the_state_of_the_node(results: dict[str, tuple[int, str]]) -> None:
    # whoever can write there can fill /run, and then no member is recorded
    assert results["fills_run"][1] == ""  # its status tells of the directory that is root's alone
    assert results["bob"] == (0, "bob")


def test_packages_are_installed_on_the_init_node_wherever_apt_is_called(results: dict[str, tuple[int, str]]) -> None:
    # Debian's dpkg itself, past our link: refused before anything is changed
    assert results["dpkg_refused"][0] != 0
    assert results["nothing_ran"] == (1, "")
    assert results["dpkg_question"] == (1, "")
    assert results["dpkg"][0] == 0
    assert results["ran_on"] == (0, "init")
    assert results["apt"][0] == 0
    assert results["ran_again_on"] == (0, "init")


def test_make_spreads_over_the_nodes_and_makes_the_same(results: dict[str, tuple[int, str]]) -> None:
    assert results["make_bash"][0] == 0
    assert results["make_bash-ll"] == results["make_bash"]
    assert results["nodes_bash"][1].split() == ["6", "3"]
    assert results["nodes_bash-ll"][1].split()[1::2] == ["2", "3"]
    # directory, a variable, umask, open files, nice
    assert results["kept_bash"] == results["kept_bash-ll"]
    assert results["kept_bash"][1].startswith("/srv/work mine 0027 500 ")


def test_a_program_from_another_node_is_put_where_it_yields_to_those_of_this_node(
    results: dict[str, tuple[int, str]],
) -> None:
    assert int(results["guest"][1]) >= int(results["nodes_bash-ll"][1].split()[0])


def test_every_function_that_executes_a_file_is_levelled_but_no_static_or_setuid_program(
    results: dict[str, tuple[int, str]],
) -> None:
    status, text = results["exec_functions"]
    names = ("execve", "execv", "execvp", "execvpe", "execl", "execlp", "execle", "fexecve", "execveat")
    expected = [f"{name} 2:1:a b,it's" for name in (*names, "posix_spawn", "posix_spawnp")]
    assert (status, text) == (0, " ".join([*expected, "static 3", "plain 2", "setuid 3"]))


def test_programs_do_the_same_with_the_library_of_load_levelling(machine: PackageChroot) -> None:
    machine.session.copy_in(ROOT / "tests/support/programs/same_output.py", "/same_output.py")
    number, *differences = machine.session.output(["python3", "/same_output.py"], timeout=600).decode().splitlines()
    assert int(number) > 500
    assert differences == []


def test_the_library_is_there_as_long_as_programs_load_it(machine: PackageChroot) -> None:
    preload = machine.tree / "etc/ld.so.preload"
    own = "/usr/lib/openssi/loadlevel/beside-libasan.so"
    assert preload.read_text() == f"{own}\n"
    foreign = "# a comment\nlibdl.so.2"
    preload.write_text(f"{foreign}\n{own}")
    [package] = [path for path in machine.debs if "loadlevel" in path]
    for words in (["remove", "openssi-loadlevel"], ["install", package], ["install", "--reinstall", package]):
        code, output = machine.apt(*words)
        assert code == 0, output
        assert "cannot be preloaded" not in output
        assert preload.read_text() == (f"{foreign}\n" if words[0] == "remove" else f"{foreign}\n{own}\n")
    preload.write_text(f"{own}\n")
    code, output = machine.apt("purge", "openssi-loadlevel")
    assert code == 0, output
    assert "cannot be preloaded" not in output
    assert not preload.exists()


def test_no_secret_is_served(machine: PackageChroot) -> None:
    tree = machine.tree
    secrets = [(tree / path).read_bytes().strip() for path in SECRETS]
    served = [path for path in (tree / "tftpboot").rglob("*") if path.is_file()]
    assert served
    for path in served:
        content = path.read_bytes()
        assert not any(secret in content for secret in secrets), path
        assert path.resolve().is_relative_to((tree / "tftpboot").resolve()), path


def test_services_listen_on_the_interconnect_only(machine: PackageChroot) -> None:
    dnsmasq = (machine.tree / "cluster/etc/dnsmasq.conf").read_text()
    assert "bind-dynamic" in dnsmasq
    assert "interface=eth1" in dnsmasq
    exports = (machine.tree / "etc/exports.d/openssi.exports").read_text()
    assert "*(" not in exports
    assert "10.0.0.2(rw," in exports
    # NFS, time and membership are bound to addresses of the interconnect
    assert _listens(machine) == "10.0.0.254"
    assert "bindaddress 10.0.0.254" in (machine.tree / "cluster/node3/etc/chrony/conf.d/openssi.conf").read_text()
    assert '"bind": "$address:7946"' in (machine.tree / "usr/lib/openssi/membership").read_text()


def _listens(machine: PackageChroot) -> str:
    return machine.session.output(["nfsconf", "--get", "nfsd", "host"]).decode().strip()
