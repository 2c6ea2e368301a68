"""The permissions in a target with directories: everybody may read, and whoever may write to its top may write to all below.

They follow from the top directory, never from a umask. Files are replaced by renaming, so only directories and the lock are shared.
"""

from __future__ import annotations

import stat
from dataclasses import dataclass
from typing import NamedTuple

from openssi.core.errors import Error
from openssi_build.publish.targets.base import LOCK, TOP


class FileMode(NamedTuple):
    """The mode of a file or directory, with the bits of its type, and the number of its group."""

    mode: int
    group: int


@dataclass(frozen=True)
class TargetPermissions:
    """The permissions that follow from ``top``, a target's top directory, which may have an access control list."""

    top: FileMode
    has_acl: bool = False

    @property
    def _writers(self) -> int:
        """The write bits of group and others; none in a sticky directory, where nobody replaces the files of another user."""
        return 0 if self.top.mode & stat.S_ISVTX else self.top.mode & 0o022

    @property
    def _is_for_group(self) -> bool:
        """True if the group of the top may write; with an ACL its bits are a mask, and a default ACL hands the rights down."""
        return bool(self._writers & stat.S_IWGRP) and not self.has_acl

    @property
    def umask(self) -> int:
        """The umask of new directories; without setgid they begin with another group, which must not write."""
        return 0o002 if self._is_for_group and self.top.mode & stat.S_ISGID else 0o022

    def derive_mode(self, path: str, present: FileMode) -> FileMode:
        """Return what ``path`` should have in place of ``present``. Only the lock loses a permission: any reader could hold it."""
        group = self.top.group if self._is_for_group else present.group
        if stat.S_ISDIR(present.mode) and path != TOP:
            shared = stat.S_ISGID | stat.S_IWGRP if self._is_for_group else 0
            return FileMode(present.mode | 0o755 | shared | self._writers & stat.S_IWOTH, group)
        if stat.S_ISDIR(present.mode):
            return present._replace(mode=present.mode | stat.S_IXOTH)
        if not stat.S_ISREG(present.mode):
            return present
        if path == LOCK:
            return FileMode(stat.S_IFREG | 0o600 | self._writers | self._writers << 1, group)
        return present._replace(mode=present.mode | 0o444)


def closed_lock_error(name: str, top: str) -> Error:
    """Return the Error for the lock in the directory ``top`` of the target ``name``, which this user may not write."""
    return Error(
        f"{name}: {top}/{LOCK}: Permission denied",
        hint=f"to share the target with a group: chgrp GROUP and chmod g+ws {top}, then its last publisher publishes once more",
    )
