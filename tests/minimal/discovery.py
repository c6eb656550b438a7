"""What the program makes of a nameserver's answers, and how often it is asked."""

import collections
import contextlib
import itertools
import socket
import socketserver
import threading
import time
from pathlib import Path

from harness.commands import run
from harness.report import check, eventually, same
from harness.sidecar import new_ip
from harness.stage import Stage
from harness.wait import until
from programs import (
    MINIMAL,
    MINIMAL_WITH_GLIBC,
    PEER_PORT,
    SIDECAR,
    connect,
    first_turn,
)

NO_ERROR, SERVER_FAILURE, NO_SUCH_NAME = 0, 2, 3
TYPE_A = 1
TRUNCATED = 2

# The pods' DNS_CACHE_TIME, and the margin that they add.
DNS_LAG_SECS = 1 + 5

# A record of this type that points to the question's name, up to its address.
RECORD_HEAD = bytes.fromhex("c00c000100010000001e0004")

# By a name's first label: its addresses, or the code of an error. Any other name does not exist.
zone = {}
query_times = collections.defaultdict(list)
asked_over_tcp, failing_over_tcp = set(), set()
numbers = itertools.count()


def reply(query, max_bytes):
    """Like dnsmasq, this marks a reply that does not fit as truncated, and leaves out all its addresses."""
    label = label_in(query)
    question = query[12 : query.index(0, 12) + 5]
    query_times[label].append(time.monotonic())

    entry = zone.get(label, NO_SUCH_NAME)
    code, ips = (entry, []) if isinstance(entry, int) else (NO_ERROR, entry)
    records = [RECORD_HEAD + socket.inet_aton(ip) for ip in ips if question[-3] == TYPE_A]

    flags = 0x81
    if 12 + len(question) + 16 * len(records) > max_bytes:
        flags, records = flags | TRUNCATED, []
    return query[:2] + bytes([flags, 0x80 | code, 0, 1, 0, len(records), 0, 0, 0, 0]) + question + b"".join(records)


def label_in(query):
    return query[13 : 13 + query[12]].decode()


class UdpQuery(socketserver.BaseRequestHandler):
    def handle(self):
        query, server = self.request
        server.sendto(reply(query, 512), self.client_address)


class TcpQuery(socketserver.StreamRequestHandler):
    def handle(self):
        query = self.rfile.read(int.from_bytes(self.rfile.read(2), "big"))
        asked_over_tcp.add(label_in(query))
        if label_in(query) not in failing_over_tcp:
            answer = reply(query, 65_535)
            self.wfile.write(len(answer).to_bytes(2, "big") + answer)


@contextlib.contextmanager
def nameserver():
    """For this mount namespace, which also gets a hosts file of its own."""
    with Stage() as stage:
        run("mount", "--bind", stage.file("resolv.conf", "nameserver 127.0.0.53\n"), "/etc/resolv.conf")
        run("mount", "--bind", stage.file("hosts", "127.0.0.1 localhost\n"), "/etc/hosts")

        for kind, handler in [(socketserver.UDPServer, UdpQuery), (socketserver.ThreadingTCPServer, TcpQuery)]:
            server = stage.enter_context(kind(("127.0.0.53", 53), handler))
            threading.Thread(target=server.serve_forever).start()
            stage.callback(server.shutdown)
        yield


def new_name(entry):
    label = f"name-{next(numbers)}"
    zone[label] = entry
    return label


def start_pod(stage, ip, name, ready_name):
    return stage.sidecar(ip, MY_POD_IP=ip, DNS_CACHE_TIME="1s", SERVICE_DNS_NAME=f"{name}.test.", READY_DNS_NAME=f"{ready_name}.test.")


