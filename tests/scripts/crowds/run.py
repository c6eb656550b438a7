"""Whatever its application does, a sidecar with the manifest's memory limit and a full map survives, and serves those who behave.

What needs control groups of version 2, or minutes of waiting, is in tests/vm.

Usage: tests/scripts/crowds/run.py IMAGE [PATTERN]
Needs root, a local docker engine, PyYAML, node and go. Pulls nothing. The last line is the verdict: "crowds: N passed, N failed".
"""

import collections
import contextlib
import re
import resource
import select
import subprocess
import sys
import tempfile
from pathlib import Path

from pod import HANG_LIMIT_SECS, Pod, docker, until
from witnesses import Witnesses

IMAGE = sys.argv[1]
PATTERN = sys.argv[2] if len(sys.argv) > 2 else ""
HERE = Path(__file__).resolve().parent

BURST = 3000
VALUES = {"witness": 20, "tiny": 2, "small": 500, "large": 100_000}
LIMIT_LINE = "client connections are at their limit"

counts = collections.Counter()


def check(holds, text, details=""):
    counts["passed" if holds else "failed"] += 1
    print(f"ok - {text}" if holds else f"not ok - {text}: {details}", flush=True)


@contextlib.contextmanager
def full_pod(name):
    """A pod whose map has room for little more than the witnesses' keys."""
    with Pod(IMAGE) as pod:
        for key, length in (VALUES | {"room": 2000}).items():
            assert pod.request("PUT", f"/map/{key}", "v" * length)[0] == 201
        assert pod.fill(lambda number: f"item/{number}", 100) == 507
        assert pod.request("DELETE", "/map/room")[0] == 204

        with Witnesses(pod) as witnesses:
            yield pod
        text = f"{name}: {witnesses.rounds} rounds of probes pass, and other clients are undisturbed"
        check(not witnesses.failures, text, witnesses.failures[:5])
        check(pod.has_survived(), f"{name}: the container is not killed", pod.log())


def has_input_within(connection, seconds):
    poller = select.poll()
    poller.register(connection, select.POLLIN)
    return bool(poller.poll(seconds * 1000))


def bursts():
    with tempfile.TemporaryDirectory() as folder, full_pod("bursts") as pod:
        subprocess.run(["go", "build", "-o", f"{folder}/burst", HERE / "burst.go"], check=True)
        node = ["node", HERE / "burst.mjs"]
        clients = {
            "Node": (node, []),
            "Node on the socket": (node, [pod.socket_path]),
            "Go": ([f"{folder}/burst"], []),
            "Python": ([sys.executable, HERE / "burst.py"], []),
        }
        for name, (command, last) in clients.items():
            for method, key in [("GET", "small"), ("PUT", "tiny"), ("GET", "large"), ("PUT", "large")]:
                arguments = [str(BURST), method, f"http://127.0.0.1/map/{key}", str(VALUES[key]), *last]
                errors = subprocess.check_output([*command, *arguments], text=True, timeout=HANG_LIMIT_SECS).splitlines()
                text = f"{name}: {BURST} times {method} of {VALUES[key]} bytes at once"
                check(not errors, text, collections.Counter(errors))
        check(LIMIT_LINE in pod.log(), "bursts: the limit was reached")


def kept_connections():
    def get(connection):
        connection.sendall(b"GET /map/tiny HTTP/1.1\r\n\r\n")
        return connection.recv(1000)

    with full_pod("a pool") as pod:
        pool = [pod.connect() for _ in range(500)]
        responses = [get(connection) for connection in pool * 3]
        are_kept = all(it.endswith(b"\r\n\r\nvv") and b"Connection: close" not in it for it in responses)
        check(are_kept, "a pool: 500 connections are kept")

        pool += [pod.connect() for _ in range(BURST)]
        check(until(lambda: pod.stat("nSilentClosed") > BURST / 2), f"a pool: {BURST} silent ones make room for others")


