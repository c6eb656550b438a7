"""Writes that wait for replicas, beside Redis with `WAIT`: their rate on three pods, and their round trips between distant pods."""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import pathlib
import statistics
import subprocess
import time
from collections.abc import Iterator

from delay import distant_hosts
from network import Host
from push import sidecar_systems
from systems import (
    VALUE_BYTES,
    Connection,
    Processes,
    ask_redis,
    is_ready,
    redis_command,
    start_redis,
    turns,
    wait_until,
)

PRIMARY_PORT = 7340
REPLICA_PORTS = (7341, 7342)
VALUE = b"x" * VALUE_BYTES

ROUND_TRIP_S = 0.04
# The first writes open the connections, so the median of these is that of a group in use.
DISTANT_WRITES = 11


@dataclasses.dataclass
class Target:
    address: tuple[str, int]
    # With a %d for the key's number.
    request: bytes
    # The same loop drives both systems, and it parses no more than this.
    beginning: bytes
    ending: bytes


def confirmed(options: argparse.Namespace) -> Iterator[tuple[str, str, float]]:
    yield from rates(options)
    for pods in [3] if options.smoke else [12, 24]:
        yield from round_trips(options, pods)


def rates(options: argparse.Namespace) -> Iterator[tuple[str, str, float]]:
    with Processes() as processes:
        targets = {name: sidecar_target(start(processes, 3)[0], "2") for name, start in sidecar_systems(options).items()}
        targets["Redis"] = redis_group(processes)

        for clients in [8] if options.smoke else [1, 8, 32]:
            for name, target in turns(options, targets.items()):
                rate = writes_a_second(target, clients, 2 * options.seconds)
                yield f"confirmed writes, {clients} at a time, thousand/s", name, rate / 1000


def round_trips(options: argparse.Namespace, pods: int) -> Iterator[tuple[str, str, float]]:
    for name, binary in turns(options, [*options.binaries.items(), ("Redis", None)]):
        with contextlib.ExitStack() as stack:
            hosts = distant_hosts(stack, pods, ROUND_TRIP_S / 2)
            processes = stack.enter_context(Processes())

            # The client is on the first host, and writes to the sidecar or the primary there.
            stack.enter_context(hosts[0].entered())

            target = distant_sidecars(processes, binary, hosts) if binary else distant_redis(processes, hosts)
            yield f"a confirmed write to {pods} distant pods, round trips", name, median_write_s(target) / ROUND_TRIP_S


def distant_sidecars(processes: Processes, binary: pathlib.Path, hosts: list[Host]) -> Target:
    service = ",".join(host.address for host in hosts)
    key_file = processes.file("keys", subprocess.check_output([binary, "keygen"], text=True))
    for host in hosts:
        processes.start([*host.prefix, binary], CLIENT_PORT="8080", SERVICE_DNS_NAME=service, MY_POD_IP=host.address,
                        GOSSIP_KEY_FILE=key_file, LOG_LEVEL="error")

    for host in hosts:
        with host.entered():
            wait_until("the sidecar is ready", lambda: is_ready("127.0.0.1"))
    return sidecar_target("127.0.0.1", "ready")


def distant_redis(processes: Processes, hosts: list[Host]) -> Target:
    primary, *replicas = hosts
    processes.start(redis_command(processes, PRIMARY_PORT, "--bind", "127.0.0.1", primary.address, "--protected-mode", "no"))
    for replica in replicas:
        processes.start([*replica.prefix, *redis_command(processes, PRIMARY_PORT, "--replicaof", primary.address, str(PRIMARY_PORT))])
    return redis_target(len(replicas))


def sidecar_target(ip: str, replicas: str) -> Target:
    head = f"PUT /map/k%d?replicas={replicas}&wait=15s HTTP/1.1\r\nHost: localhost\r\nContent-Length: {VALUE_BYTES}\r\n\r\n"
    return Target((ip, 8080), head.encode() + VALUE, beginning=b"HTTP/1.1 20", ending=b"\r\n\r\n")


def redis_group(processes: Processes) -> Target:
    start_redis(processes, PRIMARY_PORT)
    for port in REPLICA_PORTS:
        processes.start(redis_command(processes, port, "--replicaof", "127.0.0.1", str(PRIMARY_PORT)))
    return redis_target(len(REPLICA_PORTS))


def redis_target(replicas: int) -> Target:
    """Waits until the primary has so many replicas."""
    confirmed_by_all = b":%d\r\n" % replicas
    wait_until("the replicas follow", lambda: ask_redis(PRIMARY_PORT, "WAIT", str(replicas), "100") == confirmed_by_all)

    request = b"SET k%d " + VALUE + b"\r\nWAIT %d 15000\r\n" % replicas
    return Target(("127.0.0.1", PRIMARY_PORT), request, beginning=b"+OK", ending=confirmed_by_all)


def writes_a_second(target: Target, clients: int, seconds: float) -> float:
    until = time.monotonic() + seconds
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        counts = pool.map(lambda number: keep_writing(target, number, until), range(clients))
        return sum(counts) / seconds


def keep_writing(target: Target, number: int, until: float) -> int:
    connection = Connection(target.address)
    count = 0
    while time.monotonic() < until:
        write(connection, target, number)
        count += 1
    return count


def median_write_s(target: Target) -> float:
    connection = Connection(target.address)
    times_s = []
    for number in range(DISTANT_WRITES):
        began = time.perf_counter()
        write(connection, target, number)
        times_s.append(time.perf_counter() - began)
    return statistics.median(times_s)


def write(connection: Connection, target: Target, number: int) -> None:
    connection.socket.sendall(target.request % number)
    response = connection.receive()
    assert response.startswith(target.beginning), response

    while not response.endswith(target.ending):
        response += connection.receive()
