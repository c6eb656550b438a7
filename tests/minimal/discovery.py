"""What the C library's resolver makes of a nameserver's answers, and how often it is asked."""

import collections
import contextlib
import itertools
import socket
import socketserver
import threading
import time

from harness.commands import run
from harness.report import check, eventually, same
from harness.sidecar import new_ip
from harness.stage import Stage
from harness.wait import until
from programs import MINIMAL, MINIMAL_WITH_GLIBC, SIDECAR

NO_ERROR, SERVER_FAILURE, NO_SUCH_NAME = 0, 2, 3
TYPE_A = 1

# The pods' DNS_CACHE_TIME, and the margin that they add.
DNS_LAG_SECS = 1 + 5

# A record of this type that points to the question's name, up to its address.
RECORD_HEAD = bytes.fromhex("c00c000100010000001e0004")

# By a name's first label: its addresses, or the code of an error. Any other name does not exist.
zone = {}
query_times = collections.defaultdict(list)
numbers = itertools.count()


class Query(socketserver.BaseRequestHandler):
    def handle(self):
        query, server = self.request
        label = query[13 : 13 + query[12]].decode()
        question = query[12 : query.index(0, 12) + 5]
        query_times[label].append(time.monotonic())

        entry = zone.get(label, NO_SUCH_NAME)
        code, ips = (entry, []) if isinstance(entry, int) else (NO_ERROR, entry)
        records = [RECORD_HEAD + socket.inet_aton(ip) for ip in ips if question[-3] == TYPE_A]

        head = query[:2] + bytes([0x81, 0x80 | code, 0, 1, 0, len(records), 0, 0, 0, 0])
        server.sendto(head + question + b"".join(records), self.client_address)


@contextlib.contextmanager
def nameserver():
    """For this mount namespace."""
    with Stage() as stage, socketserver.UDPServer(("127.0.0.53", 53), Query) as server:
        run("mount", "--bind", stage.file("resolv.conf", "nameserver 127.0.0.53\n"), "/etc/resolv.conf")
        threading.Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()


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


def test_a_full_answer_drops_no_peer():
    """The first answer lists a peer with a key. The later ones are as long as 512 bytes allow, and lack that peer."""
    with Stage(MINIMAL) as stage:
        [peer] = stage.sidecars(1)
        peer.put("first", "v")

        ip = new_ip()
        name = new_name([ip, peer.ip])
        pod = start_pod(stage, ip, name, new_name(NO_SUCH_NAME))
        pod.wait_until_ready()

        # For as long as DNS may lag, a pod keeps a new peer in any case.
        ready_at = time.monotonic()
        until("a look-up after that time", lambda: query_times[name][-1] > ready_at + DNS_LAG_SECS)

        zone[name] = [ip] + [new_ip() for _ in range(27)]
        until("the pod calls an address of the new answer", lambda: any(f"call to {it}:" in pod.log() for it in zone[name]), pod.log)

        # The peer calls nobody, and the drain calls every member.
        pod.put("second", "v")
        pod.stop()
        same("a pod still calls a peer that a full answer omits", peer.status("GET", "/map/second"), 200)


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
