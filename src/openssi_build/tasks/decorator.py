"""The decorator of a task: it checks the machine, opens the project and turns an Error into one line."""

from __future__ import annotations

import os
import select
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import wraps
from inspect import Parameter, signature
from pathlib import Path
from typing import Any, cast, get_type_hints

from invoke import tasks
from invoke.context import Context
from invoke.exceptions import ParseError
from invoke.parser.argument import Argument

from openssi.core import run
from openssi.core.errors import Error, file_error
from openssi_build.project import open_project
from openssi_build.settings import NoTargetError
from openssi_build.sources import SOURCES, has_sources
from openssi_build.tasks.task_needs import provide_for_tasks

DRY_RUN_HELP = "print the changes, and make none"
REINSTALL_HELP = "go on though installed clients cannot follow: each one then needs the new keyring package by hand"
ROOT = SOURCES  # the site, unless the configuration of invoke names another one by SITE_KEY
SITE_KEY = "openssi_site"
_OF_INV = ("h", "v")  # short flags of `inv` itself, which count after a task's name, too

ValueCheck = Callable[[Path, Mapping[str, Any]], None]  # of the site and a task's flags; raises Error


class NumberFlag(Argument):
    """A flag whose value is a number; another value raises ParseError naming the flag, where invoke would end with a traceback."""

    def set_value(self, value: Any, cast: bool = True) -> None:
        """Set the value to the number that ``value`` is."""
        try:
            super().set_value(value, cast)
        except ValueError:
            raise ParseError(f"--{self.name} {value}: expected a number") from None


class ExplainedTask(tasks.Task):  # type: ignore[type-arg]
    """A task that keeps the texts of its flags: invoke uses them up when it first lists the flags."""

    def get_arguments(self, ignore_unknown_help: bool | None = None) -> list[Argument]:
        """Return the flags."""
        help_texts = dict(self.help)
        arguments = super().get_arguments(ignore_unknown_help)
        self.help = help_texts
        return arguments


class WordTask(ExplainedTask):
    """A task whose flag ``word`` can be given without its name: ``inv rollback 3`` is ``inv rollback --number 3``."""

    word = ""
    several = False  # all words up to the next flag
    former: tuple[str, ...] = ()  # names that an earlier release had for ``word``
    check_values: ValueCheck | None = None

    def check_flags(self, flags: Mapping[str, Any]) -> None:
        """End the program with one line and status 2 if ``flags`` lack one that is required."""
        for parameter in _required_parameters(self.body):
            if flags[parameter] is None:
                name, flag = (word.strip("_").replace("_", "-") for word in (self.name, parameter))
                print(f"error: inv {name}: expected --{flag}: {self.help[parameter]}", file=sys.stderr)
                sys.exit(2)

    def get_arguments(self, ignore_unknown_help: bool | None = None) -> list[Argument]:
        """Return the flags; none is positional, since invoke knows only positional words that are required."""
        arguments: list[Argument] = [
            # kind stays int: invoke prints =INT for it, and takes a function for a switch without a value
            NumberFlag(
                names=argument.names,
                kind=int,
                default=argument.default,
                help=argument.help,
                attr_name=argument.attr_name,
            )
            if argument.kind is int
            else argument
            for argument in super().get_arguments(ignore_unknown_help)
        ]
        for argument in arguments:
            argument.positional = False
            argument.names = tuple(name for name in argument.names if name not in _OF_INV)
            if argument.names[0] == self.word:
                argument.names += self.former
                argument.help = f"{argument.help}; may be given without --{self.word}"
        return arguments


def find_site(configuration: Mapping[str, Any]) -> Path:
    """Return the site that the configuration of a collection names; raises Error if it has no openssi.toml."""
    root = Path(configuration.get(SITE_KEY, ROOT))
    if not os.path.lexists(root / "openssi.toml"):
        hint = "git restore openssi.toml" if has_sources(root) else "openssi-build init makes this directory a site"
        raise Error(f"{root}/openssi.toml: no such file", hint=hint)
    return root


@contextmanager
def quiet_when_the_reader_leaves() -> Iterator[None]:
    """End the program silently, with status 141, when the reader of its output (head, less) has seen enough."""
    try:
        try:
            yield
        finally:
            print(end="", flush=True)  # sys.stdout is None if it was closed
    except BrokenPipeError:
        output = select.poll()
        output.register(sys.stdout, select.POLLERR)
        if not output.poll(0):  # another pipe
            raise
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes once more at exit
        sys.exit(141)


@contextmanager
def errors_as_one_line() -> Iterator[None]:
    """End the program after an Error with its line on stderr and status 1; after Ctrl-C, SIGTERM or SIGHUP with 130."""
    with quiet_when_the_reader_leaves():
        try:
            with run.interrupted_by_signals():  # keys in memory and started programs must not outlive us
                yield
        except Error as problem:
            print(f"error: {problem}", file=sys.stderr)
            sys.exit(2 if isinstance(problem, NoTargetError) else 1)
        except OSError as problem:
            if problem.filename is None:
                raise
            print(f"error: {file_error(problem)}", file=sys.stderr)
            sys.exit(1)
        except KeyboardInterrupt:
            print("interrupted", file=sys.stderr)
            sys.exit(130)


def _required_parameters(body: Callable[..., None]) -> list[str]:
    """Return the parameters without a default, but for the first, the Project."""
    return [name for name, parameter in signature(body).parameters.items() if parameter.default is Parameter.empty][1:]


def task(
    *,
    name: str = "",
    word: str = "",
    several: bool = False,
    former: tuple[str, ...] = (),
    help: Mapping[str, str] | None = None,
    check: ValueCheck | None = None,
) -> Callable[[Callable[..., None]], Any]:
    """Make a task of a function whose first parameter is the Project; ``help`` explains each other parameter.

    It has the function's name, unless ``name`` is given.
    The flag ``word`` may be given without its name, and with ``several`` more than once: its value is a list. It also has
    the ``former`` names. The value of a flag for a ``Path | None`` is a path, None where it is not given or empty. A new
    parameter goes last: invoke gives out the short flags in their order. ``check`` refuses wrong values before `./inv`
    installs anything for the task.

    An Error is printed as one line on stderr, exit status 1; a flag that is required and missing is status 2.
    """
    texts = dict(help or {})

    def decorate(body: Callable[..., None]) -> Any:
        typed = name or body.__name__.replace("_", "-")
        paths = [parameter for parameter, kind in get_type_hints(body).items() if kind == Path | None]

        @wraps(body)
        def guarded(context: Context, **flags: Any) -> None:
            if context.config.run.dry:  # plain invoke has that flag, for commands of its own runner
                print(f"error: {typed}: --dry would change everything; some tasks have --dry-run", file=sys.stderr)
                sys.exit(2)
            new_task.check_flags(flags)
            for parameter in paths:
                flags[parameter] = Path(flags[parameter]) if flags[parameter] else None
            run.show_commands(verbose=False)
            with errors_as_one_line():
                root = find_site(cast("Mapping[str, Any]", context.config))
                project = open_project(root)
                provide_for_tasks(root, [(typed, flags)])
                body(project, **flags)

        new_task: Any = tasks.task(
            guarded, name=name or None, klass=WordTask, help=dict(texts), iterable=[word] if several else []
        )
        new_task.word, new_task.several, new_task.former, new_task.check_values = word, several, former, check
        return new_task

    return decorate
