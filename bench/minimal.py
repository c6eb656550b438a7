#!/usr/bin/env python3
"""Prints the figures of docs/MINIMAL.md, for three pods of each program with a key and the DNS names of k8s-deploy.yaml.

Usage: bench/minimal.py STATIC-BINARY...    Needs root and dnsmasq, and takes three minutes for each. .ci/static-build makes the binaries.
"""

import base64
import contextlib
import os
import pathlib
import random
import statistics
import sys
import time

sys.dont_write_bytecode = True  # No stray files.
from network import Host, Site
from systems import Connection, Processes, cpu_s, is_ready, wait_until

NAMES = {"SERVICE_DNS_NAME": "shop-gossip.default.svc.cluster.local.", "READY_DNS_NAME": "shop-ready.default.svc.cluster.local."}
PODS = 3

# The warm-up lets the sidecar's interval between rounds grow to its maximum.
WARM_UP_S = 95
WINDOW_S = 60
WRITES = 20


def start_nameserver(processes: Processes, site: Site) -> pathlib.Path:
    """Returns its log, which has a line for each query."""
    log = pathlib.Path(processes.folder, "queries")
    records = [f"--host-record={name.rstrip('.')},{pod.address}" for name in NAMES.values() for pod in site.pods]
    isolated = ["--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--no-resolv", "--no-hosts", "--local=/cluster.local/"]
    processes.start([*site.nameserver.prefix, "dnsmasq", *isolated, "--user=root", "--log-queries", f"--log-facility={log}", *records])

    with site.pods[0].entered():
        wait_until("the nameserver listens", lambda: Connection((site.nameserver.address, 53)))
    return log


def connect_when_ready(pod: Host) -> Connection:
    with pod.entered():
        wait_until("the pod is ready", lambda: is_ready("127.0.0.1"))
        return Connection(("127.0.0.1", 8080))


def seconds_to_spread(clients: list[Connection], number: int) -> float:
    # Otherwise each write would come right after a round.
    time.sleep(random.random())

    began = time.monotonic()
    clients[0].http("PUT", f"/map?k={number}")
    wait_until("all have the write", lambda: all(it.http("GET", f"/map?k={number}")[0] == 200 for it in clients), pause_s=0.0005)
    return time.monotonic() - began


def measure(binary: pathlib.Path) -> None:
    with contextlib.ExitStack() as stack:
        site = Site(stack, 1, PODS)
        processes = stack.enter_context(Processes())
        log = start_nameserver(processes, site)
        keys = pathlib.Path(processes.folder, "gossip.keys")
        keys.write_bytes(base64.b64encode(os.urandom(32)))

        settings = NAMES | {"CLIENT_PORT": "8080", "GOSSIP_KEY_FILE": str(keys)}
        pods = [processes.start([*pod.prefix, binary], MY_POD_IP=pod.address, **settings) for pod in site.pods]
        time.sleep(WARM_UP_S)

        cpu_before = sum(map(cpu_s, pods))
        queries_before = log.read_text().count(" query[")
        time.sleep(WINDOW_S)
        millicores = (sum(map(cpu_s, pods)) - cpu_before) / WINDOW_S / PODS * 1000
        queries = (log.read_text().count(" query[") - queries_before) / WINDOW_S / PODS * 60

        status = pathlib.Path(f"/proc/{pods[0].pid}/status").read_text()
        resident_mib = int(status.split("VmRSS:")[1].split()[0]) / 1024

        clients = [connect_when_ready(pod) for pod in site.pods]
        delays_ms = [seconds_to_spread(clients, number) * 1000 for number in range(WRITES)]

    print(f"{binary.name}: {binary.stat().st_size} bytes")
    print(f"  idle: {resident_mib:.2f} MiB, {millicores:.2f} millicores, {queries:.0f} DNS queries a minute")
    print(f"  a write is everywhere after {statistics.median(delays_ms):.1f} ms; at most {max(delays_ms):.1f} ms in {WRITES} writes")


for path in sys.argv[1:] or sys.exit(__doc__):
    measure(pathlib.Path(path).resolve(strict=True))
