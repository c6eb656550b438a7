"""The four session stores and the three bare clients, each beside its usual counterpart for Redis."""

import argparse
import base64
import collections
import contextlib
import dataclasses
import functools
import itertools
import os
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import NamedTuple

import shops
from delay import distant_hosts
from network import Host
from push import Sample
from shops import Browser, Request
from systems import (
    Connection,
    Processes,
    cpu_s_of_pid,
    is_ready,
    new_addresses,
    redis_command,
    start_sidecar,
    turns,
    wait_until,
)

# In articles of 100 bytes.
SIZES = {"100 B": 1, "20 kB": 200}
# The shops whose bare client is timed too, and its name.
CLIENTS = {"Flask": "Python", "Express": "Node", "gorilla": "Go"}
CALLS_A_REQUEST = 20

ROUND_TRIP_S = 0.000_5
# The process that passes the packets on has no offloading. With small packets it would take the processors from what is measured.
MTU = 32_000

REDIS_PORT = 6379

# Short turns, so that both systems meet the same disturbances.
TURN_S = 0.1
TURNS_A_RUN = 2
# Node has compiled its hot code by then.
WARM_UP_S = 1.0


class Place(NamedTuple):
    """Where a server runs. Without a host of its own, that is on the benchmark's loopback."""

    address: str
    host: Host | None = None

    @property
    def prefix(self) -> list[str]:
        return self.host.prefix if self.host else []

    def entered(self) -> contextlib.AbstractContextManager[None]:
        return self.host.entered() if self.host else contextlib.nullcontext()


class Cost(NamedTuple):
    """In microseconds for each request, or for each call of a bare client."""

    time: float
    application: float
    servers: float


@dataclasses.dataclass
class Shop:
    pids: list[int]
    server_pids: list[int]
    browsers: list[Browser]

    def measure(self, request: Request, at_a_time: int, seconds: float, calls: int = 1) -> Cost:
        before = self.clocks()
        count = calls * shops.repeat(request, self.browsers[:at_a_time], seconds)
        return Cost(*((after - began) * 1e6 / count for after, began in zip(self.clocks(), before)))

    def clocks(self) -> tuple[float, float, float]:
        return time.perf_counter(), sum(map(cpu_s_of_pid, self.pids)), sum(map(cpu_s_of_pid, self.server_pids))


def sessions(options: argparse.Namespace) -> Iterator[Sample]:
    with tempfile.TemporaryDirectory() as folder:
        for framework, command in shops.commands(pathlib.Path(folder)).items():
            for distance in ["on loopback", "one hop away"]:
                for figure, system, value in measure_framework(options, framework, command, distance):
                    yield f"{distance}, {figure}, µs", system, value


def measure_framework(options: argparse.Namespace, framework: str, command: list[str], distance: str) -> Iterator[Sample]:
    """With servers of its own, since the logins fill them."""
    with contextlib.ExitStack() as stack:
        if distance == "on loopback":
            places = [Place(address) for address in new_addresses(4)]
        else:
            places = [Place(host.address, host) for host in distant_hosts(stack, 4, delay_s(), MTU)]

        contenders = start_shops(stack, options, command, places)
        yield "a PING", "Redis", ping_s(places[0], places[-1]) * 1e6

        for size, articles in SIZES.items():
            for shop in contenders.values():
                for browser in shop.browsers:
                    browser.log_in(articles)

            for subject, request, calls in requests(framework, articles):
                for shop in contenders.values():
                    shop.measure(request, shops.MOST_AT_A_TIME, 0 if options.smoke else WARM_UP_S if articles == 1 else TURN_S)

                for at_a_time in [1, shops.MOST_AT_A_TIME]:
                    for system, cost in median_costs(options, contenders, request, at_a_time, calls).items():
                        for measure, value in cost._asdict().items():
                            yield f"{subject}, {size}, {at_a_time} at a time, {measure}", system, value


