"""Release 0.10.0 opens each connection with `hello 1`, and judges its peer by the answers. These tests call a new node with that release,
through a tap, and cover each thing that the new node does only for its sake. This file goes together with that code.

Usage: tests/released/wire_1.py RELEASED-BINARY NEW-BINARY
The last line is the verdict: "first-wire: N passed, N failed".
"""

import contextlib
import itertools
import re
import socket
import time

from harness.report import check, eventually, same, suite
from harness.sidecar import NET
from harness.wait import until
from pair import BRISK, NEW, OLD
from sidecar import Sidecar
from tap import PEER_PORT, Tap

ABSENT_PLACE = 255
HOUR_MS = 3_600_000

# With a name, a node has one more optional line to hold back.
CALLED = BRISK | {"MY_POD_NAME": "new-pod"}


def listing(*places):
    return {"SERVICE_DNS_NAME": ",".join(f"{NET}.{place}" for place in places), "READY_TIMEOUT": "1h"}


def exchanges_in(recording):
    """What the called node has said in each finished exchange of one connection."""
    return re.findall(rb".*?^done .*?\n", bytes(recording), re.DOTALL | re.MULTILINE)


def optional_lines(exchange):
    return re.findall(rb"^\?\w+", exchange, re.MULTILINE)


def await_lasting_connection(name, tap, skipped=0):
    """Returns the caller's lines and the answers of a connection that has got beyond wire 1. The release hangs up on a wrong line."""

    def find():
        connections = list(zip(tap.calls, tap.recordings))[skipped:]
        return next(((bytes(call), exchanges_in(said)) for call, said in connections if len(exchanges_in(said)) > 2), None)

    call, answers = until(f"{name}: the release goes on using a connection", find, lambda: f"{tap.calls[-1:]} {tap.recordings[-1:]}")
    same(f"{name}: it has called in wire 1, and then in wire 2", re.findall(rb"^hello (\d)", call, re.MULTILINE)[:2], [b"1", b"2"])

    first_lines = optional_lines(answers[0])
    same(f"{name}: ?marks comes ahead of the other optional lines", first_lines[:1], [b"?marks"])
    same(f"{name}: wire 1 has no offer of push", {b"?news", b"?name", b"?uptime"}.intersection(first_lines), set())
    return call, answers


@contextlib.contextmanager
def ready_release(place, settings):
    """A released node that has the map from another, and so never says `starting`. It also lists the next place, for a tap."""
    with Sidecar(OLD, place - 1, BRISK), Sidecar(OLD, place, settings | listing(place - 1, place + 1)) as node:
        node.wait_until_ready()
        yield node


def check_rollback(place):
    with Sidecar(NEW, place, CALLED) as new:
        new.put("key", "value")
        tap = Tap(place + 1, new)

        with Sidecar(OLD, place + 2, BRISK | listing(place + 1)) as old:
            call, answers = await_lasting_connection("a rollback", tap)
            check(b"\nkeeps 0\n" in call, "a rollback: the release has said `keeps 0`", call)
            check(b"?map" in optional_lines(answers[0]), "a rollback: a starting caller gets ?map at once", answers[0])

            eventually("a rollback: the released pod turns ready", old.is_ready, old.log)
            same("a rollback: with the map", old.request("GET", "/map/key"), (200, b"value"))


def check_map_status(place):
    """Without `?map`, the release takes its peer for one up to 0.4.0. It then weakens `replicas=ready`, and spreads that with `?mixed`."""
    with Sidecar(NEW, place, CALLED) as new, ready_release(place + 2, BRISK) as old:
        new.wait_until_ready()
        tap = Tap(place + 3, new)

        for name in ["a first connection", "a second connection"]:
            skipped = len(tap.recordings)
            tap.hang_up()
            call, answers = await_lasting_connection(name, tap, skipped)

            check(b"\nstarting\n" not in call, f"{name}: the caller is ready", call)
            check(b"?map" not in optional_lines(answers[0]), f"{name}: and so gets no ?map in wire 1", answers[0])
            check({b"?news", b"?map"} <= set(optional_lines(answers[1])), f"{name}: ?map comes with ?news", answers[1])

        tap_on_old = Tap(place + 4, old)
        with Sidecar(OLD, place + 5, BRISK | listing(place + 4, ABSENT_PLACE)):
            eventually("a newcomer asks about a silent pod", lambda: any(it.count(b"\n?silent ") > 1 for it in tap_on_old.calls))
            same("and is told of no earlier release", tap_on_old.find(rb"^\?mixed "), None)