def tell_no_name_from_no_dns(library, binary):
    """Each pod is listed beside one that does not run. Only the ready Service can say whether that one has the map."""
    with Stage(binary) as stage:

        def start(ready_entry):
            ip = new_ip()
            return start_pod(stage, ip, new_name([ip, new_ip()]), new_name(ready_entry))

        without_dns = start_pod(stage, new_ip(), new_name(SERVER_FAILURE), new_name(SERVER_FAILURE))
        without_ready_list = start(SERVER_FAILURE)

        # These start last, so the timeouts of the first two have passed when these are ready.
        without_service = start_pod(stage, new_ip(), new_name(NO_SUCH_NAME), new_name(NO_SUCH_NAME))
        timing_out = {"no ready name": start(NO_SUCH_NAME), "no ready address": start([]), "no name at all": without_service}
        for answer, pod in timing_out.items():
            eventually(f"{library}: with {answer}, a pod becomes ready", pod.is_ready, pod.log)

        statuses = [pod.status("GET", "/readyz") for pod in [without_dns, without_ready_list]]
        same(f"{library}: while DNS fails, for one name or both, it does not", statuses, [503, 503])


def test_musl_tells_no_name_from_no_dns():
    tell_no_name_from_no_dns("musl", MINIMAL)


def test_glibc_tells_no_name_from_no_dns():
    tell_no_name_from_no_dns("glibc", MINIMAL_WITH_GLIBC)


def test_a_long_answer_is_not_an_empty_service():
    """Both Services list more pods than fit into one packet. Only one of them runs."""
    with Stage(MINIMAL) as stage:
        [peer] = stage.sidecars(1)
        peer.put("first", "v")

        def start(is_tcp_failing):
            ip = new_ip()
            others = [*(new_ip() for _ in range(60)), peer.ip]
            names = [new_name([ip, *others]), new_name(others)]
            failing_over_tcp.update(names if is_tcp_failing else [])

            pod = start_pod(stage, ip, *names)
            until("queries over TCP", lambda: asked_over_tcp.issuperset(names), pod.log)
            return pod

        pod, without_tcp = start(is_tcp_failing=False), start(is_tcp_failing=True)
        pod.wait_until_ready()
        same("a pod fetches a long answer over TCP, and then the map", pod.request("GET", "/map/first"), (200, b"v"))

        # This pod starts last, so the other's timeout has passed when it is ready.
        start_pod(stage, new_ip(), new_name(NO_SUCH_NAME), new_name(NO_SUCH_NAME)).wait_until_ready()
        check(not without_tcp.is_ready(), "if TCP fails, a pod stays unready", without_tcp.log())
        check("the answer needs TCP" in without_tcp.log(), "and says why", without_tcp.log())


def check_no_peer_is_dropped(what, list_pods, count):
    """The first answer lists a peer with a key. The later ones have `count` addresses, and lack that peer."""
    with Stage(MINIMAL) as stage:
        [peer] = stage.sidecars(1)
        peer.put("first", "v")

        ip = new_ip()
        name, ready_name = new_name([ip, peer.ip]), new_name(NO_SUCH_NAME)
        pod = stage.sidecar(ip, MY_POD_IP=ip, DNS_CACHE_TIME="1s", SERVICE_DNS_NAME=f"{name}.test", READY_DNS_NAME=f"{ready_name}.test.")
        pod.wait_until_ready()

        # For as long as DNS may lag, a pod keeps a new peer in any case.
        ready_at = time.monotonic()
        until("a look-up after that time", lambda: query_times[name][-1] > ready_at + DNS_LAG_SECS)

        others = [new_ip() for _ in range(count - 1)]
        list_pods(name, [ip, *others])
        until("the pod calls an address of the new answer", lambda: any(f"call to {it}:" in pod.log() for it in others), pod.log)

        # The peer calls nobody, and the drain calls every member.
        pod.put("second", "v")
        pod.stop()
        same(f"a pod still calls a peer that {what} omits", peer.status("GET", "/map/second"), 200)


def test_a_full_answer_drops_no_peer():
    check_no_peer_is_dropped("an answer of 512 bytes", zone.__setitem__, 28)


