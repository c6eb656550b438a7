"""The flags of docker for what a user changes in a sidecar's container: its memory limit, its settings and its volumes."""

import contextlib
import os
import tempfile
from pathlib import Path

from harness import ROOT


def memory(limit_mib):
    """The flags for this memory limit, which swap would circumvent. 0 is no limit."""
    return [f"--memory={limit_mib}m", f"--memory-swap={limit_mib}m"]


# As in deploy/backup.
OF_A_RESTORE = [*memory(512), "--env=MAX_VALUE_BYTES=16MiB"]


def environment(**settings):
    return [f"--env={name}={value}" for name, value in settings.items()]


@contextlib.contextmanager
def volume():
    """A folder that a pod may write to. /tmp may be in memory, where files would count against the container's limit for good."""
    (ROOT / "target").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "target") as folder:
        os.chmod(folder, 0o777)
        yield Path(folder)


def snapshots_in(folder):
    """A pod that is stopped alone waits for a replacement until DRAIN_TIMEOUT, even with a snapshot."""
    return [f"--volume={folder}:/snapshot", *environment(SNAPSHOT_FILE="/snapshot/map", DRAIN_TIMEOUT="1s")]


@contextlib.contextmanager
def all_features():
    """The flags for all that takes memory beside the map and the manifest's encryption."""
    with volume() as snapshots, volume() as defaults:
        (defaults / "greeting").write_text("hello")
        (defaults / "greeting").chmod(0o644)
        yield [*snapshots_in(snapshots), f"--volume={defaults}:/defaults:ro", *environment(DEFAULTS_DIR="/defaults", LOG_CHANGES="flags/")]
