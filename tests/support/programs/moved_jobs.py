"""moved_jobs.py ROUTE CASE...: type at a shell of alice on a real terminal while she moves its jobs along ROUTE, such as 2,3,1.

It runs as root on node 1 of a cluster, beside holder.py and paced_threads, and prints "passed: CASE" for each.
"""

import fcntl
import json
import os
import pty
import re
import select
import struct
import subprocess
import sys
import termios
import threading
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
WORK = Path("/home/alice/moved")
PATIENCE_S = 900
ALICE = ["setpriv", "--reuid=alice", "--regid=alice", "--init-groups", "--reset-env"]
PACE = "os.path.exists('hurry') or time.sleep(.5)"
# Each prints its PID first, and goes slowly until the file "hurry" exists.
PROGRAMS = {
    "counter": "bash -c 'echo pid=$$; for i in {1..3000}; do echo $i; [ -e hurry ] || sleep .5; done; exit 3'",
    "python": f"""python3 -u -c "import os, time, hashlib; print(f'pid={{os.getpid()}}'); h = hashlib.sha256()
for i in range(3000): h.update(b'x'); print(i, h.hexdigest()[:8]); {PACE}" """,
    "threads": f"sh -c 'echo pid=$$; exec setpriv --pdeathsig KILL {HERE}/paced_threads'",
    "pipeline": f"""seq 200000 | python3 -c "import os, sys, time; print(f'pid={{os.getpid()}}', file=sys.stderr)
for line in sys.stdin: print(line * 2, end=''); int(line) % 200 or {PACE}
sys.exit(4)" | md5sum""",
    "sqlite": """rm -f db; { echo 'create table t(n);'; for i in {1..200}; do echo "insert into t values($i); select sum(n) from t;"
[ -e hurry ] || sleep 9; done; echo 'pragma integrity_check;'; } | sh -c 'echo pid=$$; exec sqlite3 db'""",
    "zombie": f"""python3 -c "import os, time; child = os.fork() or os._exit(7)
os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT); print(f'pid={{os.getpid()}}')
for _ in range(3000): {PACE}
print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))" """,
}
TALKER = """import getpass, os, signal, sys, termios
signal.signal(signal.SIGUSR1, lambda *_: os.write(1, b'<usr1>\\n'))
print(f'pid={os.getpid()}')
for line in sys.stdin:
    word = line.strip()
    if word == 'secret':
        modes = termios.tcgetattr(0)
        termios.tcsetattr(0, termios.TCSANOW, [*modes[:3], modes[3] & ~termios.ECHO, *modes[4:]])
    size = 'x'.join(map(str, os.get_terminal_size()))
    print(f'<{word} {open("/run/ssi/nodenum").read().strip()} {os.getpid()} {size}>')
print('<end>')
sys.exit(5)
"""


class Shell:
    """An interactive bash of alice."""

    def __init__(self):
        self.pid, self.terminal = pty.fork()
        if not self.pid:
            os.fchown(0, 1000, -1)
            os.chdir(WORK)
            os.execvp(ALICE[0], [*ALICE, "env", "TERM=dumb", "PS1=READY>", "PS2=", "bash", "--norc", "-i"])
        self.resize(80)
        self.screen = ""
        self.changed = threading.Condition()
        threading.Thread(target=self.listen, daemon=True).start()
        self.see("READY>")
        self.run(". /etc/profile.d/openssi-kill.sh")

    def listen(self):
        while select.select([self.terminal], [], []) and (data := os.read(self.terminal, 65536)):
            with self.changed:
                self.screen += data.decode(errors="replace")
                self.changed.notify()

    def close(self):
        """Hang up: the listener has the terminal open until it wakes."""
        terminal, self.terminal = self.terminal, os.open("/dev/null", os.O_RDONLY)
        os.write(terminal, b" ")
        os.close(terminal)

    def resize(self, columns):
        fcntl.ioctl(self.terminal, termios.TIOCSWINSZ, struct.pack("4H", 24, columns, 0, 0))

    def type(self, keys):
        os.write(self.terminal, keys.encode())

    def see(self, pattern):
        """Return the screen up to the next ``pattern``."""
        with self.changed:
            found = self.changed.wait_for(lambda: re.search(pattern, self.screen), PATIENCE_S)
            assert found, f"no {pattern!r} in {self.screen[-1000:]!r}"
            seen, self.screen = self.screen[: found.end()], self.screen[found.end() :]
        return seen

    def run(self, line):
        self.type(f"{line}\n")
        return self.see("READY>")

    def start(self, line):
        self.type(f"{line}\n")
        return int(re.findall(r"\d+", self.see(r"pid=\d+\r\n"))[-1])

    def status(self):
        return re.findall(r"status=([\d ]+)\.", self.run('echo "status=${PIPESTATUS[*]}."'))[0]


