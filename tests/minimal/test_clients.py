"""Requests: the odd ones, the slow ones, and those that only the sidecar serves."""

import contextlib
import ctypes
import fcntl
import http.client
import itertools
import re
import resource
import socket
import struct
import termios

import pytest
from harness import HANG_LIMIT_SECS, ROOT
from harness.commands import attempt, run
from harness.settings import all_settings, written_defaults
from harness.sidecar import Sidecar, new_ip, request
from harness.stage import Stage
from harness.wait import until

from .programs import LARGE, MINIMAL, SIDECAR, busy, connect, read_to_end

UPGRADE = {"Connection": "Upgrade, HTTP2-Settings", "Upgrade": "h2c", "HTTP2-Settings": "AAEAAEAA"}

REFUSALS = [405, 406, 422, 501]

# More than any pool has threads.
CROWD = 40
PROBE_THREADS = 32


def keep_alive(stage, node):
    """Returns a function that sends requests over one connection, for as long as the node keeps that open."""
    connection = http.client.HTTPConnection(node.ip, node.port, HANG_LIMIT_SECS)
    stage.callback(connection.close)

    def ask(method, target, body=None, headers=None):
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()

    return ask


def put_head(key, *lines):
    return "\r\n".join([f"PUT /map?k={key} HTTP/1.1", "Host: localhost", *lines, "", ""]).encode()


@busy
def test_chunked_bodies(stage, node):
    ask = keep_alive(stage, node)
    writes = [("/map?k=a", [b"who", b"le"]), ("/map?k=a", [LARGE, b"x"]), ("/map", [b"x"]), ("/map/b", [LARGE])]
    statuses = [ask("PUT", target, iter(chunks))[0] for target, chunks in writes]

    assert statuses == [201, 413, 422, 201], "chunks are stored, and a refusal does not spoil the connection"
    assert [node.get("/map/a"), node.get("/map/b") == LARGE] == [b"whole", True], "the values are whole"


@busy
def test_bodies_that_break_off(stage, node):
    chunks = b"5\r\nabcde\r\n0\r\n\r\n"
    bodies = [("Transfer-Encoding: chunked", chunks[:length]) for length in range(len(chunks))]
    bodies += [("Content-Length: 5000", b"the beginning"), ("Transfer-Encoding: gzip, chunked", chunks)]

    node.put("a", "earlier")
    statuses = set()
    for connection_header in ["Connection: keep-alive", "Connection: Upgrade"]:
        for framing, body in bodies:
            connection = connect(stage, node, put_head("a", connection_header, framing) + body)
            connection.shutdown(socket.SHUT_WR)
            statuses.add(read_to_end(connection)[9:12])

    assert statuses == {b"400", b"501"}, "a body that breaks off, or is compressed, is refused"
    assert node.get("/map/a") == b"earlier", "the value stays as it was"


@busy
@pytest.mark.parametrize("body", [b"1\r\nxZ", b"1\r\nx\r\n0\r\nChecksum: 1\r\n\r\n"], ids=["broken-chunk", "trailer"])
def test_a_request_inside_a_broken_body(stage, node, body):
    inner = put_head("inner", "Content-Length: 1") + b"y"
    responses = read_to_end(connect(stage, node, put_head("outer", "Transfer-Encoding: chunked") + body + inner))

    found = re.findall(rb"HTTP/1.1 \d+|Connection: close", responses)
    assert found == [b"HTTP/1.1 400", b"Connection: close"], "it gets one response, which ends the connection"
    assert node.status("GET", "/map?k=outer&k=inner") == 404, "nothing is stored"


@busy
def test_a_client_that_asks_for_an_upgrade(stage, node):
    """Like Java's, this client reuses a connection unless it is told not to, and repeats no PUT."""
    ask = keep_alive(stage, node)
    statuses = [ask("PUT", "/map?k=a", body, UPGRADE)[0] for body in [b"one", LARGE, LARGE + b"x", iter([b"th", b"ree"])]]

    assert statuses == [201, 204, 413, 204], "each write of such a client is answered"
    assert ask("GET", "/map?k=a", None, UPGRADE) == (200, b"a=three\n"), "its chunks are decoded"
    assert node.request("GET", "/map/a", None, UPGRADE).headers["Connection"] == "close", "the end of the connection is announced"


@busy
def test_reads_have_a_length(node):
    for length in [0, 2000, 40_000, len(LARGE)]:
        node.put("a", LARGE[:length])
        get, head = node.request("GET", "/map/a"), node.request("HEAD", "/map/a")

        assert get.headers["Content-Length"] == head.headers["Content-Length"] == str(length)
        assert (get.body, head.body) == (LARGE[:length], b"")

    assert node.status("GET", "/map?k=a&k=a&k=a") == 413, "several values are limited as in the sidecar"


