"""The target that an address stands for."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from posixpath import normpath

from openssi.core.errors import Error
from openssi_build import settings
from openssi_build.publish.targets.base import Target
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.publish.targets.object_providers import (
    OpenStore,
    open_amazon_store,
    open_azure_store,
    open_google_store,
)
from openssi_build.publish.targets.object_store import ObjectStoreTarget
from openssi_build.publish.targets.ssh import SshTarget

_USER = r"(?:(?P<user>[A-Za-z0-9_][A-Za-z0-9_.+-]*)@)?"
_HOST = r"(?:(?P<host>[A-Za-z0-9_][A-Za-z0-9_.-]*)|\[(?P<address>[0-9A-Fa-f:.]+(?:%[A-Za-z0-9_.-]+)?)\])"
_HOST_PATH = re.compile(rf"{_USER}{_HOST}:(?P<path>.+)")
_BARE_ADDRESS = re.compile(rf"{_USER}[0-9A-Fa-f]{{1,4}}(?::[0-9A-Fa-f]{{0,4}}){{2,7}}(?:%[^:/]+)?:")
_SSH_URL = re.compile(rf"ssh://{_USER}{_HOST}(?::(?P<port>[0-9]{{1,5}}))?(?P<path>/.*[^/].*)")
_BUCKET = re.compile(r"[a-z0-9]+://[A-Za-z0-9$][A-Za-z0-9._-]*(?:/(?!\.{1,2}(?:/|$))[A-Za-z0-9._+=@,-]+)*/?")
_GLOB = frozenset("*?[]\\")  # rsync on the other machine expands them


def find_table(
    configured: Sequence[settings.PublishSettings], name: str, root: Path
) -> settings.PublishSettings | None:
    """Return the [[publish]] table whose name is ``name``, or whose address is that one, however it is spelled; None if there is none.

    The last published state is recorded by the name of the table. Relative paths are below ``root``.
    """
    tables = {table.name: table for table in configured}
    return tables.get(name) or next(
        (table for table in configured if _same_place(_split_address(table.to, root), _split_address(name, root))), None
    )


def _same_place(one: tuple[str, ...], other: tuple[str, ...]) -> bool:
    """Return True if both are the parts of one address; a user that is not named may be any, by ssh_config(5)."""
    if one[0] == other[0] == "ssh" and "" in (one[1], other[1]):
        return one[2:] == other[2:]
    return one == other


def _split_address(address: str, root: Path) -> tuple[str, ...]:
    """Return the parts of ``address``, which need not be valid: equal for two spellings of one target."""
    if not address.isprintable():
        return (address,)
    scheme, separator, rest = address.partition("://")
    is_url = bool(separator) and "/" not in scheme
    form = _SSH_URL if is_url else _HOST_PATH if _names_host(address) else None
    if form and (match := form.fullmatch(address)):
        parts = match.groupdict()
        host = parts["host"] or parts["address"]
        return "ssh", parts["user"] or "", host.lower(), str(int(parts.get("port") or 22)), normpath(parts["path"])
    if is_url:
        return scheme, normpath(rest)
    return "", str((root / address).resolve())


def _names_host(address: str) -> bool:
    """Return True if ``address``, without a scheme, begins with a host, not with a directory of this machine."""
    return not address.startswith(("/", ".")) and ":" in address.partition("/")[0]


def find_target_settings(
    configured: Sequence[settings.PublishSettings], name: str, root: Path
) -> settings.PublishSettings:
    """Return the [[publish]] table that find_table() finds, or one made from the address ``name``; raises Error if it is neither."""
    if table := find_table(configured, name, root):
        return table
    if "/" in name or ":" in name:
        try:
            return settings.PublishSettings(name=name, to=name)
        except ValueError:  # openssi.toml is checked by the same rule
            raise _wrong_address(name, "one line of text, without blanks around it") from None
    choices = ", ".join(table.name for table in configured) or "none"
    raise Error(
        f"{name}: no [[publish]] target of that name in openssi.toml (there are: {choices}) and no address",
        hint=f"give a name, or {settings.ADDRESSES}",
    )


def is_ssh_target(configured: Sequence[settings.PublishSettings], name: str, root: Path) -> bool:
    """Return True if ``name``, that of a [[publish]] table or an address, is reached over ssh."""
    table = find_table(configured, name, root)
    return _split_address(table.to if table else name, root)[0] == "ssh"


def open_target(table: settings.PublishSettings, root: Path) -> Target:
    """Return the target of a [[publish]] table, which a ``with`` block connects; relative paths are below ``root``."""
    if not table.to.isprintable():
        raise _wrong_address(table.to, "printable characters")
    scheme, separator, _ = table.to.partition("://")
    if separator and "/" not in scheme:
        if scheme not in _SCHEMES:
            raise Error(
                f"{table.to}: no such kind of target",
                hint=f"a directory, HOST:/DIRECTORY, or {', '.join(f'{prefix}://' for prefix in _SCHEMES)}",
            )
        return _SCHEMES[scheme](table, root)
    if table.to.startswith("~"):
        raise _wrong_address(table.to, "an absolute directory, or one below the checkout")
    if _names_host(table.to):
        match = _HOST_PATH.fullmatch(table.to)
        if not match or match["host"] in _SCHEMES:
            raise _wrong_address(table.to, "[USER@]HOST:/DIRECTORY, or ./DIRECTORY", "a host does not begin with '-'")
        if _BARE_ADDRESS.match(table.to):
            raise _wrong_address(table.to, "an IPv6 address in brackets: [ADDRESS]:/DIRECTORY")
        return _open_ssh(table, root, match)
    return DirectoryTarget(table.name, root / table.to, wait=table.wait_s)


def _wrong_address(address: str, expected: str, hint: str = "") -> Error:
    printable_address = address if address.isprintable() else ascii(address)
    return Error(f"{printable_address}: expected {expected}", hint=hint)


def _open_ssh_url(table: settings.PublishSettings, root: Path) -> Target:
    match = _SSH_URL.fullmatch(table.to)
    if not match or not 0 < int(match["port"] or 22) < 65536:
        raise _wrong_address(table.to, "ssh://[USER@]HOST[:PORT]/DIRECTORY")
    return _open_ssh(table, root, match)


def _open_ssh(table: settings.PublishSettings, root: Path, match: re.Match[str]) -> Target:
    """Return the target of an address that _HOST_PATH or _SSH_URL matched; every part of it is used as it is written."""
    if match["path"].startswith(("~", "/~")) or _GLOB & set(match["path"]):
        raise _wrong_address(
            table.to, r"a directory without * ? [ ] \ and a leading ~", "a relative one is below the home directory"
        )
    files = {key: root / value for key in ("identity", "known_hosts") if (value := getattr(table, key))}
    port = match.groupdict().get("port")
    host = match["host"] or match["address"]
    return SshTarget(replace(table, **files), host, match["path"], user=match["user"], port=int(port) if port else None)


def _open_object_store(open_store: OpenStore) -> Callable[[settings.PublishSettings, Path], Target]:
    def open_bucket(table: settings.PublishSettings, root: Path) -> Target:
        if not _BUCKET.fullmatch(table.to):
            raise _wrong_address(
                table.to, f"{table.to.partition('://')[0]}://BUCKET/PREFIX of letters, digits and ._+=@,-"
            )
        return ObjectStoreTarget(table, open_store)

    return open_bucket


_SCHEMES: dict[str, Callable[[settings.PublishSettings, Path], Target]] = {
    "ssh": _open_ssh_url,
    "s3": _open_object_store(open_amazon_store),
    "gs": _open_object_store(open_google_store),
    "az": _open_object_store(open_azure_store),
}
