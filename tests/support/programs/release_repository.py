"""Make the repository of an earlier release with its own toolchain, and print its path: release_repository.py TREE CACHE.

PYTHONPATH must be TREE/src.
"""

import sys
from pathlib import Path

from openssi_build import build, settings

tree, cache = map(Path, sys.argv[1:])
assert Path(build.__file__).is_relative_to(tree), build.__file__
if hasattr(build, "repository_by_content"):  # d9b02a3
    print(build.repository_by_content(tree, cache, settings.load(tree)))
else:
    from openssi_build.project import Project

    print(build.make_repository_by_content(Project(tree, cache, settings.load_settings(tree))))
