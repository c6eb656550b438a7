"""What reads by prefix cost: a handful of keys in a large map, one level of folders, and the whole map."""

import argparse
import itertools
import os
import socket
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

import systems
from push import Sample
from systems import VALUE_BYTES, Connection, Processes

Process = subprocess.Popen[bytes]
Operation = Callable[[str], object]

PORT, ETCD_PORT = 8080, 7303
VALUE = b"x" * VALUE_BYTES
HANDFUL = 3
REPEATS = 300
# The kernel adds a thread's time to that of its process when the thread goes to sleep.
SETTLING_S = 0.0005
PIPELINED = 500


class Server(NamedTuple):
    name: str
    process: Process
    put: Operation
    operations: dict[str, Operation]


def prefixes(options: argparse.Namespace) -> Iterator[Sample]:
    """The CPU time for a few keys, each time at another place of the map, and after writes to other keys.

    The figure for a feed includes opening its connection.
    """
    with Processes() as processes:
        sidecars = {name: systems.sidecars(processes, binary, 1) for name, binary in options.binaries.items()}
        servers = [sidecar(name, process, ip) for name, ((process,), (ip,)) in sidecars.items()]
        if not options.against:
            servers.append(etcd(processes))

        counts = [0, 1_000] if options.smoke else [0, 30_000, 400_000]
        for written, count in zip([0, *counts], counts):
            for _, (ip,) in sidecars.values():
                systems.fill(ip, range(written, count))
            if not options.against:
                fill_etcd(range(written, count))
            processes.wait_until_quiet()

            for server in systems.turns(options, servers):
                for name, operation in server.operations.items():
                    cpu_us = median_cpu_us(server, operation, count, 5 if options.smoke else REPEATS)
                    yield f"among {count:,} keys, {name}: CPU µs", server.name, cpu_us


def sidecar(name: str, process: Process, ip: str) -> Server:
    client = Connection((ip, PORT))
    return Server(name, process, lambda key: ask(client, "PUT", f"/map/{key}", VALUE), {
        "GET of one": lambda prefix: ask(client, "GET", f"/map/{prefix}0"),
        "read of three": lambda prefix: ask(client, "GET", f"/map?prefix={prefix}"),
        "list of three": lambda prefix: ask(client, "GET", f"/keys?prefix={prefix}"),
        "deletion of three": lambda prefix: ask(client, "DELETE", f"/map?prefix={prefix}"),
        "feed of three": lambda prefix: follow_until_synced(ip, prefix),
    })


def etcd(processes: Processes) -> Server:
    systems.start_etcd(processes)
    client = Connection(("127.0.0.1", ETCD_PORT))
    return Server("etcd", processes.running[-1], lambda key: ask(client, "PUT", f"/v2/keys/{key}?value={VALUE.decode()}"), {
        "GET of one": lambda prefix: ask(client, "GET", f"/v2/keys/{prefix}0"),
        "read of three": lambda prefix: ask(client, "GET", f"/v2/keys/{prefix}?recursive=true"),
        "deletion of three": lambda prefix: ask(client, "DELETE", f"/v2/keys/{prefix}?recursive=true"),
    })


def fill_etcd(numbers: range) -> None:
    with socket.create_connection(("127.0.0.1", ETCD_PORT)) as connection, connection.makefile("rb") as responses:
        for first in range(0, len(numbers), PIPELINED):
            batch = numbers[first:first + PIPELINED]
            targets = (f"/v2/keys/filled/{number:016}?value={VALUE.decode()}" for number in batch)
            requests = "".join(f"PUT {target} HTTP/1.1\r\nHost: localhost\r\n\r\n" for target in targets)
            threading.Thread(target=connection.sendall, args=[requests.encode()]).start()

            statuses = (line for line in responses if line.startswith(b"HTTP/1.1 "))
            assert all(b" 201 " in line for line in itertools.islice(statuses, len(batch)))


def ask(client: Connection, method: str, target: str, body: bytes = b"") -> None:
    status, text = client.http(method, target, body)
    assert status < 300, text


def follow_until_synced(ip: str, prefix: str) -> None:
    """Starts a feed, and leaves it. Until the sidecar needs its place, it sleeps and costs nothing."""
    with socket.create_connection((ip, PORT)) as connection:
        connection.sendall(f"GET /map?prefix={prefix} HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n".encode())
        last = b""
        while b"event: synced" not in last:
            received = connection.recv(1 << 20)
            assert received, last
            last = last[-20:] + received[-200:]


def cpu_us(process: Process) -> float:
    return systems.cpu_s(process) * 1e6


