"""ssi-desktop terminals: check everything, build the image unless it is there, then write the settings and start the servers."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable
from pathlib import Path

from openssi.cluster.checks import health
from openssi.cluster.config import configuration
from openssi.cluster.config.interfaces import Interface
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.desktop import certificate
from openssi.desktop.terminals import boot_server, image, network
from openssi.desktop.terminals.settings import (
    FILE,
    TerminalSettings,
    is_plain_word,
    read_keyboard,
    read_terminal_settings,
)
from openssi.netboot import dhcp
from openssi.netboot.network import HTTP_PORT

Say = Callable[[str], None]
_LOCK = f"{image.STATE}/lock"
_PORTS = {"udp 67": ("dnsmasq",), "udp 69": ("dnsmasq",), f"tcp {HTTP_PORT}": ("busybox", "httpd")}
_START_S = 300.0  # a safety net: the servers listen within a second
_AGAIN = "run ssi-desktop terminals again"


def serve_terminals(
    root: Path,
    interface: str,
    *,
    proxy_dhcp: bool = False,
    lease_range: str | None = None,
    rebuild: bool = False,
    dry_run: bool = False,
    say: Say = print,
) -> None:
    """Let the machines at ``interface`` of this node, the init node, boot as terminals; ``lease_range`` is FIRST-LAST.

    Raises Error before anything is changed if that cannot work. Until a new image is complete, the last one is served.
    """
    cluster = configuration.load_cluster(root)
    if (cvip := cluster.settings.cvip) is None:
        raise Error(
            f"/{configuration.SETTINGS}: no cvip: terminals connect to the cluster's virtual address",
            hint="see README.CVIP",
        )
    fingerprint = certificate.read_fingerprint(root)
    if proxy_dhcp and lease_range is not None:
        raise Error("--range: with --proxy-dhcp the other server leases the addresses", hint="leave one of them out")
    card = network.choose_card(cluster, interface)
    pool: tuple[str, ...] = () if lease_range is None else network.parse_pool(lease_range, card, cvip)
    _check_lock(root)
    if builds := rebuild or image.find_image(root) is None:
        image.check_build(root)
    _check_ports(card, serving=(root / FILE).exists())
    network.check_dhcp_servers(cluster, card, proxy=proxy_dhcp, say=say)
    if not proxy_dhcp and not pool:
        pool = _choose_pool(root, card, cvip)
    where = f"{card.name} ({card.network}), {_describe_dhcp(pool)}"
    if dry_run:
        say(f"would {'build' if builds else 'keep'} the terminals' image in /{image.IMAGES}")
        say(f"would serve terminals on {where}")
        return
    with files.lock_file(root / _LOCK, timeout=0):
        name = _provide_image(root, rebuild, say)
        title = cluster.name if is_plain_word(cluster.name) else ""
        settings = TerminalSettings(str(card.network), name, cvip, fingerprint, pool, title, read_keyboard(root))
        files.write_if_changed(root / FILE, settings.text)
        if _order_units(root, "restart"):
            _wait_for_servers(card)
        image.remove_other_images(root, name)
    say(f"terminals boot from {where}")


def _check_lock(root: Path) -> None:
    """Raise Error while another call is at work."""
    if (root / _LOCK).exists():
        with files.lock_file(root / _LOCK, timeout=0):
            pass


def _choose_pool(root: Path, card: Interface, cvip: str) -> tuple[str, ...]:
    """Return the range in use; a new one if that is of another network, has the CVIP now, or is in a faulty file."""
    with contextlib.suppress(Error):
        if (before := read_terminal_settings(root)) and before.pool:
            return network.parse_pool("-".join(before.pool), card, cvip)
    return network.choose_pool(card, cvip, {lease.ip for lease in dhcp.read_leases(root / boot_server.LEASES)})


def _describe_dhcp(pool: tuple[str, ...]) -> str:
    return f"DHCP range {'-'.join(pool)}" if pool else "proxy DHCP"


def _list_listeners(card: Interface) -> list[tuple[str, str]]:
    """Return port and program of each socket that has one of our ports at ``card``."""
    return [one for one in health.parse_listeners(health.list_sockets(), card.name, [card.ip]) if one[0] in _PORTS]


def _check_ports(card: Interface, *, serving: bool) -> None:
    for port, program in _list_listeners(card):
        if not (serving and program in _PORTS[port]):
            raise Error(
                f"interface {card.name}: {program} has {port}, which the terminals' boot server needs",
                hint=f"stop it, or keep it off {card.name}",
            )


def _provide_image(root: Path, rebuild: bool, say: Say) -> str:
    if not rebuild and (name := image.find_image(root)):
        say("the terminals' image is up to date; --rebuild gets Debian's updates")
        return name
    say(f"building the terminals' image, which takes some minutes (log: /{image.LOG})")
    with run.interrupted_by_signals():
        return image.build_image(root)


def _order_units(root: Path, verb: str) -> bool:
    """Give systemd the order ``verb`` for both servers; return False for a tree that is not this running machine's."""
    if root != Path("/") or not Path("/run/systemd/system").is_dir():
        return False
    run.run(["systemctl", verb, *boot_server.UNITS], timeout=run.PATIENCE_S)
    return True


