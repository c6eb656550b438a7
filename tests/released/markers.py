"""Files beside the snapshot tell the next process what the last one knew: `.unready`, that the saved keys may not be the whole
map, and `.damage`, that damage has yet to be reported. One binary leaves each marker and crashes, and the other one has to heed it.
A line in `.unready` says until when the node that saved the keys is degraded.

Usage: tests/released/markers.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "markers: N passed, N failed".
"""

import re
import tempfile
import time
from pathlib import Path

from harness.report import check, eventually, suite
from harness.sidecar import NET
from harness.wait import until
from pair import TURNS
from sidecar import FILES, Sidecar, compare

NODE, PEER = 1, 2
SETTINGS = {"DRAIN_TIMEOUT": "0s"}
AWAITING_PEER = {"SERVICE_DNS_NAME": f"{NET}.{NODE},{NET}.{PEER}", "READY_TIMEOUT": "1h"}
DEGRADED_SECS = 3600


def new_volume():
    return Path(tempfile.mkdtemp(dir=FILES))


def node_on(volume, binary, settings=None):
    return Sidecar(binary, NODE, SETTINGS | {"SNAPSHOT_FILE": str(volume / "map")} | (settings or {}))


def write_and_await_save(name, node, volume, key):
    def is_saved():
        return any(key.encode() in it.read_bytes() for it in [volume / "map", volume / "map.journal"] if it.exists())

    # A node takes no write while it is still looking at its files.
    until(f"{key} is written", lambda: node.status("PUT", f"/map/{key}", b"value") == 201)
    eventually(f"{name}: {key} is saved", is_saved)


def problems_of(node):
    node.wait_until_ready()
    return node.problems()


def check_unready(name, first, second):
    volume = new_volume()
    marker = volume / "map.unready"

    with node_on(volume, first, AWAITING_PEER) as node:
        write_and_await_save(name, node, volume, "first-key")
        check(marker.exists(), f"{name}: a node that is not ready marks what it saves")
        node.crash()

    with node_on(volume, second, AWAITING_PEER) as node:
        write_and_await_save(name, node, volume, "second-key")
        check(marker.exists(), f"{name}: the marker stays while the next node is not ready")

        # A peer that lists only itself has the map at once.
        with Sidecar(first, PEER, SETTINGS):
            eventually(f"{name}: that node removes the marker once it has the map", lambda: not marker.exists())
            compare(f"{name}: the marked files were read", (200, b"value"), node.request("GET", "/map/first-key"))


def check_degraded(name, first, second):
    volume = new_volume()
    marker = volume / "map.unready"

    # The node gives up on its peer at once, and so is degraded for an hour.
    with node_on(volume, first, AWAITING_PEER | {"READY_TIMEOUT": "0s"}) as node:
        write_and_await_save(name, node, volume, "first-key")
        eventually(f"{name}: a degraded node writes a line", lambda: marker.exists() and marker.read_text().endswith("\n"))
        node.crash()

    line = re.fullmatch(r"doubted (\d+)\n", marker.read_text())
    is_true = line and 0 < int(line[1]) / 1000 - time.time() <= DEGRADED_SECS
    check(is_true, f"{name}: the line has the end of that state in Unix milliseconds", marker.read_text())

    # Without a peer to miss, only the line can make the next node degraded.
    with node_on(volume, second) as node:
        eventually(f"{name}: the next node is degraded too", lambda: "keys_missing" in problems_of(node))
        node.crash()

    marker.write_text("doubted 1000\n")
    with node_on(volume, second) as node:
        compare(f"{name}: a line whose time is over has no effect", [], problems_of(node))


def check_damage(name, first, second):
    volume = new_volume()
    marker = volume / "map.damage"
    (volume / "map").write_text("not a snapshot")

    with node_on(volume, first) as node:
        eventually(f"{name}: the damaged snapshot is moved aside", (volume / "map.rejected").exists)
        check(marker.exists(), f"{name}: the node marks the damage")
        node.crash()

    with node_on(volume, second) as node:
        compare(f"{name}: the next node reports the damage", ["snapshot_set_aside"], problems_of(node))
    compare(f"{name}: a clean stop removes the marker", False, marker.exists())

    with node_on(volume, second) as node:
        compare(f"{name}: without the marker nothing is reported", [], problems_of(node))


with suite("markers"):
    for direction, binaries in TURNS.items():
        check_unready(direction, *binaries)
        check_damage(direction, *binaries)
        check_degraded(direction, *binaries)
