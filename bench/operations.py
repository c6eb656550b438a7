"""Every kind of operation that the sidecar offers, grouped by the scene in which it is measured.

To measure something new, add a line to a scene.
"""

import json
import subprocess
import time
from collections.abc import Mapping
from typing import NamedTuple

import systems
from client import Request
from pods import Pods
from workloads import (
    VALUE,
    WRITTEN,
    Numbered,
    Run,
    Workload,
    asking,
    commanding,
    crowding,
    deleting,
    draining,
    following,
    form,
    joining,
    opening_feeds,
    pipelining,
    polling,
    reconnecting,
    revalidating,
    swapping,
)

SMALL_MAP_KEYS = 1_000
MEDIUM_MAP_KEYS = 10_000
LARGE_MAP_KEYS = 100_000
FILL_LIMIT_S = 45
# In each run. Without a limit, a fast version would fill its map, and go on with a larger one than the others.
NEW_KEYS = 500
FLAGS = 20
MEGABYTE = b"x" * 1_000_000
JSON = {"Accept": "application/json"}
NDJSON = {"Accept": "application/x-ndjson"}
JSON_BODY = {"Content-Type": "application/json"}
STATE_PATHS = ["/", "/metrics", "/stats", "/peers", "/healthz", "/readyz"]


class Operation(NamedTuple):
    name: str
    workload: Workload
    # How long one run lasts. Short runs keep the versions close together in time, so that they see the same machine.
    seconds: float = 0.04


class Scene(NamedTuple):
    """Operations that share their pods. Those that leave more behind than they found come last."""

    name: str
    keys: int
    operations: list[Operation]
    settings: Mapping[str, str] = {}
    # Some of the store's housekeeping is paced by this limit, so one far above the map's size would hide its cost.
    max_store_bytes: str = "64MiB"


def set_up(pods: Pods, keys: int) -> None:
    """Starts the pods, and gives them the files and keys that the operations expect."""
    pods.processes.file("keys", subprocess.check_output([pods.binary, "keygen"], text=True))
    pods.start_missing()

    end = time.monotonic() + FILL_LIMIT_S
    for first in range(0, keys, SMALL_MAP_KEYS):
        systems.fill(pods.ips[0], range(first, first + SMALL_MAP_KEYS))
        if time.monotonic() > end:
            raise TimeoutError(f"writing {keys:,} keys takes more than {FILL_LIMIT_S} s")

    client = pods.connect()
    client.ask(form(f"flags/{index}" for index in range(FLAGS)))
    client.ask(Request("PUT", "/map/json", 201, body=json.dumps({"list": list(range(100))}).encode()))
    client.ask(Request("PUT", "/map/confirmed?replicas=2&wait=20s", 201))

    # The first read by prefix sorts the keys, and they stay sorted. So no operation depends on whether such a read came before it.
    for pod in pods.running:
        pods.connect(pod).ask(Request("GET", "/keys?limit=1"))

    pods.close_clients()
    pods.processes.wait_until_quiet()


def key(number: int) -> str:
    """One of the keys that every scene has."""
    return f"key-{number % SMALL_MAP_KEYS:016}"


def ten_keys(number: int) -> list[str]:
    return [key(number * 10 + index) for index in range(10)]


def prefix_of_ten(number: int) -> str:
    return key(number * 10)[:-1]


def as_parameters(keys: list[str]) -> str:
    return "/map?k=" + "&k=".join(keys)


def get(number: int) -> Request:
    return Request("GET", f"/map/{key(number)}")


def overwrite(query: str = "") -> Numbered:
    return lambda number: Request("PUT", f"/map/{key(number)}{query}", 204, body=str(number).encode().zfill(len(VALUE)))


def put_new(query: str = "") -> Numbered:
    return lambda number: Request("PUT", f"/map/new/{number}{query}", 201, body=VALUE)


def post_json(number: int) -> Request:
    members = dict.fromkeys(ten_keys(number), VALUE.decode())
    return Request("POST", "/map", 204, JSON_BODY, json.dumps(members).encode())


def evaluate(path: str) -> Request:
    return Request("POST", f"/ofrep/v1/evaluate/flags{path}", 200, JSON_BODY, b'{"context":{}}')


def reading(size: int) -> Workload:
    def prepare(pods: Pods) -> Run:
        pods.connect().ask(Request("PUT", "/map/large", WRITTEN, body=MEGABYTE[:size]))
        return asking(Request("GET", "/map/large"))(pods)

    return prepare


def writing_and_deleting(size: int) -> Workload:
    return asking(Request("PUT", "/map/report", 201, body=MEGABYTE[:size]), Request("DELETE", "/map/report", 204))


def clients(count: int) -> str:
    return "1 client" if count == 1 else f"{count} clients"


# A confirmation may take a while on an overloaded machine. That should show as time, and not as an error.
TWO_REPLICAS = "?replicas=2&wait=15s"
ALL_REPLICAS = "?replicas=all&wait=15s"
IMPORTED = "".join(json.dumps({"key": key(number), "value": VALUE.decode()}) + "\n" for number in range(100)).encode()