def requests(framework: str, articles: int) -> Iterator[tuple[str, Request, int]]:
    """What is timed, its request, and how often that request does it."""
    yield f"{framework}, anonymous", Request("GET", f"/anonymous/{articles}"), 1
    yield f"{framework}, read", Request("GET", f"/read/{articles}", has_cookie=True), 1
    yield f"{framework}, save", Request("GET", f"/save/{articles}", has_cookie=True), 1

    if client := CLIENTS.get(framework):
        # The first writes what the second reads.
        for call in ["put", "get"]:
            yield f"{client}, {call}", Request("POST", f"/{call}/{articles}/{CALLS_A_REQUEST}"), CALLS_A_REQUEST

    yield f"{framework}, login", Request("POST", f"/login/{articles}"), 1


def median_costs(options: argparse.Namespace, contenders: dict[str, Shop], request: Request, at_a_time: int, calls: int) -> dict[str, Cost]:
    costs = collections.defaultdict(list)
    for _ in range(1 if options.smoke else TURNS_A_RUN):
        for system, shop in turns(options, contenders.items()):
            costs[system].append(shop.measure(request, at_a_time, 0 if options.smoke else TURN_S, calls))
    return {system: Cost(*map(statistics.median, zip(*samples))) for system, samples in costs.items()}


def start_shops(stack: contextlib.ExitStack, options: argparse.Namespace, command: list[str], places: list[Place]) -> dict[str, Shop]:
    """The shops run beside the first of three pods. Redis has the fourth place, and no replica."""
    processes = stack.enter_context(Processes())
    *pods, far = places
    here = pods[0]
    ports = itertools.count(9000)

    def start_shop(servers: list[subprocess.Popen[bytes]], **variables: str) -> Shop:
        port = next(ports)
        folder = tempfile.mkdtemp(dir=processes.folder)
        pid = processes.start([*here.prefix, "env", f"--chdir={folder}", *command], PORT=str(port), **variables).pid
        with here.entered():
            wait_until("the shop answers", lambda: Connection(("127.0.0.1", port)).http("GET", "/anonymous/1")[0] == 200)
            browsers = [Browser(stack, port) for _ in range(shops.MOST_AT_A_TIME)]

        workers = pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return Shop([pid, *map(int, workers)], [it.pid for it in servers], browsers)

    redis = start_redis_at(processes, far)
    settings = {"GOSSIP_KEY_FILE": processes.file("key", base64.b64encode(os.urandom(32)).decode()), "CLIENT_INSECURE": "true"}
    addresses = [it.address for it in pods]
    sidecars = [start_sidecar(processes, options.binaries["sidecar"], it.address, addresses, under=it.prefix, **settings) for it in pods]
    with here.entered():
        wait_until("the sidecars are ready", lambda: all(map(is_ready, addresses)))

    return {"sidecar": start_shop(sidecars, GOSSIP_SIDECAR_URL=f"http://{here.address}:8080"),
            "Redis": start_shop([redis], REDIS=f"{far.address}:{REDIS_PORT}")}


def start_redis_at(processes: Processes, place: Place) -> subprocess.Popen[bytes]:
    redis = processes.start([*place.prefix, *redis_command(processes, REDIS_PORT, "--bind", place.address, "--protected-mode", "no")])
    with place.entered():
        wait_until("Redis responds", lambda: Connection((place.address, REDIS_PORT)).redis("PING") == b"+PONG\r\n")
    return redis


@functools.cache
def delay_s() -> float:
    """The delay each way with which a PING takes ROUND_TRIP_S. Passing a packet on takes time too, which depends on the machine."""
    delay = ROUND_TRIP_S / 2
    for _ in range(3):
        with contextlib.ExitStack() as stack:
            here, far = (Place(host.address, host) for host in distant_hosts(stack, 2, delay, MTU))
            start_redis_at(stack.enter_context(Processes()), far)
            delay = max(0, delay + (ROUND_TRIP_S - ping_s(here, far)) / 2)
    return delay


def ping_s(here: Place, far: Place) -> float:
    with here.entered():
        connection = Connection((far.address, REDIS_PORT))

    times = []
    for _ in range(500):
        began = time.perf_counter()
        connection.redis("PING")
        times.append(time.perf_counter() - began)
    return statistics.median(times)
