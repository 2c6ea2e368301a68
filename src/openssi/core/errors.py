"""The error that commands and tasks show to their user."""

from __future__ import annotations

import errno
import re

_REMEDIES = {
    errno.EACCES: "run it as root",
    errno.EPERM: "run it as root",
    errno.EISDIR: "expected a file; move the directory away",
    errno.ENOTDIR: "expected a directory; move the file away",
    errno.ELOOP: "remove the link that leads to itself",
    errno.ENOSPC: "free some space",
    errno.EROFS: "mount the filesystem read-write",
}


# The user information of a URL: a token may be the user name. In ssh addresses only a password is secret.
_CREDENTIALS = (  # compiled when there is an error
    r"""(?<=\w://)(?<!\bssh://)[^\s/]+(?=@)"""
    r"""|(?<=\bssh://)[^\s/:@]*:[^\s/]*(?=@)"""
    r"""|(?<![^\s"'=(])[^\s/:@"'=(]+:[^\s/]*(?=@)"""  # USER:PASSWORD@HOST, which programs take for the address of a proxy
)


def redact_passwords(text: str) -> str:
    """Return ``text`` without the user names and passwords of the URLs in it."""
    return re.sub(_CREDENTIALS, "***", text)


def _clean(text: str) -> str:
    """Return ``text`` as it may be printed: without credentials, and in one line whatever names and values it quotes."""
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in redact_passwords(text))


class Error(Exception):
    """A failure that the user can act on; the message is one line with place, defect and expectation.

    ``hint`` is the remedy, shown in parentheses after the message. Credentials in URLs are left out of both, and control
    characters are escaped.
    """

    def __init__(self, message: str, *, hint: str = "") -> None:
        self.message = _clean(message)
        self.hint = _clean(hint)
        super().__init__(self.message)

    def __str__(self) -> str:
        return f"{self.message} ({self.hint})" if self.hint else self.message


class CommandError(Error):
    """A program exited with a status other than 0; ``stderr`` is its output there."""

    def __init__(self, message: str, *, status: int, stderr: str = "", hint: str = "") -> None:
        super().__init__(message, hint=hint)
        self.status = status
        self.stderr = redact_passwords(stderr)


def file_error(problem: OSError, hint: str = "") -> Error:
    """Return the Error for an OSError that names a file; ``hint`` is used where the kind of error has no remedy."""
    return Error(f"{problem.filename}: {problem.strerror}", hint=_REMEDIES.get(problem.errno or 0, hint))
