"""Those whom a crowd must not disturb: the kubelet, waiting clients, and ordinary ones."""

import threading
import time

from harness.wait import until, until_same

QUERIES = 20
FEEDS = 10
PAUSE_SECS = 0.5

# The timeout of the manifests' probes; `health` has the same of its own.
PROBE_TIMEOUT_SECS = 2


class Witnesses:
    """They are there while the `with` block runs. Afterwards `failures` lists what went wrong for them."""

    def __init__(self, pod):
        self.pod = pod
        self.failures = []
        self.has_ended = threading.Event()
        self.key = f"awaited/{time.monotonic_ns()}"

    def __enter__(self):
        jobs = [self.probe, self.write_and_read] + [self.query] * QUERIES + [self.follow] * FEEDS
        self.threads = [threading.Thread(target=self.record_errors, args=[job], daemon=True) for job in jobs]
        for thread in self.threads:
            thread.start()
        until_same(lambda: (self.pod.stat("blockedRequests"), self.pod.stat("feeds")), (QUERIES, FEEDS))
        return self

    def __exit__(self, *_):
        self.has_ended.set()
        self.expect("the awaited write", self.pod.status("PUT", f"/map/{self.key}", "come"), 201)
        until("all witnesses have ended", lambda: not any(it.is_alive() for it in self.threads))

    def record_errors(self, job):
        try:
            job()
        except Exception as error:  # noqa: BLE001, since any error fails the check
            self.failures.append(f"{job.__name__}: {error!r}")

    def expect(self, what, found, expected):
        if found != expected:
            self.failures.append(f"{what}: {found!r}")

    def probe(self):
        """The probes of the manifests."""
        while True:
            for arguments in [["health"], ["health", "--ready", "--client-port=80"]]:
                done = self.pod.execute(*arguments)
                self.expect(" ".join(arguments), (done.returncode, done.stderr), (0, b""))
            for path in ["/healthz", "/readyz"]:
                self.expect(path, self.pod.status("GET", path, port=46748, timeout=PROBE_TIMEOUT_SECS), 200)

            if self.has_ended.wait(PAUSE_SECS):
                return

    def write_and_read(self):
        while not self.has_ended.wait(PAUSE_SECS):
            value = b"%020d" % time.monotonic_ns()
            self.expect("a write", self.pod.status("PUT", "/map/witness", value), 204)
            self.expect("a read", self.pod.request("GET", "/map/witness"), (200, value))

    def query(self):
        response = (404, b"")
        while response[0] == 404:
            response = self.pod.request("GET", f"/map/{self.key}?wait=60s")
        self.expect("a blocking query", response, (200, b"come"))

    def follow(self):
        with self.pod.connect() as feed:
            feed.sendall(f"GET /map?prefix={self.key} HTTP/1.1\r\nAccept: text/event-stream\r\n\r\n".encode())
            self.expect("a feed", any(b'"come"' in line for line in feed.makefile("rb")), True)
