"""A pod is away for longer than tombstones last, while keys with and without a ttl are deleted. The group rolls forward and back
around such absences, and each pod starts from the files that the other binary has left. No live key may be lost, and no
deleted key may come back.
"""

from urllib.parse import unquote

from harness import BINARY
from harness.wait import until

from .addresses import service_of
from .sidecar import start_on

STAYING, ABSENT = [1, 2], 3
PLACES = [*STAYING, ABSENT]
SETTINGS = {"TOMBSTONE_TTL": "4s", "SERVICE_DNS_NAME": service_of(PLACES)}


class Group:
    def __init__(self, stage):
        self.stage = stage
        self.nodes = {}
        self.live_keys = set()

    def start(self, place, binary):
        volume = self.stage.folder / str(place)
        volume.mkdir(exist_ok=True)
        self.nodes[place] = start_on(self.stage, binary, place, SETTINGS | {"SNAPSHOT_FILE": str(volume / "map")})

    def await_ready(self, place):
        self.nodes[place].wait_until_ready()
        assert b"snapshot_" not in self.nodes[place].request("GET", "/problems").body, f"node {place} has used its files"

    def roll(self, binary, places):
        for place in places:
            self.nodes.pop(place).stop()
            self.start(place, binary)
            self.await_ready(place)

    def confirm(self, place, method, target, replicas, body=None):
        """Repeats a write until so many peers have it."""
        separator = "&" if "?" in target else "?"
        target += f"{separator}replicas={replicas}&wait=5s"
        until(f"node {place} confirms {method} {target}", lambda: self.nodes[place].status(method, target, body) in (201, 204, 404))

    def keys_of(self, place):
        return set(unquote(self.nodes[place].get("/keys?prefix=key/").decode()).split())

    def write(self, name):
        for kind in ("kept", "deleted"):
            self.confirm(ABSENT, "PUT", f"/map/key/{name}/{kind}-flag", 2, b"on")
            self.confirm(ABSENT, "PUT", f"/map/key/{name}/{kind}-login?ttl=30d", 2, b"on")
        self.live_keys |= {f"key/{name}/kept-flag", f"key/{name}/kept-login"}

    def miss_deletions(self, name, rejoining_binary):
        """Deletes two of the keys that `write` has written, while one node is away."""
        flag, login = f"key/{name}/deleted-flag", f"key/{name}/deleted-login"
        self.nodes.pop(ABSENT).stop()

        for place, key in zip(STAYING, [flag, login], strict=True):
            self.confirm(place, "DELETE", f"/map/{key}", 1)
        until(f"{name}: the tombstones are purged", lambda: all(it.stat("tombstones") == 0 for it in self.nodes.values()))

        self.start(ABSENT, rejoining_binary)
        self.await_ready(ABSENT)
        self.confirm(ABSENT, "PUT", "/map/back", 2, b"on")

        for place in PLACES:
            assert self.keys_of(place) == self.live_keys, f"{name}: node {place} has the live keys and no others"

    def absence(self, name, rejoining_binary):
        self.write(name)
        self.miss_deletions(name, rejoining_binary)


def test_no_absence_brings_a_deleted_key_back(stage, old):
    group = Group(stage)
    for place in PLACES:
        group.start(place, old)
    for place in PLACES:
        group.await_ready(place)

    group.absence("old-files", BINARY)
    group.absence("old-peers", BINARY)

    group.roll(BINARY, STAYING)
    group.absence("all-new", BINARY)
    group.absence("rolled-back", old)

    group.roll(old, STAYING)
    group.absence("all-old", old)

    # What the released binary has left behind spoils no later evidence, even about the logins that it has written.
    group.write("written-by-old")
    group.roll(BINARY, PLACES)
    group.miss_deletions("written-by-old", BINARY)
