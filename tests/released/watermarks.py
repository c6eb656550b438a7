"""An expiry watermark is the latest expiry that has removed a value, and a node that loses it could
take a live key for a deleted one. This test follows a watermark from one binary over the wire to the other, and through its
journal back to the first. deletions.py tests what the binaries prove with watermarks.

Usage: tests/released/watermarks.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "watermarks: N passed, N failed".
"""

import re
import time

from harness.report import check, eventually, suite
from pair import BRISK, NEW, OLD
from sidecar import FILES, Sidecar, compare
from tap import Tap

# In a journal, a line with this revision holds a watermark.
REVISION_OF_WATERMARKS = 2**62


def let_a_value_expire(name, node):
    """Leaves no tombstone, from which a peer could learn the expiry too. Returns the Unix milliseconds within which it has expired."""
    began_ms = int(time.time() * 1000)
    compare(f"{name}: a value with a ttl is written", 201, node.status("PUT", "/map/brief?ttl=1s", b"value"))
    eventually(f"{name}: it expires without a trace", lambda: node.stats()["storeBytes"] == "0")

    return range(began_ms, int(time.time() * 1000))


def watermark_told(name, tap):
    line = rb"^\?marks (\d+)\n"
    eventually(name, lambda: tap.find(line))

    return int(tap.find(line)[1])


def await_saved(name, journal, pattern):
    eventually(name, lambda: journal.exists() and re.search(pattern.encode(), journal.read_bytes()))


def follow_a_watermark(name, first, second, place):
    with_files = BRISK | {"SNAPSHOT_FILE": str(FILES / name)}
    journal = FILES / f"{name}.journal"

    with Sidecar(first, place, BRISK) as origin:
        expiry_ms = let_a_value_expire(name, origin)
        origin.request("PUT", "/map/lasting", b"value")
        tap = Tap(place + 1, origin)

        with Sidecar(second, place + 2, with_files | {"SERVICE_DNS_NAME": tap.ip}) as saver:
            told_ms = watermark_told(f"{name}: the node tells its watermark", tap)
            check(told_ms in expiry_ms, f"{name}: the watermark is the expiry in Unix milliseconds", f"it is {told_ms}")

            await_saved(f"{name}: the caller saves the watermark", journal, f"\nrevision {REVISION_OF_WATERMARKS} {told_ms:012x}\n")
            await_saved(f"{name}: and its version vector as watermarked", journal, f"\nseen\nseen .*{origin.stats()['node']}:")
            saver.crash()

    with Sidecar(first, place + 3, with_files) as heir:
        eventually(f"{name}: the next node reads these files", lambda: heir.status("GET", "/map/lasting") == 200)
        tap = Tap(place + 4, heir)

        with Sidecar(second, place + 5, BRISK | {"SERVICE_DNS_NAME": tap.ip}):
            compare(f"{name}: it is the same watermark", told_ms, watermark_told(f"{name}: that node has a watermark", tap))


with suite("watermarks"):
    follow_a_watermark("forward", OLD, NEW, 1)
    follow_a_watermark("back", NEW, OLD, 11)
