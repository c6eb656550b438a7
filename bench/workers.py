"""What further workers cost, and what waiting clients cost a write that does not concern them.

The figures are ratios of CPU time per request: four HTTP threads against one, and with waiting clients against none. The four
threads share the cores with the clients and two peers.
"""

import argparse
import statistics
import time
from collections.abc import Iterator
from typing import NamedTuple

import operations
import systems
from client import Request
from pods import Pods
from systems import Processes
from workloads import WRITTEN, Numbered, crowding, form

WAITERS = 500
ROUNDS_A_RUN = 3
ROUND_S = 0.15


class Kind(NamedTuple):
    name: str
    request: Numbered
    waiters: int = 0


def large(method: str, size: int) -> Numbered:
    body = operations.MEGABYTE[:size] if method == "PUT" else b""
    return lambda _: Request(method, f"/map/large/{size}", (200, *WRITTEN), body=body)


PUT = Kind("PUT", operations.overwrite())
PUT_BESIDE_WAITERS = Kind(f"PUT beside {WAITERS} waiters", operations.overwrite(), WAITERS)
SIZES = {"10 kB": 10_000, "100 kB": 100_000, "1 MB": 1_000_000}
KINDS = [
    Kind("GET", operations.get),
    PUT,
    Kind("PUT with replicas", operations.overwrite(operations.TWO_REPLICAS)),
    PUT_BESIDE_WAITERS,
    *(Kind(f"{method} of {name}", large(method, size)) for name, size in SIZES.items() for method in ("PUT", "GET")),
    Kind("page of 1,000 keys", lambda _: Request("GET", "/map?prefix=key-")),
    Kind("form of 100 keys", lambda _: form(map(operations.key, range(100)))),
]


def workers(options: argparse.Namespace) -> Iterator[tuple[str, str, float]]:
    with Processes() as processes:
        groups = [Pods(processes, options.binaries["sidecar"], {"HTTP_THREADS": count}) for count in ("1", "4")]
        for pods in groups:
            operations.set_up(pods, operations.SMALL_MAP_KEYS)

        for clients in [16] if options.smoke else [1, 16]:
            # For each kind and round, the costs with one worker and with four.
            costs: dict[Kind, list[list[float]]] = {kind: [] for kind in KINDS}
            for _ in range(1 if options.smoke else ROUNDS_A_RUN * options.runs):
                for kind in KINDS:
                    costs[kind].append([cpu_us(pods, kind, clients) for pods in groups])

            for kind, rounds in costs.items():
                case = f"{kind.name} ×{clients}"
                yield f"one worker, {case}, CPU µs", "sidecar", statistics.median(one for one, _ in rounds)
                yield f"four workers ÷ one, {case}", "sidecar", statistics.median(four / one for one, four in rounds)

            for index, name in enumerate(["one worker", "four workers"]):
                pairs = zip(costs[PUT_BESIDE_WAITERS], costs[PUT], strict=True)
                ratio = statistics.median(beside[index] / alone[index] for beside, alone in pairs)
                yield f"with waiters ÷ without, {name}, PUT ×{clients}", "sidecar", ratio


def cpu_us(pods: Pods, kind: Kind, clients: int) -> float:
    """The CPU time that a request costs the pod which gets it."""
    run = crowding(clients, kind.request)(pods)
    waiters = [pods.connect() for _ in range(kind.waiters)]
    queries = [Request("GET", f"/map/awaited/{next(pods.numbers)}?wait=60s") for _ in waiters]
    for waiter, query in zip(waiters, queries, strict=True):
        waiter.send(query)
    pods.settle()

    before = systems.cpu_s(pods.running[0])
    count = run(time.monotonic() + ROUND_S)
    spent = systems.cpu_s(pods.running[0]) - before

    # A query whose client has merely left would go on waiting.
    if waiters:
        pods.connect().ask(form(query.target.removeprefix("/map/").partition("?")[0] for query in queries))
    for waiter, query in zip(waiters, queries, strict=True):
        waiter.receive(query)

    pods.close_clients()
    pods.settle()
    pods.close_clients()
    return spent / count * 1e6
