"""A Django request with the sessions in the map, beside one with Django's own backend for Redis."""

import argparse
import contextlib
import dataclasses
import subprocess
from collections.abc import Iterator

from push import Sample
from systems import REPO, Processes, cpu_s, sidecars, start_redis, turns

PYTHON = REPO / "target/tools/python-frameworks/bin/python"
REDIS_PORT = 7350
PAGES = {"reading": "read", "saving": "save", "logging in": "login"}

# Short turns, so that both systems meet the same disturbances.
REQUESTS_A_TURN = 200
TURNS_A_RUN = 5


@dataclasses.dataclass
class Application:
    process: subprocess.Popen[str]
    # Their processor time counts too.
    servers: list[subprocess.Popen[bytes]]

    def time(self, page: str, count: int) -> dict[str, float]:
        """Seconds for each request."""
        assert self.process.stdin and self.process.stdout
        servers_before_s = sum(map(cpu_s, self.servers))
        print(page, count, file=self.process.stdin, flush=True)
        time_s, own_s = map(float, self.process.stdout.readline().split())

        servers_s = (sum(map(cpu_s, self.servers)) - servers_before_s) / count
        return {"time": time_s, "Django's CPU": own_s, "all CPU": own_s + servers_s}


def sessions(options: argparse.Namespace) -> Iterator[Sample]:
    with Processes() as processes, contextlib.ExitStack() as stack:

        def start_django(engine: str, sidecar_url: str = "") -> subprocess.Popen[str]:
            variables = {"PYTHONPATH": str(REPO / "clients/python"), "GOSSIP_SIDECAR_URL": sidecar_url}
            command = [str(PYTHON), "-B", str(REPO / "bench/django_requests.py"), engine, f"redis://127.0.0.1:{REDIS_PORT}"]
            return stack.enter_context(subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

        start_redis(processes, REDIS_PORT)
        applications = {"Redis": Application(start_django("django.contrib.sessions.backends.cache"), list(processes.running))}
        for name, binary in options.binaries.items():
            for label, pods in [(name, 1), (f"{name}, 3 pods", 3)]:
                started, ips = sidecars(processes, binary, pods)
                applications[label] = Application(start_django("gossip_sidecar.django", f"http://{ips[0]}:8080"), started)

        count = 10 if options.smoke else REQUESTS_A_TURN
        for activity, page in PAGES.items():
            for application in applications.values():
                application.time(page, count)  # Warms up.

            for _ in range(TURNS_A_RUN):
                for name, application in turns(options, applications.items()):
                    for measure, seconds in application.time(page, count).items():
                        yield f"Django, {measure}, {activity}, µs", name, seconds * 1e6
