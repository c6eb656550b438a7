"""Files beside the snapshot tell the next process what the last one knew: `.unready`, that the saved keys may not be the whole
map, and `.damage`, that damage has yet to be reported. One binary leaves each marker and crashes, and the other one has to heed it.
A line in `.unready` says until when the node that saved the keys is degraded.
"""

import re
import time

from harness.wait import until

from .addresses import service_of
from .sidecar import Sidecar

NODE, PEER = 1, 2
SETTINGS = {"DRAIN_TIMEOUT": "0s"}
AWAITING_PEER = {"SERVICE_DNS_NAME": service_of([NODE, PEER]), "READY_TIMEOUT": "1h"}
DEGRADED_SECS = 3600


def node_on(volume, binary, settings=None):
    return Sidecar(binary, NODE, SETTINGS | {"SNAPSHOT_FILE": str(volume / "map")} | (settings or {}))


def write_and_await_save(node, volume, key):
    def is_saved():
        return any(key.encode() in it.read_bytes() for it in [volume / "map", volume / "map.journal"] if it.exists())

    # A node takes no write while it is still looking at its files.
    until(f"{key} is written", lambda: node.status("PUT", f"/map/{key}", b"value") == 201)
    until(f"{key} is saved", is_saved)


def problems_of(node):
    node.wait_until_ready()
    return node.problems()


def test_unready_files_stay_marked_until_a_node_has_the_map(tmp_path, binaries):
    first, second = binaries
    marker = tmp_path / "map.unready"

    with node_on(tmp_path, first, AWAITING_PEER) as node:
        write_and_await_save(node, tmp_path, "first-key")
        assert marker.exists(), "a node that is not ready marks what it saves"
        node.crash()

    with node_on(tmp_path, second, AWAITING_PEER) as node:
        write_and_await_save(node, tmp_path, "second-key")
        assert marker.exists(), "the marker stays while the next node is not ready"

        # A peer that lists only itself has the map at once.
        with Sidecar(first, PEER, SETTINGS):
            until("that node removes the marker once it has the map", lambda: not marker.exists())
            assert node.request("GET", "/map/first-key") == (200, b"value"), "the marked files were read"


def test_the_next_node_is_degraded_too(tmp_path, binaries):
    first, second = binaries
    marker = tmp_path / "map.unready"

    # The node gives up on its peer at once, and so is degraded for an hour.
    with node_on(tmp_path, first, AWAITING_PEER | {"READY_TIMEOUT": "0s"}) as node:
        write_and_await_save(node, tmp_path, "first-key")
        until("a degraded node writes a line", lambda: marker.exists() and marker.read_text().endswith("\n"))
        node.crash()

    line = re.fullmatch(r"doubted (\d+)\n", marker.read_text())
    assert line, marker.read_text()
    assert 0 < int(line[1]) / 1000 - time.time() <= DEGRADED_SECS, "the line has the end of that state in Unix milliseconds"

    # Without a peer to miss, only the line can make the next node degraded.
    with node_on(tmp_path, second) as node:
        until("the next node is degraded too", lambda: "keys_missing" in problems_of(node))
        node.crash()

    marker.write_text("doubted 1000\n")
    with node_on(tmp_path, second) as node:
        assert problems_of(node) == [], "a line whose time is over has no effect"


def test_the_next_node_reports_the_damage(tmp_path, binaries):
    first, second = binaries
    marker = tmp_path / "map.damage"
    (tmp_path / "map").write_text("not a snapshot")

    with node_on(tmp_path, first) as node:
        until("the damaged snapshot is moved aside", (tmp_path / "map.rejected").exists)
        assert marker.exists(), "the node marks the damage"
        node.crash()

    with node_on(tmp_path, second) as node:
        assert problems_of(node) == ["snapshot_set_aside"], "the next node reports the damage"
    assert not marker.exists(), "a clean stop removes the marker"

    with node_on(tmp_path, second) as node:
        assert problems_of(node) == [], "without the marker nothing is reported"
