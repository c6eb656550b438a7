#!/usr/bin/env python3
"""Prints the figures of docs/MINIMAL.md, for three pods of each program with the DNS names of k8s-deploy.yaml.

Usage: bench/minimal.py STATIC-BINARY...    Needs root and dnsmasq, and takes three minutes for each. .ci/static-build makes the binaries.
"""

import pathlib
import random
import statistics
import subprocess
import sys
import time

sys.dont_write_bytecode = True  # No stray files.
import network
from systems import Connection, Processes, cpu_s, is_ready, start_sidecar, wait_until

CLONE_NEWNS = 0x20000
NAMES = {"SERVICE_DNS_NAME": "shop-gossip.default.svc.cluster.local.", "READY_DNS_NAME": "shop-ready.default.svc.cluster.local."}
IPS = ["127.66.0.1", "127.66.0.2", "127.66.0.3"]

# The warm-up lets the sidecar's interval between rounds grow to its maximum.
WARM_UP_S = 95
WINDOW_S = 60
WRITES = 20


def start_nameserver(processes: Processes) -> pathlib.Path:
    """Returns its log, which has a line for each query."""
    log = pathlib.Path(processes.folder, "queries")
    records = [f"--host-record={name.rstrip('.')},{ip}" for name in NAMES.values() for ip in IPS]
    isolated = ["--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--no-resolv", "--no-hosts", "--local=/cluster.local/"]
    processes.start(["dnsmasq", *isolated, "--user=root", "--log-queries", f"--log-facility={log}", *records])

    wait_until("the nameserver listens", lambda: Connection(("127.0.0.1", 53)))
    return log


def seconds_to_spread(number: int) -> float:
    # Otherwise each write would come right after a round.
    time.sleep(random.random())
    clients = [Connection((ip, 8080)) for ip in IPS]

    began = time.monotonic()
    clients[0].http("PUT", f"/map?k={number}")
    wait_until("all have the write", lambda: all(it.http("GET", f"/map?k={number}")[0] == 200 for it in clients), pause_s=0.0005)
    return time.monotonic() - began


def measure(binary: pathlib.Path) -> None:
    with Processes() as processes:
        log = start_nameserver(processes)
        ready_name = {"READY_DNS_NAME": NAMES["READY_DNS_NAME"]}
        pods = [start_sidecar(processes, binary, ip, [NAMES["SERVICE_DNS_NAME"]], MY_POD_IP=ip, **ready_name) for ip in IPS]
        wait_until("the pods are ready", lambda: all(map(is_ready, IPS)))
        time.sleep(WARM_UP_S)

        cpu_before = sum(map(cpu_s, pods))
        queries_before = log.read_text().count(" query[")
        time.sleep(WINDOW_S)
        millicores = (sum(map(cpu_s, pods)) - cpu_before) / WINDOW_S / len(pods) * 1000
        queries = (log.read_text().count(" query[") - queries_before) / WINDOW_S / len(pods) * 60

        status = pathlib.Path(f"/proc/{pods[0].pid}/status").read_text()
        resident_mib = int(status.split("VmRSS:")[1].split()[0]) / 1024
        delays_ms = [seconds_to_spread(number) * 1000 for number in range(WRITES)]

    print(f"{binary.name}: {binary.stat().st_size} bytes")
    print(f"  idle: {resident_mib:.2f} MiB, {millicores:.2f} millicores, {queries:.0f} DNS queries a minute")
    print(f"  a write is everywhere after {statistics.median(delays_ms):.1f} ms; at most {max(delays_ms):.1f} ms in {WRITES} writes")


def main() -> None:
    network.isolate()
    network.libc("unshare", CLONE_NEWNS)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)

    with Processes() as files:
        subprocess.run(["mount", "--bind", files.file("resolv.conf", "nameserver 127.0.0.1\n"), "/etc/resolv.conf"], check=True)
        for path in sys.argv[1:] or sys.exit(__doc__):
            measure(pathlib.Path(path).resolve(strict=True))


main()
