"""The TLS certificate that xrdp shows on all nodes."""

from __future__ import annotations

import base64
import hashlib
import re
from pathlib import Path

from openssi.cluster.config.configuration import Cluster
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.desktop import xrdp_settings
from openssi.desktop.xrdp_settings import CERTIFICATE, KEY

_DAYS = 3650
_PEM = re.compile(r"-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----\n?", re.DOTALL)


def make_certificate(cluster: Cluster) -> None:
    """Make a key and a self-signed certificate for the cluster's name and CVIP, unless they are there: clients know them."""
    certificate, key = (cluster.root / path.lstrip("/") for path in (CERTIFICATE, KEY))
    if certificate.exists() and key.exists():
        return
    both = run.output([
        "openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-days", str(_DAYS), "-keyout", "-",
        "-subj", f"/CN={cluster.name}", "-addext", f"subjectAltName=DNS:{cluster.name},IP:{cluster.settings.cvip}",
        "-addext", "basicConstraints=critical,CA:FALSE", "-addext", "extendedKeyUsage=serverAuth",
    ], timeout=run.PATIENCE_S).decode()  # fmt: skip
    secret = _PEM.sub("", both)
    certificate.unlink(missing_ok=True)
    files.write_file(key, secret, mode=0o600)
    files.write_file(certificate, both.replace(secret, ""))


def read_fingerprint(root: Path) -> str:
    """Return the SHA-256 of the certificate, in lower case with colons; Error if desktops are not enabled."""
    settings = files.read_text_or_empty(root / xrdp_settings.XRDP)
    if xrdp_settings.restore_lines(settings) == settings:
        raise Error("no node serves desktops", hint="ssi-desktop enable NODES")
    path = xrdp_settings.read_setting(settings, "Globals", "certificate") or CERTIFICATE
    if not (match := _PEM.search(files.read_text_or_empty(root / path.lstrip("/")))):
        raise Error(f"{path}: no certificate in PEM format", hint=f"correct certificate= in /{xrdp_settings.XRDP}")
    return hashlib.sha256(base64.b64decode(match[1])).digest().hex(":")
