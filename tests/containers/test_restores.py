"""`restore` in the sidecar's own container, where the two share one memory limit."""

import os
import tempfile

import pytest

from .pod import FORM, lone_pod

pytestmark = pytest.mark.alone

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


def check_restored(pod, done, keys):
    assert done.returncode == 0, done.stderr
    assert f"restored {keys} keys".encode() in done.stderr
    assert pod.has_survived()


@pytest.mark.parametrize("value_bytes", [1, 500_000])
def test_a_full_map_of_the_manifests_restores_through_a_pipe(value_bytes):
    with lone_pod() as pod:
        export = fill(pod, value_bytes)
        keys = spoil_all_values(pod, value_bytes)
        check_restored(pod, pod.execute(*UNDO, stdin=export), keys)

    # As after a loss.
    with lone_pod() as pod:
        check_restored(pod, pod.execute("restore", stdin=export), keys)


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

            assert len(pod.execute(*UNDO, "/backup", "--dry-run").stdout.splitlines()) == keys, "the look names every key"
            assert len(pod.execute(*UNDO, "--dry-run", stdin=export).stdout.splitlines()) == keys, "also through a pipe"

            done = pod.execute(*UNDO, stdin=export)
            assert done.returncode == 1
            assert b"a pipe cannot be read twice" in done.stderr
            assert pod.stats()["digest"] == digest, "the pipe is refused before the first write"

            check_restored(pod, pod.execute(*UNDO, "/backup", "--backup", "1"), keys)
            assert pod.execute(*UNDO, "--dry-run", stdin=export).stdout == b"", "no value differs any more"
