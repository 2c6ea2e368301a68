"""Run in a chroot with openssi-loadlevel: every program of /usr/bin prints the same help with the library as without it, and some do the same work.

They are levelled, but no daemon answers, so each runs here. Prints the number of programs, and a line for each difference.
"""

from __future__ import annotations

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PRELOAD = Path("/etc/ld.so.preload")
TABLE = Path("/run/openssi-loadlevel")
ENVIRONMENT = {  # Perl and Python print the keys of a table in an order of their own unless told
    "PATH": os.environ["PATH"], "OPENSSI_LOADLEVEL": "1", "PERL_HASH_SEED": "0", "PYTHONHASHSEED": "0"
}  # fmt: skip
# They start others in all the ways that their languages have.
WORK = (
    "tar --create --directory /usr/share/common-licenses . | gzip --no-name | sha256sum",
    "find /usr/share/common-licenses -type f -print0 | xargs -0 sort | uniq -c | sort -n | tail -n 3",
    "perl -e 'print `echo a | rev`; system q(echo), q(b); open my $pipe, q(-|), q(sort -r /etc/group); print <$pipe>; exec q(false)'",
    'python3 -c \'import subprocess as s; print(s.run(["sort", "-r"], input=b"a\\nb\\n", capture_output=True), s.getoutput("echo c | rev"))\'',
    """awk 'BEGIN { system("echo a"); while ("sort -r /etc/group" | getline line) print line; print "b\\na" | "sort" }'""",
    "printf 'all: a b\\n\\t@echo $^\\na b:; @echo $@ | tr ab cd\\n' | make -f -",
    "bash -c 'cat <(echo a) <(echo b | sort); trap \"echo end\" EXIT; (exit 7); echo $?; kill -TERM $$'",
)
programs = [str(path) for path in sorted(Path("/usr/bin").iterdir()) if path.is_file() and os.access(path, os.X_OK)]
commands = [*(f"{program} --help" for program in programs), *WORK]


def ask(command: str) -> tuple[int, bytes]:
    """Return the exit status of ``command``, started by a shell as most are, and the first MiB that it prints.

    Some ask again for ever when nobody answers, gawkbug for one.
    """
    argv = ["timeout", "60", "/bin/dash", "-c", f"{command}; exit $?"]
    with subprocess.Popen(
        argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        cwd="/srv", env=ENVIRONMENT,
    ) as process:  # fmt: skip
        assert process.stdout
        output = process.stdout.read(1 << 20)
        process.stdout.close()
    return process.returncode, output


def ask_all(some: list[str]) -> dict[str, tuple[int, bytes]]:
    """Return the answer of each command."""
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        return dict(zip(some, pool.map(ask, some), strict=True))


def ask_without_library(some: list[str]) -> dict[str, tuple[int, bytes]]:
    """Return the answer of each command when the library is not loaded."""
    aside = PRELOAD.rename(f"{PRELOAD}.aside")
    answers = ask_all(some)
    aside.rename(PRELOAD)
    return answers


def differs(command: str, answer: tuple[int, bytes], plain: list[tuple[int, bytes]]) -> bool:
    """Return True if the ``plain`` answers are all the same, and ``answer`` is another one.

    Some never say the same twice: the time, a process number. What the programs of a script print at the same time mixes anywhere,
    even within a word, and the library changes which is first: only in WORK does the order of the bytes count.
    """
    levelled, *others = [
        (status, text if command in WORK else bytes(sorted(text))) for status, text in (answer, *plain)
    ]
    return len(set(others)) == 1 and levelled != others[0]


TABLE.mkdir(exist_ok=True)
for name in ("+bash-ll", f"={Path('/proc/self/ns/net').readlink()}"):
    (TABLE / name).touch()
assert "loadlevel" in Path("/proc/self/maps").read_text(), "this program has no library"
print(len(programs))
answers: dict[str, list[tuple[int, bytes]]] = {command: [] for command in commands}
changed = commands
for _ in range(20):  # a program may print more or less before it finds its pipe closed; a real difference stays
    with_library, without = ask_all(changed), ask_without_library(changed)
    for command in changed:
        answers[command].append(without[command])
    changed = [command for command in changed if differs(command, with_library[command], answers[command])]
for command in changed:
    print(command, with_library[command], answers[command][0])