def as_alice(*words, node=1):
    command = [*ALICE, "onnode", str(node), *map(str, words)]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, cwd=WORK, check=False)


def move(node, pid, asked_on=1):
    """Move a job; sqlite3 holds a lock now and then, and a shell's child may end while it is looked at."""
    for _ in range(5):
        result = as_alice("migrate", "--json", node, pid, node=asked_on)
        if "holds a lock" not in result.stderr:
            break
    assert result.returncode == 0, result.stderr
    assert json.loads(result.stdout)["target"] == int(node), result.stdout
    print(f"moved: {result.stdout}", end="", flush=True)


def until(condition, what):
    end = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < end, what
        time.sleep(0.5)


def state_on(node, pid):
    return as_alice("cut", "-d", " ", "-f3", f"/proc/{pid}/stat", node=node).stdout.strip()


def same_output(shell, route, name):
    (WORK / "hurry").touch()
    shell.start(PROGRAMS[name])
    expected = shell.see("READY>"), shell.status()
    (WORK / "hurry").unlink()
    pid = shell.start(PROGRAMS[name])
    for node in route:
        move(node, pid)
    assert "READY>" not in shell.screen, shell.screen[-500:]
    (WORK / "hurry").touch()
    found = shell.see("READY>"), shell.status()
    assert found == expected, (found[0][:300], found[0][-300:], found[1])


def terminal(shell, route):
    """Keys, modes, size, job control, signals and the exit status."""
    (WORK / "talker").write_text(TALKER)
    pid = shell.start("python3 talker")
    for hop, node in enumerate(route):
        typist = threading.Timer(5, shell.type, ["one\ntwo\n"])
        typist.start()
        move(node, pid, asked_on=route[hop - 1] if hop else 1)
        typist.join()
        shell.resize(90 + hop)
        shell.type("where\n")
        seen = shell.see(rf"<where {node} {pid} \d+x24>\r\n")
        assert re.findall(r"<(\w+) ", seen) == ["one", "two", "where"] and "\r\r" not in seen, seen
        shell.type("size\n")
        shell.see(f"<size {node} {pid} {90 + hop}x24>")
        assert as_alice("where_pid", pid, node=2).stdout == f"{node}\n"
        assert as_alice("ps", "-o", "enode=,comm=", "-p", pid, node=2).stdout.split() == [node, "python3"]
        assert as_alice("/usr/bin/kill", "-USR1", pid, node=2).returncode == 0
        shell.see("<usr1>")
        shell.type("\x1a")
        shell.see("Stopped.*\r\nREADY>")
        shell.type("fg\nback\n")
        shell.see("<back ")
    shell.type("secret\n")
    shell.see("<secret ")
    shell.type("hidden\n")
    assert shell.see("<hidden ").count("hidden") == 1
    shell.type("\x04")
    shell.see("<end>\r\nREADY>")
    assert shell.status() == "5"
    shell.run("stty echo")