# What is measured in several scenes.
GET = Operation("GET", asking(get))
PUT = Operation("PUT", asking(overwrite()))
PUT_NEW = Operation("PUT, new key", asking(put_new(), at_most=NEW_KEYS))
PUT_TTL = Operation("PUT, new key with ttl", asking(put_new("?ttl=1h"), at_most=NEW_KEYS))
PUT_RESIZED = Operation("PUT, changing size", asking(
    lambda number: Request("PUT", f"/map/resized/{number % 50}", WRITTEN, body=MEGABYTE[:number * 7919 % 5_000])))
PUT_CONFIRMED = Operation("PUT replicas=2, 8 clients", crowding(8, overwrite(TWO_REPLICAS)))
PUT_AND_DELETE_LARGE = Operation("PUT and DELETE, 1 MB", writing_and_deleting(len(MEGABYTE)))
DELETE = Operation("DELETE", deleting(1, lambda _, keys: Request("DELETE", f"/map/{keys[0]}", 204)))
DELETE_PREFIX = Operation("DELETE by prefix, 10 keys", deleting(
    10, lambda prefix, _: Request("DELETE", f"/map?prefix={prefix}")))
READ_PREFIX = Operation("GET by prefix, 10 keys", asking(lambda number: Request("GET", f"/map?prefix={prefix_of_ten(number)}")))
LIST_PREFIX = Operation("list, 10 keys", asking(lambda number: Request("GET", f"/keys?prefix={prefix_of_ten(number)}")))
LIST_PAGE = Operation("list, 1,000 keys", asking(Request("GET", "/keys")))
EXPORT = Operation("export, 1,000 keys", commanding("export", key(0)[:-3], lines=1_000))
ALL_FLAGS = Operation("all flags", asking(evaluate("")))
STATUS_PAGE = Operation("status page", asking(Request("GET", "/")))
METRICS = Operation("metrics", asking(Request("GET", "/metrics")))
VISIBLE = Operation("write, until visible on another pod", polling("/map/polled/key", pod=1))
OPEN_FEED = Operation("feed, until synced with 10 keys", opening_feeds(prefix_of_ten(0)))
NEWCOMER = Operation("newcomer, until ready", joining)
DRAIN = Operation("drain", draining)

READS = Scene("reads", SMALL_MAP_KEYS, [
    GET,
    Operation("GET, pipelined", pipelining(get)),
    Operation("GET, 32 clients", crowding(32, get)),
    Operation("GET, new connection", reconnecting(get)),
    Operation("GET, missing", asking(Request("GET", "/map/missing", 404))),
    Operation("GET, not modified", revalidating(get(0))),
    Operation("GET, value as JSON", asking(Request("GET", "/map/json", 200, JSON))),
    Operation("GET ?k=", asking(lambda number: Request("GET", as_parameters([key(number)])))),
    Operation("GET ?k=, 10 keys", asking(lambda number: Request("GET", as_parameters(ten_keys(number))))),
    Operation("GET ?k=, 10 keys as JSON", asking(lambda number: Request("GET", as_parameters(ten_keys(number)), 200, JSON))),
    Operation("GET ?k=, 10 keys with meta", asking(lambda number: Request("GET", as_parameters(ten_keys(number)) + "&meta=true"))),
    Operation("HEAD", asking(lambda number: Request("HEAD", f"/map/{key(number)}"))),
    Operation("HEAD of a prefix and a list", asking(*(Request("HEAD", f"{path}?prefix=flags/") for path in ["/map", "/keys"]))),
    READ_PREFIX,
    Operation("GET by prefix, 1,000 keys", asking(Request("GET", "/map?prefix=key-"))),
    Operation("GET by prefix, 1,000 keys as JSON", asking(Request("GET", "/map?prefix=key-", 200, JSON))),
    Operation("GET by prefix, 1,000 keys as NDJSON", asking(Request("GET", "/map?prefix=key-", 200, NDJSON))),
    LIST_PREFIX,
    LIST_PAGE,
    Operation("list, 1,000 keys as JSON", asking(Request("GET", "/keys", 200, JSON))),
    Operation("list, not modified", revalidating(Request("GET", "/keys?prefix=key-"))),
    EXPORT,
    Operation("one flag", asking(evaluate("/0"))),
    ALL_FLAGS,
    Operation("all flags, not modified", revalidating(evaluate(""))),
    STATUS_PAGE,
    METRICS,
    Operation("stats", asking(Request("GET", "/stats"))),
    Operation("peers", asking(Request("GET", "/peers"))),
    Operation("problems, GET and HEAD", asking(Request("GET", "/problems"), Request("HEAD", "/problems"))),
    Operation("both probes", asking(Request("GET", "/healthz"), Request("GET", "/readyz"))),
    Operation("HEAD of each state", asking(*(Request("HEAD", path) for path in STATE_PATHS))),
    Operation("GET, 100 kB", reading(100_000)),
    Operation("GET, 1 MB", reading(len(MEGABYTE))),
])

