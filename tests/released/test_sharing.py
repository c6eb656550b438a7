"""During a rollout, a released binary and a new one share a volume. Each holds the lock in turn, hangs, and hands the lock on."""

import contextlib

from harness.sidecar import frozen
from harness.wait import until

from .addresses import service_of
from .sidecar import start_on


def is_unfinished(file):
    """A new snapshot and its journal are written under temporary names. A crash before the snapshot's renaming discards both."""
    return ".tmp" in file.name or file.name.endswith(".journal-next")


def is_saved(volume, key):
    for file in volume.iterdir():
        with contextlib.suppress(FileNotFoundError):
            if not is_unfinished(file) and key.encode() in file.read_bytes():
                return True
    return False


def test_the_versions_share_a_volume(tmp_path, stage, binaries):
    first, second = binaries
    settings = {"SERVICE_DNS_NAME": service_of([1, 2]), "READY_TIMEOUT": "1s", "SNAPSHOT_FILE": str(tmp_path / "map")}
    keys = []

    def start(binary, place):
        node = start_on(stage, binary, place, settings)
        node.wait_until_ready()
        return node

    def write(node, what):
        keys.append(f"key-{len(keys)}")
        node.request("PUT", f"/map/{keys[-1]}", b"value")
        until(f"a write is saved {what}", lambda: is_saved(tmp_path, keys[-1]))

    def has_healed(holder):
        # A pod may look at other files only when it saves.
        holder.request("PUT", "/map/tick", b"")
        return not list(tmp_path.glob("*aside*"))

    holder = start(first, 1)
    other = start(second, 2)
    write(other, "by the holder of the lock")

    with frozen(holder.process):
        write(other, "while the holder hangs")
    until("one pair of files is left", lambda: has_healed(holder))

    holder.stop()
    write(other, "by the next holder")
    assert b"snapshot_" not in other.request("GET", "/problems").body
    other.crash()

    restarted = start(second, 2)
    assert [restarted.status("GET", f"/map/{key}") for key in keys] == [200] * len(keys)
