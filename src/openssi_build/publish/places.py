"""Where the files of a repository lie: whatever else is on a target belongs to others."""

from __future__ import annotations

import re

from openssi_build.repository import package_texts, web_page

DIRECTORIES = ("dists", "pool", "snapshots", "kernels", "by-hash")
_BELOW = tuple(f"{directory}/" for directory in DIRECTORIES)
# The directories, and the indexes at the top of a flat repository in every form that apt reads.
_OURS = re.compile(
    rf"(?:{'|'.join(DIRECTORIES)})(?:/.*)?|InRelease|Release(?:\.gpg)?"
    r"|(?:Packages|Sources|en|(?:Contents|Translation)-[a-z0-9_-]+)(?:\.(?:xz|gz|zst|bz2|lzma|lz4|diff/.*))?",
    re.DOTALL,
)
# The names under which build-repo, publish and rsync write a file or a snapshot before they rename it, and those that NFS and sshfs
# give a replaced file that a web server still has open.
_UNFINISHED = re.compile(
    r"\.(?:nfs[0-9a-f]+|fuse_hidden[0-9a-f]+|new|old-[0-9]+|rsync-partial|.+\.(?:new|publish|[0-9a-f]{8}|[0-9]+\.[0-9]+|[A-Za-z0-9]{6}))",
    re.DOTALL,
)


def is_repository_path(path: str) -> bool:
    """Return True if ``path``, of a file or of a directory with ``/`` at its end, is in a place of a repository."""
    forms = (_OURS, web_page.LIST_PAGE, package_texts.TEXT_PATH)
    return path in web_page.EXTRAS or any(form.fullmatch(path) for form in forms)


def is_listed(path: str) -> bool:
    """Return True unless ``path`` is hidden; in a repository's directories only unfinished files are hidden."""
    hidden = [part for part in path.split("/") if part.startswith(".")]
    return not hidden or (path.startswith(_BELOW) and not any(map(_UNFINISHED.fullmatch, hidden)))
