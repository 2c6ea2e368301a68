"""What counts as the same tree, which files are due, and the table."""

import pytest

from openssi.core import run
from openssi_build.dev import file_results
from openssi_build.dev.file_results import FAILED, PASSED, SKIPPED, FileResult


@pytest.mark.parametrize(
    ("change", "is_same"),
    [
        ("echo more >>tracked", False),
        ("touch new", False),
        ("rm tracked", False),
        ("mv tracked renamed", False),
        ("chmod +x tracked", False),
        ("ln -sf other link", False),
        ("touch -d yesterday tracked; chmod 600 tracked", True),
        ("touch ignored", True),
        ("git add link", True),
    ],
)
def test_a_tree_is_its_content_whether_committed_or_not(tmp_path, change, is_same):
    setup = "git init -q; echo ignored >.gitignore; echo text >tracked; git add .; ln -s tracked link"
    run.run(["sh", "-ec", setup], cwd=tmp_path)
    before = file_results.hash_checkout(tmp_path)
    run.run(["sh", "-ec", change], cwd=tmp_path)
    assert (file_results.hash_checkout(tmp_path) == before) == is_same


RESULTS = {
    "failed": FileResult("this", FAILED, "1 failed, 2 passed", 90, 30),
    "skipped": FileResult("this", SKIPPED, "2 skipped", 6, 6),
    "passed": FileResult("this", PASSED, "3 passed", 600, 1200),
    "earlier": FileResult("other", PASSED, "4 passed", 60, 60),
}
NAMES = [*RESULTS, "new"]


def test_files_that_were_not_tried_on_this_tree_come_before_those_that_have_not_passed():
    assert file_results.select_due_files(NAMES, RESULTS, "this") == ["earlier", "new", "failed", "skipped"]


def test_the_table_has_every_file_with_its_result_and_time():
    assert file_results.format_file_results(NAMES, RESULTS, "this") == [
        "file     result   minutes  processor  tests",
        "failed   failed       1.5        0.5  1 failed, 2 passed",
        "skipped  skipped      0.1        0.1  2 skipped",
        "passed   passed      10.0       20.0  3 passed",
        "earlier  not run      1.0        1.0  on another tree: 4 passed",
        "new      not run",
    ]


@pytest.mark.parametrize("content", ["", "[]", '{"tree": "this"}'])
def test_a_damaged_result_counts_as_none(tmp_path, content):
    name = "tests/boot/test_one.py"
    file_results.write_file_result(tmp_path, name, RESULTS["passed"])
    assert file_results.read_file_results(tmp_path, [name]) == {name: RESULTS["passed"]}
    (tmp_path / "boot/test_one.json").write_text(content)
    assert file_results.read_file_results(tmp_path, [name]) == {}
