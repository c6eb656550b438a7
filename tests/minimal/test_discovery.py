"""What the program makes of a nameserver's answers, and how often it is asked."""

import time
from pathlib import Path

import pytest
from harness.sidecar import new_ip
from harness.wait import until

from .nameserver import (
    NO_SUCH_NAME,
    SERVER_FAILURE,
    asked_over_tcp,
    failing_over_tcp,
    new_name,
    query_times,
    serve_zone,
    zone,
)
from .programs import (
    MINIMAL,
    MINIMAL_WITH_GLIBC,
    PEER_PORT,
    SIDECAR,
    connect,
    first_turn,
)

# The pods' DNS_CACHE_TIME, and the margin that they add.
DNS_LAG_SECS = 1 + 5


@pytest.fixture(autouse=True)
def nameserver(stage):
    serve_zone(stage)


def start_pod(stage, ip, name, ready_name):
    return stage.sidecar(ip, MY_POD_IP=ip, DNS_CACHE_TIME="1s", SERVICE_DNS_NAME=f"{name}.test.", READY_DNS_NAME=f"{ready_name}.test.")


def test_an_idle_pod_asks_rarely(stage):
    window_secs, max_per_minute = 40, 30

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
    assert 0 < per_minute <= max_per_minute


@pytest.mark.parametrize("binary", [MINIMAL, MINIMAL_WITH_GLIBC], ids=["musl", "glibc"])
def test_no_name_is_told_from_no_dns(stage, binary):
    """Each pod is listed beside one that does not run. Only the ready Service can say whether that one has the map."""
    stage.binary = binary

    def start(ready_entry):
        ip = new_ip()
        return start_pod(stage, ip, new_name([ip, new_ip()]), new_name(ready_entry))

    without_dns = start_pod(stage, new_ip(), new_name(SERVER_FAILURE), new_name(SERVER_FAILURE))
    without_ready_list = start(SERVER_FAILURE)

    # These start last, so the timeouts of the first two have passed when these are ready.
    without_service = start_pod(stage, new_ip(), new_name(NO_SUCH_NAME), new_name(NO_SUCH_NAME))
    timing_out = {"no ready name": start(NO_SUCH_NAME), "no ready address": start([]), "no name at all": without_service}
    for answer, pod in timing_out.items():
        until(f"with {answer}, a pod becomes ready", pod.is_ready, pod.log)

    statuses = [pod.status("GET", "/readyz") for pod in [without_dns, without_ready_list]]
    assert statuses == [503, 503], "while DNS fails, for one name or both, a pod stays unready"


def test_a_long_answer_is_not_an_empty_service(stage):
    """Both Services list more pods than fit into one packet. Only one of them runs."""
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
    assert pod.request("GET", "/map/first") == (200, b"v"), "a pod fetches a long answer over TCP, and then the map"

    # This pod starts last, so the other's timeout has passed when it is ready.
    start_pod(stage, new_ip(), new_name(NO_SUCH_NAME), new_name(NO_SUCH_NAME)).wait_until_ready()
    assert not without_tcp.is_ready(), f"if TCP fails, a pod stays unready\n{without_tcp.log()}"
    assert "the answer needs TCP" in without_tcp.log(), "it says why"


def check_no_peer_is_dropped(stage, list_pods, count):
    """The first answer lists a peer with a key. The later ones have `count` addresses, and lack that peer."""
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
    assert peer.status("GET", "/map/second") == 200, "the pod still calls the peer that the answer omits"


def test_a_full_answer_drops_no_peer(stage):
    """That many addresses fill 512 bytes."""
    check_no_peer_is_dropped(stage, zone.__setitem__, 28)


def test_the_longest_list_of_musl_drops_no_peer(stage):
    """Before 1.2.4, musl gets that many addresses only from the hosts file."""

    def list_in_hosts_file(name, ips):
        with Path("/etc/hosts").open("a") as hosts:
            hosts.writelines(f"{ip} {name}.test\n" for ip in ips)

    check_no_peer_is_dropped(stage, list_in_hosts_file, 48)


def test_a_draining_pod_finds_its_successor(stage):
    """The successor calls nobody, and DNS lists it only when the pod's next look-up is far off."""
    [successor] = stage.sidecars(1)

    ip = new_ip()
    name = new_name([ip])
    pod = start_pod(stage, ip, name, new_name(NO_SUCH_NAME))
    pod.wait_until_ready()
    pod.put("last", "words")
    until("a long pause of the look-ups", lambda: time.monotonic() > query_times[name][-1] + 2)

    zone[name] = [ip, successor.ip]
    pod.stop()
    assert successor.status("GET", "/map/last") == 200, "a draining pod looks its peers up again"


def test_the_last_copy_waits_for_a_late_replacement(stage):
    old_ip, new_pod_ip = new_ip(), new_ip()
    names = [new_name([old_ip]), new_name(NO_SUCH_NAME)]
    old = start_pod(stage, old_ip, *names)
    old.wait_until_ready()
    old.put("last", "words")

    old.process.terminate()
    hand_over_ends = time.monotonic() + 5
    until("a look-up well after the hand-over", lambda: query_times[names[0]][-1] > hand_over_ends + 2)

    answer = connect(stage, old, first_turn(), PEER_PORT).recv(4096)
    assert b"lastwords" in answer, "the wait is not taken for a freeze, after which calls are refused"

    zone[names[0]] = [old_ip, new_pod_ip]
    replacement = start_pod(stage, new_pod_ip, *names)
    replacement.wait_until_ready()
    assert replacement.get("/map/last") == b"words", "a late replacement gets the map"
    assert old.process.wait() == 0, "the old pod exits in order"


@pytest.mark.parametrize(("caller", "responder"), [(MINIMAL, SIDECAR), (SIDECAR, MINIMAL)], ids=["minimal-calls", "sidecar-calls"])
def test_namespaces_never_merge(stage, caller, responder):
    stage.binary = responder
    ip = new_ip()
    name = new_name([ip])
    prod = stage.sidecar(ip, SERVICE_DNS_NAME=f"{name}.prod.svc.test.", READY_TIMEOUT="0s")
    prod.put("flag", "prod")

    stage.binary = caller
    dev = stage.sidecar(new_ip(), SERVICE_DNS_NAME=f"{name}.dev.svc.test.", READY_TIMEOUT="3s")
    dev.put("flag", "dev")
    dev.wait_until_ready()
    assert [prod.get("/map/flag"), dev.get("/map/flag")] == [b"prod", b"dev"], "each namespace keeps its value"

    visitor = stage.sidecar(new_ip(), SERVICE_DNS_NAME=f"{name}.prod.svc.test.", MY_POD_NAMESPACE="dev", READY_TIMEOUT="1m")
    visitor.wait_until_ready()
    assert visitor.get("/map/flag") == b"prod", "a caller that names the group's Service is served"
