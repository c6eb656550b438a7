"""A group of three sidecars of one binary: their clients, their CPU time, and the coming and going of the third."""

import itertools
import os
import pathlib
import select
import signal
import subprocess
import time
from collections.abc import Mapping

import systems
from client import Client, Request
from systems import Processes

COUNT = 3
EXIT_LIMIT_S = 20
# The pods are at rest once they use less than `systems.QUIET_SHARE` of such a pause.
PAUSE_S = 0.004
REST_LIMIT_S = 0.5


class Pods:
    def __init__(self, processes: Processes, binary: pathlib.Path, settings: Mapping[str, str]) -> None:
        """In a setting, `{folder}` stands for a folder of this group, and `{pod}` for the number of the pod."""
        self.processes = processes
        self.binary = binary
        self.settings = settings
        self.ips: list[str] = systems.new_addresses(COUNT)

        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self.cpu_s_of_former_pods = 0.0
        self.clients: list[Client] = []
        # The method and the path of each request.
        self.sent: set[tuple[str, str]] = set()
        # For keys and values that this group has not seen yet.
        self.numbers = itertools.count()

    def start_missing(self) -> None:
        """Starts the pods that do not run, and waits until they are ready."""
        missing = [pod for pod in range(COUNT) if pod not in self.running]
        for pod in missing:
            settings = {name: value.format(folder=self.processes.folder, pod=pod) for name, value in self.settings.items()}
            self.running[pod] = systems.start_sidecar(self.processes, self.binary, self.ips[pod], self.ips, **settings)

        new_ips = [self.ips[pod] for pod in missing]
        systems.wait_until("the sidecars are ready", lambda: all(map(systems.is_ready, new_ips)), pause_s=0.002)

    def drain_last(self) -> None:
        """Stops the third pod as Kubernetes does, and waits until it has exited."""
        process = self.running.pop(COUNT - 1)

        # Neither `terminate` nor `wait` of Popen: they may reap the process, which takes its CPU clock away.
        with open(os.pidfd_open(process.pid)) as exited:
            os.kill(process.pid, signal.SIGTERM)
            if not select.select([exited], [], [], EXIT_LIMIT_S)[0]:
                raise TimeoutError(f"a pod still runs {EXIT_LIMIT_S} s after SIGTERM")

        self.cpu_s_of_former_pods += systems.cpu_s(process)
        self.processes.stop(process)
        if process.returncode != 0:
            raise ChildProcessError(f"a drained pod exited with {process.returncode}")

    def connect(self, pod: int = 0) -> Client:
        """A client whose connection the pod has accepted. It lasts until `close_clients`."""
        client = Client(self.ips[pod], self.sent)
        self.clients.append(client)
        client.ask(Request("GET", "/healthz"))
        return client

    def close_clients(self) -> None:
        while self.clients:
            self.clients.pop().close()

    def settle(self) -> None:
        """Waits until the pods have done the work that earlier requests left them, such as replicating."""
        # A pod that waits for a timer before it sends would look idle, so a last write has to arrive first.
        marker = f"/map/settled/{next(self.numbers)}"
        self.connect().ask(Request("PUT", marker, 201))
        for pod in self.running:
            self.connect(pod).ask(Request("GET", f"{marker}?wait=15s"))

        end = time.monotonic() + REST_LIMIT_S
        while time.monotonic() < end:
            before = self.cpu_s()
            time.sleep(PAUSE_S)
            if self.cpu_s() - before < PAUSE_S * systems.QUIET_SHARE:
                return

    def cpu_s(self) -> float:
        """The CPU time of all pods so far."""
        return self.cpu_s_of_former_pods + sum(map(systems.cpu_s, self.running.values()))
