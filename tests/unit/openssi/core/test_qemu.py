"""The command of a machine; reading its console, which here is a socket that the test writes to."""

import re
import threading
from pathlib import Path

import pytest
from support.machines.consoles import guest_console
from support.waiting import PATIENCE_S

from openssi.core import qemu
from openssi.core.errors import Error
from openssi.core.platforms import host_architecture
from openssi.core.qemu import Machine, qemu_command


@pytest.mark.parametrize(
    ("printed", "output"),
    [
        (b"MARK\r\n\x1b[1mfrom the shell\x1b[0m\r\nMARK=3=\r\n~ # ", "from the shell\n"),
        (b"# MARK\r\nfrom the shell\r\nMARK=3=\r\n", "from the shell\n"),
        (
            b"MARK\r\nfrom [   12.345678] nfs: server OK\r\nthe shell\r\nMA[  101.000000] again\r\nRK=3=\r\n",
            "from the shell\n",
        ),
    ],
    ids=["colours", "a late prompt", "messages of the kernel"],
)
def test_output_is_what_the_command_has_printed(printed: bytes, output: str, tmp_path: Path) -> None:
    machine = Machine("one", [], tmp_path)
    with guest_console(machine) as (keys, screen):

        def shell() -> None:
            line = b""
            while not line.endswith(b"\n"):
                line += keys.read(4096)
            echo = line.replace(b"\n", b"\r\n")
            mark = re.search(rb"echo (R)''(\d+)=", line)
            assert mark
            # Terminal and shell both echo the line.
            text = printed.replace(b"MARK", mark[1] + mark[2])
            text = text.replace(b"MA", mark[1] + mark[2][:5]).replace(b"RK", mark[2][5:])
            screen.write(echo + b"~ # " + echo + text)

        answering = threading.Thread(target=shell)
        answering.start()
        try:
            assert machine.command("cat /file", 20) == (3, output)
        finally:
            answering.join()


def test_nobody_waits_for_a_guest_that_kvm_has_stopped(tmp_path: Path) -> None:
    script = "read -r key; echo 'KVM internal error. Suberror: 1' >&2; exec cat"
    with Machine("one", ["sh", "-c", script, "qemu", "-accel", "kvm"], tmp_path) as machine:
        machine.send("\n")
        with pytest.raises(Error, match=r"KVM has stopped the guest[\s\S]*Suberror: 1"):
            machine.wait("login:", PATIENCE_S)


def test_only_an_emulated_processor_lacks_what_is_slow_to_emulate() -> None:
    processors = {
        accel: argv[argv.index("-cpu") + 1] for accel in ("kvm", "tcg") for argv in [qemu_command("one", accel=accel)]
    }
    assert processors == {"kvm": "max", "tcg": host_architecture().tcg_processor}


@pytest.mark.parametrize(("seconds", "accelerator"), [(0.2, "kvm"), (5.3, "tcg")])
def test_a_kvm_that_is_slower_than_tcg_is_not_used(
    seconds: float, accelerator: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.access", lambda *_: True)
    for name, result in (("start", None), ("wait", None), ("cpu_seconds", seconds)):
        monkeypatch.setattr(Machine, name, lambda *_, result=result: result)
    assert qemu.find_accelerator.__wrapped__() == accelerator
