"""A job's home: the service on the node where it began. It alone decides a move, and relays between the stand-in and the keeper."""

from __future__ import annotations

import os
import queue
import signal
import socket
import syslog
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from openssi.cluster.config import configuration
from openssi.cluster.loadlevel import moves
from openssi.core import files
from openssi.core.errors import Error
from openssi.migrate import frames, holdings, peers, targets
from openssi.migrate.criu import Workplace
from openssi.migrate.departure import Task
from openssi.migrate.frames import Connection, Frame
from openssi.migrate.keeper_links import KeeperLink, keeper_command
from openssi.migrate.original import Original
from openssi.migrate.placeholders import Placeholders
from openssi.migrate.processes import Process

_ROOT = Path("/")
_FROM_STAND_IN = (frames.INPUT, frames.ACKNOWLEDGED, frames.CLOSED, frames.SIGNAL, frames.MODES, frames.SIZE)
_WATCH_S = 1.0


class Home:
    """The home, on the node ``node``, of the process ``pid``; raises OSError if there is none."""

    def __init__(self, workplace: Workplace, node: int, pid: int) -> None:
        process = Process(pid)
        self.uid, self.pid = process.uids[0], pid
        self._has_ended = threading.Event()
        self._workplace, self._node, self._name = workplace, node, process.name
        self._handle = os.pidfd_open(pid)
        self._place: Original | KeeperLink = Original(workplace, node, pid, self.uid)
        self._placeholders = Placeholders(workplace, node, pid, self._pass_to_job)
        self._holders: list[KeeperLink] = []  # earlier keepers that hold numbers
        self._held = {pid}  # the numbers that any node holds
        self._lock = threading.RLock()  # of the way to the job
        self._postponed: list[Frame] | None = None  # what came for the job during a move
        self._to_stand_in: queue.SimpleQueue[Frame | None] = queue.SimpleQueue()
        self._ended: list[int] = []  # since the last checkpoint
        self._is_private = self._has_exited = False
        self._is_stopped = self._runs_again = False  # the stand-in; and the job, which was continued on its own node

    @property
    def has_moved(self) -> bool:
        """True once the process is a stand-in."""
        return isinstance(self._place, KeeperLink)

    def explain(self) -> Any:
        """Return the job's node, and all reasons for which it cannot move."""
        return {"pid": self.pid, "name": self._name, "node": self._place.node, **self._place.ask("explain")}

    def move(self, target: str, why: str, waits: bool = True) -> Any:
        """Move the job to ``target``, a node, "home" or "best", and return the Move. After an Error it runs on where it was."""
        source = self._place
        node = targets.choose_target(_ROOT, target, source.node, self._node)
        move = moves.Move(time.time(), self.pid, self._name, self.uid, self._node, source.node, node, why)
        if node == source.node:
            return move.as_json()
        address = configuration.load_cluster(_ROOT).node(node).ip
        needs = source.ask("survey")
        argv = keeper_command(self._node, self.pid, self.uid)
        argv = argv if node == self._node else self._workplace.ssh_command(address, argv)
        keeper = KeeperLink(self._workplace, node, argv, self._hear_keeper)
        try:
            job = {"home": self._node, "pid": self.pid, "needs": needs, "private": self._is_private}
            room = keeper.ask("prepare", version=frames.VERSION, waits=waits, **job)
            source.ask("connect", address=address, images=room["images"], ahead=room["ahead"])
            paused = time.monotonic()
            checkpoint = self._copy(source, keeper)
        except BaseException:
            keeper.close()
            self._write_record("")
            self._resume(source)
            raise
        self._is_private = room["private"]
        try:
            self._start(keeper)
        except Error:
            if isinstance(source, KeeperLink):
                source.close()
            raise
        move = replace(move, memory=needs["memory"], pause_s=round(time.monotonic() - paused, 2))
        self._leave(source, checkpoint)
        with suppress(Error, OSError):
            moves.record_move(_ROOT, move)
        return move.as_json()

    def wait(self) -> None:
        """Wait until the stand-in has ended, then end the job. Meanwhile do what a stopped stand-in cannot."""
        while not self._has_ended.wait(_WATCH_S):
            with self._lock, suppress(OSError):
                if Process(self.pid).state != "T":
                    continue
                if self._runs_again or self._has_exited:
                    signal.pidfd_send_signal(self._handle, signal.SIGCONT)
                elif not self._is_stopped:
                    self._is_stopped = True
                    self._pass_to_job(Frame(frames.SIGNAL, signal.SIGSTOP, frames.TARGET.pack(0, frames.GROUP)))
        if isinstance(self._place, KeeperLink):
            self._place.close()

    def _copy(self, source: Original | KeeperLink, keeper: KeeperLink) -> Any:
        """Freeze the job, have ``keeper`` prove its copy, and pass the point of no return; return the checkpoint."""
        with self._lock:
            self._postponed, self._ended = [], []
        checkpoint = source.ask("dump")
        keeper.ask("restore", checkpoint=checkpoint)
        self._write_record(f"{self.pid} {keeper.node}\n")
        if isinstance(source, Original):
            self._await_stand_in(source, checkpoint["streams"])
        return checkpoint

    def _write_record(self, text: str) -> None:
        """Write down which job has left for which node: from then on its original is never thawed, also not by clean-up."""
        files.write_file(self._workplace.directory / "decided", text, durable=False)

    def _resume(self, source: Original | KeeperLink) -> None:
        with suppress(Error):
            source.ask("resume")
        self._pass_postponed()

    def _start(self, keeper: KeeperLink) -> None:
        self._place = keeper
        self._placeholders.announce(keeper.node)
        self._placeholders.publish(self.pid)
        try:
            keeper.ask("start")
        except Error as problem:
            self._end(problem.message)  # nobody knows whether the copy has run, so the original must not
            if not self._has_exited:
                raise Error(f"it is lost: {problem.message}") from None
        self._pass_postponed()

    def _leave(self, source: Original | KeeperLink, checkpoint: Mapping[str, Any]) -> None:
        """End the original, and have its node hold the numbers that were given out there."""
        tasks = [task for task in checkpoint["tasks"] if task["number"] not in self._held]
        gone = self._held - {task["number"] for task in checkpoint["tasks"]}
        self._held |= {task["number"] for task in tasks}
        if isinstance(source, Original):
            self._placeholders.hold([Task(**task) for task in tasks], self.uid, checkpoint["gid"])
            source.remove_group()
        else:
            with suppress(Error):  # a keeper that has lost us kills what it has
                if source.ask("leave", node=self._place.node, tasks=tasks, gid=checkpoint["gid"])["holds"]:
                    self._holders.append(source)
            if source not in self._holders:
                source.close()
        self._release([*gone, *(number for number in self._ended if number in self._held)])

    def _release(self, ended: list[int]) -> None:
        self._held -= set(ended)
        self._placeholders.release(ended)
        for holder in self._holders:
            holder.send(frames.pack_json(frames.ENDED, {"ended": ended, "node": self._place.node}))

    def _pass_to_job(self, frame: Frame) -> None:
        with self._lock:
            if self._postponed is not None:
                self._postponed.append(frame)
            elif isinstance(self._place, KeeperLink):
                self._place.send(frame)

    def _pass_postponed(self) -> None:
        with self._lock:
            postponed, self._postponed = self._postponed or [], None
            for frame in postponed:
                self._pass_to_job(frame)
            if isinstance(self._place, KeeperLink) and self._place.has_ended:
                self._end(self._place.describe_loss())

    def _hear_keeper(self, link: KeeperLink, frame: Frame | None) -> None:
        if frame and frame.kind == frames.SIGNAL:  # to a placeholder there
            self._pass_to_job(frame)
        elif frame and frame.kind == frames.PING:
            link.send(frame)
        elif link is not self._place:
            return
        elif frame is None:
            if self._postponed is None:  # otherwise its checkpoint may have arrived
                self._end(link.describe_loss())
        elif frame.kind == frames.ENDED:
            self._ended += frame.value
            self._release(frame.value)
        elif frame.kind == frames.CONTINUED:
            self._runs_again = self._is_stopped
        else:
            if frame.kind == frames.EXITED:
                self._has_exited = True
                self._placeholders.withdraw(self.pid)
            if frame.kind == frames.STOPPED:
                self._is_stopped, self._runs_again = True, False
            self._to_stand_in.put(frame)

    def _end(self, reason: str) -> None:
        """Let the stand-in end after all output; unless the job has exited, it is lost for ``reason``."""
        if not self._has_exited:
            syslog.syslog(f"process {self.pid} is lost: {reason}")
            self._to_stand_in.put(Frame(frames.LOST, 0, reason.encode()))
        self._to_stand_in.put(None)

    def _await_stand_in(self, original: Original, streams: list[dict[str, Any]]) -> None:
        path = self._workplace.directory / "stand-in"
        with peers.listen_at(path) as listener:
            original.become_stand_in(path)
            stand_in = peers.accept_process(listener, self.pid, self._handle)
        channels = {number: stream["numbers"][0] for stream in streams for number in stream["numbers"]}
        terminal = next((one["numbers"][0] for one in streams if one["kind"] == holdings.TERMINAL), frames.NO_CHANNEL)
        connection = Connection(stand_in.fileno(), stand_in.fileno(), frames.WINDOW)
        connection.send(Frame(frames.SETUP, terminal, bytes(channels.get(fd, frames.NO_CHANNEL) for fd in range(3))))
        threading.Thread(target=self._hear_stand_in, args=(connection,), daemon=True).start()
        threading.Thread(target=self._feed_stand_in, args=(connection, stand_in), daemon=True).start()

    def _hear_stand_in(self, connection: Connection) -> None:
        for frame in connection:
            with self._lock:
                if frame.kind == frames.SIGNAL and frame.channel == signal.SIGCONT:
                    self._is_stopped = self._runs_again = False
                if frame.kind in _FROM_STAND_IN:
                    self._pass_to_job(frame)
        self._has_ended.set()

    def _feed_stand_in(self, connection: Connection, stand_in: socket.socket) -> None:
        for frame in iter(self._to_stand_in.get, None):
            connection.send(frame)
        stand_in.shutdown(socket.SHUT_WR)
