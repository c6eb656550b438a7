"""The folder of `mirror` outlives the program that wrote it, and applications rely on its links. A released binary and a new one take
turns on one folder, which must show the same files and links as if the released one had done it all.
"""

import os
from pathlib import Path

import pytest
from harness import BINARY
from harness.wait import until

from .sidecar import ready_sidecar, run

# The changes before each turn. None deletes a key.
CHANGES = [
    {"stays": b"same", "changes": b"first", "goes": b"soon", "folder/inner": b"\xff\n"},
    {"changes": b"second", "goes": None, "folder/deeper/new": b""},
    {"changes": b"third", "folder/inner": None},
]


def mirror_arguments(node, folder):
    return ["mirror", "files/", str(folder), "--server", f"{node.ip}:8081"]


def files_in(folder):
    """The bytes of each file that a program sees, through links. The hidden folders are the mirror's own business."""
    paths = (Path(parent, name) for parent, _, names in os.walk(folder, followlinks=True) for name in names)
    return sorted((str(it.relative_to(folder)), it.read_bytes()) for it in paths if not str(it.relative_to(folder)).startswith(".."))


def links_in(folder):
    """The targets of `..data` and of the links to files."""
    return sorted((it.name, str(it.readlink())) for it in folder.iterdir() if it.name == "..data" or it.is_symlink() and it.is_file())


def kinds_in(folder):
    """For each path that a program sees, whether it is a link and whether a folder."""
    paths = (it for it in folder.rglob("*") if not str(it.relative_to(folder)).startswith(".."))
    return sorted((str(it.relative_to(folder)), it.is_symlink(), it.is_dir()) for it in paths)


@pytest.fixture
def node():
    with ready_sidecar(BINARY, 1) as node:
        yield node


def apply(node, changes):
    for key, value in changes.items():
        node.request("DELETE" if value is None else "PUT", f"/map/files/{key}", value)


@pytest.mark.parametrize("options", [[], ["--plain-files"]], ids=["links", "plain-files"])
def test_the_versions_take_turns(tmp_path, node, old, binaries, options):
    first, second = binaries
    shared, reference = tmp_path / "shared", tmp_path / "reference"
    expected = {}

    for turn, (binary, changes) in enumerate(zip([first, second, first], CHANGES, strict=True), 1):
        apply(node, changes)
        expected = {key: value for key, value in (expected | changes).items() if value is not None}

        run(old, [*mirror_arguments(node, reference), "--once", *options])
        code, _, complaint = run(binary, [*mirror_arguments(node, shared), "--once", *options])
        assert (code, complaint) == (0, b""), f"turn {turn}: the mirror continues the folder"

        assert files_in(shared) == sorted(expected.items()), f"turn {turn}"
        if "--plain-files" not in options:
            assert files_in(shared / "..data") == sorted(expected.items()), f"turn {turn}"
        assert links_in(shared) == links_in(reference), f"turn {turn}"
        assert kinds_in(shared) == kinds_in(reference), f"turn {turn}"


def test_files_that_a_check_has_refused_are_staged_again(tmp_path, node, binaries):
    first, second = binaries
    apply(node, CHANGES[0])

    folder = tmp_path / "files"
    arguments = [*mirror_arguments(node, folder), "--once", "--check"]
    show_staged = 'echo "$STAGED"; cat "$STAGED/stays"'
    shown = f"{folder}/..mirror-staged\nsame".encode()

    assert run(first, [*arguments, f"{show_staged}; false"])[:2] == (1, shown)
    assert files_in(folder) == [], "what the check refuses is not published"

    assert run(second, [*arguments, show_staged])[:2] == (0, shown)
    assert dict(files_in(folder)).get("stays") == b"same"


def test_a_running_mirror_keeps_the_other_version_out(tmp_path, node, stage, binaries):
    keeper, intruder = binaries
    apply(node, CHANGES[0])

    folder = tmp_path / "files"
    stage.spawn([keeper, *mirror_arguments(node, folder)], env={})
    until("a mirror keeps the folder", (folder / "stays").exists)

    code, _, _ = run(intruder, [*mirror_arguments(node, folder), "--once"])
    assert code == 1
