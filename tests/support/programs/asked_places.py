"""Run as root in a mount namespace of its own with the library of load levelling: which commands it would place elsewhere.

In place of the daemon this process takes the questions and answers "here". Prints the name of each case in which it was asked.
"""

import contextlib
import os
import select
import socket
import subprocess
import sys
from pathlib import Path

LIBRARY = sys.argv[1]
DIRECTORY = Path("/run/openssi-loadlevel")
subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
subprocess.run(["mount", "--bind", "/run", "/mnt"], check=True)
DIRECTORY.mkdir()
DEEP = Path("/mnt/own", *5 * ["z" * 100])
DEEP.mkdir(parents=True)
LONGEST = "x" * 254
NETWORK = f"={Path('/proc/self/ns/net').readlink()}"
OWN = ("@/var/tmp", "@/tmp", "@/scratch", "@/mnt/own", "@/dev")
for entry in (f"+{LONGEST}", "+bash-ll", "+render", *OWN, "-bash-ll", "-sh", "-true", NETWORK):
    (DIRECTORY / entry).parent.mkdir(parents=True, exist_ok=True)
    (DIRECTORY / entry).touch()
daemon = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
daemon.bind(str(DIRECTORY / "socket"))
(DIRECTORY / "socket").chmod(0o666)
# C's system() starts a shell past the library
SYSTEM = ["-c", "import os, shlex, sys; os.system(shlex.join(sys.argv[1:]))"]
for program in ("bash-ll", "other"):
    Path("/run", program).symlink_to(Path(sys.executable).resolve())
for program in ("render", LONGEST, f"{LONGEST}x"):
    Path("/run", program).symlink_to("/usr/bin/true")