def unfinished_requests():
    chunked = b"PUT /map/a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
    starts = [
        b"GET /map/a HTTP/1.1\r\nCookie: " + b"c" * 300_000,
        b"PUT /map/a HTTP/1.1\r\nContent-Length: 1000000\r\n\r\n" + b"v" * 300_000,
        chunked + b"50000\r\n" + b"v" * 300_000,
        chunked + b"0\r\nTrailer: " + b"t" * 8000,
    ]
    with full_pod("unfinished requests") as pod:
        stalled = [pod.connect() for _ in range(480)]
        for number, connection in enumerate(stalled):
            connection.setblocking(False)
            connection.send(starts[number % len(starts)])

        check(pod.request("PUT", "/map/large", "v" * VALUES["large"])[0] == 204, "unfinished requests: a long one passes them")
        check(until(lambda: pod.stat("nBadHttpReqs") > 3), "unfinished requests: they are evicted for one another")


def costly_requests():
    """Requests that take many times their length once they are parsed, and blocked ones that hold on to it."""
    targets = ["/map?k=tiny" + "&a" * 130_000, "/map?k=tiny" + "&k" * 32_000, "/map/" + "k" * 60_000 + "?wait=1s"]
    requests = [f"GET {target} HTTP/1.1\r\n\r\n" for target in targets]
    requests.append("GET /map/absent?wait=1s HTTP/1.1\r\nIf-Match: " + '"",' * 100_000 + '""\r\n\r\n')
    with full_pod("costly requests") as pod:
        connections = [pod.connect() for _ in range(200)]
        for number, connection in enumerate(connections):
            connection.sendall(requests[number % len(requests)].encode())
        statuses = collections.Counter(connection.recv(12)[9:].decode() for connection in connections)
        check(statuses.keys() <= {"200", "404", "412", "503"}, "costly requests: all are answered", statuses)


def leaks_on_the_socket():
    """What is unread in a Unix socket stays the sender's, even after that has closed its end."""
    leaked = []
    with Pod(IMAGE) as pod:
        assert pod.request("PUT", "/map/a", "v" * 4000)[0] == 201
        for _ in range(2 * BURST):
            leaked.append(pod.connect(over_tcp=False))
            leaked[-1].sendall(b"GET /map/a HTTP/1.1\r\n\r\n")
            # Paced by the responses, for as long as they come.
            if len(leaked) % 100 == 0 and not has_input_within(leaked[-1], 10):
                break
        is_held_back = pod.has_survived() and len(leaked) < 2 * BURST
        check(is_held_back, "leaks on the socket: further clients wait, and the container is not killed", len(leaked))
        check(pod.execute("health").returncode == 0, "leaks on the socket: the probe passes")

        last = leaked.pop()
        leaked.clear()
        check(last.recv(12) == b"HTTP/1.1 200", "leaks on the socket: they are served once the others have left")


def commands():
    long = b"v" * (40 << 20)
    line = b'{"key":"tiny","value":"%s"}\n'
    with full_pod("commands") as pod:
        for arguments, stdin in [
            (["put", "tiny"], long),
            (["import"], line % long + line % b"im"),
            (["import"], line % (b"\\u0000" * (7 << 20))),
            (["import"], (line % long[: 20 << 20]).decode().encode("utf-16")),
        ]:
            done = pod.execute(*arguments, stdin=stdin)
            text = f"commands: {arguments[0]} refuses {len(stdin) >> 20} MiB, and says why"
            check(done.returncode == 1 and b"MAX_VALUE_BYTES" in done.stderr, text, done)
        check(pod.request("GET", "/map/tiny") == (200, b"im"), "commands: the line after a long one is imported")


