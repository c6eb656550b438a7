"""Large maps, and peers that are slow or hang."""

import contextlib
import socket
import threading
import time

import pytest
from harness.sidecar import frozen, new_ip
from harness.wait import until

from .programs import LARGE, MINIMAL, PEER_PORT, SIDECAR, busy, connect, first_turn

KEYS = "abc"
PEERS = 16

# The program, the map, and three further copies of a value. One for each peer would be far more.
MAX_PEAK_KIB = 10 * 1024


def fill(node):
    for key in KEYS:
        node.put(key, LARGE)


def has_map(node):
    return all(node.status("HEAD", f"/map/{key}") == 200 for key in KEYS)


def hanging_peers(stage, count):
    """Returns the addresses of ports that take connections and never answer, like those of frozen processes."""
    ips = [new_ip() for _ in range(count)]
    for ip in ips:
        stage.enter_context(socket.create_server((ip, PEER_PORT), backlog=1000))
    return ips


class SlowLink:
    """Another address of a node, through which a value of 1 MiB takes a minute. A call may also take a while to get through."""

    def __init__(self, stage, node, delay_secs=0):
        self.ip = new_ip()
        self.delay_secs = delay_secs
        self.calls = 0
        self.sent_bytes = 0
        self.listener = stage.enter_context(socket.create_server((self.ip, PEER_PORT)))
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        stage.callback(self.listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self.accept, args=[node], daemon=True).start()

    def accept(self, node):
        with contextlib.suppress(OSError):
            while True:
                ends = [self.listener.accept()[0], socket.create_connection((node.ip, PEER_PORT))]
                self.calls += 1
                time.sleep(self.delay_secs)
                for direction in [ends, ends[::-1]]:
                    threading.Thread(target=self.carry, args=direction, daemon=True).start()

    def carry(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(2048):
                target.sendall(data)
                self.sent_bytes += len(data)
                time.sleep(len(data) / 16_000)
            target.shutdown(socket.SHUT_WR)


def start_without_rounds(stage, peer_ips):
    """After its first round, this node calls again only when it drains."""
    node = stage.sidecar(new_ip(), SERVICE_DNS_NAME=",".join(peer_ips), SYNC_INTERVAL="1h")
    node.wait_until_ready()
    until("the node has the map", lambda: node.status("GET", "/map/absent") == 404, node.log)
    return node


def lone_nodes(stage, count):
    return [stage.sidecars(1)[0] for _ in range(count)]


def peak_kib_of_drain(node):
    peak_kib = node.process_status("VmHWM")
    node.process.terminate()

    # A process that has exited has no such figure.
    with contextlib.suppress(StopIteration, ProcessLookupError):
        while True:
            peak_kib = node.process_status("VmHWM")
            time.sleep(0.005)
    return peak_kib


@busy
def test_a_new_node_fetches_the_map_once(stage):
    [first] = stage.sidecars(1)
    fill(first)
    peers = [stage.sidecar(new_ip(), SERVICE_DNS_NAME=first.ip, SYNC_INTERVAL="1h") for _ in range(PEERS)]
    until("the peers have the map", lambda: all(map(has_map, peers)))

    newcomer = stage.sidecar(new_ip(), SERVICE_DNS_NAME=",".join(peer.ip for peer in peers))
    newcomer.wait_until_ready()
    assert newcomer.process_status("VmHWM") <= MAX_PEAK_KIB
    assert has_map(newcomer)


@busy
def test_many_new_nodes_ask_at_once(stage):
    """These callers ask for everything, and then read next to nothing. So each would keep a copy of a value waiting."""
    node, _ = stage.sidecars(2)
    fill(node)

    callers = [connect(stage, node, first_turn(), PEER_PORT) for _ in range(PEERS)]
    replies = set()
    for caller in callers:
        with caller.makefile("rb") as lines:
            replies.add(next(line.split()[0] for line in lines if line.startswith((b"put ", b"withheld"))))
    assert replies == {b"put", b"withheld"}, "some callers are sent a value, and the others are told to ask again"
    assert node.process_status("VmHWM") <= MAX_PEAK_KIB


@busy
def test_a_drain_beside_hanging_peers(stage):
    leaving, staying, *others = stage.sidecars(6, SYNC_INTERVAL="1h")

    with contextlib.ExitStack() as freezes:
        for other in others:
            freezes.enter_context(frozen(other.process))

        leaving.put("last", "words")
        assert leaving.stop()[0] == 0, "beside four hanging peers, a node exits with 0"
        assert staying.get("/map/last") == b"words", "the remaining peer has its last write"


@busy
def test_a_drain_beside_fifty_hanging_peers(stage):
    [staying] = stage.sidecars(1)
    leaving = start_without_rounds(stage, [*hanging_peers(stage, 50), staying.ip])
    until("the calls to all 50 fail", lambda: leaving.log().count("call to") == 50, leaving.log)

    fill(leaving)
    assert leaving.stop()[0] == 0, "beside 50 hanging peers, a node exits with 0"
    assert has_map(staying), "the remaining peer has its large values"


@busy
def test_a_drain_beside_slow_peers(stage):
    """The healthy peer wakes up only when the slow ones have begun their transfers, in both directions."""
    healthy, *slow = lone_nodes(stage, 4)
    links = [SlowLink(stage, node) for node in slow]
    leaving = start_without_rounds(stage, [healthy.ip, *(link.ip for link in links)])

    for node in [healthy, slow[0]]:
        node.put("theirs", LARGE)
    fill(leaving)

    with frozen(healthy.process):
        before = [link.sent_bytes for link in links]
        leaving.process.terminate()
        until("the slow transfers", lambda: all(link.sent_bytes > it + 8000 for link, it in zip(links, before, strict=True)))

    acknowledged = []
    while leaving.status("PUT", path := f"/map/small-{len(acknowledged)}") == 201:
        acknowledged.append(path)
        time.sleep(0.05)

    until("the healthy peer has the writes", lambda: has_map(healthy) and all(healthy.status("GET", it) == 200 for it in acknowledged))
    assert acknowledged, "the draining node has taken writes"
    assert leaving.process.poll() is None, "the slow transfers go on"
    assert not any(map(has_map, slow))


@busy
def test_a_drain_fetches_large_values_once(stage):
    [first] = stage.sidecars(1)
    peers = [stage.sidecar(new_ip(), SERVICE_DNS_NAME=first.ip) for _ in range(PEERS)]
    until("the peers are ready", lambda: all(peer.is_ready() for peer in peers))
    leaving = start_without_rounds(stage, [peer.ip for peer in peers])

    fill(first)
    until("the peers have the map", lambda: all(map(has_map, peers)))
    assert not has_map(leaving), "a node lacks values that all its peers have"

    leaving.put("last", "words")
    assert peak_kib_of_drain(leaving) <= MAX_PEAK_KIB
    until("it has handed its write over", lambda: first.status("GET", "/map/last") == 200)


@busy
def test_many_nodes_drain_into_one(stage):
    [staying] = stage.sidecars(1)
    leaving = [start_without_rounds(stage, [staying.ip]) for _ in range(PEERS)]
    for number, node in enumerate(leaving):
        fill(node)
        node.put(f"from-{number}", "v")

    for node in leaving:
        node.process.terminate()
    until("the drains end", lambda: all(node.process.poll() == 0 for node in leaving))

    assert has_map(staying)
    assert all(staying.status("GET", f"/map/from-{number}") == 200 for number in range(PEERS))
    assert staying.process_status("VmHWM") <= MAX_PEAK_KIB


def test_an_idle_node_calls_less_often(stage):
    """Two nodes call a sidecar each. Only the one that has been given SYNC_INTERVAL keeps its pace."""
    stage.binary = SIDECAR
    called_by_steady, called_by_idle = lone_nodes(stage, 2)

    stage.binary = MINIMAL
    stage.sidecar(new_ip(), SERVICE_DNS_NAME=called_by_steady.ip, SYNC_INTERVAL="1s")
    idle = stage.sidecar(new_ip(), SERVICE_DNS_NAME=called_by_idle.ip)

    def calls_during(rounds):
        goal = called_by_steady.stat("nInSyncs") + rounds
        before = called_by_idle.stat("nInSyncs")
        until(f"{rounds} rounds", lambda: called_by_steady.stat("nInSyncs") >= goal)
        return called_by_idle.stat("nInSyncs") - before

    calls_during(15)
    calls = calls_during(24)
    assert 0 < calls <= 14

    idle.put("a", "news")
    until("its write still spreads", lambda: called_by_idle.status("GET", "/map/a") == 200)


def test_no_round_is_lost_to_dead_addresses(stage):
    """Two nodes call a sidecar each. One of them also knows addresses that hang, and addresses at which nothing listens."""
    rounds = 10
    stage.binary = SIDECAR
    called_by_steady, called_beside_dead = lone_nodes(stage, 2)
    dead = [*hanging_peers(stage, 10), *(new_ip() for _ in range(10))]

    stage.binary = MINIMAL
    stage.sidecar(new_ip(), SERVICE_DNS_NAME=called_by_steady.ip, SYNC_INTERVAL="1s")
    node = stage.sidecar(new_ip(), SERVICE_DNS_NAME=",".join([called_beside_dead.ip, *dead]), SYNC_INTERVAL="1s")
    until("the dead addresses fail", lambda: node.log().count("call to") == len(dead), node.log)

    goal, before = called_by_steady.stat("nInSyncs") + rounds, called_beside_dead.stat("nInSyncs")
    until(f"{rounds} rounds", lambda: called_by_steady.stat("nInSyncs") >= goal)
    calls = called_beside_dead.stat("nInSyncs") - before
    assert calls >= rounds / 2


def test_a_round_ends_when_a_distant_peer_has_answered(stage):
    """Each peer answers only after the round has turned to a substitute. A second node, which calls a near peer, counts the rounds."""
    rounds = 5
    stage.binary = SIDECAR
    called_by_steady, distant = lone_nodes(stage, 2)
    links = [SlowLink(stage, distant, delay_secs=0.15) for _ in range(30)]

    stage.binary = MINIMAL
    stage.sidecar(new_ip(), SERVICE_DNS_NAME=called_by_steady.ip, SYNC_INTERVAL="2s")
    stage.sidecar(new_ip(), SERVICE_DNS_NAME=",".join(it.ip for it in links), SYNC_INTERVAL="2s")

    def calls_during(count):
        goal, before = called_by_steady.stat("nInSyncs") + count, sum(it.calls for it in links)
        until(f"{count} rounds", lambda: called_by_steady.stat("nInSyncs") >= goal)
        return sum(it.calls for it in links) - before

    # A new node calls all its peers.
    calls_during(4)
    calls = calls_during(rounds)
    assert 0 < calls < len(links)


@busy
@pytest.mark.parametrize(("job_name", "status"), [("migrate", 504), ("", 201)])
def test_a_job_is_a_guest(stage, job_name, status):
    stage.binary = SIDECAR
    ips = [new_ip(), new_ip()]
    pod = stage.sidecar(ips[0], SERVICE_DNS_NAME=",".join(ips))

    stage.binary = MINIMAL
    job = stage.sidecar(ips[1], SERVICE_DNS_NAME=",".join(ips), MY_JOB_NAME=job_name)
    job.wait_until_ready()

    assert pod.status("PUT", "/map/key?replicas=1") == status, "only a member counts as a replica"
    job.put("last", "words")
    job.stop()
    assert pod.get("/map/last") == b"words", "it hands its own write over"