def _wait_for_servers(card: Interface) -> None:
    end = time.monotonic() + _START_S
    while lacking := sorted(_PORTS.keys() - {port for port, _ in _list_listeners(card)}):
        states = run.run_status(["systemctl", "is-active", *boot_server.UNITS], timeout=run.PATIENCE_S)[1].split()
        if set(states) != {b"active"} or time.monotonic() > end:
            raise Error(
                f"interface {card.name}: the terminals' boot server does not listen on {', '.join(lacking)}",
                hint="journalctl --unit 'openssi-terminals*'",
            )
        time.sleep(0.2)


def stop_terminals(root: Path, say: Say = print) -> None:
    """Stop the boot server for good. The image is kept, and terminals that run go on as long as they have an address."""
    if not os.path.lexists(root / FILE):
        say("no terminals are served")
        return
    with files.lock_file(root / _LOCK, timeout=0):
        _order_units(root, "stop")
        (root / FILE).unlink()
    say(f"terminals are no longer served; their image stays in /{image.IMAGES}")


def describe_terminals(root: Path) -> dict[str, object] | None:
    """Return the state of the terminals' boot server for JSON, None while there is none; Error if its settings are faulty."""
    if (settings := read_terminal_settings(root)) is None:
        return None
    return {
        "network": settings.network,
        "proxy_dhcp": not settings.pool,
        "range": list(settings.pool) or None,
        "image": f"/{image.IMAGES}/{settings.image}",
        "problem": _find_problem(root, settings),
    }


def terminals_line(root: Path) -> str | None:
    """Return the line about terminals for ssi-desktop status, None while none are served."""
    if (settings := read_terminal_settings(root)) is None:
        return None
    problem = _find_problem(root, settings)
    return f"terminals: {settings.network}, {_describe_dhcp(settings.pool)}" + (f"; {problem}" if problem else "")


def _find_problem(root: Path, settings: TerminalSettings) -> str | None:
    """Return why terminals that boot now would not work, or would be out of date, with the remedy."""
    if not image.is_whole(root / image.IMAGES / settings.image):
        return f"their image is missing ({_AGAIN})"
    if settings.cvip != configuration.load_cluster_settings(root).settings.cvip:
        return f"they connect to the former CVIP ({_AGAIN})"
    try:
        if settings.fingerprint != certificate.read_fingerprint(root):
            return f"they expect the former certificate ({_AGAIN})"
    except Error as problem:
        return str(problem)
    if not settings.image.startswith(image.hash_recipe(image.read_suite(root))):
        return f"their image is of an earlier version ({_AGAIN})"
    return None
