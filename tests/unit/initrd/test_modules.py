"""The drivers that the initrd loads for the devices of a machine."""

from __future__ import annotations

from pathlib import Path

from support.tools import ROOT

from openssi.core import run

# The driver of the first device makes the second, as that of a chipset makes its watchdog.
_MACHINE = """
add_device() {
    mkdir -p "sys/bus/$1/devices/$2" sys/kernel
    echo "MODALIAS=$1:$2" >"sys/bus/$1/devices/$2/uevent"
    echo $((count += 1)) >sys/kernel/uevent_seqnum
}
load() {
    for alias; do
        echo "${alias%%0*}"
        [ "$alias" != pci:chipset ] || add_device platform watchdog
    done
}
add_device pci chipset
# Each of many processors has the same long alias.
mkdir -p $(seq -f sys/bus/cpu/devices/cpu%g 200)
for number in $(seq 200); do
    printf 'MODALIAS=cpu:%01000d\n' 0 >"sys/bus/cpu/devices/cpu$number/uevent"
done
load_for_devices
sed() { echo looked >>looks; command sed "$@"; }
load_for_devices
add_device usb keyboard
load_for_devices
cat looks
"""


def test_a_device_that_a_driver_makes_gets_its_driver_too_and_none_is_loaded_twice(tmp_path: Path) -> None:
    part = (ROOT / "initrd/parts/modules.sh").read_text().replace("/sys/", f"{tmp_path}/sys/")
    output = run.output(["sh", "-c", f'cd "$1"\n{part}\n{_MACHINE}', "sh", tmp_path], timeout=60)
    assert output == b"cpu:\npci:chipset\nplatform:watchdog\nusb:keyboard\nlooked\n"


def test_a_listed_module_can_be_left_for_later(tmp_path: Path) -> None:
    (tmp_path / "load").write_text("softdog netconsole bonding\n")
    part = (ROOT / "initrd/parts/modules.sh").read_text().replace("/lib/openssi", str(tmp_path))
    script = f'{part}\nload() {{ echo "$@"; }}; load_listed netconsole; load_listed'
    assert run.output(["sh", "-c", script], timeout=60) == b"softdog bonding\nsoftdog netconsole bonding\n"