def check_starting_node(place):
    """A starting node has a map status to tell, which a ready caller refuses in wire 1."""
    with Sidecar(NEW, place, CALLED | listing(place, ABSENT_PLACE)) as new, ready_release(place + 2, BRISK):
        call, answers = await_lasting_connection("a starting node", Tap(place + 3, new))

        check(b"\nstarting\n" not in call, "a starting node: its caller is ready", call)
        same("a starting node: it holds ?map back until wire 2", [b"?map starting\n" in it for it in answers[:2]], [False, True])


def provoke_first_turn(name, tap, write, pattern):
    """Returns the match in a call's first turn. A write may travel in another way, so this takes attempts, each with its own key."""
    keys = (f"{name}-{number}" for number in itertools.count())
    first_turn = rb"\Ahello 1 (?:[^\n]+\n)*?" + pattern

    def attempt():
        write(next(keys))
        return next(filter(None, (re.search(first_turn, bytes(call)) for call in tap.calls)), None)

    return until(f"the release flags {name} as ephemeral in wire 1", attempt, poll_secs=0.5)


def check_ephemeral_flags(place):
    """A node that missed the flag would keep a tombstone for a day. Whether it has the flag shows in what it passes on."""
    with Sidecar(NEW, place, CALLED) as new, ready_release(place + 2, {"SYNC_INTERVAL": "1h", "DRAIN_TIMEOUT": "0s"}) as old:
        tap = Tap(place + 3, new)

        def write_value(key):
            tap.hang_up()
            old.put(key, "", "ttl=1h")

        def write_deletion(key):
            old.put(key, "", "ttl=1h&replicas=2&wait=1m")
            tap.hang_up()
            old.delete(key)

        value = provoke_first_turn("value", tap, write_value, rb"seen\n(put .*\nvalue-\d+)")
        deletion = provoke_first_turn("deletion", tap, write_deletion, rb"seen\nkeeps (\d+)\n(del .*\ndeletion-\d+)")
        old.put("last", "", "replicas=2&wait=1m")

        tap_on_new = Tap(place + 4, new)
        with Sidecar(NEW, place + 5, BRISK | listing(place + 4)) as newcomer:
            newcomer.wait_until_ready()
            passed_on = b"".join(tap_on_new.recordings)

        check(b"?ephemeral\n" + value[1] in passed_on, "the new node has the flag of the value", passed_on)
        tombstone = b"?expired %012x\n%s" % (int(deletion[1]), deletion[2])
        check(b"?ephemeral\n" + tombstone in passed_on, "and of the deletion, with its expiry", passed_on)


def plant_tombstone(node):
    """Calls as a peer, with the tombstone of a value that was written two days ago, and expired an hour ago."""
    now_ms = int(time.time() * 1000)
    hello = f"hello 2 default 0badcafe {now_ms:012x} 1 {1:016x}\n"
    record = f"?expired {now_ms - HOUR_MS:012x}\ndel {now_ms - 48 * HOUR_MS:012x}0000-0badcafe 3\nkey\n"

    with socket.create_connection((node.ip, PEER_PORT)) as connection:
        connection.sendall(f"{hello}{record}\n".encode())
        eventually("the release has the tombstone of an expired value", lambda: node.stat("tombstones") == 1, node.log)


def check_tombstones(place):
    """Without `?legacy 0`, the release takes its peer for 0.1.0, and counts TOMBSTONE_TTL from the write instead of the expiry."""
    with Sidecar(NEW, place, CALLED) as new:
        tap = Tap(place + 1, new)

        with Sidecar(OLD, place + 2, BRISK | listing(place + 1)) as old:
            await_lasting_connection("an expiry", tap)
            plant_tombstone(old)
            eventually("it passes the tombstone on", lambda: new.stat("tombstones") == 1)

            # A node purges while it runs its rounds.
            rounds = old.stat("nOutSyncs")
            until("further rounds", lambda: old.stat("nOutSyncs") > rounds + 20)
            same("the release keeps the tombstone", old.stat("tombstones"), 1)
            check(tap.find(rb"^\?legacy 0\n"), "since it was answered with ?legacy 0")


with suite("first-wire"):
    check_rollback(10)
    check_map_status(20)
    check_starting_node(30)
    check_ephemeral_flags(40)
    check_tombstones(50)
