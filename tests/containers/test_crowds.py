"""Whatever its application does, a sidecar with the manifest's memory limit and a full map survives, and serves those who behave.

What needs control groups of version 2, or minutes of waiting, is in tests/vm.
"""

import collections
import contextlib
import select
import subprocess
import sys
from pathlib import Path

import pytest
from harness.commands import run
from harness.wait import until

from .pod import lone_pod
from .witnesses import Witnesses

pytestmark = pytest.mark.alone

HERE = Path(__file__).resolve().parent

BURST = 3000
VALUES = {"witness": 20, "tiny": 2, "small": 500, "large": 100_000}
LIMIT_LINE = "client connections are at their limit"

# What may stay resident after a crowd has gone.
MAX_GROWTH_MIB = 2


@contextlib.contextmanager
def full_pod():
    """A pod whose map has room for little more than the witnesses' keys. It must survive the block, with the witnesses undisturbed."""
    with lone_pod() as pod:
        for key, length in (VALUES | {"room": 2000}).items():
            assert pod.status("PUT", f"/map/{key}", "v" * length) == 201
        assert pod.fill(lambda number: f"item/{number}", 100) == 507
        assert pod.status("DELETE", "/map/room") == 204

        before_mib = pod.resident_mib()
        with Witnesses(pod) as witnesses:
            yield pod

        assert witnesses.failures == []
        assert pod.has_survived(), pod.log()

        limit_mib = before_mib + MAX_GROWTH_MIB
        until("its memory is free again", lambda: pod.resident_mib() <= limit_mib, lambda: (before_mib, pod.resident_mib()))


def has_input_within(connection, seconds):
    poller = select.poll()
    poller.register(connection, select.POLLIN)
    return bool(poller.poll(seconds * 1000))


def test_bursts(tmp_path):
    with full_pod() as pod:
        subprocess.run(["go", "build", "-o", tmp_path / "burst", HERE / "burst.go"], check=True)
        node = ["node", HERE / "burst.mjs"]
        clients = {
            "Node": (node, []),
            "Node on the socket": (node, [pod.unix_socket]),
            "Go": ([tmp_path / "burst"], []),
            "Python": ([sys.executable, HERE / "burst.py"], []),
        }
        for name, (command, last) in clients.items():
            for method, key in [("GET", "small"), ("PUT", "tiny"), ("GET", "large"), ("PUT", "large")]:
                arguments = [str(BURST), method, f"http://127.0.0.1/map/{key}", str(VALUES[key]), *last]
                errors = run(*command, *arguments).splitlines()
                assert collections.Counter(errors) == {}, f"{name}: {method} of {VALUES[key]} bytes"

        assert LIMIT_LINE in pod.log(), "the limit was reached"


def test_unfinished_requests():
    chunked = b"PUT /map/a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
    starts = [
        b"GET /map/a HTTP/1.1\r\nCookie: " + b"c" * 300_000,
        b"PUT /map/a HTTP/1.1\r\nContent-Length: 1000000\r\n\r\n" + b"v" * 300_000,
        chunked + b"50000\r\n" + b"v" * 300_000,
        chunked + b"0\r\nTrailer: " + b"t" * 8000,
    ]
    with full_pod() as pod:
        stalled = [pod.connect() for _ in range(480)]
        for number, connection in enumerate(stalled):
            connection.setblocking(False)
            connection.send(starts[number % len(starts)])

        assert pod.status("PUT", "/map/large", "v" * VALUES["large"]) == 204, "a long one passes them"
        until("they are evicted for one another", lambda: pod.stat("nBadHttpReqs") > 3)


def test_costly_requests():
    """Requests that take many times their length once they are parsed, and blocked ones that hold on to it."""
    targets = ["/map?k=tiny" + "&a" * 130_000, "/map?k=tiny" + "&k" * 32_000, "/map/" + "k" * 60_000 + "?wait=1s"]
    requests = [f"GET {target} HTTP/1.1\r\n\r\n" for target in targets]
    requests.append("GET /map/absent?wait=1s HTTP/1.1\r\nIf-Match: " + '"",' * 100_000 + '""\r\n\r\n')
    with full_pod() as pod:
        connections = [pod.connect() for _ in range(200)]
        for number, connection in enumerate(connections):
            connection.sendall(requests[number % len(requests)].encode())
        statuses = collections.Counter(connection.recv(12)[9:].decode() for connection in connections)
        assert statuses.keys() <= {"200", "404", "412", "503"}, "all are answered"


def test_leaks_on_the_socket():
    """What is unread in a Unix socket stays the sender's, even after that has closed its end."""
    leaked = []
    with lone_pod() as pod:
        assert pod.status("PUT", "/map/a", "v" * 4000) == 201
        for _ in range(2 * BURST):
            leaked.append(pod.connect(over_tcp=False))
            leaked[-1].sendall(b"GET /map/a HTTP/1.1\r\n\r\n")
            # Paced by the responses, for as long as they come.
            if len(leaked) % 100 == 0 and not has_input_within(leaked[-1], 10):
                break

        assert len(leaked) < 2 * BURST, "further clients wait"
        assert pod.has_survived()
        assert pod.execute("health").returncode == 0, "the probe passes"

        last = leaked.pop()
        leaked.clear()
        assert last.recv(12) == b"HTTP/1.1 200", "they are served once the others have left"


def test_commands():
    long = b"v" * (40 << 20)
    line = b'{"key":"tiny","value":"%s"}\n'
    with full_pod() as pod:
        for arguments, stdin in [
            (["put", "tiny"], long),
            (["import"], line % long + line % b"im"),
            (["import"], line % (b"\\u0000" * (7 << 20))),
            (["import"], (line % long[: 20 << 20]).decode().encode("utf-16")),
        ]:
            done = pod.execute(*arguments, stdin=stdin)
            assert done.returncode == 1, f"{arguments[0]} refuses {len(stdin) >> 20} MiB"
            assert b"MAX_VALUE_BYTES" in done.stderr

        assert pod.request("GET", "/map/tiny") == (200, b"im"), "the line after a long one is imported"
