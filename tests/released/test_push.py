"""Groups of released and new sidecars whose rounds are an hour apart: a write still reaches every node at once, whoever takes it.
The write is pushed, without any exchange.
"""

import collections
import itertools

import pytest
from harness import BINARY
from harness.wait import until

from .addresses import service_of
from .sidecar import start_on

# The age of the binary at each place.
PAIR = {1: "released", 2: "new"}
DOZEN = {place: "new" if place % 3 else "released" for place in range(101, 113)}

# With more than 16 peers, pushes are passed on, mostly to addresses that differ in one bit. Here those have the other version.
TREE = {place: "new" if place.bit_count() % 2 else "released" for place in range(32, 50)}

# Each with the status by which a node shows that it has arrived.
WRITES = {
    "a value": ("PUT", "", 200),
    "an expiring value": ("PUT", "?ttl=1h", 200),
    "a deletion": ("DELETE", "", 404),
}

keys = (f"/map/key-{number}" for number in itertools.count())


@pytest.fixture
def start_group(stage, old, key_file):
    def start(ages, transport):
        settings = {"SERVICE_DNS_NAME": service_of(ages), "SYNC_INTERVAL": "1h", "DRAIN_TIMEOUT": "0s"}
        if transport == "encrypted":
            settings["GOSSIP_KEY_FILE"] = key_file

        group = [start_on(stage, BINARY if age == "new" else old, place, settings) for place, age in ages.items()]
        for node in group:
            node.wait_until_ready()
        return group

    return start


def age_of(sidecar):
    return "new" if sidecar.command[0] == BINARY else "released"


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
    return [it for it, sent in zip(group, sent_before, strict=True) if it.stats()["nRecordsSent"] != sent]


def await_push(group, writer, kind):
    # It requires several attempts: the first writes open the links, and a late acknowledgement causes an exchange.
    until(f"{kind} of a {age_of(writer)} node travels by push", lambda: writer in try_push(group, writer, kind))


def await_passing_on(group, writer):
    def is_passed_on_by_both():
        return {age_of(it) for it in try_push(group, writer, "a value") if it is not writer} == {"released", "new"}

    until(f"both versions pass on the pushes of a {age_of(writer)} node", is_passed_on_by_both)


def transports_of(group):
    sums = counters(group)
    return [it for it in ["plain", "encrypted"] if sums[it]]


def test_a_mixed_group_gets_the_write_of_each_node_at_once(start_group):
    group = start_group(DOZEN, "plain")

    for writer in group:
        spread(group, writer, next(keys), "a value")


@pytest.mark.parametrize("transport", ["plain", "encrypted"])
def test_a_pair_pushes_each_kind_of_write(start_group, transport):
    group = start_group(PAIR, transport)

    for writer, kind in itertools.product(group, WRITES):
        await_push(group, writer, kind)
    assert transports_of(group) == [transport]


@pytest.mark.parametrize("transport", ["plain", "encrypted"])
def test_both_versions_pass_pushes_on(start_group, transport):
    group = start_group(TREE, transport)

    for writer in group[:2]:
        await_passing_on(group, writer)
    assert transports_of(group) == [transport]
