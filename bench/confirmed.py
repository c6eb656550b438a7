"""Writes that wait for replicas, beside Redis with `WAIT`: their rate on three pods, and their round trips between distant pods."""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import pathlib
import selectors
import subprocess
import time
from collections.abc import Iterator, Sequence

from delay import distant_hosts
from network import Host
from push import Sample, group_of, sidecar_systems
from regressions import TODAY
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

ROUND_TRIP_S = 0.1
GROUP_SIZES = (3, 12, 24, 40, 60, 64, 80, 100)
# That of the manifests, which decides how many peers a pod accepts.
LIMIT_MIB = 31
# A pod closes a connection that it has not used for 60 s, and its rounds take a while to slow down.
IDLE_S = 90
TIMED_WRITES = 7
# A steady writer goes on for several rounds of gossip, each of which might put it out of step with its peers.
STEADY_WRITES = 50
# How many pods at a time make the writes that only open connections.
WARMING_AT_ONCE = 4

OPEN, CLOSED, ALL_WRITE = "open connections", "closed connections", "all pods writing"


@dataclasses.dataclass
class Target:
    address: tuple[str, int]
    # With a %d for the key's number.
    request: bytes
    # The same loop drives both systems, and it parses no more than this.
    beginning: bytes
    ending: bytes


@dataclasses.dataclass
class DistantGroup:
    hosts: list[Host]
    processes: Processes
    # Closing it ends the group.
    stack: contextlib.ExitStack


def confirmed(options: argparse.Namespace) -> Iterator[Sample]:
    yield from rates(options)

    sizes = (3,) if options.smoke else GROUP_SIZES
    for name, binary in options.binaries.items():
        yield from sidecar_round_trips(name, binary, sizes, idle_s=0 if options.smoke else IDLE_S)
    for size in sizes:
        yield from redis_round_trips(size)


def rates(options: argparse.Namespace) -> Iterator[Sample]:
    starts = sidecar_systems(options)
    if not options.against:
        (release,) = (binary for name, binary in options.contenders.items() if name != TODAY)
        starts["last release, encrypted"] = group_of(release, is_encrypted=True)

    with Processes() as processes:
        targets = {name: sidecar_target(start(processes, 3)[0], "2") for name, start in starts.items()}
        targets["Redis"] = redis_group(processes)

        for clients in [8] if options.smoke else [1, 8, 32]:
            for name, target in turns(options, targets.items()):
                rate = writes_a_second(target, clients, 2 * options.seconds)
                yield f"confirmed writes, {clients} at a time, thousand/s", name, rate / 1000


def sidecar_round_trips(name: str, binary: pathlib.Path, sizes: Sequence[int], idle_s: float) -> Iterator[Sample]:
    target = sidecar_target("127.0.0.1", "ready")
    with contextlib.ExitStack() as stack:
        # All groups exist at once, so that they share the wait for their connections to close.
        groups = [stack.enter_context(distant_group(size)) for size in sizes]
        for group in groups:
            start_sidecars(group, binary)
        time.sleep(idle_s)

        for group in groups:
            for situation, writers in situations(group, target):
                yield from timed_writes(name, group, situation, writers, target)
            group.stack.close()


def situations(group: DistantGroup, target: Target) -> Iterator[tuple[str, list[Host]]]:
    """Brings about one situation after the other. Yields each, with the pods whose writes are to be timed in it."""
    # Only a pod's first write finds its connections closed.
    yield CLOSED, group.hosts[:3]

    yield OPEN, [group.hosts[0]] * STEADY_WRITES

    with concurrent.futures.ThreadPoolExecutor(WARMING_AT_ONCE) as pool:
        list(pool.map(lambda host: time_write_s(host, target), group.hosts))
    yield ALL_WRITE, group.hosts[:TIMED_WRITES]


def redis_round_trips(size: int) -> Iterator[Sample]:
    """Its replicas are always connected, and only the primary takes writes."""
    with distant_group(size) as group:
        primary = group.hosts[0]
        with primary.entered():
            target = distant_redis(group.processes, group.hosts)
        yield from timed_writes("Redis", group, OPEN, [primary] * STEADY_WRITES, target)


def timed_writes(system: str, group: DistantGroup, situation: str, writers: list[Host], target: Target) -> Iterator[Sample]:
    figure = f"a confirmed write with {situation}, {len(group.hosts)} distant pods, round trips"
    for host in writers:
        yield figure, system, time_write_s(host, target) / ROUND_TRIP_S


@contextlib.contextmanager
def distant_group(size: int) -> Iterator[DistantGroup]:
    with contextlib.ExitStack() as stack:
        hosts = distant_hosts(stack, size, ROUND_TRIP_S / 2)
        yield DistantGroup(hosts, stack.enter_context(Processes()), stack)


def start_sidecars(group: DistantGroup, binary: pathlib.Path) -> None:
    service = ",".join(host.address for host in group.hosts)
    key_file = group.processes.file("keys", subprocess.check_output([binary, "keygen"], text=True))
    for host in group.hosts:
        group.processes.start([*host.prefix_with_limit(LIMIT_MIB), binary], CLIENT_PORT="8080", SERVICE_DNS_NAME=service,
                              MY_POD_IP=host.address, GOSSIP_KEY_FILE=key_file, MAX_STORE_BYTES="4MiB", LOG_LEVEL="error")

    for host in group.hosts:
        with host.entered():
            wait_until("the sidecar is ready", lambda: is_ready("127.0.0.1"))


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
    """One thread drives all clients. With a thread each, their contention for Python's lock would decide the rate."""
    with contextlib.ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        for number in range(clients):
            connection = Connection(target.address)
            selector.register(stack.enter_context(connection.socket), selectors.EVENT_READ, (connection, number))
            connection.socket.sendall(target.request % number)

        count = 0
        responses = [b""] * clients
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            for key, _ in selector.select():
                connection, number = key.data
                responses[number] += connection.receive()
                if is_confirmed(responses[number], target):
                    count += 1
                    responses[number] = b""
                    connection.socket.sendall(target.request % number)
        return count / seconds


def time_write_s(host: Host, target: Target) -> float:
    """The client is on the host, and writes to the sidecar or the primary there."""
    with host.entered():
        connection = Connection(target.address)

    with connection.socket:
        began = time.perf_counter()
        connection.socket.sendall(target.request % 0)
        response = connection.receive()
        while not is_confirmed(response, target):
            response += connection.receive()
        return time.perf_counter() - began


def is_confirmed(response: bytes, target: Target) -> bool:
    """False if more of the response is to come."""
    assert response.startswith(target.beginning), response
    return response.endswith(target.ending)
