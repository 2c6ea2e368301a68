"""The screen of a terminal: it asks for the user's name, runs the RDP client, and asks again.

The director routes a connection by the name in its first packet, so xrdp's own dialog would come too late. The cluster's
settings are on the kernel's command line, or in the file that the only argument names.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
import tkinter
from pathlib import Path

_NAME = re.compile(r"\w[\w.@-]{0,63}")
_BACKGROUND, _TEXT, _WARNING = "#1d3246", "#ffffff", "#ffd27f"
_FONT = "DejaVu Sans"
_POLL_MS = 200
_ATTEMPTS = 20  # to reconnect, five seconds or more apart
_FIRST_FAILURE = 128  # xfreerdp's lower statuses say how a session has ended (client/X11/xfreerdp.h)
_CANCELLED, _TLS_FAILED = 145, 143


def read_settings(path: Path) -> dict[str, str]:
    """Return the values of the words ssi.NAME=VALUE in the file ``path`` by NAME."""
    return dict(re.findall(r"(?<!\S)ssi\.([a-z]+)=(\S*)", path.read_text()))


def keyboard_command(settings: dict[str, str]) -> list[str]:
    """Return the command that gives X the cluster's keyboard; the RDP client passes its layout on."""
    names = ("model", "layout", "variant", "option")
    return ["setxkbmap", *(word for name in names if settings.get(name) for word in (f"-{name}", settings[name]))]


def client_command(settings: dict[str, str], name: str) -> list[str]:
    """Return the command that connects the user ``name``; xrdp asks for the password."""
    return [
        "xfreerdp3",
        f"/v:{settings['cvip']}",
        f"/u:{name}",
        "/p:",
        "/sec:tls",  # RDP's own encryption would need no certificate
        f"/cert:deny,fingerprint:sha256:{settings['fingerprint']}",
        "/f",
        "-toggle-fullscreen",
        "+auto-reconnect",
        f"/auto-reconnect-max-retries:{_ATTEMPTS}",
        "/log-level:ERROR",
    ]


def explain_status(status: int, address: str) -> str:
    """Return what the user is told when the client has ended with ``status``; nothing after an ordinary end."""
    if 0 <= status < _FIRST_FAILURE or status == _CANCELLED:
        return ""
    if status == _TLS_FAILED:
        return f"{address} has not shown the cluster's certificate.\nRestart this terminal. If that does not help, tell your administrator."
    return f"The cluster at {address} cannot be reached.\nTry again in a minute, or tell your administrator."


class Prompt:
    """A window that fills the screen.

    It never takes the input focus: without a window manager, keys go to the window under the pointer, which is the client's
    while that runs.
    """

    def __init__(self, settings: dict[str, str]) -> None:
        self._settings = settings
        self.window = window = tkinter.Tk()
        window.geometry(f"{window.winfo_screenwidth()}x{window.winfo_screenheight()}+0+0")
        window.configure(background=_BACKGROUND, cursor="left_ptr")
        self._add_label(0.32, 36, _TEXT).configure(text=settings.get("cluster", ""))
        self._add_label(0.43, 20, _TEXT).configure(text="Type your user name and press Enter")
        self._message = self._add_label(0.62, 20, _WARNING)
        # What is selected here must not reach the next user's clipboard.
        self._entry = tkinter.Entry(window, font=(_FONT, -26), width=22, justify="center", exportselection=False)
        self._entry.place(relx=0.5, rely=0.5, anchor="center")
        for key in ("<Return>", "<KP_Enter>"):
            self._entry.bind(key, lambda _: self._connect())
        self._entry.focus_set()

    def _add_label(self, height: float, pixels: int, colour: str) -> tkinter.Label:
        label = tkinter.Label(self.window, font=(_FONT, -pixels), background=_BACKGROUND, foreground=colour)
        label.place(relx=0.5, rely=height, anchor="center")
        return label

    def _tell(self, text: str) -> None:
        self._message.configure(text=text)
        sys.stdout.write(f"prompt: {' '.join(text.split()) or 'ready'}\n")
        sys.stdout.flush()

    def _connect(self) -> None:
        name = self._entry.get().strip()
        if not name or self._entry["state"] == "disabled":
            return
        self._entry.delete(0, "end")
        if not _NAME.fullmatch(name):
            self._tell("That is no user name: it may have letters, digits and . _ - @")
            return
        self._entry.configure(state="disabled")
        self._tell(f"Connecting {name} ...")
        home = tempfile.TemporaryDirectory()  # nothing of one user stays for the next
        client = subprocess.Popen(
            client_command(self._settings, name), stdin=subprocess.DEVNULL, env={**os.environ, "HOME": home.name}
        )
        self._follow(client, home)

    def _follow(self, client: subprocess.Popen[bytes], home: tempfile.TemporaryDirectory[str]) -> None:
        if (status := client.poll()) is None:
            self.window.after(_POLL_MS, self._follow, client, home)
            return
        home.cleanup()
        self._entry.configure(state="normal")
        self._tell(explain_status(status, self._settings["cvip"]))

    def show(self) -> None:
        """Show the prompt for ever."""
        self.window.wait_visibility()
        self._tell("")
        self.window.mainloop()


def main(arguments: list[str]) -> None:
    """Set the keyboard and show the prompt."""
    settings = read_settings(Path(arguments[0] if arguments else "/proc/cmdline"))
    subprocess.run(keyboard_command(settings), check=False)  # a layout that X lacks leaves the American one
    Prompt(settings).show()


if __name__ == "__main__":
    main(sys.argv[1:])
