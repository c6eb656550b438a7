"""The instructions that a small request takes outside the kernel, counted by valgrind's callgrind."""

import argparse
import os
import pathlib
import re
import signal
from collections.abc import Callable, Iterator

import operations
import systems
from client import PORT, Client
from push import Sample
from systems import VALUE_BYTES, Processes, wait_until
from workloads import Numbered

# Starts a server as the argument of the given command, and returns its address.
Start = Callable[[Processes, list[str]], str]

KINDS = {"GET": operations.get, "PUT": operations.overwrite()}
# nginx answers a PUT with 200, the sidecar with 204.
SUCCESS = (200, 204)

# The requests of a short and of a long run.
LENGTHS = (1_000, 5_000)
SMOKE_LENGTHS = (10, 210)

# callgrind writes this line last, when the program has ended.
TOTAL = re.compile(rb"^totals: (\d+)\n", re.MULTILINE)


def instructions(options: argparse.Namespace) -> Iterator[Sample]:
    """Both runs start, fill and stop the server in the same way, so their difference is the cost of the further requests."""
    servers = {name: sidecar(binary) for name, binary in options.binaries.items()}
    if not options.against:
        servers["nginx"] = nginx

    short, long = SMOKE_LENGTHS if options.smoke else LENGTHS
    for kind, request in KINDS.items():
        for name, start in systems.turns(options, servers.items()):
            difference = count_run(start, request, long) - count_run(start, request, short)
            yield f"instructions of a {kind}", name, difference / (long - short)


def sidecar(binary: pathlib.Path) -> Start:
    def start(processes: Processes, callgrind: list[str]) -> str:
        (ip,) = systems.new_addresses(1)
        # The manifests' limit. One far above the map's size would hide the store's housekeeping.
        systems.start_sidecar(processes, binary, ip, [ip], under=callgrind, MAX_STORE_BYTES="4MiB")
        return ip

    return start


def nginx(processes: Processes, callgrind: list[str]) -> str:
    command = systems.nginx_command(processes, PORT, f"return 200 {'x' * VALUE_BYTES};")
    # Without workers, the process that is counted is the one that serves.
    processes.start([*callgrind, *command, "-g", "master_process off;"])
    return "127.0.0.1"


def count_run(start: Start, request: Numbered, requests: int) -> int:
    """All instructions of a server that lives for so many requests on one connection."""
    with Processes() as processes:
        profile = pathlib.Path(processes.folder, "profile")
        ip = start(processes, ["valgrind", "--tool=callgrind", "--vgdb=no", f"--callgrind-out-file={profile}"])
        wait_until("the server is ready under callgrind", lambda: systems.is_ready(ip))
        systems.fill(ip, range(operations.SMALL_MAP_KEYS))

        client = Client(ip, sent=set())
        for number in range(requests):
            client.ask(request(number)._replace(status=SUCCESS))
        client.close()

        # nginx overlooks a signal that arrives just before it goes to sleep.
        processes.wait_until_quiet()
        (server,) = processes.running
        os.kill(server.pid, signal.SIGTERM)
        wait_until("callgrind has written its count", lambda: TOTAL.search(profile.read_bytes()))
        return int(TOTAL.findall(profile.read_bytes())[0])