WRITES = Scene("writes", SMALL_MAP_KEYS, [
    PUT,
    Operation("PUT, pipelined", pipelining(overwrite())),
    Operation("PUT, 32 clients", crowding(32, overwrite())),
    Operation("PUT, 32 clients on 3 pods", crowding(32, overwrite(), pod_count=3)),
    Operation("PUT, new connection", reconnecting(overwrite())),
    Operation("PUT ?k=", asking(lambda number: Request("PUT", as_parameters([key(number)]), 204, body=VALUE))),
    Operation("PUT, If-Match", swapping),
    Operation("PUT, failed precondition", asking(Request("PUT", f"/map/{key(0)}", 412, {"If-None-Match": "*"}, VALUE))),
    Operation("PUT, renewing a ttl", asking(Request("PUT", "/map/alive?ttl=1h", WRITTEN, body=VALUE))),
    Operation("POST, form of 10 keys", asking(lambda number: form(ten_keys(number)))),
    Operation("POST, form of 1,000 keys", asking(form(map(key, range(1_000))))),
    Operation("POST, JSON of 10 keys", asking(post_json)),
    Operation("import, 100 keys", commanding("import", lines=0, text=IMPORTED)),
    PUT_RESIZED,
    Operation("PUT, 100 kB", asking(Request("PUT", "/map/large", WRITTEN, body=MEGABYTE[:100_000]))),
    Operation("PUT, 1 MB", asking(Request("PUT", "/map/large", WRITTEN, body=MEGABYTE))),
    PUT_AND_DELETE_LARGE,
    DELETE_PREFIX,
    DELETE,
    Operation("DELETE ?k=, 10 keys", deleting(10, lambda _, keys: Request("DELETE", as_parameters(keys), 204))),
    PUT_NEW,
    PUT_TTL,
])

REPLICAS = Scene("replicas", SMALL_MAP_KEYS, [
    *(Operation(f"PUT replicas=2, {clients(count)}", crowding(count, overwrite(TWO_REPLICAS))) for count in (1, 8, 32)),
    *(Operation(f"PUT replicas=all, {clients(count)}", crowding(count, overwrite(ALL_REPLICAS))) for count in (1, 8, 32)),
    Operation("PUT replicas=1, 8 clients on 3 pods", crowding(8, overwrite("?replicas=1&wait=15s"), pod_count=3)),
    Operation("POST replicas=2", asking(lambda number: form(ten_keys(number), TWO_REPLICAS))),
    Operation("DELETE replicas=2", deleting(1, lambda _, keys: Request("DELETE", f"/map/{keys[0]}{TWO_REPLICAS}", 204))),
])

CHANGES = Scene("changes", SMALL_MAP_KEYS, [
    VISIBLE,
    Operation("blocking query", polling("/map/polled/key", pod=0)),
    Operation("blocking query, 32 clients", polling("/map/polled/key", pod=0, count=32)),
    Operation("blocking query of a prefix", polling("/map?prefix=polled/", pod=0)),
    Operation("blocking query of a list", polling("/keys?prefix=polled/&limit=10", pod=0)),
    Operation("feed, one event", following(pod=0)),
    Operation("feed, one event from another pod", following(pod=1)),
    Operation("feed, 100 events", following(pod=0, keys=100)),
    Operation("feed, one event for 20 clients", following(pod=0, count=20)),
    OPEN_FEED,
])

ROLLOUT = Scene("rollout", SMALL_MAP_KEYS, [NEWCOMER, DRAIN])

ENCRYPTED = Scene("encrypted", SMALL_MAP_KEYS, [PUT, PUT_CONFIRMED, VISIBLE], {"GOSSIP_KEY_FILE": "{folder}/keys"})

# The versions save at different times by default. Here all save equally often, and several times in each run.
SNAPSHOTS = Scene("snapshots", MEDIUM_MAP_KEYS, [
    PUT._replace(seconds=0.3),
    Operation("restart, until ready", joining),
], {"SNAPSHOT_FILE": "{folder}/snapshot-{pod}", "SNAPSHOT_INTERVAL": "100ms"})

# The limit that the manifests set.
SMALL_STORE = Scene("4 MiB store", MEDIUM_MAP_KEYS, [
    PUT_RESIZED,
    Operation("PUT and DELETE, 100 kB", writing_and_deleting(100_000)),
    Operation("PUT and DELETE, 100 bytes", writing_and_deleting(100)),
], max_store_bytes="4MiB")

LARGE_MAP = Scene("large map", LARGE_MAP_KEYS, [
    GET, PUT, PUT_RESIZED, PUT_AND_DELETE_LARGE, PUT_CONFIRMED, READ_PREFIX, LIST_PREFIX, LIST_PAGE, ALL_FLAGS, STATUS_PAGE, METRICS,
    VISIBLE, DELETE_PREFIX, DELETE, PUT_NEW, PUT_TTL, OPEN_FEED, EXPORT, DRAIN, NEWCOMER,
], max_store_bytes="32MiB")

# The slow scenes come last, where they can use the time that the others have left.
SCENES = [READS, WRITES, REPLICAS, CHANGES, ENCRYPTED, SMALL_STORE, SNAPSHOTS, ROLLOUT, LARGE_MAP]
