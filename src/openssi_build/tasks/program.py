"""The program behind `./inv`: invoke with our error lines, flags for all tasks, and positional words."""

from __future__ import annotations

import difflib
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import NoReturn

from invoke.exceptions import ParseError
from invoke.parser.argument import Argument
from invoke.parser.context import to_flag
from invoke.program import Program
from invoke.tasks import Task

import openssi
from openssi.core import run
from openssi_build import keep
from openssi_build.tasks.decorator import WordTask, errors_as_one_line, find_site, quiet_when_the_reader_leaves
from openssi_build.tasks.task_needs import provide_for_tasks
from openssi_build.upstream import apt

# invoke shows a flag as its own Python object.
_FLAG = re.compile(r"Flag <Argument: (\S+)[^>]*>")
_UNKNOWN = re.compile(r"No idea what '([^-].*)' is")
_LIST_FORMATS = ("flat", "nested", "json")
# Flags of invoke's runner, which no task uses: --dry would be accepted, and all done nevertheless.
_OF_RUNNER = {"command-timeout", "config", "dry", "echo", "hide", "prompt-for-sudo-password", "pty", "warn-only"}
_IN_A_CHAIN = ("build-repo", "renew", "publish", "verify-repo")


@dataclass(frozen=True)
class Switch:
    """A flag for all tasks: ``obey`` puts it into effect."""

    flags: tuple[str, ...]
    help: str
    obey: Callable[[], None]


SWITCHES = (
    Switch(("--verbose", "-v"), "Print each command that is run.", run.show_commands),
    Switch(("--keep",), "Leave the chroot or machines of a failed step.", keep.keep_failures),
    Switch(("--offline",), "Use Debian's package lists of the cache, however old they are.", apt.stay_offline),
)
_INSTALLING = (
    (("--install",), "Install the Debian packages that the tasks need, as ./inv always does."),
    (("--install-only",), "Install what the tasks need, and run none of them."),
)


class InvProgram(Program):
    """invoke's command line; usage errors are one line on stderr and exit status 2."""

    def run(self, argv: list[str] | None = None, exit: bool = True) -> None:
        """Carry out the command line."""
        with quiet_when_the_reader_leaves():
            super().run(argv, exit)

    def core_args(self) -> list[Argument]:
        """Return invoke's flags without those of its runner, and ours; they are accepted before or after the task's name."""
        own = [argument for argument in super().core_args() if argument.name not in _OF_RUNNER]
        ours = [*((switch.flags, switch.help) for switch in SWITCHES), *_INSTALLING]
        return own + [
            Argument(names=[flag.lstrip("-") for flag in flags], kind=bool, default=False, help=text)
            for flags, text in ours
        ]

    def update_config(self, merge: bool = True) -> None:
        """Finish the configuration; there is none of the runner."""
        if merge:
            self.config.merge()

    def parse_tasks(self) -> None:
        """Parse the tasks and their flags; a usage error ends the program."""
        tasks = {name: self.collection[name] for name in self.collection.task_names}
        self.core.unparsed = with_flags(self.core.unparsed, tasks)
        try:
            super().parse_tasks()
        except ParseError as problem:
            self._refuse(str(problem))

    def parse_cleanup(self) -> None:
        """Answer --help and --list; a usage error ends the program."""
        if (kind := self.args["list-format"].value) not in _LIST_FORMATS:
            self._refuse(f"--list-format {kind}: expected one of {', '.join(_LIST_FORMATS)}")
        try:
            super().parse_cleanup()
        except ParseError as problem:
            self._refuse(str(problem))

    def _refuse(self, problem: str) -> NoReturn:
        text = _FLAG.sub(r"--\1", problem).rstrip("!")
        hint = f"{self.binary} --help TASK shows the flags of a task, {self.binary} --list the tasks"
        unknown = _UNKNOWN.fullmatch(text)
        if unknown and (near := difflib.get_close_matches(unknown[1], self.collection.task_names, 1, cutoff=0.8)):
            hint += f" (did you mean {near[0]}?)"
        print(f"error: {text}; {hint}", file=sys.stderr)
        sys.exit(2)

    def execute(self) -> None:
        """Provide for all tasks, then carry them out; after Ctrl-C, SIGTERM or SIGHUP the exit status is 130."""
        run.show_commands(verbose=False)
        for switch in SWITCHES:
            if self.args[switch.flags[0].lstrip("-")].value:
                switch.obey()
        only = self.args["install-only"].value
        with errors_as_one_line():
            self._provide(install=only or self.args["install"].value)
            if not only:
                super().execute()

    def _provide(self, *, install: bool) -> None:
        """Look after what all our tasks of the command line need before the first one starts: sudo asks once, at the start."""
        ours = [call for call in self.tasks if isinstance(self.collection[call.name], WordTask)]
        for call in ours:
            self.collection[call.name].check_flags(call.as_kwargs)
        if ours:
            root = find_site(self.collection.configuration(ours[0].name))
            for call in ours:
                if check := self.collection[call.name].check_values:
                    check(root, call.as_kwargs)
            provide_for_tasks(root, [(str(call.name), call.as_kwargs) for call in ours], install=install)


def with_flags(argv: Sequence[str], tasks: Mapping[str, Task]) -> list[str]:  # type: ignore[type-arg]
    """Return ``argv`` with the flag ``word`` of ``tasks`` before the word, or the several words, of a task.

    They may stand before and after its other flags; but right after a flag, the name of a task begins that task. So do some
    right after publish and pull: ``pull renew publish`` are three tasks, but ``publish test`` names a target.
    """
    result: list[str] = []
    task: WordTask | None = None  # that takes a word
    flags: Mapping[str, Argument] = {}
    flag: Argument | None = None  # whose value comes next
    after_flag = False
    for token, following in zip_longest(argv, argv[1:], fillvalue=""):
        if flag and flag.takes_value:
            flag = None
        elif re.match(r"-v [0-9]", f"{token} {following}") and "--version" in flags:  # qualify -v 6.12.48-1
            token, flag = "--version", flags["--version"]
        elif token.startswith("-"):
            name, has_value, _ = token.partition("=")
            flag, after_flag = flags.get(name), True
            if task and not task.several and flag and flag.names[0] == task.word:
                task = None
            flag = None if has_value else flag
        elif task and not (after_flag and token in tasks):
            result.append(f"--{task.word}")
            task, after_flag = (task if task.several else None), False
        elif token in tasks:
            current_task = tasks[token]
            task = current_task if isinstance(current_task, WordTask) and current_task.word else None
            flags = {to_flag(name): argument for argument in current_task.get_arguments() for name in argument.names}
            flag, after_flag = None, token in ("publish", "pull") and following in _IN_A_CHAIN
        result.append(token)
    return result


def main() -> None:
    """Run `./inv`."""
    InvProgram(name="inv", binary="inv", binary_names=["./inv"], version=openssi.__version__).run()


if __name__ == "__main__":
    main()