def median_cpu_us(server: Server, operation: Operation, keys: int, repeats: int) -> float:
    samples = []
    for repeat in range(repeats):
        neighbour = f"key-{repeat * keys // repeats:016}"
        prefix = f"{neighbour}-few/"
        for key in [*(f"{prefix}{number}" for number in range(HANDFUL)), f"{neighbour}-other"]:
            server.put(key)

        time.sleep(SETTLING_S)
        before = cpu_us(server.process)
        operation(prefix)
        time.sleep(SETTLING_S)
        samples.append(cpu_us(server.process) - before)
    return statistics.median(samples)


def levels(options: argparse.Namespace) -> Iterator[Sample]:
    """The CPU time for listing a folder whose three subfolders hold the whole map. A small and a large map take turns."""
    counts = [1_000, 2_000] if options.smoke else [30_000, 400_000]
    with Processes() as processes:
        maps = [folders(processes, options.binaries["sidecar"], count) for count in counts]
        processes.wait_until_quiet()

        rounds = [[level_cpu_us(*sidecar) for sidecar in maps] for _ in range(5 if options.smoke else REPEATS)]
        small_us, large_us = map(statistics.median, zip(*rounds, strict=True))

    yield f"3 subfolders of {counts[0]:,} keys: CPU µs", "sidecar", small_us
    yield f"3 subfolders of {counts[1]:,} keys: CPU µs", "sidecar", large_us
    yield "3 subfolders, the large map against the small one: ratio", "sidecar", large_us / small_us


def folders(processes: Processes, binary: os.PathLike[str], count: int) -> tuple[Process, Connection]:
    """Starts a sidecar whose keys are shared out among the subfolders of `top/`, and sorted."""
    (process,), (ip,) = systems.sidecars(processes, binary, 1)
    client = Connection((ip, PORT))
    for first in range(0, count, 1_000):
        form = "&".join(f"top/{number % HANDFUL}/{number:016}={VALUE.decode()}" for number in range(first, first + 1_000))
        ask(client, "POST", "/map", form.encode())

    ask(client, "GET", "/keys?limit=1")
    return process, client


def level_cpu_us(process: Process, client: Connection) -> float:
    time.sleep(SETTLING_S)
    before = cpu_us(process)
    status, names = client.http("GET", "/keys?prefix=top/&separator=/", b"")
    assert (status, len(names.split())) == (200, HANDFUL), names

    time.sleep(SETTLING_S)
    return cpu_us(process) - before


def scans(options: argparse.Namespace) -> Iterator[Sample]:
    """The CPU time for each key of the whole map. The first read of a process also puts the keys in order."""
    for count in [1_000] if options.smoke else [100_000, 1_000_000]:
        for name, binary in systems.turns(options, options.binaries.items()):
            with Processes() as processes:
                (process,), (ip,) = systems.sidecars(processes, binary, 1)
                systems.fill(ip, range(count))
                yield from scan(name, binary, process, ip, count)


def scan(name: str, binary: os.PathLike[str], process: Process, ip: str, count: int) -> Iterator[Sample]:
    def command(word: str) -> None:
        subprocess.run([binary, word, "--server", f"{ip}:{PORT}"], stdout=subprocess.DEVNULL, check=True)

    reads: dict[str, Callable[[], None]] = {
        "first export": lambda: command("export"),
        "ls": lambda: command("ls"),
        "export": lambda: command("export"),
        "feed": lambda: follow_until_synced(ip, ""),
    }
    resident_before = resident_bytes(process)
    for label, read in reads.items():
        before = cpu_us(process)
        read()
        yield f"all {count:,} keys, {label}: CPU µs a key", name, (cpu_us(process) - before) / count

    yield f"all {count:,} keys, memory for their order: B a key", name, (resident_bytes(process) - resident_before) / count
    yield f"all {count:,} keys, a GET meanwhile: p99 ms", name, p99_ms_during(ip, [reads["export"], reads["ls"], reads["feed"]])


def resident_bytes(process: Process) -> int:
    time.sleep(2.5)  # Lets it free its buffers.
    with open(f"/proc/{process.pid}/status") as status:
        return int(status.read().split("RssAnon:")[1].split()[0]) * 1024


def p99_ms_during(ip: str, reads: list[Callable[[], None]]) -> float:
    reader = threading.Thread(target=lambda: [read() for read in reads])
    reader.start()

    client, samples = Connection((ip, PORT)), list[float]()
    while reader.is_alive() or not samples:
        began = time.perf_counter()
        ask(client, "GET", f"/map/key-{0:016}")
        samples.append((time.perf_counter() - began) * 1000)
        time.sleep(0.001)
    return sorted(samples)[len(samples) * 99 // 100]
