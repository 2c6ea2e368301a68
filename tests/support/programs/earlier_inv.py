"""Run tasks of an earlier release on a site, one for each line of standard input: earlier_inv.py TREE SITE.

PYTHONPATH must be TREE/src. A line ``next DIRECTORY`` names the packages, kernels and boot images that `build-repo` takes for its results,
``date SECONDS`` sets SOURCE_DATE_EPOCH.
"""

import importlib.util
import os
import shutil
import sys
import time
from pathlib import Path

from invoke.collection import Collection
from invoke.program import Program

from openssi_build import build

tree, site = map(Path, sys.argv[1:])
assert Path(build.__file__).is_relative_to(tree), build.__file__
spec = importlib.util.spec_from_file_location("tasks", tree / "tasks.py")
tasks = importlib.util.module_from_spec(spec)
spec.loader.exec_module(tasks)
if hasattr(tasks, "ROOT"):  # d9b02a3
    from openssi_build.repository import Images

    describe_images = Images
    tasks.ROOT, tasks.OUT = site, site / "out"
else:
    from openssi_build.repository.image_versions import PublishedImages
    from openssi_build.tasks import decorator

    describe_images = PublishedImages
    decorator.ROOT = site


def take_results(made):
    made.packages += sorted(path for path in results.rglob("*") if path.suffix in (".deb", ".dsc"))
    shutil.copytree(results / "lasting/kernels", made.repo / "kernels", dirs_exist_ok=True)
    for images in results.glob("images/*"):
        (images / "SHA256SUMS.gpg").write_bytes(
            made.signer.detach((images / "SHA256SUMS").read_bytes(), int(time.time()))
        )
        names = tuple(str(path.relative_to(images)) for path in images.rglob("*") if path.is_file())
        made.images.append(describe_images(images, names, "amd64", images.name))
    return results.name


publish = build.STEPS[-1]
build.STEPS = (type(publish)("made-up packages", "1 s", take_results), publish)
for first, *words in map(str.split, sys.stdin):
    if first == "next":
        results = Path(words[0])
    elif first == "date":
        os.environ["SOURCE_DATE_EPOCH"] = words[0]
    else:
        Program(namespace=Collection.from_module(tasks)).run(["inv", first, *words])
