"""Writes that wait for two replicas, beside Redis with `WAIT 2`."""

import argparse
import concurrent.futures
import dataclasses
import time
from collections.abc import Iterator

from push import sidecar_systems
from systems import (
    VALUE_BYTES,
    Connection,
    Processes,
    ask_redis,
    redis_command,
    start_redis,
    turns,
    wait_until,
)

PRIMARY_PORT = 7340
REPLICA_PORTS = (7341, 7342)
VALUE = b"x" * VALUE_BYTES


@dataclasses.dataclass
class Target:
    address: tuple[str, int]
    # With a %d for the client's number.
    request: bytes
    # The same loop drives both systems, and it parses no more than this.
    beginning: bytes
    ending: bytes


def confirmed(options: argparse.Namespace) -> Iterator[tuple[str, str, float]]:
    with Processes() as processes:
        targets = {name: sidecar_target(start(processes, 3)[0]) for name, start in sidecar_systems(options).items()}
        targets["Redis"] = redis_group(processes)

        for clients in [8] if options.smoke else [1, 8, 32]:
            for name, target in turns(options, targets.items()):
                rate = writes_a_second(target, clients, 2 * options.seconds)
                yield f"confirmed writes, {clients} at a time, thousand/s", name, rate / 1000


def sidecar_target(ip: str) -> Target:
    head = f"PUT /map/k%d?replicas=2&wait=15s HTTP/1.1\r\nHost: localhost\r\nContent-Length: {VALUE_BYTES}\r\n\r\n"
    return Target((ip, 8080), head.encode() + VALUE, beginning=b"HTTP/1.1 20", ending=b"\r\n\r\n")


def redis_group(processes: Processes) -> Target:
    start_redis(processes, PRIMARY_PORT)
    for port in REPLICA_PORTS:
        processes.start(redis_command(processes, port, "--replicaof", "127.0.0.1", str(PRIMARY_PORT)))

    wait_until("the replicas follow", lambda: ask_redis(PRIMARY_PORT, "WAIT", "2", "100") == b":2\r\n")
    request = b"SET k%d " + VALUE + b"\r\nWAIT 2 15000\r\n"
    return Target(("127.0.0.1", PRIMARY_PORT), request, beginning=b"+OK", ending=b":2\r\n")


def writes_a_second(target: Target, clients: int, seconds: float) -> float:
    until = time.monotonic() + seconds
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        counts = pool.map(lambda number: keep_writing(target, number, until), range(clients))
        return sum(counts) / seconds


def keep_writing(target: Target, number: int, until: float) -> int:
    connection = Connection(target.address)
    count = 0
    while time.monotonic() < until:
        connection.socket.sendall(target.request % number)
        response = connection.receive()
        assert response.startswith(target.beginning), response

        while not response.endswith(target.ending):
            response += connection.receive()
        count += 1
    return count