def huge_files():
    with tempfile.NamedTemporaryFile() as hosts, tempfile.NamedTemporaryFile() as resolv_conf:
        hosts.write(b"0.0.0.0 advertisements.example\n" * (1 << 20) + b"127.0.0.9 listed.example\n")
        resolv_conf.write(b"#" * (40 << 20) + b"\nnameserver 127.0.0.1\n")
        flags = ["--env=SERVICE_DNS_NAME=listed.example,unknown.example", "--env=READY_TIMEOUT=0s"]
        for file, path in [(hosts, "/etc/hosts"), (resolv_conf, "/etc/resolv.conf")]:
            file.flush()
            Path(file.name).chmod(0o644)
            flags.append(f"--volume={file.name}:{path}:ro")

        with Pod(IMAGE, *flags) as pod:
            has_read = until(lambda: not pod.has_survived() or "unknown.example" in pod.log())
            check(has_read and pod.has_survived(), "huge files: hosts and resolv.conf are read", pod.log())
            check("listed.example" not in pod.log(), "huge files: the last line counts", pod.log())


def no_threads():
    """A peer outside the container starts only when the pod is out of pids, so no connection to it has a thread yet."""
    service = "127.0.0.1:46747,127.0.0.2:46000"
    with Pod(IMAGE, f"--env=SERVICE_DNS_NAME={service}", "--env=READY_TIMEOUT=0s") as pod:
        docker("update", "--pids-limit=1", pod.name)
        threads = pod.process_status("Threads")
        check(pod.request("PUT", "/map/from-pod", "1")[0] == 201, "no threads: requests are served")

        queries = [pod.connect() for _ in range(20)]
        for query in queries:
            query.sendall(b"GET /map/from-peer?wait=60s HTTP/1.1\r\n\r\n")
        check(until(lambda: pod.stat("blockedRequests") == len(queries)), "no threads: all blocking queries wait at once")
        for port in [80, 46748]:
            check(pod.request("GET", "/healthz", port=port)[0] == 200, f"no threads: a probe on port {port} is answered")

        settings = {"SERVICE_DNS_NAME": service, "PEER_BIND": "127.0.0.2", "PEER_PORT": "46000", "CLIENT_PORT": "81"}
        with subprocess.Popen([f"/proc/{pod.pid}/exe"], env=settings | {"CLUSTER": "your-app", "LOG_LEVEL": "off"}) as peer:
            check(until(lambda: pod.request("GET", "/map/from-pod", port=81)[0] == 200), "no threads: a peer gets the map")
            pod.request("PUT", "/map/from-peer", "2", port=81)
            check(all(query.recv(12) == b"HTTP/1.1 200" for query in queries), "no threads: the peer's write arrives")
            has_both = until(lambda: pod.stat("nInSyncs") > 0 and pod.stat("nOutSyncs") > 0)
            check(has_both, "no threads: both sides open exchanges")
            peer.kill()
        check(pod.process_status("Threads") <= threads, "no threads: none was started for all that")


def freed_memory():
    """With the limit that `sizing` prints for 64 MiB. What is counted for the map is 92 MiB."""
    with Pod(IMAGE, "--env=MAX_STORE_BYTES=64MiB", "--memory=144m", "--memory-swap=144m") as pod:
        pod.fill(lambda number: f"{number:06x}", 0, "?ttl=10s")
        full_mib = pod.resident_mib()
        assert until(lambda: pod.stat("storeBytes") == 0)
        empty_mib = pod.resident_mib()
        check(empty_mib < full_mib / 8, f"freed memory: {full_mib:.0f} MiB become {empty_mib:.0f} when all keys have expired")

        for length in [2000, 4000, 8200, 16500]:
            status = pod.fill(lambda number, length=length: f"{'gone' if number % 16 else 'stays'}/{length}/{number}", length)
            check(status == 507 and pod.resident_mib() < 92, f"freed memory: values of {length} bytes reuse the gaps", status)
            pod.request("DELETE", "/map?prefix=gone/")


_, max_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (max_descriptors, max_descriptors))
for scenario in [
    bursts,
    kept_connections,
    unfinished_requests,
    costly_requests,
    leaks_on_the_socket,
    commands,
    huge_files,
    no_threads,
    freed_memory,
]:
    if re.search(PATTERN, scenario.__name__):
        scenario()
print(f"crowds: {counts['passed']} passed, {counts['failed']} failed")
sys.exit(counts["failed"] > 0 or counts["passed"] == 0)
