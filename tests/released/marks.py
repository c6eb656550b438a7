"""Blind tombstones and marks keep their meaning between a released binary and a new one, on the wire and in a snapshot.

Usage: tests/released/marks.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "marks: N passed, N failed".
"""

import shutil

from harness.report import suite
from harness.sidecar import NET
from pair import TURNS
from sidecar import FILES, Sidecar
from traces import SMALL_MAP, check_traces, leave_traces

SETTINGS = SMALL_MAP | {"DRAIN_TIMEOUT": "0s"}


def hand_over(name, writer, reader):
    volume, copy = FILES / name, FILES / f"{name}-copy"
    volume.mkdir()

    with Sidecar(writer, 1, SETTINGS | {"SNAPSHOT_FILE": str(volume / "map")}) as node:
        node.wait_until_ready()
        leave_traces(writer, node)
    shutil.copytree(volume, copy)

    with Sidecar(reader, 1, SETTINGS | {"SNAPSHOT_FILE": str(copy / "map")}) as node:
        node.wait_until_ready()
        check_traces(f"{name}, in a snapshot", reader, node)

    with Sidecar(writer, 1, SETTINGS | {"SNAPSHOT_FILE": str(volume / "map")}) as node:
        node.wait_until_ready()
        with Sidecar(reader, 2, SETTINGS | {"SERVICE_DNS_NAME": f"{NET}.1,{NET}.2", "READY_TIMEOUT": "1h"}) as newcomer:
            newcomer.wait_until_ready()
            check_traces(f"{name}, on the wire", reader, newcomer)


with suite("marks"):
    for direction, binaries in TURNS.items():
        hand_over(direction, *binaries)