@busy
def test_a_body_waits_for_no_acknowledgement(stage, node):
    """With Nagle's algorithm, a body would stay in the kernel until the client has acknowledged the head, which takes 40 ms."""
    node.put("a", LARGE[:2000])
    ask = keep_alive(stage, node)
    ask("GET", "/map/a")

    sockets = run("ss", "--tcp", "--numeric", "--processes", "--no-header", "state", "established", "src", node.ip)
    descriptor = int(re.search(r"fd=(\d+)", sockets)[1])
    with borrowed_socket(node.process.pid, descriptor) as connection:
        assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY), "a client's connection has TCP_NODELAY"


def borrowed_socket(pid, descriptor):
    """Not every build of Python has os.pidfd_open."""
    syscall = ctypes.CDLL(None).syscall
    pidfd_open, pidfd_getfd = 434, 438

    with open(syscall(pidfd_open, pid, 0)) as process:
        return socket.socket(fileno=syscall(pidfd_getfd, process.fileno(), descriptor, 0))


@busy
def test_pipelined_requests_take_effect_in_order(stage, node):
    """Large reads queue for their pool, so a small write could overtake them."""
    read = b"GET /map/a HTTP/1.1\r\n\r\n"
    write = put_head("a", "Content-Length: 5") + b"later"

    node.put("a", LARGE)
    responses = read_to_end(connect(stage, node, read * 10 + write + b"GET /map/a HTTP/1.0\r\n\r\n"))
    assert [responses.count(LARGE), responses[-5:]] == [10, b"later"], "pipelined reads see just the writes before them"


def unread_bytes(connection):
    return struct.unpack("i", fcntl.ioctl(connection, termios.FIONREAD, bytes(4)))[0]


