"""A pod is away for longer than tombstones last, while keys with and without a ttl are deleted. The group rolls forward and back
around such absences, and each pod starts from the files that the other binary has left. No live key may be lost, and no
deleted key may come back.

Usage: tests/released/deletions.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "deletions: N passed, N failed".
"""

import contextlib
import functools
from urllib.parse import unquote

from harness.report import eventually, suite
from harness.sidecar import NET
from pair import NEW, OLD
from sidecar import FILES, Sidecar, compare

STAYING, ABSENT = [1, 2], 3
PLACES = [*STAYING, ABSENT]
SETTINGS = {"TOMBSTONE_TTL": "4s", "SERVICE_DNS_NAME": ",".join(f"{NET}.{place}" for place in PLACES)}

stack = contextlib.ExitStack()
nodes = {}
live = set()


def start(place, binary):
    volume = FILES / str(place)
    volume.mkdir(exist_ok=True)
    nodes[place] = Sidecar(binary, place, SETTINGS | {"SNAPSHOT_FILE": str(volume / "map")})
    nodes[place].start()
    stack.callback(nodes[place].crash)


def await_ready(name, place):
    eventually(f"{name}: node {place} is ready", nodes[place].is_ready)
    compare(f"{name}: node {place} has used its files", False, b"snapshot_" in nodes[place].request("GET", "/problems")[1])


def restart(name, place, binary):
    nodes.pop(place).stop()
    start(place, binary)
    await_ready(name, place)


def confirmed(name, place, method, target, replicas, body=None):
    """Repeats a write until so many peers have it."""
    separator = "&" if "?" in target else "?"
    request = functools.partial(nodes[place].status, method, f"{target}{separator}replicas={replicas}&wait=5s", body)
    eventually(f"{name}: node {place} has replicas for {method} {target}", lambda: request() in (201, 204, 404))


def keys_of(place):
    return set(unquote(nodes[place].request("GET", "/keys?prefix=key/")[1].decode()).split())


def write(name):
    for kind in ("kept", "deleted"):
        confirmed(name, ABSENT, "PUT", f"/map/key/{name}/{kind}-flag", 2, b"on")
        confirmed(name, ABSENT, "PUT", f"/map/key/{name}/{kind}-login?ttl=30d", 2, b"on")
    live.update([f"key/{name}/kept-flag", f"key/{name}/kept-login"])


def miss_deletions(name, rejoining_binary):
    """Deletes two of the keys that `write` has written, while one node is away."""
    flag, login = f"key/{name}/deleted-flag", f"key/{name}/deleted-login"
    nodes.pop(ABSENT).stop()

    for place, key in zip(STAYING, [flag, login], strict=True):
        confirmed(name, place, "DELETE", f"/map/{key}", 1)
    eventually(f"{name}: the tombstones are purged", lambda: all(it.stats()["tombstones"] == "0" for it in nodes.values()))

    start(ABSENT, rejoining_binary)
    await_ready(name, ABSENT)
    confirmed(name, ABSENT, "PUT", "/map/back", 2, b"on")

    for place in PLACES:
        compare(f"{name}: node {place} has the live keys and no others", sorted(live), sorted(keys_of(place)))


def absence(name, rejoining_binary):
    write(name)
    miss_deletions(name, rejoining_binary)


def roll(name, binary, places):
    for place in places:
        restart(name, place, binary)


with suite("deletions"), stack:
    for place in PLACES:
        start(place, OLD)
    for place in PLACES:
        await_ready("first", place)

    absence("old-files", NEW)
    absence("old-peers", NEW)

    roll("forward", NEW, STAYING)
    absence("all-new", NEW)
    absence("rolled-back", OLD)

    roll("back", OLD, STAYING)
    absence("all-old", OLD)

    # What the released binary has left behind spoils no later evidence, even about the logins that it has written.
    write("written-by-old")
    roll("forward again", NEW, PLACES)
    miss_deletions("written-by-old", NEW)
