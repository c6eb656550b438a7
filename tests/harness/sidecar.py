"""The program as a process on loopback, and requests to it."""

import collections
import contextlib
import http.client
import itertools
import os
import random
import signal
import socket
import subprocess
import tempfile
from pathlib import Path
from urllib.parse import quote

from . import HANG_LIMIT_SECS
from .wait import until

# Addresses are random, so that two runs at the same time can use the same ports. A test numbers its own in NET, or asks `new_ip`.
# A script that runs many tests at once gives each its own TEST_NET.
NET = os.environ.get("TEST_NET") or f"127.{random.randrange(20, 120)}.{random.randrange(250)}"
hosts = itertools.count(random.randrange(120 * 250 * 250, 250 * 250 * 250))


def new_ip():
    host = next(hosts)
    return f"127.{host // 250 // 250}.{host // 250 % 250}.{host % 250 + 1}"


class Response(collections.namedtuple("Response", ["status", "body"])):
    """If nobody has answered, the status is None and the body names the error."""

    headers = http.client.HTTPMessage()


def request(address, method, target, body=None, headers=None, timeout=HANG_LIMIT_SECS, **options):
    """Over a new connection. The address is the path of a Unix socket, or a pair of IP address and port."""
    is_path = isinstance(address, str)
    host, port = ("localhost", 80) if is_path else address
    connection = http.client.HTTPConnection(host, port, timeout, **options)
    try:
        if is_path:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(timeout)
            connection.sock.connect(address)

        connection.request(method, target, body, headers or {})
        received = connection.getresponse()
        response = Response(received.status, received.read())
        response.headers = received.headers
        return response
    except (OSError, http.client.HTTPException) as error:
        return Response(None, repr(error).encode())
    finally:
        connection.close()


class Endpoint:
    """A sidecar as its clients see it, wherever it runs. Requests take the Unix socket if there is one, unless they name a port."""

    def __init__(self, ip, port, socket_path=None, token=None):
        self.ip = ip
        self.port = port
        self.socket_path = socket_path
        self.token = token
        self.url = f"http://{ip}:{port}"

    def request(self, method, target, body=None, headers=None, port=None, **options):
        address = self.socket_path if self.socket_path and not port else (self.ip, int(port or self.port))
        authorization = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        return request(address, method, target, body, authorization | (headers or {}), **options)

    def status(self, *arguments, **options):
        return self.request(*arguments, **options).status

    def get(self, target, **options):
        """The body of a response that must be a 200."""
        response = self.request("GET", target, **options)
        assert response.status == 200, response
        return response.body

    def put(self, key, value, query=""):
        response = self.request("PUT", f"/map?k={quote(key)}&{query}", value.encode() if isinstance(value, str) else value)
        assert response.status in (201, 204), response

    def put_everywhere(self, key, value):
        self.put(key, value, "replicas=all&wait=60s")

    def delete(self, key):
        response = self.request("DELETE", f"/map?k={quote(key)}")
        assert response.status == 204, response

    def stats(self, **options):
        return dict(line.split("=", 1) for line in self.get("/stats", **options).decode().splitlines())

    def stat(self, name):
        return int(self.stats()[name])

    def process_status(self, name):
        """A figure of /proc/PID/status, for an endpoint that has a `pid`. Memory is in KiB."""
        lines = Path(f"/proc/{self.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(name + ":"))

    def is_ready(self):
        return self.status("GET", "/readyz") == 200

    def wait_until_ready(self):
        until(f"{self.ip} is ready", self.is_ready, self.log)

    def log(self):
        return "its log is elsewhere"


class Sidecar(Endpoint):
    """Runs while the `with` block does. The settings are its whole environment. By default it has no peers."""

    def __init__(self, binary, ip, settings=None, arguments=()):
        self.command = [binary, *arguments]
        self.settings = {"CLIENT_BIND": ip, "PEER_BIND": ip, "SERVICE_DNS_NAME": ip} | (settings or {})
        self.folder = tempfile.TemporaryDirectory()
        self.outputs = [Path(self.folder.name, name) for name in ["stdout", "stderr"]]

        first_ip = self.settings["CLIENT_BIND"].split(",")[0].strip()
        super().__init__(first_ip, self.settings.get("CLIENT_PORT") or 80, self.settings.get("CLIENT_SOCKET"))

    @property
    def pid(self):
        return self.process.pid

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def try_to_start(self, **settings):
        """Returns once the process answers or has exited. These settings hold for this start only."""
        # Files, since the process would stall at a pipe that nobody reads.
        with self.outputs[0].open("w") as stdout, self.outputs[1].open("w") as stderr:
            self.process = subprocess.Popen(self.command, env=self.settings | settings, stdout=stdout, stderr=stderr)

        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.crash)
            until(f"{self.ip} answers", lambda: self.process.poll() is not None or self.status("GET", "/healthz"), self.log)
            on_failure.pop_all()

    def start(self, **settings):
        self.try_to_start(**settings)
        assert self.process.poll() is None, f"{self.ip} has exited: {self.log()}"

    def start_again(self):
        """Returns once the new process is ready."""
        self.start()
        self.wait_until_ready()

    def stop(self, how=signal.SIGTERM):
        """Exit code, standard output and standard error. The process may have ended already."""
        self.process.send_signal(how)
        try:
            return self.process.wait(HANG_LIMIT_SECS), *(it.read_text() for it in self.outputs)
        finally:
            self.process.kill()

    def crash(self):
        self.stop(signal.SIGKILL)

    def log(self):
        return self.outputs[1].read_text()


@contextlib.contextmanager
def frozen(process):
    """Meanwhile the kernel accepts connections and keeps them open, but nothing is answered."""
    process.send_signal(signal.SIGSTOP)
    os.waitpid(process.pid, os.WUNTRACED)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)
