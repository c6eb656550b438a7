"""Every shell file and every Python file passes its linter, except those that unlinted.txt lists."""

import re
import sys

import pytest
from harness import ROOT
from harness.commands import attempt_tool, run_tool

from .folders import STRICT_PYTHON


def project_files():
    """In a clone that includes files which are yet to be added. A tarball has no git to ask."""
    if (ROOT / ".git").exists():
        listing = run_tool("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    else:
        listing = run_tool("find", ".", "-name", "target", "-prune", "-o", "-type", "f", "-printf", r"%P\0")

    # git still lists a file whose deletion is not committed.
    return [name for name in listing.split("\0") if (ROOT / name).is_file()]


def language_of(name):
    """By its extension, or else by its first line."""
    if name.endswith((".sh", ".bash")):
        return "shell"
    if name.endswith(".py"):
        return "python"

    with (ROOT / name).open(errors="replace") as file:
        first_line = file.readline()
    if re.match(r"#!.*\b(ba|da)?sh\b", first_line):
        return "shell"
    return "python" if re.match(r"#!.*\bpython", first_line) else None


def files_in(language):
    unlinted = (ROOT / "tests/hygiene/unlinted.txt").read_text().splitlines()
    files = [name for name in project_files() if name not in unlinted and language_of(name) == language]
    assert files
    return files


@pytest.mark.needs("shellcheck")
def test_shellcheck():
    run_tool("shellcheck", "--external-sources", *files_in("shell"))


def test_ruff():
    run_tool(sys.executable, "-m", "ruff", "check", "--quiet", "--no-cache", *files_in("python"))


def test_mypy_outside_the_tests(tmp_path):
    # test_clients.py is stricter with those that import a framework.
    files = [name for name in files_in("python") if not name.startswith(("tests/", "clients/", *STRICT_PYTHON))]

    # One at a time, since files in different folders may have the same name.
    mypy = [sys.executable, "-m", "mypy", "--disallow-untyped-defs", "--follow-imports=silent", "--cache-dir", tmp_path]
    runs = [attempt_tool(*mypy, file) for file in files]

    complaints = [done.stdout + done.stderr for done in runs if done.returncode != 0]
    assert not complaints, "".join(complaints)
