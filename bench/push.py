"""What replication costs: each write beside the yardstick, and a flood of them beside a sidecar without peers.

`cost` measures the CPU time and the bytes that each receiving pod spends on one write of 100 bytes. They include TCP/IP headers and
the periodic rounds. Like the yardstick, a pod receives a write with one system call, but it then also updates its digests, quota and
list of the latest writes. Its round once a second wakes five threads, so at ten writes a second each write pays a tenth of a round.
"""

import argparse
import itertools
import pathlib
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

import load
import systems
from systems import VALUE_BYTES, Connection, Processes, wait_until

Sample = tuple[str, str, float]
# Starts so many nodes, and returns their addresses.
Start = Callable[[Processes, int], list[str]]

KEYS = 1_000
# Long enough for new sidecars to have called one another.
SETTLING_S = 5


class Case(NamedTuple):
    pods: int
    writes_per_s: int
    seconds: float


CASES = [Case(3, 10, 10), Case(3, 200, 3), Case(3, 1_000, 3), Case(12, 10, 10), Case(12, 200, 3), Case(40, 40, 6)]


class Usage(NamedTuple):
    cpu_us: float
    wire_bytes: float


def cost(options: argparse.Namespace) -> Iterator[Sample]:
    """What a write costs each receiving pod. A lone node stands for the share of HTTP, which is subtracted."""
    contenders = {**sidecar_systems(options), "yardstick": yardsticks(options.built / "examples/yardstick")}
    for case in [Case(3, 200, 0.2)] if options.smoke else CASES:
        label = f"{case.pods} pods, {case.writes_per_s:,} writes/s"
        for name, start in systems.turns(options, contenders.items()):
            group = usage_per_write(start, case.pods, case, 0 if options.smoke else SETTLING_S)
            alone = usage_per_write(start, 1, case, 0)

            receivers = case.pods - 1
            yield f"{label}: CPU µs", name, (group.cpu_us - alone.cpu_us) / receivers
            yield f"{label}: bytes", name, (group.wire_bytes - alone.wire_bytes) / receivers


def flood(options: argparse.Namespace) -> Iterator[Sample]:
    """As many PUTs as one sidecar takes, with and without two peers on the same cores."""
    for kind, connections in itertools.product(load.WRITES, options.connections[:3]):
        with Processes() as processes:
            servers = []
            for name, start in sidecar_systems(options).items():
                if name in options.binaries:
                    servers.append(load.Server(f"{name} alone", f"http://{start(processes, 1)[0]}:8080"))
                servers.append(load.Server(name, f"http://{start(processes, 3)[0]}:8080"))
            for server in servers:
                load.write_all_keys(options, server, VALUE_BYTES)

            label = f"flood of {kind} ×{connections}"
            samples = load.compare(options, processes, servers, label, kind, VALUE_BYTES, connections)
            yield from (sample for sample in samples if "p50" not in sample[0])


def sidecar_systems(options: argparse.Namespace) -> dict[str, Start]:
    starts = {}
    for name, binary in options.binaries.items():
        starts[name] = group_of(binary, is_encrypted=False)
        starts[f"{name}, encrypted"] = group_of(binary, is_encrypted=True)
    return starts


def group_of(binary: pathlib.Path, is_encrypted: bool) -> Start:
    def start(processes: Processes, count: int) -> list[str]:
        settings = {}
        if is_encrypted:
            key = subprocess.check_output([binary, "keygen"], text=True)
            settings["GOSSIP_KEY_FILE"] = processes.file(f"keys-{len(processes.running)}", key)
        return systems.sidecars(processes, binary, count, **settings)[1]

    return start


def yardsticks(binary: pathlib.Path) -> Start:
    def start(processes: Processes, count: int) -> list[str]:
        ips = systems.new_addresses(count)
        for ip in ips:
            processes.start([binary, ip, *ips])
        wait_until("the yardsticks listen", lambda: all(map(systems.is_ready, ips)))
        return ips

    return start


def usage_per_write(start: Start, nodes: int, case: Case, settling_s: float) -> Usage:
    """A client for each pod of the case takes its turn at the writes, even if there are fewer nodes."""
    writes = round(case.writes_per_s * case.seconds)
    with Processes() as processes:
        ips = start(processes, nodes)
        clients = [Connection((ips[index % nodes], 8080)) for index in range(case.pods)]
        time.sleep(settling_s)
        before = usage(processes)

        began = time.monotonic()
        for number in range(writes):
            status, _ = clients[number % case.pods].http("PUT", target(number), value(number))
            assert status < 300, status
            time.sleep(max(0, began + (number + 1) / case.writes_per_s - time.monotonic()))
        after = usage(processes)

        last = writes - 1
        wait_until("all have the last write", lambda: all(it.http("GET", target(last))[1] == value(last) for it in clients))
    return Usage((after.cpu_us - before.cpu_us) / writes, (after.wire_bytes - before.wire_bytes) / writes)


def target(number: int) -> str:
    return f"/map/key-{number % KEYS:016}"


def value(number: int) -> bytes:
    return str(number).zfill(VALUE_BYTES).encode()


def usage(processes: Processes) -> Usage:
    """So far: the CPU time of the processes, and the traffic on loopback with all headers."""
    cpu_s = sum(map(systems.cpu_s, processes.running))

    lines = pathlib.Path("/proc/net/dev").read_text().splitlines()
    loopback = next(line for line in lines if line.strip().startswith("lo:"))
    return Usage(cpu_s * 1e6, int(loopback.split(":")[1].split()[0]))