def signals(shell, route):
    """To the process, to a child by its old number, to the group; keys that a job does not read are the shell's."""
    node = route[0]
    script = "trap 'echo got one' USR1; sleep 9999 & echo child=$!; sleep 9998 & echo pid=$$; while :; do wait; done"
    (WORK / "parent").write_text(script)
    shell.type("bash parent &\n")
    child = int(re.findall(r"child=(\d+)", seen := shell.see(r"pid=\d+\r"))[0])
    pid = int(re.findall(r"pid=(\d+)", seen)[0])
    move(node, pid)
    assert "part of job" in as_alice("migrate", "home", child).stderr
    shell.type(f"kill -USR1 {pid}\n")
    shell.see("got one")
    assert state_on(node, child) == "S" and as_alice("where_pid", child).stdout == f"{node}\n"
    shell.type(f"kill -STOP {pid}\n")
    until(lambda: state_on(node, pid) == "T", "the job stops")
    shell.type(f"kill -CONT {pid}\n")
    until(lambda: state_on(node, pid) == "S", "the job goes on")
    shell.type(f"kill -KILL {child}\n")
    until(lambda: not state_on(node, child) and not state_on(1, child), "the child ends")
    shell.type(f"bg; kill %1; wait {pid}; echo waited=$?\n")
    shell.see("waited=143\r\n(?s:.*)READY>")
    until(lambda: as_alice("pgrep", "--node", "all", "-f", "sleep 999[8]").returncode == 1, "the group ends")

    pid = shell.start("sh -c 'echo pid=$$; exec tail -f /dev/null ---disable-inotify'")
    move(node, pid)
    shell.type("\x03")
    shell.see("READY>")
    assert shell.status() == "130"

    (WORK / "hurry").unlink(missing_ok=True)
    pid = shell.start("sh -c 'echo pid=$$; until [ -e hurry ]; do sleep 1; done'")
    move(node, pid)
    shell.type("echo ahead=$((6 * 7))\n")
    assert as_alice("migrate", "--why", pid).stdout == f"{pid} runs on node {node} and can move\n"
    (WORK / "hurry").touch()
    shell.see("ahead=42\r\nREADY>")


def hang_up(shell, route):
    """A script that has put its terminal aside gets its keys later; when the terminal is closed, it reads the end."""
    loop = "while read -r _; do until [ -e hurry ]; do sleep 1; done; done <ask"
    (WORK / "ask").write_text(f'trap "" HUP; echo pid=$$; {loop}; read -r a; echo "<$a>"; read -r b; echo $? >status\n')
    pid = shell.start("bash ask")
    move(route[0], pid)
    (WORK / "hurry").touch()
    shell.type("yes\n")
    shell.see("<yes>")
    shell.close()
    until(lambda: (WORK / "status").exists() and (WORK / "status").read_text() == "1\n", "it reads the end")


def leaving_again(shell, route):
    """After it has come home; and it is stopped and continued where it runs, without its stand-in."""
    pid = shell.start("sh -c 'echo pid=$$; exec sleep 9999' &")
    move(route[0], pid)
    as_alice("/usr/bin/kill", "-STOP", pid, node=route[0])
    until(lambda: state_on(1, pid) == "T", "the stand-in stops")
    as_alice("/usr/bin/kill", "-CONT", pid, node=route[0])
    until(lambda: state_on(1, pid) == "S", "the stand-in goes on")
    for node in ("1", route[0]):
        move(node, pid)
    shell.type(f"kill {pid}\n")


def log_of_a_script(shell, route):
    """Output to a file that the parent writes too is relayed; a detached job keeps its own."""
    (WORK / "hurry").unlink(missing_ok=True)
    (WORK / "count").write_text("for i in $(seq 2000); do echo $i; [ -e hurry ] || sleep .5; done")
    shell.type("sh -c 'echo first; sh count & echo pid=$! >&2; wait; echo last' >log 2>/dev/stderr; echo done=$?\n")
    pid = int(re.findall(r"\d+", shell.see(r"pid=\d+\r\n"))[-1])
    assert as_alice("setsid", "-f", "sh", "-c", "echo $$ >pid; exec sh count >own 2>&1").returncode == 0
    until((WORK / "own").exists, "the detached job starts")
    for node in route:
        move(node, pid)
        move(node, (WORK / "pid").read_text().strip())
    (WORK / "hurry").touch()
    shell.see("done=0\r\nREADY>")
    numbers = [str(number) for number in range(1, 2001)]
    assert (WORK / "log").read_text().split() == ["first", *numbers, "last"]
    until(lambda: (WORK / "own").read_text().endswith("2000\n"), "the detached job ends")
    assert (WORK / "own").read_text().split() == numbers


