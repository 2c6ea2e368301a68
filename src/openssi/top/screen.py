"""One screen of ssi-top: the summary, the nodes, the processes, the events, the keys."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence

from openssi.cluster.membership import serf
from openssi.top import events, node_panel
from openssi.top.choices import Choices
from openssi.top.look import Line, Look
from openssi.top.node_panel import HEADING, mark_order
from openssi.top.process_scan import BusyProcess
from openssi.top.snapshot import Snapshot

_EVENT_STYLES = {
    events.NODEUP: "green",
    events.NODEDOWN: "bold red",
    events.MOVE: "cyan",
    events.TAKEOVER: "bold yellow",
}
_KEYS = {"Tab": "nodes", "s": "sort", "/": "filter", "m": "move", "k": "kill", "d": "drain", "?": "help", "q": "quit"}
_HELP = {
    "arrows": "select a process or a node; also PgUp, PgDn, Home and End",
    "Tab": "switch between processes and nodes",
    "s": "sort them by the next column",
    "/": "filter the processes by user, command, node or PID",
    "Esc": "clear the filter and the selection",
    "m": "move the process to another node, or all jobs off the node",
    "k, K": "send the process SIGTERM, or SIGKILL",
    "d": "drain the node of new CVIP connections, or undrain it",
    "Ctrl-L": "draw the screen again",
    "q": "quit",
    "grid": "DWN down, - never up, ? silent, cmg coming up, sht and gng stopping",
}
_MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")
_LEAST_BELOW = 5  # lines for processes and events


def draw_screen(snapshot: Snapshot, choices: Choices, look: Look, size: tuple[int, int], *, is_live: bool) -> list[str]:
    """Return the lines for a terminal of ``size``, columns and lines; one that ``is_live`` is filled, and ends with the keys."""
    width, height = size
    lines = [_draw_summary(snapshot, look, width)]
    if snapshot.warnings:
        lines.append([(look.fit(" " + "; ".join(snapshot.warnings), width), "bold reverse red")])
    end = height - 1  # the last line has the keys, or the shell's prompt
    if choices.shows_help:
        lines += [[(f" {key:8}", "bold"), (text, "")] for key, text in _HELP.items()]
    else:
        lines += _draw_nodes(snapshot, choices, look, (width, end - len(lines)), fits_table(snapshot, height))
        room = end - len(lines)
        past = _draw_events(snapshot, width, room * 2 // 5 if room < 15 else room // 3)
        lines += _draw_processes(snapshot, choices, look, (width, room - len(past)))
        lines += [[]] * (end - len(lines) - len(past) if is_live else 0) + past
    if is_live:
        lines = [*(lines + [[]] * height)[:end], _draw_last_line(choices)]
    return [look.render(line, width) for line in lines[:height]]


def fits_table(snapshot: Snapshot, height: int) -> bool:
    """Return True if each node gets a line of its own."""
    return len(snapshot.nodes) <= max(3, height // 2 - 1)


def _draw_summary(snapshot: Snapshot, look: Look, width: int) -> Line:
    up = sum(node.state == serf.UP for node in snapshot.nodes)
    text = f"  {up} of {len(snapshot.nodes)} nodes up"
    if loads := [(node.load, node.parts[0] or 0) for node in snapshot.nodes if node.load]:
        cpus, memory = sum(load.cpus for load, _ in loads), sum(load.memory_mib for load, _ in loads)
        busy, free = sum(load.cpus * part for load, part in loads), sum(load.free_mib for load, _ in loads)
        text += f"   cpu {busy / max(1, cpus):.0%} of {cpus}"
        text += f"   memory {_format_size((memory - free) * 1024)} of {_format_size(memory * 1024)}"
    name, clock = look.clean(snapshot.name or "cluster")[:20], _format_time(snapshot.when, snapshot.when)
    return [(name, "bold"), (text.ljust(width - len(name) - len(clock) - 1), ""), (f" {clock}", "")]


def _draw_nodes(snapshot: Snapshot, choices: Choices, look: Look, size: tuple[int, int], as_table: bool) -> list[Line]:
    nodes, (width, room) = choices.list_nodes(snapshot), size
    if as_table:
        return node_panel.draw_table(nodes, choices, look, width, is_old=snapshot.is_old)
    height = min(1 + math.ceil(len(nodes) / node_panel.count_grid_columns(width)), max(2, room - _LEAST_BELOW))
    lines = node_panel.draw_grid(nodes, choices, look, (width, height), is_old=snapshot.is_old)
    return lines + [[]] * (height - len(lines))


def _draw_processes(snapshot: Snapshot, choices: Choices, look: Look, size: tuple[int, int]) -> list[Line]:
    width, page = size[0], max(1, size[1] - 1)
    pid, node, user, cpu, memory = (
        mark_order(name, choices.process_order) for name in ("pid", "node", "user", "cpu", "memory")
    )
    heading = f"{pid:>7} {node:>5} HOME {user:10} S {cpu:>6} {memory:>7}  COMMAND"
    lines: list[Line] = [
        [(look.fit(heading + (f"   filter: {choices.filter}" if choices.filter else ""), width), HEADING)]
    ]
    processes = choices.list_processes(snapshot)
    if not processes:
        return [*lines, [(f" {snapshot.no_processes or 'none of the busiest processes matches the filter'}", "dim")]]
    place = next((index for index, one in enumerate(processes) if (one.home, one.pid) == choices.process), None)
    first = (place or 0) // page * page
    for index, process in enumerate(processes[first : first + page], first):
        line = _draw_process(process, look)
        if index == place:
            line = [(look.fit("".join(text for text, _ in line), width), "reverse cyan")]
        lines.append([(text, "dim") for text, _ in line] if snapshot.is_old and index != place else line)
    return lines


def _draw_process(process: BusyProcess, look: Look) -> Line:
    home = "" if process.home == process.node else process.home
    figures = f"{look.fit(process.state, 1)} {process.cpu:6.0%} {_format_size(process.memory_kib):>7}"
    return [
        (f"{process.pid:7} ", ""),
        (f"{process.node:5} ", "bold"),
        (f"{home:4} ", "cyan"),
        (f"{look.fit(process.user, 10)} {figures}  ", ""),
        (process.command, "bold" if process.state == "R" else ""),
    ]


def _draw_events(snapshot: Snapshot, width: int, room: int) -> list[Line]:
    """Return at most ``room`` lines, the newest event last; the heading only where it takes no event's place."""
    heading: list[Line] = [[("EVENTS".ljust(width), HEADING)]] if room >= 4 or room > len(snapshot.events) else []
    shown: Sequence[events.Event] = snapshot.events[len(heading) - room :] if room > 0 else []
    lines: list[Line] = [
        [(f"{_format_time(when, snapshot.when)} ", "dim"), (f"{kind:9}", _EVENT_STYLES[kind]), (text, "")]
        for when, kind, _, text in shown
    ]
    return heading + lines if lines else []


def _draw_last_line(choices: Choices) -> Line:
    if choices.prompt:
        return [(choices.prompt, "bold"), (" ", "reverse")]
    if choices.message:
        return [(choices.message, "bold")]
    keys = _KEYS if choices.node is None else {**_KEYS, "Tab": "processes"}
    return [piece for key, text in keys.items() for piece in ((key, "bold cyan"), (f" {text}  ", ""))]


def _format_time(when: float, now: float) -> str:
    """Return the time, or after a day the date. Not by strftime(3), which looks at /etc/localtime at each call."""
    local = time.localtime(when)
    if now - when >= 24 * 3600:
        return f"{_MONTHS[local.tm_mon - 1]} {local.tm_mday:2}  "
    return f"{local.tm_hour:02}:{local.tm_min:02}:{local.tm_sec:02}"


def _format_size(kib: float) -> str:
    for unit in "KMGT":
        if kib < 1000 or unit == "T":
            break
        kib /= 1024
    return f"{kib:.1f}{unit}" if kib < 10 and unit != "K" else f"{kib:.0f}{unit}"
