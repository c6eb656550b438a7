"""The lines about room. A called node says with `?size` what its map takes, and with `?room` that it has left
records out only for lack of room. With `?keeps` it names a silent pod whose TOMBSTONE_TTL holds the purge up. A released and a new node
call each other through a tap, which records what the called one says.

Usage: tests/released/room.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "room: N passed, N failed".
"""


from harness.report import eventually, suite
from harness.sidecar import NET
from pair import BRISK, call_both_ways
from sidecar import Sidecar, compare
from tap import Tap

SMALL_BYTES, LARGE_BYTES = 16_384, 65_536
SETTINGS = BRISK | {"MAX_STORE_BYTES": str(SMALL_BYTES)}
LONG_TTL_MS = 48 * 3_600_000


def await_line(name, tap, line):
    eventually(name, lambda: any(f"\n{line}\n".encode() in it for it in tap.recordings))


def check_size(name, caller_binary, called_binary, place):
    with Sidecar(called_binary, place, SETTINGS | {"MAX_STORE_BYTES": str(LARGE_BYTES)}) as called:
        called.request("PUT", "/map/deleted", b"value")
        called.request("DELETE", "/map/deleted")
        tombstone_bytes = called.stat("storeBytes")

        called.fill()
        value_bytes = called.stat("storeBytes") - tombstone_bytes
        tap = Tap(place + 1, called)

        with Sidecar(caller_binary, place + 2, SETTINGS | {"SERVICE_DNS_NAME": tap.ip}) as caller:
            await_line(f"{name}: the larger node tells its size", tap, f"?size {LARGE_BYTES} {value_bytes} {tombstone_bytes}")
            await_line(f"{name}: and that only room is lacking", tap, "?room")

            eventually(f"{name}: the caller goes on calling", lambda: caller.stat("nOutSyncs") > 3)
            status, reason = caller.request("GET", "/readyz")
            compare(f"{name}: it stays unready for lack of room", (503, True), (status, b"MAX_STORE_BYTES" in reason))


def check_silent_ttl_source(name, caller_binary, called_binary, place):
    ttl_source_ip = f"{NET}.{place + 3}"
    group = SETTINGS | {"SERVICE_DNS_NAME": f"{NET}.{place},{ttl_source_ip}"}

    def blames_ttl_source(node):
        """The account of a map full of tombstones names the pod that keeps them there."""
        return ttl_source_ip in (node.header("/stats", "Room") or "")

    with Sidecar(called_binary, place, group) as called:
        with Sidecar(called_binary, place + 3, group | {"TOMBSTONE_TTL": f"{LONG_TTL_MS}ms"}) as ttl_source:
            eventually(f"{name}: two nodes have met", called.is_ready)
            called.fill()
            called.request("DELETE", "/map?all=true")

            eventually(f"{name}: one goes by the other's TOMBSTONE_TTL", lambda: blames_ttl_source(called))
            ttl_source.crash()
        tap = Tap(place + 1, called)

        with Sidecar(caller_binary, place + 2, SETTINGS | {"SERVICE_DNS_NAME": tap.ip}) as caller:
            await_line(f"{name}: it tells a newcomer of the silent pod", tap, f"?keeps {LONG_TTL_MS} {ttl_source_ip}")
            eventually(f"{name}: the newcomer goes by that pod too", lambda: blames_ttl_source(caller))


with suite("room"):
    call_both_ways(check_size, check_silent_ttl_source)