Path("/run/script").write_text("#!/usr/bin/env perl\n")
Path("/run/script").chmod(0o755)
OTHER_PATH = "import os; os.posix_spawnp('perl', ['perl'], {**os.environ, 'PATH': '/bin'}); os.wait()"
OTHER_USER = "import os; os.seteuid(65534); os.execv('/usr/bin/perl', ['perl'])"
HELPERS = Path("/run/lib/apt/methods")
HELPERS.mkdir(parents=True)
(HELPERS / "perl").symlink_to("/usr/bin/perl")
subprocess.run(["cc", "-static", "-xc", "-", "-o", "/run/static"], input=b"int main(void) {}", check=True)
Path("/run/link").symlink_to("/var/tmp")
os.mkfifo("/run/pipe")
# a filter for system calls that allows each: struct sock_fprog, with BPF_RET and SECCOMP_RET_ALLOW
FILTER = """
import ctypes, os, struct, sys
rule = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0x7FFF0000))
assert not ctypes.CDLL(None).prctl(22, 2, struct.pack("HP", 1, ctypes.addressof(rule)))
os.execvp(sys.argv[1], sys.argv[1:])
"""
# (directory, words before the command, a word of it, variable)
CASES = {
    "plain": ("/mnt", [], "x", ""),
    "temporary_directory": ("/var/tmp", [], "x", ""),
    "temporary_file": ("/", [], "-I/tmp/x", ""),
    "in_own_disk": ("/mnt/own", [], "x", ""),
    "deep_in_own_disk": (str(DEEP), [], "x", ""),
    "own_disk": ("/", [], "/scratch", ""),
    "own_disk_in_a_list": ("/", [], "-Wl,/usr/lib:/scratch,x", ""),
    "own_disk_spelled_otherwise": ("/", [], "x,//./scratch/x", ""),
    "device": ("/", [], "of=/dev/zero", ""),
    "null_device": ("/", [], "of=/dev/null", ""),
    "similar_name": ("/", [], "/scratches/x", ""),
    "relative_name": ("/var", [], "tmp/x", ""),
    "link": ("/mnt", [], "link", ""),
    "new_file_behind_link": ("/", [], "--output=/run/link/new/x", ""),
    "short_option_with_link": ("/mnt", [], "-olink/x", ""),
    "pipe_in_option": ("/", [], "--input=/run/pipe", ""),
    "pipe_with_long_name": ("/mnt", [], f"{'./' * 520}pipe", ""),
    "pipe_with_one_descriptor": ("/", ["sh", "-c", "ulimit -n 4; exec /run/render /run/pipe"], "x", ""),
    "pipe": ("/", [], "/run/pipe", ""),
    "open_file": ("/", ["sh", "-c", "perl 7</dev/null"], "x", ""),
    "static": ("/", ["env", "/run/static"], "x", ""),
    "fakeroot": ("/", [], "x", "FAKEROOTKEY"),
    "package_script": ("/", [], "x", "DPKG_MAINTSCRIPT_NAME"),
    "function_of_bash": ("/", [], "x", "BASH_FUNC_f%%"),
    "under_apt": ("/", [], "x", "DPKG_FRONTEND_LOCKED"),
    "apt_method": ("/", ["env", f"PATH={HELPERS}:{os.environ['PATH']}"], "x", ""),
    "no_new_privileges": ("/", ["setpriv", "--no-new-privs"], "x", ""),
    "system_call_filter": ("/", [sys.executable, "-c", FILTER], "x", ""),
    "other_network": ("/", ["unshare", "--net"], "x", ""),
    "system_of_listed": ("/", ["env", "-u", "OPENSSI_LOADLEVEL", "/run/bash-ll", *SYSTEM], "x", ""),
    "system_of_other": ("/", ["env", "-u", "OPENSSI_LOADLEVEL", "/run/other", *SYSTEM], "x", ""),
    "listed": ("/", ["env", "-u", "OPENSSI_LOADLEVEL", "/run/render"], "x", ""),
    "longest_name": ("/", ["env", "-u", "OPENSSI_LOADLEVEL", f"/run/{LONGEST}"], "x", ""),
    "longer_name": ("/", ["env", "-u", "OPENSSI_LOADLEVEL", f"/run/{LONGEST}x"], "x", ""),
    "sent_listed": ("/", ["env", "OPENSSI_LOADLEVEL=sent", "/run/render"], "x", ""),
    "child_of_sent_listed": ("/", ["env", "OPENSSI_LOADLEVEL=sent", "/run/bash-ll", *SYSTEM], "x", ""),
    "child_of_sent": ("/", ["env", "OPENSSI_LOADLEVEL=sent"], "x", ""),
    "sent_with_a_wrapper": ("/", ["env", "OPENSSI_LOADLEVEL=sent", "nice", "/run/render"], "x", ""),
    "interpreter": ("/", ["/run/script"], "x", ""),
    "other_path": ("/", [sys.executable, "-c", OTHER_PATH], "x", ""),
    "other_effective_user": ("/", [sys.executable, "-c", OTHER_USER], "x", ""),
    "notifying_service": ("/", [], "x", "NOTIFY_SOCKET"),
    "main_process": ("/", ["sh", "-c", "SYSTEMD_EXEC_PID=$$ exec perl"], "x", ""),
    "incomplete_table": ("/mnt", [], "x", ""),
    "guest_without_table": ("/", ["env", "OPENSSI_LOADLEVEL=guest", "true"], "x", ""),
}
for name, (directory, before, word, variable) in CASES.items():
    environment = {"PATH": os.environ["PATH"], "LD_PRELOAD": LIBRARY, "OPENSSI_LOADLEVEL": "1"}
    if name == "incomplete_table":
        (DIRECTORY / NETWORK).unlink()
    if variable:
        environment[variable] = "() { :; }"
    # "perl" is none of the programs that stay
    argv = [*before, "bash" if "%" in variable else "sh", "-c", 'perl -e 1 -- "$0"; true', word]
    process = subprocess.Popen(argv, cwd=directory, env=environment, stdin=subprocess.DEVNULL)
    asked = False
    while process.poll() is None or select.select([daemon], [], [], 0)[0]:
        if select.select([daemon], [], [], 0.05)[0]:
            asked = True
            _, sender = daemon.recvfrom(64)
            with contextlib.suppress(ConnectionRefusedError):  # it did not wait
                daemon.sendto(b"0", sender)
    if asked:
        print(name)
