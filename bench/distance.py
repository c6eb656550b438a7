"""A newcomer fetches a full map over a long distance, with and without a memory limit that makes it bound its sockets' buffers."""

import argparse
import collections
import contextlib
import fcntl
import os
import select
import struct
import threading
import time
from collections.abc import Iterator

import systems
from network import Host
from systems import Connection, Processes, turns, wait_until

ONE_WAY_S = 0.025
# The limits in MiB: the manifests', one with room to spare, and none.
LIMITS = {"the manifests' limit": 31, "a limit of 128 MiB": 128, "no limit": None}
# The keys and the bytes of their values, which nearly fill the manifests' 4 MiB.
MAPS = {"small values": (19_000, 100), "large values": (4, 1_000_000)}

TUNSETIFF, TUN_WITHOUT_HEADERS = 0x400454CA, 0x1001
MAX_PACKET_BYTES = 2048

# The sidecar only reads these files, so it behaves as under a real limit. tests/vm has a real one.
IMITATE_LIMIT = """
    mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup &&
    echo "$1" >memory.max && echo 0 >memory.current && echo anon 0 >memory.stat && exec "$2"
"""


def distance(options: argparse.Namespace) -> Iterator[tuple[str, str, float]]:
    maps = {"one key": (1, 100)} if options.smoke else MAPS
    for contents, (keys, value_bytes) in maps.items():
        for limit, limit_mib in LIMITS.items():
            for name, binary in turns(options, options.binaries.items()):
                seconds = time_to_fetch(str(binary), limit_mib, keys, value_bytes)
                yield f"fetching {contents} from 50 ms away, with {limit}, s", name, seconds


def time_to_fetch(binary: str, limit_mib: int | None, keys: int, value_bytes: int) -> float:
    with contextlib.ExitStack() as stack:
        donor, newcomer = hosts = [Host(stack, f"198.19.9.{number}") for number in (1, 2)]
        connect_with_delay(stack, donor, newcomer)
        processes = stack.enter_context(Processes())

        def start(host: Host, ready_timeout: str) -> Connection:
            limit = str(limit_mib << 20) if limit_mib else "max"
            processes.start([*host.prefix, "sh", "-c", IMITATE_LIMIT, "sh", limit, binary], CLIENT_PORT="8080", LOG_LEVEL="error",
                            SERVICE_DNS_NAME=",".join(it.address for it in hosts), MY_POD_IP=host.address,
                            MAX_STORE_BYTES="4MiB", READY_TIMEOUT=ready_timeout)
            with host.entered():
                wait_until("the sidecar is ready", lambda: systems.is_ready("127.0.0.1"), pause_s=0.005)
                return Connection(("127.0.0.1", 8080))

        writer = start(donor, ready_timeout="0s")
        for key in range(keys):
            assert writer.http("PUT", f"/map/key-{key:016}", b"x" * value_bytes)[0] == 201

        began = time.perf_counter()
        reader = start(newcomer, ready_timeout="1h")
        seconds = time.perf_counter() - began

        assert f"\nkeys={keys}\n".encode() in reader.http("GET", "/stats")[1]
        return seconds


def connect_with_delay(stack: contextlib.ExitStack, first: Host, second: Host) -> None:
    """Passes the packets through this process, since not every kernel has netem."""
    devices = [open_tunnel(stack, host, other) for host, other in [(first, second), (second, first)]]
    should_stop = threading.Event()
    thread = threading.Thread(target=pass_packets, args=[*devices, should_stop])
    thread.start()
    stack.callback(thread.join)
    stack.callback(should_stop.set)


def open_tunnel(stack: contextlib.ExitStack, host: Host, other: Host) -> int:
    with host.entered():
        device = os.open("/dev/net/tun", os.O_RDWR)
    stack.callback(os.close, device)

    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"far", TUN_WITHOUT_HEADERS))
    host.ip("link set far txqueuelen 10000 up", f"address add {host.address} peer {other.address} dev far")
    return device


def pass_packets(first: int, second: int, should_stop: threading.Event) -> None:
    on_their_way: collections.deque[tuple[float, int, bytes]] = collections.deque()
    while not should_stop.is_set():
        timeout = max(0, on_their_way[0][0] - time.monotonic()) if on_their_way else 0.1
        for device in select.select([first, second], [], [], timeout)[0]:
            receiver = second if device == first else first
            on_their_way.append((time.monotonic() + ONE_WAY_S, receiver, os.read(device, MAX_PACKET_BYTES)))

        while on_their_way and on_their_way[0][0] <= time.monotonic():
            _, receiver, packet = on_their_way.popleft()
            os.write(receiver, packet)
