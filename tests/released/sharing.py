"""During a rollout, a released binary and a new one share a volume. Each holds the lock in turn, hangs, and hands the lock on.

Usage: tests/released/sharing.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "sharing: N passed, N failed".
"""

import contextlib
import tempfile
from pathlib import Path

from harness.report import eventually, suite
from harness.sidecar import NET, frozen
from pair import TURNS
from sidecar import FILES, Sidecar, compare


def start(stack, binary, place, volume):
    settings = {"SERVICE_DNS_NAME": f"{NET}.1,{NET}.2", "READY_TIMEOUT": "1s", "SNAPSHOT_FILE": str(volume / "map")}
    node = stack.enter_context(Sidecar(binary, place, settings))
    eventually("the node is ready", node.is_ready)
    return node


def is_unfinished(file):
    """A new snapshot and its journal are written under temporary names. A crash before the snapshot's renaming discards both."""
    return ".tmp" in file.name or file.name.endswith(".journal-next")


def is_saved(volume, key):
    for file in volume.iterdir():
        with contextlib.suppress(FileNotFoundError):
            if not is_unfinished(file) and key.encode() in file.read_bytes():
                return True
    return False


def check_roll_out(name, first, second):
    volume = Path(tempfile.mkdtemp(dir=FILES))
    keys = []

    def write(node, what):
        keys.append(f"key-{len(keys)}")
        node.request("PUT", f"/map/{keys[-1]}", b"value")
        eventually(f"{name}: a write is saved {what}", lambda: is_saved(volume, keys[-1]))

    def has_healed(holder):
        # A pod may look at other files only when it saves.
        holder.request("PUT", "/map/tick", b"")
        return not list(volume.glob("*aside*"))

    with contextlib.ExitStack() as stack:
        holder = start(stack, first, 1, volume)
        other = start(stack, second, 2, volume)
        write(other, "by the holder of the lock")

        with frozen(holder.process):
            write(other, "while the holder hangs")
        eventually(f"{name}: one pair of files is left", lambda: has_healed(holder))

        holder.stop()
        write(other, "by the next holder")
        compare(f"{name}: it has no problem with the volume", False, b"snapshot_" in other.request("GET", "/problems")[1])
        other.crash()

        restarted = start(stack, second, 2, volume)
        compare(f"{name}: a restart has every write", [200] * len(keys), [restarted.status("GET", f"/map/{key}") for key in keys])


with suite("sharing"):
    for direction, binaries in TURNS.items():
        check_roll_out(direction, *binaries)
