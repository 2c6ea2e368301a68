"""The settings by which several nodes can run Debian's xrdp on one root filesystem.

Each changed line follows a comment with the line that it replaces, so the files themselves are all that undoing needs.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi.desktop.haproxy import XRDP_PORT

XRDP = "etc/xrdp/xrdp.ini"
SESMAN = "etc/xrdp/sesman.ini"
DCONF = "etc/dconf/profile/user"
CERTIFICATE, KEY = "/etc/xrdp/openssi-cert.pem", "/etc/xrdp/openssi-key.pem"
HOLDER = "/usr/lib/openssi/desktop/hold-desktop"
_MARK = "# ssi-desktop replaced:"
_CHANGED = re.compile(rf"^{_MARK} ?(.*)\n.*\n", re.MULTILINE)
_SYSLOG = {"LogFile": "/dev/null", "EnableSyslog": "true"}
_SETTINGS: dict[str, dict[str, dict[str, str]]] = {
    XRDP: {"Globals": {"port": str(XRDP_PORT), "security_layer": "tls"}, "Logging": _SYSLOG},
    SESMAN: {
        # Each of the first three is a way past the holder.
        "Globals": {"EnableUserWindowManager": "false", "DefaultWindowManager": HOLDER},
        "Security": {"AllowAlternateShell": "false"},
        # sshd counts forwarded displays from 10, too, and would replace a desktop's entry in ~/.Xauthority.
        "Sessions": {"X11DisplayOffset": "200", "MaxDisplayNumber": "999"},
        "Logging": _SYSLOG,
        "Chansrv": {"FuseMountName": "/run/user/%u/thinclient_drives"},
    },
}


def read_setting(text: str, section: str, key: str) -> str | None:
    """Return the value of ``key`` in ``section`` of the INI file ``text``; None without one."""
    match = _find_key(text, _find_section(text, section), key)
    return match[1].strip() if match else None


def _find_section(text: str, section: str) -> re.Match[str] | None:
    return re.search(rf"^\[{section}\].*\n((?:(?!\[).*\n)*)", text, re.MULTILINE | re.IGNORECASE)


def _find_key(text: str, section: re.Match[str] | None, key: str) -> re.Match[str] | None:
    pattern = re.compile(rf"^[ \t]*{key}[ \t]*=(.*)\n", re.MULTILINE | re.IGNORECASE)
    return pattern.search(text, *section.span(1)) if section else None


def restore_lines(text: str) -> str:
    """Return ``text`` with the lines that were there before ours."""
    return _CHANGED.sub(lambda match: f"{match[1]}\n" if match[1] else "", text)


def put_settings(text: str, settings: Mapping[str, Mapping[str, str]], where: str) -> str:
    """Return the INI file ``text`` with ``settings``, by section and key; Error if it lacks a section."""
    text = restore_lines(text if text.endswith("\n") else f"{text}\n")
    for name, values in settings.items():
        for key, value in values.items():
            if (section := _find_section(text, name)) is None:
                raise Error(f"/{where}: no section [{name}]", hint="restore the file of Debian's package xrdp")
            if (old := _find_key(text, section, key)) is None:
                text = f"{text[: section.start(1)]}{_MARK}\n{key}={value}\n{text[section.start(1) :]}"
            elif old[1].strip() != value:
                text = f"{text[: old.start()]}{_MARK} {old[0]}{key}={value}\n{text[old.end() :]}"
    return text


def plan_settings(root: Path) -> dict[str, str]:
    """Return the text that each file is to have. An administrator's certificate stays."""
    texts = {name: files.read_text_or_empty(root / name).replace("\r\n", "\n") for name in (*_SETTINGS, DCONF)}
    planned = {}
    for name, settings in _SETTINGS.items():
        if name == XRDP and not read_setting(restore_lines(texts[name]), "Globals", "certificate"):
            settings = {**settings, "Globals": {**settings["Globals"], "certificate": CERTIFICATE, "key_file": KEY}}
        planned[name] = put_settings(texts[name], settings, name)
    # dconf maps its database into memory, which is not coherent between NFS clients.
    profile, keyfile = restore_lines(texts[DCONF]), "service-db:keyfile/user\n"
    replaced = re.sub(r"^user-db:user\n", rf"{_MARK} \g<0>{keyfile}", profile, flags=re.MULTILINE)
    return {**planned, DCONF: replaced or f"{_MARK}\n{keyfile}"}


def plan_restored_settings(root: Path) -> dict[str, str]:
    """Return the text that each file had before; "" for one that was not there."""
    return {name: restore_lines(files.read_text_or_empty(root / name)) for name in (*_SETTINGS, DCONF)}