def test_the_longest_list_of_musl_drops_no_peer():
    """Before 1.2.4, musl gets that many addresses only from the hosts file."""

    def list_in_hosts_file(name, ips):
        with Path("/etc/hosts").open("a") as hosts:
            hosts.writelines(f"{ip} {name}.test\n" for ip in ips)

    check_no_peer_is_dropped("a list of 48 addresses", list_in_hosts_file, 48)


def test_a_draining_pod_finds_its_successor():
    """The successor calls nobody, and DNS lists it only when the pod's next look-up is far off."""
    with Stage(MINIMAL) as stage:
        [successor] = stage.sidecars(1)

        ip = new_ip()
        name = new_name([ip])
        pod = start_pod(stage, ip, name, new_name(NO_SUCH_NAME))
        pod.wait_until_ready()
        pod.put("last", "words")
        until("a long pause of the look-ups", lambda: time.monotonic() > query_times[name][-1] + 2)

        zone[name] = [ip, successor.ip]
        pod.stop()
        same("a draining pod looks its peers up again", successor.status("GET", "/map/last"), 200)


def test_the_last_copy_waits_for_a_late_replacement():
    with Stage(MINIMAL) as stage:
        old_ip, new_pod_ip = new_ip(), new_ip()
        names = [new_name([old_ip]), new_name(NO_SUCH_NAME)]
        old = start_pod(stage, old_ip, *names)
        old.wait_until_ready()
        old.put("last", "words")

        old.process.terminate()
        hand_over_ends = time.monotonic() + 5
        until("a look-up well after the hand-over", lambda: query_times[names[0]][-1] > hand_over_ends + 2)

        answer = connect(stage, old, first_turn(), PEER_PORT).recv(4096)
        check(b"lastwords" in answer, "the wait is not taken for a freeze, after which calls are refused", answer)

        zone[names[0]] = [old_ip, new_pod_ip]
        replacement = start_pod(stage, new_pod_ip, *names)
        replacement.wait_until_ready()
        same("a late replacement gets the map", replacement.get("/map/last"), b"words")
        same("the old pod exits in order", old.process.wait(), 0)


def test_namespaces_never_merge():
    for caller_binary, responder_binary in [(MINIMAL, SIDECAR), (SIDECAR, MINIMAL)]:
        with Stage(responder_binary) as stage:
            ip = new_ip()
            name = new_name([ip])
            prod = stage.sidecar(ip, SERVICE_DNS_NAME=f"{name}.prod.svc.test.", READY_TIMEOUT="0s")
            prod.put("flag", "prod")

            stage.binary = caller_binary
            dev = stage.sidecar(new_ip(), SERVICE_DNS_NAME=f"{name}.dev.svc.test.", READY_TIMEOUT="3s")
            dev.put("flag", "dev")
            dev.wait_until_ready()
            same("each namespace keeps its value", [prod.get("/map/flag"), dev.get("/map/flag")], [b"prod", b"dev"])

            visitor = stage.sidecar(new_ip(), SERVICE_DNS_NAME=f"{name}.prod.svc.test.", MY_POD_NAMESPACE="dev", READY_TIMEOUT="1m")
            visitor.wait_until_ready()
            same("a caller that names the group's Service is served", visitor.get("/map/flag"), b"prod")


def test_an_idle_pod_asks_rarely():
    window_secs, max_per_minute = 40, 30

    with Stage(MINIMAL) as stage:
        ips = [new_ip(), new_ip()]
        names = [new_name(ips), new_name(ips)]
        start_pod(stage, ips[0], new_name(ips), new_name(ips))
        start_pod(stage, ips[1], *names).wait_until_ready()

        def times():
            return [it for name in names for it in query_times[name]]

        until("the first pause of the look-ups", lambda: time.monotonic() > max(times()) + 5)
        began = time.monotonic()
        until("a query after the window", lambda: max(times()) > began + window_secs)

        per_minute = sum(began < it <= began + window_secs for it in times()) * 60 / window_secs
        check(0 < per_minute <= max_per_minute, f"an idle pod makes {per_minute:.0f} queries a minute")
