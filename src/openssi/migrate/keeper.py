"""The keeper: the parent of a moved job on the node where it runs. It does what the job's home asks, and ends the job when home is gone."""

from __future__ import annotations

import fcntl
import os
import queue
import select
import signal
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from openssi.core import files
from openssi.core.errors import Error
from openssi.migrate import RUNTIME, admission, criu, frames, pid_namespace, requests, signals
from openssi.migrate.departure import CGROUPS, Departure, Task, list_local_directories, list_members
from openssi.migrate.frames import Connection, Frame
from openssi.migrate.holdings import Stream
from openssi.migrate.placeholders import Placeholders
from openssi.migrate.processes import Process
from openssi.migrate.streams import Streams, Terminal
from openssi.migrate.verdict import judge_job

_TICK_S = 0.5
_SOON_S = 0.02  # while input waits for the job to read
# In ticks, which do not pass while the root is away. The job must end before home, after two minutes, reports it as lost.
_PING, _SILENCE = 20, 200
_AHEAD_BYTES = 32 * 2**20  # a job with more memory has it sent before the pause
_READS = ("0", "19")  # system calls: read and readv
_POLLS = ("7", "23", "232", "270", "271", "281")  # poll, select, epoll_wait and their variants


class Keeper:
    """The keeper on the node ``node``, connected to ``home``. Public methods but serve() are requests of home, and return JSON."""

    def __init__(self, workplace: criu.Workplace, node: int, home: Connection) -> None:
        self._workplace, self._node, self._home = workplace, node, home
        self._group = CGROUPS / Process(os.getpid()).cgroup[1:] / "job"
        self._lock = threading.Lock()  # of the streams, between the loop and the thread of the requests
        self._wake = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        self._requests: queue.SimpleQueue[Frame] = queue.SimpleQueue()
        self._streams: Streams | None = None
        self._is_running = self._is_paused = self._has_exited = self._has_left = self._is_stopped_by_home = False
        self._silence = 0  # ticks since the last frame
        self._numbers: set[int] = set()  # those of the job that a node may hold

    def prepare(self, version: int, home: int, pid: int, needs: Mapping[str, Any], private: bool, waits: bool) -> Any:
        """Admit the job ``pid`` of the node ``home``, after any other that is arriving if it ``waits``; there is no thread yet."""
        if version != frames.VERSION:
            raise Error("openssi-migrate was upgraded since it first moved")
        self._door = (RUNTIME / "arriving").open("w")
        try:
            fcntl.flock(self._door, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))
        except BlockingIOError:
            raise Error(f"another job is moving to node {self._node}") from None
        wanted = admission.Needs(**needs)
        admission.admit_job(wanted, self._node)
        criu.probe_kernel(self._workplace)
        self._pid, self._uid, self._local = pid, wanted.uid, list_local_directories()
        self._placeholders = Placeholders(self._workplace, home, pid, self._home.send)
        self._images = self._workplace.make_images()
        # Once in a namespace, it may have children with any number.
        self._is_private = private or pid_namespace.is_any_taken(wanted.numbers)
        if self._is_private:
            pid_namespace.enter_namespace()
        ahead = _AHEAD_BYTES < wanted.memory < admission.measure_free_memory(wanted.uid) / 3  # all may change meanwhile
        return {"images": str(self._images), "private": self._is_private, "ahead": ahead}

    def restore(self, checkpoint: Mapping[str, Any]) -> Any:
        """Restore the job, frozen, and check that it has the same files as its original."""
        needs = admission.Needs(**checkpoint["needs"])
        admission.admit_job(needs, self._node, has_checkpoint=True)
        wanted = [Stream(**stream) for stream in checkpoint["streams"]]
        streams = Streams(wanted, self._uid, self._home.send, checkpoint.get("state", {}))
        self._group.mkdir()
        terminal = streams.terminal.slave if streams.terminal else None
        if terminal is not None and checkpoint["console"]:
            streams.ends[checkpoint["console"]] = os.dup(terminal)
        criu.restore_job(self._pid, self._images, self._group, streams.ends, terminal)
        # CRIU opens files as root and by name, and the user can give a name to another file. He may even own the control group of
        # the original, and so change it between dump and verdict: only the copy is surely what the checkpoint holds.
        verdict = judge_job(self._pid, self._uid, self._local, streams.streams, is_copy=True)
        found, expected = verdict.holdings.files, checkpoint["files"]
        for key in sorted({*found, *expected}):
            if found.get(key) != expected.get(key):
                raise Error(f"{(expected.get(key) or found[key])[0]} is not the same file on node {self._node}")
        if verdict.reasons:
            raise Error(f"on node {self._node}, {verdict.reasons[0]}")
        self._numbers = set(needs.numbers)
        streams.hand_over(
            os.getpgid(checkpoint["foreground"] if checkpoint["foreground"] in self._numbers else self._pid)
        )
        self._departure = Departure(
            self._workplace, self._node, self._pid, self._uid, self._group, lambda: streams.streams
        )
        self._streams = streams
        return {}

    def start(self) -> Any:
        """Let the restored job run: its original never will."""
        assert self._streams
        if self._is_private:
            pid_namespace.number_children()
        with self._lock:
            (self._group / "cgroup.freeze").write_text("0")
            self._is_running = True
        files.write_file(self._workplace.directory / "guest", f"{self._uid}\n", durable=False)
        self._workplace.remove_images()
        fcntl.flock(self._door, fcntl.LOCK_UN)
        return {}

    def dump(self) -> Any:
        """Do as Departure.dump(), and add the state of the streams. Home sends nothing for the job until resume() or leave()."""
        assert self._streams
        with self._lock:
            self._is_paused = True
        checkpoint = self._departure.dump()
        with self._lock:
            return {**checkpoint, "state": self._streams.export()}

    def resume(self) -> Any:
        """Let the job run on after a move that has failed."""
        self._is_paused = False
        return self._departure.resume()

    def leave(self, node: int, tasks: list[dict[str, Any]], gid: int) -> Any:
        """End the original, whose copy runs on ``node``, and hold the numbers of ``tasks``; return whether this keeper is still needed."""
        with self._lock:
            self._is_running = False
        (self._group / "cgroup.kill").write_text("1")
        os.waitpid(self._pid, 0)
        self._workplace.remove_images()
        (self._workplace.directory / "guest").unlink()
        self._placeholders.announce(node)
        self._placeholders.hold([] if self._is_private else [Task(**task) for task in tasks], self._uid, gid)
        self._has_left = True
        return {"holds": bool(self._placeholders.numbers)}

    def serve(self) -> None:
        """Answer home and relay for the job, until the job has ended or home has gone; systemd kills what is left."""
        first = self._home.receive()
        if not first or not requests.answer_request(first, {"prepare": self.prepare}, self._home.send):
            return
        for number in (signal.SIGCHLD, signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTSTP):
            signal.signal(number, lambda *_: None)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTTOU])
        signal.set_wakeup_fd(self._wake[1], warn_on_full_buffer=False)
        threading.Thread(target=self._answer_all, daemon=True).start()
        tick = 0.0
        while self._take_turn():
            if (now := time.monotonic()) >= tick:
                tick = now + _TICK_S
                self._silence += 1
                if self._silence > _SILENCE or not self._look_at_job():
                    return
                if self._silence % _PING == 0:
                    self._home.send(Frame(frames.PING))

    def _take_turn(self) -> bool:
        """Wait for something to do, and do it; return False when home has gone."""
        with self._lock:
            streams = self._streams if self._is_running and not self._is_paused else None
            outputs = {streams.outputs[channel]: channel for channel in streams.list_readable()} if streams else {}
            feed = streams.input if streams else None
            sinks = [feed.sink] if feed and feed.sink is not None and feed.can_write else []
            patience = _SOON_S if feed and feed.is_waiting and feed.terminal else _TICK_S
        ready, room, _ = select.select([self._home.source, self._wake[0], *outputs], sinks, [], patience)
        with self._lock:
            if streams and self._is_running and not self._is_paused:
                for fd in outputs.keys() & ready:
                    streams.pass_output(outputs[fd])
                if feed and room:
                    feed.write()
                self._report_job(streams)
        if self._wake[0] in ready:
            os.read(self._wake[0], 4096)
        if self._home.source in ready:
            if not (frame := self._home.receive()):
                return False
            self._silence = 0
            self._obey(frame)
        return True

    def _obey(self, frame: Frame) -> None:
        if frame.kind == frames.REQUEST:
            self._requests.put(frame)
        elif frame.kind == frames.ENDED:
            self._placeholders.release(frame.value["ended"])
            self._placeholders.announce(frame.value["node"])
        elif self._streams and self._is_running:
            with self._lock:
                if frame.kind == frames.SIGNAL and len(frame.data) == frames.TARGET.size:
                    self._pass_signal(frame.channel, *frames.TARGET.unpack(frame.data))
                else:
                    self._streams.obey(frame)

    def _answer_all(self) -> None:
        """The thread that restores the job is its parent, and must not end: the job may have asked for a signal then."""
        while True:
            self._answer(self._requests.get())

    def _answer(self, frame: Frame) -> None:
        methods: dict[str, Callable[..., Any]] = {"restore": self.restore, "start": self.start}
        if self._is_running:
            away = self._departure
            methods = {"explain": away.explain, "survey": away.survey, "connect": away.connect}
            methods |= {"dump": self.dump, "resume": self.resume, "leave": self.leave}
        requests.answer_request(frame, methods, self._home.send)
        with suppress(BlockingIOError):
            os.write(self._wake[1], b"\0")

    def _pass_signal(self, number: int, pid: int, scope: int) -> None:
        assert self._streams
        terminal, pid = self._streams.terminal, pid or self._pid
        if pid == self._pid and number in (signal.SIGSTOP, signal.SIGCONT):
            self._is_stopped_by_home = number == signal.SIGSTOP
        if scope == frames.TERMINAL and terminal and (number == signal.SIGWINCH or terminal.press(number)):
            return  # the new size has sent its own
        with suppress(OSError):
            if pid in list_members(self._group):
                signals.signal_as(self._uid, pid if scope == frames.PROCESS else -os.getpgid(pid), number)

    def _report_job(self, streams: Streams) -> None:
        """Tell the stand-in, after the last output, if the job's first process has stopped, continued or ended."""
        if self._has_exited or not (change := os.waitpid(self._pid, os.WNOHANG | os.WUNTRACED | os.WCONTINUED))[0]:
            return
        streams.drain()
        if os.WIFCONTINUED(status := change[1]):
            self._home.send(Frame(frames.CONTINUED))
        elif not os.WIFSTOPPED(status):
            self._has_exited = True
            self._home.send(Frame(frames.EXITED, not list_members(self._group), frames.COUNT.pack(status)))
        elif not self._is_stopped_by_home:
            self._home.send(Frame(frames.STOPPED, os.WSTOPSIG(status)))

    def _look_at_job(self) -> bool:
        """Notice what no event reports; return False when this keeper is not needed any more."""
        with self._lock:
            if not self._streams or not self._is_running or self._is_paused:
                return not self._has_left or bool(self._placeholders.numbers)
            if ended := [number for number in self._numbers - {self._pid} if not Path(f"/proc/{number}").exists()]:
                self._numbers -= set(ended)
                self._home.send(frames.pack_json(frames.ENDED, ended))
            feed = self._streams.input
            # What is typed at a job that does not read is meant for the shell, or for a pager.
            if feed and not feed.is_wanted:
                terminal = feed.terminal
                if not terminal or any(_awaits(pid, terminal) for pid in list_members(self._group)):
                    feed.want()
            if self._has_exited and not list_members(self._group):
                self._streams.drain()
                return False
        return True


def _awaits(pid: int, terminal: Terminal) -> bool:
    """Return True if a thread of the process ``pid`` may be waiting for input from ``terminal``."""
    process = Process(pid)
    with suppress(OSError):
        for thread in process.threads:
            call, fd, *_ = f"{process.read(f'task/{thread}/syscall')} -".split()
            if call in _POLLS and terminal.is_standard_input:
                return True
            if call in _READS and str((process.path / f"fd/{int(fd, 16)}").readlink()) in (terminal.name, "/dev/tty"):
                return True
    return False
