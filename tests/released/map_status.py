"""A called node says with `?map` whether it has the whole map. Asked with `?silent`, it says with `?left` that a pod has drained. A
released and a new node call each other through a tap, which records what the called one says.

Usage: tests/released/map_status.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "map-status: N passed, N failed".
"""

import re

from harness.report import check, eventually, suite
from harness.sidecar import NET
from pair import BRISK, call_both_ways
from sidecar import Sidecar
from tap import Tap

ABSENT_PEER = f"{NET}.255"
DEGRADED_MS = 3_600_000


def listing(*ips):
    return BRISK | {"SERVICE_DNS_NAME": ",".join(ips)}


def lacks_keys(node):
    return "keys_missing" in node.problems()


def await_line(name, tap, line):
    """Waits until the called node has said the line, and the caller has gone on using that connection. Returns the match."""
    eventually(name, lambda: tap.find(rb"^" + line + rb"\n.*^done .*^done "))
    return tap.find(rb"^" + line + rb"\n")


def check_whole(name, caller_binary, called_binary, place):
    with Sidecar(called_binary, place, BRISK) as called:
        tap = Tap(place + 1, called)

        with Sidecar(caller_binary, place + 2, listing(tap.ip) | {"READY_TIMEOUT": "1h"}) as caller:
            await_line(f"{name}: a node with the map says so", tap, rb"\?map whole")
            caller.wait_until_ready()
            check(not lacks_keys(caller), f"{name}: the caller then has the map")


def check_degraded(name, caller_binary, called_binary, place):
    with Sidecar(called_binary, place, listing(f"{NET}.{place}", ABSENT_PEER) | {"READY_TIMEOUT": "0s"}) as called:
        eventually(f"{name}: a node that gives up on its peer is degraded", lambda: lacks_keys(called))
        tap = Tap(place + 1, called)

        with Sidecar(caller_binary, place + 2, listing(tap.ip) | {"READY_TIMEOUT": "1h"}) as caller:
            left_ms = int(await_line(f"{name}: it says so", tap, rb"\?map doubted (\d+)")[1])
            check(DEGRADED_MS / 2 < left_ms <= DEGRADED_MS, f"{name}: with the milliseconds that are left", left_ms)
            eventually(f"{name}: the caller inherits that state", lambda: caller.is_ready() and lacks_keys(caller))


def check_starting(name, caller_binary, called_binary, place):
    with Sidecar(called_binary, place, listing(f"{NET}.{place}", ABSENT_PEER) | {"READY_TIMEOUT": "1h"}) as called:
        tap = Tap(place + 1, called)

        with Sidecar(caller_binary, place + 2, listing(tap.ip)):
            await_line(f"{name}: a node that waits for the map says so", tap, rb"\?map starting")


def check_departure(name, caller_binary, called_binary, place):
    called_ip, leaver_ip = f"{NET}.{place}", f"{NET}.{place + 3}"
    group = listing(called_ip, leaver_ip) | {"DRAIN_TIMEOUT": "1m"}

    with Sidecar(called_binary, place, group | {"DRAIN_TIMEOUT": "0s"}) as called:
        with Sidecar(caller_binary, place + 3, group) as leaver:
            eventually(f"{name}: two nodes have met", lambda: called.is_ready() and leaver.is_ready())
        tap = Tap(place + 1, called)

        # The called node answers `?left` only to a `?silent` that it has understood.
        with Sidecar(caller_binary, place + 2, listing(tap.ip, leaver_ip)):
            await_line(f"{name}: a newcomer learns that one has left", tap, rb"\?left " + re.escape(leaver_ip).encode() + rb" \d+")


with suite("map-status"):
    call_both_ways(check_whole, check_degraded, check_starting, check_departure)
