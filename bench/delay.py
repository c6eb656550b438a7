"""Hosts that are far apart. Their packets pass through a process of ours, since not every kernel has netem."""

import collections
import contextlib
import fcntl
import multiprocessing
import os
import pathlib
import select
import socket
import struct
import time

from network import Host
from systems import SUBNETS

TUNSETIFF, TUN_WITHOUT_HEADERS = 0x400454CA, 0x1001
MAX_PACKET_BYTES = 65_535
# Where an IPv4 header has the destination.
DESTINATION = slice(16, 20)


def distant_hosts(stack: contextlib.ExitStack, count: int, one_way_s: float, mtu: int = 1500) -> list[Host]:
    """Each packet between two of them takes `one_way_s`. They last as long as the stack."""
    subnet = next(SUBNETS)
    hosts = [Host(stack, f"198.18.{subnet}.{index + 1}") for index in range(count)]
    devices = {socket.inet_aton(host.address): open_tunnel(stack, host, mtu) for host in hosts}

    # A thread would have to wait for the interpreter's lock, which is longer than the shortest delay.
    process = multiprocessing.get_context("fork").Process(target=pass_packets, args=[devices, one_way_s], daemon=True)
    process.start()
    stack.callback(process.join)
    stack.callback(process.kill)
    return hosts


def open_tunnel(stack: contextlib.ExitStack, host: Host, mtu: int) -> int:
    with host.entered():
        device = os.open("/dev/net/tun", os.O_RDWR)
    stack.callback(os.close, device)

    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"far", TUN_WITHOUT_HEADERS))
    host.ip("link set far addrgenmode none", f"link set far mtu {mtu} txqueuelen 10000 up", f"address add {host.address}/24 dev far")
    return device


def pass_packets(devices: dict[bytes, int], one_way_s: float) -> None:
    """`devices` has the tunnel of each host by its address."""
    pathlib.Path("/proc/self/timerslack_ns").write_text("1")

    on_their_way: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        timeout = max(0, on_their_way[0][0] - time.monotonic()) if on_their_way else None
        for device in select.select(devices.values(), [], [], timeout)[0]:
            on_their_way.append((time.monotonic() + one_way_s, os.read(device, MAX_PACKET_BYTES)))

        while on_their_way and on_their_way[0][0] <= time.monotonic():
            _, packet = on_their_way.popleft()
            if receiver := devices.get(packet[DESTINATION]):
                os.write(receiver, packet)