def refusals(shell, route):
    """What only a cluster shows; the job is left as it was."""
    holder = f"python3 {HERE}/holder.py"
    cases = {
        f"{holder} read /etc/nodename": "each node has its own /cluster/self",
        f"{holder} read /dev/tty": "has the device /dev/tty open",
        f"{holder} read /usr/lib": "the directory /usr/lib open, whose device number is another",
        f"onnode -p 1 {holder} nothing": "is pinned by onnode -p",
        f"{holder} landlock": "runs in a sandbox",
    }
    for line, reason in cases.items():
        shell.type(f"{line}\n")
        pid = int(shell.see(r"\n\d+\r\n").split()[-1])
        result = as_alice("migrate", route[0], pid)
        assert result.returncode == 1 and reason in result.stderr and result.stderr.count("\n") == 1, result
        assert state_on(1, pid) == "S"
        shell.type("\x03")
        shell.see("READY>")
    assert "belongs to another user" in as_alice("migrate", route[0], os.getpid()).stderr
    service = subprocess.check_output(["systemctl", "show", "--value", "-p", "MainPID", "cron"], text=True).strip()
    why = subprocess.run(["migrate", "--why", service], capture_output=True, text=True, check=False)
    assert why.returncode == 1 and "belongs to a service" in why.stdout, why


def replaced_file(shell, route):
    """A name that leads to a file of root's on the other node: the copy would have that one open for writing."""
    shell.run("mkdir -p logs; touch logs/log")
    shell.type(f"python3 {HERE}/holder.py append logs/log\n")
    pid = int(shell.see(r"\n\d+\r\n").split()[-1])
    subprocess.run(["cp", "--preserve=mode", WORK / "logs/log", WORK / "other"], check=True)
    subprocess.run(["onnode", route[0], "mount", "--bind", WORK / "other", WORK / "logs/log"], check=True)
    result = as_alice("migrate", route[0], pid)
    assert f"{WORK}/logs/log is not the same file on node {route[0]}" in result.stderr, result
    until(lambda: not state_on(route[0], pid), "the copy is killed")
    subprocess.run(["onnode", route[0], "umount", WORK / "logs/log"], check=True)
    shell.type("\x03")
    shell.see("KeyboardInterrupt\r\n(\r\n)?READY>")


def emptied_node(shell, route):
    node = route[0]
    guest = shell.start("sh -c 'echo pid=$$; exec sleep 9999' &")
    move(node, guest)
    lines = [f"setsid -f python3 {HERE}/holder.py {thing} >{thing} 2>&1 </dev/null" for thing in ("events", "udp")]
    as_alice("sh", "-c", f"{'; '.join(lines)}; until [ -s events ] && [ -s udp ]; do sleep 1; done", node=node)
    leaving, staying = (int((WORK / thing).read_text()) for thing in ("events", "udp"))
    result = as_alice("migrate", "--json", "--from", node)
    report = {kind: {entry["pid"] for entry in entries} for kind, entries in json.loads(result.stdout).items()}
    assert report == {"moved": {guest, leaving}, "stays": {staying}, "homes": {leaving}}, result
    shell.type(f"kill {guest} {leaving} {staying}; echo killed=$?\n")
    shell.see("killed=0")
    until(lambda: as_alice("pgrep", "--node", "all", "-f", "holde[r].py").returncode == 1, "they end")


def main(route, *cases):
    subprocess.run(["rm", "-rf", WORK], check=True)
    subprocess.run([*ALICE, "mkdir", WORK], check=True)
    for case in cases:
        shell = Shell()
        if case in PROGRAMS:
            same_output(shell, route.split(","), case)
        else:
            globals()[case](shell, route.split(","))
        print(f"passed: {case}", flush=True)
    left = "ls -d /dev/shm/openssi-migrate.* /run/openssi-migrate/*-* /run/ssi/away/* 2>/dev/null; true"
    until(lambda: not subprocess.check_output(["onall", "sh", "-c", left]).strip(), "nothing is left behind")


main(*sys.argv[1:])
