"""Three nodes with Debian's xrdp and HAProxy, and a client, in namespaces of one chroot; see desktop_nodes.sh."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from openssi.core import run
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from support.tools import ROOT, needs
from support.waiting import eventually

_PACKAGES = (
    "freerdp3-x11", "haproxy", "iproute2", "openssh-server", "openssl", "procps", "python3", "python3-clustershell", "python3-jinja2",
    "python3-msgpack", "python3-tomlkit", "python3-zstandard", "socat", "x11-apps", "x11-utils", "xauth", "xdotool", "xfonts-base",
    "xorgxrdp", "xprintidle", "xrdp", "xterm", "xvfb",
)  # fmt: skip
_END = "-- status "
# The desktop environment; and onnode, by which ssi-desktop reaches a systemd that these nodes do not have.
_PREPARE = r"""
printf '#!/bin/sh\necho "$(hostname) $$" >>"$HOME/desktops"\nexec xterm\n' >/usr/local/bin/session
chmod +x /usr/local/bin/session
update-alternatives --quiet --install /usr/bin/x-session-manager x-session-manager /usr/local/bin/session 1
ln -s /bin/true /usr/local/bin/onnode
for number in $(seq 40); do echo "user$number:x:$((2000 + number)):100::/:/bin/sh"; done >>/etc/passwd
for user in alice bob maximiliane; do useradd --create-home $user; echo $user:secret | chpasswd; done
. /programs/desktop_nodes.sh
on 1 ssi-desktop enable @all
for number in 1 2 3; do start $number /usr/lib/openssi/desktop/serve-desktops; done
"""


class DesktopNodes:
    """The shell in that chroot, whose files are below ``tree``."""

    def __init__(self, tree: Path, commands: IO[str], answers: IO[str]) -> None:
        self.tree, self._commands, self._answers = tree, commands, answers

    def run(self, line: str) -> tuple[int, str]:
        """Return the exit status and the output of ``line``."""
        print(f'eval {shlex.quote(line)} </dev/null 2>&1; printf "\\n{_END}%s\\n" $?', file=self._commands, flush=True)
        output = ""
        for text in self._answers:
            if text.startswith(_END):
                return int(text.removeprefix(_END)), output.strip()
            output += text
        raise AssertionError(f"the shell has ended: {output}")

    def ok(self, line: str) -> str:
        """Return the output of ``line``, which must succeed."""
        status, output = self.run(line)
        assert status == 0, f"{line}: {output}"
        return output

    def until(self, line: str) -> str:
        """Repeat ``line`` until it succeeds; return its output."""
        log = self.tree / "nodes/1.log"
        return eventually(lambda: (result := self.run(line))[0] == 0 and result, line, log=log, every=0.2)[1]

    def wait_for_weights(self, weights: str, director: int = 1) -> None:
        """Wait until HAProxy has these servers, as NODE=WEIGHT."""
        servers = "awk '$6 == 2 { print substr($4, 5) \"=\" $8 }'"
        self.until(f"""[ "$(ask_proxy {director} 'show servers state desktops' | {servers} | xargs)" = '{weights}' ]""")

    def wait_for_route(self, user: str, node: str, director: int = 1) -> None:
        """Wait until HAProxy's map sends ``user`` to ``node``."""
        self.until(f"ask_proxy {director} 'show map /run/openssi-desktop/users.map' | grep ' {user} node{node}$'")


def desktop_base(cache: Path) -> Path:
    """Return the tarball of a Debian with xrdp, HAProxy and an RDP client."""
    return make_chroot_base(cache, "trixie", _PACKAGES)


@contextmanager
def run_desktop_nodes(cache: Path) -> Iterator[DesktopNodes]:
    """Yield the nodes, with desktops enabled on all and our daemon running; neither xrdp nor HAProxy does."""
    needs("mmdebstrap")
    with Chroot(desktop_base(cache)) as session:
        session.copy_in(ROOT / "src/openssi", "/usr/lib/python3/dist-packages/openssi")
        session.copy_in(ROOT / "tests/support/programs", "/programs")
        session.copy_in(ROOT / "node/desktop/usr", "/usr")
        for name in ("usr/lib/openssi/services", "usr/lib/openssi/ssh_config", "usr/bin/onnode"):
            session.copy_in(ROOT / "node/tools" / name, f"/{name}")
        (reading, commands), (answers, writing) = os.pipe(), os.pipe()
        shell = run.start_program(session.command(["bash"]), stdin=reading, stdout=writing)
        os.close(reading)
        os.close(writing)
        try:
            with os.fdopen(commands, "w") as into, os.fdopen(answers, errors="replace") as out_of:
                nodes = DesktopNodes(session.path, into, out_of)
                nodes.ok(f"set -e; {_PREPARE} set +e")
                yield nodes
        finally:
            run.stop_program(shell)
