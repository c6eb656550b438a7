"""The folder of `mirror` outlives the program that wrote it, and applications rely on its links. A released binary and a new one take
turns on one folder, which must show the same files and links as if the released one had done it all.

Usage: tests/released/mirror.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "mirror: N passed, N failed".
"""

import os
import subprocess
from pathlib import Path

from harness.report import eventually, suite
from pair import NEW, OLD, TURNS
from sidecar import FILES, Sidecar, compare, run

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


def check_turns(name, node, binaries, options=()):
    shared, reference = FILES / name, FILES / f"{name}-reference"
    node.request("DELETE", "/map?prefix=files/")
    expected = {}

    for turn, (binary, changes) in enumerate(zip(binaries, CHANGES, strict=True), 1):
        for key, value in changes.items():
            node.request("DELETE" if value is None else "PUT", f"/map/files/{key}", value)
        expected = {key: value for key, value in (expected | changes).items() if value is not None}

        run(OLD, [*mirror_arguments(node, reference), "--once", *options])
        code, _, complaint = run(binary, [*mirror_arguments(node, shared), "--once", *options])

        compare(f"{name}, turn {turn}: the mirror continues the folder", (0, b""), (code, complaint))
        compare(f"{name}, turn {turn}: the files are the keys", sorted(expected.items()), files_in(shared))
        if "--plain-files" not in options:
            compare(f"{name}, turn {turn}: so are those under ..data", sorted(expected.items()), files_in(shared / "..data"))
        compare(f"{name}, turn {turn}: the links are those of the release", links_in(reference), links_in(shared))
        compare(f"{name}, turn {turn}: so are the subfolders and plain files", kinds_in(reference), kinds_in(shared))


def check_staging(name, node, first, second):
    """One binary leaves the files that its check has refused, and the other one takes over."""
    folder = FILES / f"{name}-staged"
    arguments = [*mirror_arguments(node, folder), "--once", "--check"]
    show_staged = 'echo "$STAGED"; cat "$STAGED/stays"'
    shown = f"{folder}/..mirror-staged\nsame".encode()

    compare(f"{name}: a check sees the staged files", (1, shown), run(first, [*arguments, f"{show_staged}; false"])[:2])
    compare(f"{name}: what it refuses is not published", [], files_in(folder))
    compare(f"{name}: the other version stages them again", (0, shown), run(second, [*arguments, show_staged])[:2])
    compare(f"{name}: and publishes them", b"same", dict(files_in(folder)).get("stays"))


def check_lock(name, node, keeper, intruder):
    folder = FILES / f"{name}-locked"

    with subprocess.Popen([keeper, *mirror_arguments(node, folder)], env={}) as keeping:
        try:
            eventually(f"{name}: a mirror keeps the folder", (folder / "stays").exists)
            code, _, _ = run(intruder, [*mirror_arguments(node, folder), "--once"])
            compare(f"{name}: the other version's mirror stays out", 1, code)
        finally:
            keeping.kill()


with suite("mirror"), Sidecar(NEW, 1) as sidecar:
    eventually("the sidecar is ready", sidecar.is_ready)

    for direction, (first, second) in TURNS.items():
        check_turns(direction, sidecar, [first, second, first])
        check_lock(direction, sidecar, first, second)

        check_turns(f"{direction}-plain", sidecar, [first, second, first], ["--plain-files"])
        check_staging(direction, sidecar, first, second)
