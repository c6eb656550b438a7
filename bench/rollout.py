"""How soon a plain write is on every ready pod, while a rollout replaces all pods behind a DNS cache."""

import argparse
import concurrent.futures
import contextlib
import math
import pathlib
import random
import re
import signal
import subprocess
import threading
import time
from collections.abc import Iterator

from client import PORT, Client, Request
from network import Host, Site
from pods import EXIT_LIMIT_S
from push import Sample
from systems import Connection, Processes, is_ready, wait_until
from workloads import EVENTS, VALUE

SERVICE = "my-shop-gossip.default.svc.cluster.local"
READY_SERVICE = "my-shop-ready.default.svc.cluster.local"
CACHE_S = 30
# The cached answers are this old when the rollout begins, so that they expire in its course.
CACHE_AGE_S = 18

# The share of the pods that each step replaces, as in a Deployment's default for maxSurge.
SURGE = 0.25
STEP_S = 5
WRITE_PAUSE_S = 0.02

EVENT_KEY = re.compile(rb'"key":"(\d+)"')


def rollout(options: argparse.Namespace) -> Iterator[Sample]:
    sizes, cache_age_s, step_s = ([3], 0, 1) if options.smoke else ([3, 24], CACHE_AGE_S, STEP_S)

    for size in sizes:
        for name, binary in options.binaries.items():
            with contextlib.ExitStack() as stack:
                group = Group(stack, binary, size)
                time.sleep(cache_age_s)
                delays = sorted(delays_during_rollout(group, step_s))

            for percent in (50, 99):
                yield f"rollout of {size} pods: p{percent} ms", name, delays[len(delays) * percent // 100] * 1000


class Nameserver:
    """Answers for both Services. Like a cache, it knows the pods only as they were at its last refresh."""

    def __init__(self, processes: Processes, host: Host) -> None:
        self.records = pathlib.Path(processes.file("hosts", ""))
        self.expiry = 0.0

        # Only root may read the folder of the records.
        flags = ["--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--user=root"]
        sources = ["--no-resolv", "--no-hosts", "--local=/cluster.local/", f"--addn-hosts={self.records}"]
        self.process = processes.start([*host.prefix, "dnsmasq", *flags, *sources])

        with host.entered():
            wait_until("the nameserver listens", lambda: Connection((host.address, 53)))

    def refresh(self, running: list[Host], ready: list[Host]) -> None:
        lines = [f"{host.address} {SERVICE}\n" for host in running]
        lines += [f"{host.address} {READY_SERVICE}\n" for host in ready]
        self.records.write_text("".join(lines))

        self.process.send_signal(signal.SIGHUP)
        self.expiry = time.monotonic() + CACHE_S


class Pod:
    """A ready pod, with an application that notes when each key arrives."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.arrivals: dict[int, float] = {}
        self.deleted_at = math.inf

        with host.entered():
            wait_until("the sidecar is ready", lambda: is_ready("127.0.0.1"))
            self.client = Client("127.0.0.1", sent=set())
            feed = Client("127.0.0.1", sent=set())

        feed.ask(Request("GET", "/map?prefix=", headers=EVENTS))
        feed.read_through(b"event: synced")
        threading.Thread(target=self.follow, args=[feed], daemon=True).start()

    def follow(self, feed: Client) -> None:
        feed.socket.settimeout(None)

        # The feed ends with the sidecar. If that is too early, the wait for the keys fails.
        with contextlib.closing(feed), contextlib.suppress(OSError):
            while True:
                if key := EVENT_KEY.search(feed.read_through(b"\n\n")):
                    self.arrivals.setdefault(int(key[1]), time.monotonic())

    def lacked_until(self, key: int) -> float:
        """When the key arrived, or the pod stopped serving without it. Infinite before either."""
        return min(self.arrivals.get(key, math.inf), self.deleted_at)


class Group:
    """Encrypted pods with two Services, as the manual installs them, and spare hosts for as many new pods."""

    def __init__(self, stack: contextlib.ExitStack, binary: pathlib.Path, size: int) -> None:
        self.site = Site(stack, 1, 2 * size)
        self.processes = stack.enter_context(Processes())
        self.nameserver = Nameserver(self.processes, self.site.nameserver)
        self.binary = binary
        self.key_file = self.processes.file("keys", subprocess.check_output([binary, "keygen"], text=True))

        self.running: dict[Host, subprocess.Popen[bytes]] = {}
        self.ready: list[Pod] = []
        # Keeps a pod from being deleted while it takes a write.
        self.writing = threading.Lock()

        first_hosts, self.spare_hosts = self.site.pods[:size], self.site.pods[size:]
        self.nameserver.refresh(first_hosts, ready=[])
        self.start(first_hosts)
        self.refresh_dns()

    def refresh_dns(self) -> None:
        self.nameserver.refresh(list(self.running), [pod.host for pod in self.ready])

    def start(self, hosts: list[Host]) -> None:
        for host in hosts:
            self.running[host] = self.processes.start(
                [*host.prefix, self.binary],
                MY_POD_IP=host.address,
                SERVICE_DNS_NAME=f"{SERVICE}.",
                READY_DNS_NAME=f"{READY_SERVICE}.",
                DNS_CACHE_TIME=f"{CACHE_S}s",
                GOSSIP_KEY_FILE=self.key_file,
                CLIENT_PORT=str(PORT),
            )

        for host in hosts:
            self.ready.append(Pod(host))

    def delete(self, pods: list[Pod]) -> None:
        with self.writing:
            for pod in pods:
                self.ready.remove(pod)
                pod.deleted_at = time.monotonic()
                pod.client.close()
                self.running[pod.host].terminate()

        for pod in pods:
            status = self.running[pod.host].wait(EXIT_LIMIT_S)
            self.processes.running.remove(self.running.pop(pod.host))
            if status != 0:
                raise ChildProcessError(f"a drained pod exited with {status}")

            # In a cluster, a call to a former pod gets no answer, not even a refusal.
            self.site.router.ip(f"route replace blackhole {pod.host.address}")

    def roll_out(self, step_s: float) -> None:
        old_pods = list(self.ready)
        surge = math.ceil(len(old_pods) * SURGE)

        for first in range(0, len(old_pods), surge):
            step_end = time.monotonic() + step_s
            self.start(self.spare_hosts[first : first + surge])
            self.delete(old_pods[first : first + surge])
            time.sleep(max(0, step_end - time.monotonic()))

    def write(self, key: int) -> tuple[float, list[Pod]]:
        """Writes to a random ready pod. Returns when the request was sent, and the pods that were ready then."""
        with self.writing:
            pods = list(self.ready)
            sent_at = time.monotonic()
            random.choice(pods).client.ask(Request("PUT", f"/map/{key}", 201, body=VALUE))
        return sent_at, pods


def delays_during_rollout(group: Group, step_s: float) -> list[float]:
    """The seconds that each write took. No write waits for the one before it to spread, or slow phases would get too few samples."""
    writes: list[tuple[float, list[Pod]]] = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        rolling = pool.submit(group.roll_out, step_s)
        while not concurrent.futures.wait([rolling], timeout=WRITE_PAUSE_S).done:
            if time.monotonic() >= group.nameserver.expiry:
                group.refresh_dns()
            writes.append(group.write(key=len(writes)))
        rolling.result()

    def delays() -> list[float]:
        return [max(pod.lacked_until(key) for pod in pods) - sent_at for key, (sent_at, pods) in enumerate(writes)]

    wait_until("every ready pod has every write", lambda: math.inf not in delays())
    return delays()
