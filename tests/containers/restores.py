"""`restore` in the sidecar's own container, where the two share one memory limit."""

import os
import tempfile

from harness.report import check, same
from pod import FORM, lone_pod

UNDO = ["restore", "--overwrite", "--prefix", "catalog/"]


def fill(pod, value_bytes):
    """Returns the export of the full map."""
    assert pod.fill(lambda number: f"catalog/{number}", value_bytes) == 507
    return pod.execute("export").stdout


def spoil_all_values(pod, value_bytes):
    keys = pod.stat("keys")
    per_form = max(1, min(1000, 200_000 // (value_bytes + 20)))

    for first in range(0, keys, per_form):
        form = "&".join(f"catalog/{number}={'w' * value_bytes}" for number in range(first, min(keys, first + per_form)))
        assert pod.request("POST", "/map", form, FORM)[0] == 204
    return keys


def check_restored(text, pod, done, keys):
    check(done.returncode == 0 and f"restored {keys} keys".encode() in done.stderr and pod.has_survived(), text, done.stderr)


def test_a_full_map_of_the_manifests_restores_through_a_pipe():
    for value_bytes in [1, 500_000]:
        with lone_pod() as pod:
            export = fill(pod, value_bytes)
            keys = spoil_all_values(pod, value_bytes)
            check_restored(f"values of {value_bytes} bytes: all are undone through a pipe", pod, pod.execute(*UNDO, stdin=export), keys)

        with lone_pod() as pod:
            check_restored(f"values of {value_bytes} bytes: and restored after a loss", pod, pod.execute("restore", stdin=export), keys)


def test_an_undo_of_more_than_the_container_holds():
    value_bytes = 10_000
    limits = ["--env=MAX_STORE_BYTES=64MiB", "--memory=128m", "--memory-swap=128m"]

    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o777)
        with lone_pod(*limits, f"--volume={folder}:/backup") as pod:
            export = fill(pod, value_bytes)
            assert pod.execute("backup", "/backup").returncode == 0
            keys = spoil_all_values(pod, value_bytes)
            digest = pod.stats()["digest"]

            same("a large undo: the look names every key", len(pod.execute(*UNDO, "/backup", "--dry-run").stdout.splitlines()), keys)
            same("a large undo: also through a pipe", len(pod.execute(*UNDO, "--dry-run", stdin=export).stdout.splitlines()), keys)

            done = pod.execute(*UNDO, stdin=export)
            check(done.returncode == 1 and b"a pipe cannot be read twice" in done.stderr, "a large undo: a pipe is refused", done.stderr)
            same("a large undo: before the first write", pod.stats()["digest"], digest)

            check_restored("a large undo: the folder's backup is taken", pod, pod.execute(*UNDO, "/backup", "--backup", "1"), keys)
            same("a large undo: and no value differs any more", pod.execute(*UNDO, "--dry-run", stdin=export).stdout, b"")
