"""A newcomer fetches a full map over a long distance, with and without a memory limit that makes it bound its sockets' buffers."""

import argparse
import contextlib
import time
from collections.abc import Iterator

import systems
from delay import distant_hosts
from network import Host
from systems import Connection, Processes, turns, wait_until

ONE_WAY_S = 0.025
# The limits in MiB: the manifests', one with room to spare, and none.
LIMITS = {"the manifests' limit": 31, "a limit of 128 MiB": 128, "no limit": None}
# The keys and the bytes of their values, which nearly fill a map of 4 MiB.
MAPS = {"small values": (19_000, 100), "large values": (4, 1_000_000)}


def distance(options: argparse.Namespace) -> Iterator[tuple[str, str, float]]:
    maps = {"one key": (1, 100)} if options.smoke else MAPS
    for contents, (keys, value_bytes) in maps.items():
        for limit, limit_mib in LIMITS.items():
            for name, binary in turns(options, options.binaries.items()):
                seconds = time_to_fetch(str(binary), limit_mib, keys, value_bytes)
                yield f"fetching {contents} from 50 ms away, with {limit}, s", name, seconds


def time_to_fetch(binary: str, limit_mib: int | None, keys: int, value_bytes: int) -> float:
    with contextlib.ExitStack() as stack:
        donor, newcomer = hosts = distant_hosts(stack, 2, ONE_WAY_S)
        processes = stack.enter_context(Processes())

        def start(host: Host, ready_timeout: str) -> Connection:
            processes.start([*host.prefix_with_limit(limit_mib), binary], CLIENT_PORT="8080", LOG_LEVEL="error",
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
