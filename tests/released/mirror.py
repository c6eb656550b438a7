"""The folder of `mirror` outlives the program that wrote it, and applications rely on its links. A released binary and a new one take
turns on one folder, which must look as if the released one had done it all.

Usage: tests/released/mirror.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "mirror: N passed, N failed".
"""

import subprocess
import sys
from pathlib import Path

from sidecar import FILES, Sidecar, compare, finish, require, run, until

OLD, NEW = (str(Path(path).resolve()) for path in sys.argv[1:3])

# The changes before each turn. None deletes a key.
TURNS = [
    {"stays": b"same", "changes": b"first", "goes": b"soon", "folder/inner": b"\xff\n"},
    {"changes": b"second", "goes": None, "folder/deeper/new": b""},
    {"changes": b"third", "folder/inner": None},
]


def mirror_arguments(node, folder):
    return ["mirror", "files/", str(folder), "--server", f"{node.ip}:8081"]


def visible_contents(folder):
    """The target of each link and the bytes of each file. The unpublished tree is the mirror's own business."""
    links = {it.name: str(it.readlink()) for it in folder.iterdir() if it.is_symlink()}

    published = folder / "..data"
    files = {str(it.relative_to(published)): it.read_bytes() for it in published.rglob("*") if it.is_file()}
    return {"links": sorted(links.items()), "files": sorted(files.items())}


def check_turns(name, node, binaries):
    shared, reference = FILES / name, FILES / f"{name}-reference"
    node.request("DELETE", "/map?prefix=files/")
    expected = {}

    for turn, (binary, changes) in enumerate(zip(binaries, TURNS, strict=True), 1):
        for key, value in changes.items():
            node.request("DELETE" if value is None else "PUT", f"/map/files/{key}", value)
        expected = {key: value for key, value in (expected | changes).items() if value is not None}

        run(OLD, [*mirror_arguments(node, reference), "--once"])
        code, _, complaint = run(binary, [*mirror_arguments(node, shared), "--once"])

        compare(f"{name}, turn {turn}: the mirror continues the folder", (0, b""), (code, complaint))
        compare(f"{name}, turn {turn}: the files are the keys", sorted(expected.items()), visible_contents(shared)["files"])
        compare(f"{name}, turn {turn}: the links are those of the release", visible_contents(reference), visible_contents(shared))


def check_lock(name, node, keeper, intruder):
    folder = FILES / f"{name}-locked"

    with subprocess.Popen([keeper, *mirror_arguments(node, folder)], env={}) as keeping:
        try:
            require("mirror", f"{name}: a mirror keeps the folder", until((folder / "stays").exists))
            code, _, _ = run(intruder, [*mirror_arguments(node, folder), "--once"])
            compare(f"{name}: the other version's mirror stays out", 1, code)
        finally:
            keeping.kill()


with Sidecar(NEW, 1, {"CLIENT_PORT": "8081"}) as sidecar:
    require("mirror", "the sidecar is ready", until(lambda: sidecar.status("GET", "/readyz") == 200))

    for direction, (first, second) in {"forward": (OLD, NEW), "back": (NEW, OLD)}.items():
        check_turns(direction, sidecar, [first, second, first])
        check_lock(direction, sidecar, first, second)
finish("mirror")
