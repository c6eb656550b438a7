"""Groups of released and new sidecars whose rounds are an hour apart: a write still reaches every node at once, whoever takes it.
The write is pushed, without any exchange.

Usage: tests/released/push.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "push: N passed, N failed".
"""

import collections
import contextlib
import itertools

from harness.report import check, eventually, suite
from harness.sidecar import NET
from harness.wait import until
from pair import NEW, OLD
from sidecar import Sidecar, compare, file, run

PAIR = {1: OLD, 2: NEW}
DOZEN = {place: NEW if place % 3 else OLD for place in range(101, 113)}

# With more than 16 peers, pushes are passed on, mostly to addresses that differ in one bit. Here those have the other version.
TREE = {place: NEW if place.bit_count() % 2 else OLD for place in range(32, 50)}

# Each with the status by which a node shows that it has arrived.
WRITES = {
    "a value": ("PUT", "", 200),
    "an expiring value": ("PUT", "?ttl=1h", 200),
    "a deletion": ("DELETE", "", 404),
}

keys = (f"/map/key-{number}" for number in itertools.count())


@contextlib.contextmanager
def running(binaries, settings):
    """A group, from the binary for each place."""
    service = ",".join(f"{NET}.{place}" for place in binaries)
    settings = settings | {"SERVICE_DNS_NAME": service, "SYNC_INTERVAL": "1h", "DRAIN_TIMEOUT": "0s"}

    with contextlib.ExitStack() as stack:
        group = [stack.enter_context(Sidecar(binary, place, settings)) for place, binary in binaries.items()]
        eventually("all nodes turn ready", lambda: all(it.is_ready() for it in group))
        yield group


def age_of(sidecar):
    return "released" if sidecar.command[0] == OLD else "new"


def counters(group):
    """Sums over the group. An exchange is counted when it begins, so that none can carry a write unnoticed."""
    sums = collections.Counter()
    for sidecar in group:
        stats = sidecar.stats()
        sums["exchanges"] += int(stats["nConnectionsOpened"]) + int(stats["nConnectionsReused"])
        sums["ended exchanges"] += int(stats["nOutSyncs"]) + int(stats["nFailedOutSyncs"])
        sums["taken"] += int(stats["nRecordsTaken"])
        sums["plain"] += int(stats["nPlainSyncs"])
        sums["encrypted"] += int(stats["nSealedSyncs"])
    return sums


def spread(group, writer, key, kind):
    method, query, status = WRITES[kind]
    writer.request(method, key + query, b"v" if method == "PUT" else None)

    for node in group:
        until(f"{kind} of a {age_of(writer)} node reaches {node.ip}", lambda node=node: node.status("GET", key) == status)


def try_push(group, writer, kind):
    """Writes once. If push alone has carried the write, returns the nodes that sent it."""
    key = next(keys)
    if kind == "a deletion":
        spread(group, writer, key, "a value")

    before = counters(group)
    sent_before = [it.stats()["nRecordsSent"] for it in group]
    spread(group, writer, key, kind)
    after = counters(group)

    if after - before != {"taken": len(group) - 1}:
        return []
    return [it for it, sent in zip(group, sent_before) if it.stats()["nRecordsSent"] != sent]


def check_push(name, group, writer):
    # It takes several attempts: the first writes open the links, and a late acknowledgement causes an exchange.
    for kind in WRITES:
        eventually(f"{name}: {kind} of a {age_of(writer)} node travels by push", lambda kind=kind: writer in try_push(group, writer, kind))


def check_passing_on(name, group, writer):
    def is_passed_on_by_both():
        return {age_of(it) for it in try_push(group, writer, "a value") if it is not writer} == {"released", "new"}

    eventually(f"{name}: both versions pass on the pushes of a {age_of(writer)} node", is_passed_on_by_both)


def check_transport(name, group, transport):
    sums = counters(group)
    compare(f"{name}: all connections were {transport}", [transport], [it for it in ["plain", "encrypted"] if sums[it]])


with suite("push"):
    with running(DOZEN, {}) as nodes:
        for number, node in enumerate(nodes):
            spread(nodes, node, next(keys), "a value")
            check(True, f"a mixed group gets the write of node {number} at once")

    encrypted = {"GOSSIP_KEY_FILE": file("keys", run(OLD, ["keygen"])[1])}

    for transport, settings in [("plain", {}), ("encrypted", encrypted)]:
        with running(PAIR, settings) as nodes:
            for node in nodes:
                check_push(f"a {transport} pair", nodes, node)
            check_transport(f"a {transport} pair", nodes, transport)

        with running(TREE, settings) as nodes:
            for node in nodes[:2]:
                check_passing_on(f"a {transport} tree", nodes, node)
            check_transport(f"a {transport} tree", nodes, transport)
