"""A sidecar as a process, and counted checks, for the tests in Python beside this file."""

import contextlib
import http.client
import random
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

# A passing test never waits as long.
HANG_LIMIT_SECS = 120

# Random, so that two runs at the same time can use the same ports.
NET = f"127.{random.randint(20, 219)}.{random.randint(1, 250)}"

# For files; it is gone when the test ends.
folder = tempfile.TemporaryDirectory()
FILES = Path(folder.name)

counts = {"passed": 0, "failed": 0}
one_at_a_time = threading.Lock()


def file(name, contents):
    path = FILES / name
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(contents.encode() if isinstance(contents, str) else contents)
    return str(path)


def check(name, problem=None):
    with one_at_a_time:
        counts["failed" if problem else "passed"] += 1
        print(f"not ok - {name}: {problem}" if problem else f"ok - {name}", flush=True)


def missing(old, new):
    """What the old one has and the new one lacks, or has otherwise."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [f"{key}: {found}" for key in old for found in missing(old[key], new.get(key, "nothing"))]
    if isinstance(old, set) and isinstance(new, set):
        return [f"no {item}" for item in sorted(old - new)]
    return [] if old == new else [f"{new!r} instead of {old!r}"]


def require(suite, name, holds):
    """Ends the test at a failure, since each further wait would run into its limit for the same reason."""
    check(name, None if holds else "not in time")
    if not holds:
        finish(suite)


def compare(name, old, new):
    check(name, "; ".join(missing(old, new)))


def finish(suite):
    print(f"{suite}: {counts['passed']} passed, {counts['failed']} failed")
    sys.exit(counts["failed"] > 0)


def until(condition, limit=HANG_LIMIT_SECS):
    """Whether the condition comes true within so many seconds."""
    deadline = time.monotonic() + limit
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.01)
    return True


def run(binary, arguments, settings={}, stdin=b""):
    """Exit code, standard output and standard error of a command that ends by itself, with these settings and no others."""
    done = subprocess.run([binary, *arguments], env=settings, input=stdin, capture_output=True, timeout=HANG_LIMIT_SECS)
    return done.returncode, done.stdout, done.stderr


def version_of(binary):
    """Such as (0, 2, 0)."""
    return tuple(int(number) for number in run(binary, ["--version"])[1].split()[1].split(b"."))


class UnixConnection(http.client.HTTPConnection):
    def __init__(self, path):
        super().__init__("localhost")
        self.path = path

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(HANG_LIMIT_SECS)
        self.sock.connect(self.path)


class Sidecar:
    """Runs while the `with` block does. `place` is the last byte of its address, unless the settings name another."""

    def __init__(self, binary, place, settings={}, arguments=()):
        self.ip = f"{NET}.{place}"
        self.settings = {"CLIENT_BIND": self.ip, "PEER_BIND": self.ip, "SERVICE_DNS_NAME": self.ip} | settings
        self.command = [binary, *arguments]

    def __enter__(self):
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(self.command, env=self.settings, stdout=pipe, stderr=pipe)
        until(lambda: self.process.poll() is not None or self.status("GET", "/healthz"))
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        """Exit code, standard output and standard error; ends it if it runs still."""
        if not self.process.stdout.closed:
            self.process.terminate()
            self.said = [text.decode() for text in self.process.communicate(timeout=HANG_LIMIT_SECS)]
        return self.process.returncode, *self.said

    def crash(self):
        self.process.kill()
        self.stop()

    def request(self, method, target, body=None, headers={}, port=None):
        """Status and body; nothing if nobody answers. Without a port it goes where the settings tell clients to."""
        host = self.settings["CLIENT_BIND"].split(",")[0].strip()
        if not port and self.settings.get("CLIENT_SOCKET"):
            connection = UnixConnection(self.settings["CLIENT_SOCKET"])
        else:
            port = port or int(self.settings.get("CLIENT_PORT") or 80)
            connection = http.client.HTTPConnection(host, port, timeout=HANG_LIMIT_SECS)

        try:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        except (ConnectionError, FileNotFoundError):
            return None, b""
        finally:
            connection.close()

    def status(self, *request, **options):
        return self.request(*request, **options)[0]

    def header(self, target, name):
        """One header of the response to a GET, or None."""
        connection = http.client.HTTPConnection(self.ip, int(self.settings["CLIENT_PORT"]), timeout=HANG_LIMIT_SECS)
        with contextlib.closing(connection):
            connection.request("GET", target)
            return connection.getresponse().getheader(name)

    def fill(self):
        """Writes until the map is nearly full. The values are empty, so it stays so if they are deleted."""
        while (used := int(self.stats()["storeBytes"])) < 0.95 * int(self.settings["MAX_STORE_BYTES"]):
            assert self.status("PUT", f"/map/{used:0200}", b"") == 201

    def stats(self, **options):
        """The values of /stats, by their names."""
        lines = self.request("GET", "/stats", **options)[1].decode().splitlines()
        return dict(line.split("=", 1) for line in lines)