@busy
def test_unfinished_uploads(stage, node):
    beginnings = [
        put_head("b", "Content-Length: 5000") + b"the beginning",
        put_head("b", "Content-Length: 99999999999999"),
        put_head("b", "Transfer-Encoding: chunked") + b"5\r\nab",
        put_head("b", "Connection: Upgrade", "Content-Length: 5") + b"ab",
        b"GET /map?k=a HTTP/1.1\r\nContent-Length: 5000\r\n\r\n",
    ]

    node.put("large", LARGE)

    # The node says "100 Continue" when a thread begins to wait for the body.
    uploads = [connect(stage, node, put_head("b", "Expect: 100-continue", "Content-Length: 5")) for _ in range(4)]
    until("four uploads hold a thread each", lambda: all(map(unread_bytes, uploads)))
    assert node.status("PUT", "/map/another", LARGE) == 201, "another upload is answered meanwhile"

    uploads += [connect(stage, node, beginning) for beginning in beginnings for _ in range(CROWD // 4)]
    until("tiny_http has the connections", lambda: node.process_status("Threads") > len(uploads))
    found = [node.status("PUT", "/map/a", b"1"), node.get("/map/a"), node.get("/map/large") == LARGE, node.is_ready()]
    assert found == [201, b"1", True, True], "beside unfinished uploads, reads and small writes are answered"

    for upload in uploads:
        upload.close()
    assert node.status("PUT", "/map/b", LARGE) == 201, "once their clients have left, uploads go on"


def test_unread_responses(stage, node):
    node.put("large", LARGE)
    downloads = [connect(stage, node, b"GET /map/large HTTP/1.1\r\n\r\n") for _ in range(CROWD)]
    until("the responses begin", lambda: sum(unread_bytes(it) > 0 for it in downloads) >= 2)

    assert [node.status("PUT", "/map/a"), node.is_ready()] == [201, True], "beside clients that do not read, small requests are answered"
    assert not all(map(unread_bytes, downloads)), "they have not waited for those clients' turns"

    for download in downloads[2:]:
        download.close()
    assert node.get("/map/large") == LARGE, "the kernel drops the remaining ones, and large reads go on"


@busy
def test_running_out_of_descriptors(stage):
    node, peer = stage.sidecars(2)
    node.put("a", "kept")
    until("the peer has the key", lambda: peer.status("GET", "/map/a") == 200)

    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (64, 64))
    with Stage() as pool, contextlib.suppress(ConnectionError):
        for _ in range(64):
            connect(pool, node)
        until("the descriptors run out", lambda: "os error 24" in node.log() or "code: 24" in node.log(), node.log)

    assert node.process.wait(HANG_LIMIT_SECS) == 1, "a node that cannot accept clients any more exits with an error"
    node.start_again()
    assert node.get("/map/a") == b"kept", "restarted, it has the map"


@busy
def test_the_soft_limit_on_descriptors_is_raised(stage):
    node = Sidecar("/bin/sh", new_ip(), {"CLIENT_PORT": "4747"}, ["-c", f"ulimit -S -n 64 && exec '{MINIMAL}'"])
    stage.enter_context(node)

    clients = [keep_alive(stage, node) for _ in range(100)]
    assert {ask("GET", "/healthz")[0] for ask in clients} == {200}, "100 connections fit a soft limit of 64"


ONLY_FOR_THE_SIDECAR = [
    *[("PUT", f"{target}{query}", {}) for target in ["/map?k=a&", "/map/a?"] for query in ["ttl=1h", "replicas=all"]],
    *[(method, target, {}) for method in ["DELETE", "POST"] for target in ["/map?k=a", "/map/a", "/map/absent", "/map?prefix=a"]],
    *[("GET", f"/map?k={key}{query}", {}) for key in ["a", "absent"] for query in ["&wait=1s", "&meta=true"]],
    *[("GET", path, {}) for path in ["/", "/keys", "/stats", "/metrics", "/peers", "/problems", "/map?prefix=", "/map/b?wait=1s"]],
    ("POST", "/map", {"Content-Type": "application/x-www-form-urlencoded"}),
    ("POST", "/ofrep/v1/evaluate/flags/a", {}),
    ("POST", "/ofrep/v1/evaluate/flags", {}),
    ("GET", "/map?k=a", {"Accept": "application/json"}),
    ("GET", "/map?prefix=", {"Accept": "text/event-stream"}),
    ("GET", "/map/absent", {"If-None-Match": "*"}),
    ("PUT", "/map/a", {"If-None-Match": "*"}),
    ("PUT", "/map/a", {"Content-Encoding": "gzip"}),
]


@busy
@pytest.mark.parametrize(("method", "target", "headers"), ONLY_FOR_THE_SIDECAR, ids=str)
def test_what_only_the_sidecar_has_is_refused(node, method, target, headers):
    node.put("a", "earlier")

    assert node.status(method, target, None if method == "GET" else b"a=later", headers) in [415, *REFUSALS]
    assert node.get("/map/a") == b"earlier"


@busy
def test_an_unknown_path(node):
    assert node.status("GET", "/nothing") == 404


@busy
def test_the_sidecars_get_falls_back_to_lines(node):
    node.put("a", "earlier")
    assert run(SIDECAR, "get", "a", "a", "--server", node.url, env={}) == "a=earlier\n" * 2


@busy
def test_text_is_declared_as_utf_8_and_never_sniffed(node):
    text, raw = "text/plain; charset=UTF-8", "application/octet-stream"
    node.put("page", "<html>€5".encode())
    node.put("bytes", b"\xff")

    for target, media_type in [("/map/page", text), ("/map/bytes", raw), ("/map?k=page", raw)]:
        headers = node.request("GET", target).headers
        assert [headers["Content-Type"], headers["X-Content-Type-Options"]] == [media_type, "nosniff"], target


VALUES = {"text": "Zoë".encode(), "json": b'{"a":1}', "bytes": b"\xff\0"}
MEDIA_TYPES = ["text/*", "application/json", "application/x-ndjson", "text/event-stream", "image/png", "*/*"]
HONOURED = [
    {"Accept": "text/plain"},
    *[{"Host": host} for host in ["localhost", "shop.example", "other.example"]],
    {"Origin": "http://other.example"},
    {"Sec-Fetch-Site": "cross-site"},
]
HEADERS = [
    *HONOURED,
    *[{"Accept": it} for it in MEDIA_TYPES],
    *[{name: tag} for name in ["If-Match", "If-None-Match"] for tag in ["*", '"1"']],
    {"If-Unmodified-Since": "Thu, 01 Jan 1970 00:00:00 GMT"},
    {"Authorization": "Bearer token"},
    {"Last-Event-ID": "60f0ba4c-17"},
    {"Content-Type": "application/json"},
    {"Content-Encoding": "gzip"},
    {"Content-Range": "bytes 0-1/9"},
]
PARAMETERS = ["ttl=1h", "wait=1ms", "replicas=1&wait=1ms", "prefix=t", "limit=1", "after=a", "all=true", "changed=true", "meta=true"]
VARIANTS = [("", it) for it in HEADERS] + [(it, {}) for it in PARAMETERS]


@busy
def test_all_that_the_manual_teaches_is_among_the_variants():
    manual = (ROOT / "docs/API.md").read_text()
    taught = re.findall(r"[?&`](\w+)=[\w/]", manual) + re.findall(r"""(?:-H ['"]|`)([A-Z][\w-]+): """, manual)

    untried = {name for name in taught if name not in str(VARIANTS) and not name.isupper()}
    of_responses = {"Remembered"}
    assert untried <= of_responses


def outcome(node, *asked):
    response = node.request(*asked)
    return response.status, response.status == 200 and (response.headers["Content-Type"], response.body)


@busy
@pytest.mark.parametrize(("query", "header"), VARIANTS, ids=[query or str(header) for query, header in VARIANTS])
def test_each_header_and_parameter_is_honoured_or_refused(stage, query, header):
    """Each is tried on both programs, with the two plain requests. Only a 405, 406, 422 or 501 may differ from the sidecar's response."""
    [node] = stage.sidecars(1, ALLOWED_HOSTS="shop.example")
    stage.binary = SIDECAR
    [sidecar] = stage.sidecars(1, ALLOWED_HOSTS="shop.example")

    for it, (key, value) in itertools.product([node, sidecar], VALUES.items()):
        it.put(key, value)

    for method, key, route in itertools.product(["GET", "PUT"], VALUES, ["/map/{}?{}", "/map?k={}&{}"]):
        asked = (method, route.format(key, query), VALUES[key] if method == "PUT" else None, header)
        found, expected = outcome(node, *asked), outcome(sidecar, *asked)
        if header in HONOURED or found[0] not in REFUSALS:
            assert found == expected, asked


@busy
@pytest.mark.parametrize("command", ["check", "stats", "serve --port=1"])
def test_other_commands_are_refused(command):
    done = attempt(MINIMAL, *command.split(), env={})
    assert done.returncode == 1
    assert "health --ready" in done.stderr, "it says what there is instead"


@busy
def test_ipv6_and_probes(stage):
    settings = {"CLIENT_BIND": "127.0.0.1,::1", "METRICS_BIND": "[::]:4748,0.0.0.0:4748", "PEER_BIND": "::1", "SERVICE_DNS_NAME": "::1"}
    node = stage.sidecar("127.0.0.1", **settings)
    node.wait_until_ready()
    node.put("a", "secret")
    assert request(("::1", 4747), "GET", "/map/a") == (200, b"secret"), "the map is served on ::1"

    for ip in ["127.0.0.1", "::1"]:
        statuses = [request((ip, 4748), "GET", path).status for path in ["/healthz", "/readyz", "/map/a", "/metrics"]]
        assert statuses == [200, 200, 501, 501], f"on {ip}, the port for probes has nothing else"

    threads = node.process_status("Threads")
    silent = [connect(stage, node, b"GET /", 4748) for _ in range(2 * CROWD)]
    assert read_to_end(silent[0]).startswith(b"HTTP/1.1 501"), "that port gives up on a silent client"
    assert node.process_status("Threads") < threads + CROWD, "it has fewer threads than clients"

    results = [attempt(MINIMAL, *command, env=node.settings).returncode for command in [["health"], ["health", "--ready"]]]
    assert results == [0, 0], "`health` finds the node"

    node.crash()
    assert attempt(MINIMAL, "health", env=node.settings).returncode == 1, "`health` fails without a node"


@busy
def test_slow_clients_at_the_port_for_probes(stage):
    """There are so many that the wait expires if each gets a second of a thread's time. None of them ever reads."""
    ip = new_ip()
    node = stage.sidecar(ip, METRICS_BIND=f"{ip}:4749")
    threads = node.process_status("Threads")

    slow = [connect(stage, node, b"GET /healthz HTTP/1.1\r\nCookie: ", 4749) for _ in range(PROBE_THREADS * (HANG_LIMIT_SECS + 5))]
    probe = connect(stage, node, b"GET /healthz HTTP/1.1\r\n\r\n", 4749)

    def is_answered_after_another_byte():
        for connection in slow:
            with contextlib.suppress(ConnectionError):
                connection.send(b"x")
        return unread_bytes(probe) > 0

    until("the probe is answered", is_answered_after_another_byte)
    assert read_to_end(probe).startswith(b"HTTP/1.1 200"), f"a probe is answered behind {len(slow)} clients that drip bytes"
    assert node.process_status("Threads") >= threads + PROBE_THREADS - 1, "those clients have taken all threads"


@busy
def test_settings():
    """The names come from the help, so that a new setting is tested too."""
    names = set(all_settings(SIDECAR))
    documented = set(re.findall(r"`([A-Z_]+)`", (ROOT / "docs/MINIMAL.md").read_text())) & names
    in_manifest = set(re.findall(r"^ +- name: ([A-Z_]+)$", (ROOT / "k8s-deploy.yaml").read_text(), re.MULTILINE)) & names

    def is_refused(name):
        return f"{name} is set" in attempt(MINIMAL, "health", env={name: "1"}).stderr

    honoured = {name for name in names if not is_refused(name)}
    assert len(in_manifest) > 5
    assert in_manifest <= honoured
    assert honoured - in_manifest == documented - in_manifest, "all others are refused by name, unless the page lists them"

    defaults = written_defaults(SIDECAR)
    assert defaults.keys() - honoured, "some settings that it refuses have a default"
    assert attempt(MINIMAL, "--version", env=defaults).stderr == "", "no default is refused"
