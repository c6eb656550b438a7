"""Large maps, and peers that are slow or hang."""

import contextlib
import socket
import threading
import time

from harness.report import check, eventually, same
from harness.sidecar import frozen, new_ip
from harness.stage import Stage
from harness.wait import until
from programs import (
    LARGE,
    MINIMAL,
    PEER_PORT,
    SIDECAR,
    connect,
    first_turn,
    lone_node,
    mostly_waits,
)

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


def test_a_new_node_fetches_the_map_once():
    with lone_node() as (stage, first):
        fill(first)
        peers = [stage.sidecar(new_ip(), SERVICE_DNS_NAME=first.ip, SYNC_INTERVAL="1h") for _ in range(PEERS)]
        until("the peers have the map", lambda: all(map(has_map, peers)))

        newcomer = stage.sidecar(new_ip(), SERVICE_DNS_NAME=",".join(peer.ip for peer in peers))
        newcomer.wait_until_ready()
        peak_kib = newcomer.process_status("VmHWM")
        check(has_map(newcomer) and peak_kib <= MAX_PEAK_KIB, f"beside {PEERS} peers, a new node gets the map in {peak_kib} KiB")


def test_many_new_nodes_ask_at_once():
    """These callers ask for everything, and then read next to nothing. So each would keep a copy of a value waiting."""
    with Stage(MINIMAL) as stage:
        node, _ = stage.sidecars(2)
        fill(node)

        callers = [connect(stage, node, first_turn(), PEER_PORT) for _ in range(PEERS)]
        replies = set()
        for caller in callers:
            with caller.makefile("rb") as lines:
                replies.add(next(line.split()[0] for line in lines if line.startswith((b"put ", b"withheld"))))
        same("some callers are sent a value, and the others are told to ask again", replies, {b"put", b"withheld"})

        peak_kib = node.process_status("VmHWM")
        check(peak_kib <= MAX_PEAK_KIB, f"sending the map to {PEERS} slow callers takes {peak_kib} KiB")


def test_a_drain_beside_hanging_peers():
    with Stage(MINIMAL) as stage:
        leaving, staying, *others = stage.sidecars(6, SYNC_INTERVAL="1h")

        with contextlib.ExitStack() as freezes:
            for other in others:
                freezes.enter_context(frozen(other.process))

            leaving.put("last", "words")
            same("beside four hanging peers, a node exits with 0", leaving.stop()[0], 0)
            same("the remaining peer has its last write", staying.get("/map/last"), b"words")


def test_a_drain_beside_fifty_hanging_peers():
    with Stage(MINIMAL) as stage:
        [staying] = stage.sidecars(1)
        leaving = start_without_rounds(stage, [*hanging_peers(stage, 50), staying.ip])
        until("the calls to all 50 fail", lambda: leaving.log().count("call to") == 50, leaving.log)

        fill(leaving)
        same("beside 50 hanging peers, a node exits with 0", leaving.stop()[0], 0)
        check(has_map(staying), "the remaining peer has its large values")


def test_a_drain_beside_slow_peers():
    """The healthy peer wakes up only when the slow ones have begun their transfers, in both directions."""
    with Stage(MINIMAL) as stage:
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
        check(acknowledged, f"beside three slow peers, the healthy one gets the large values, and {len(acknowledged)} later writes")
        check(leaving.process.poll() is None and not any(map(has_map, slow)), "while the slow transfers go on")


def test_a_drain_fetches_large_values_once():
    with Stage(MINIMAL) as stage:
        [first] = stage.sidecars(1)
        peers = [stage.sidecar(new_ip(), SERVICE_DNS_NAME=first.ip) for _ in range(PEERS)]
        until("the peers are ready", lambda: all(peer.is_ready() for peer in peers))
        leaving = start_without_rounds(stage, [peer.ip for peer in peers])

        fill(first)
        until("the peers have the map", lambda: all(map(has_map, peers)))
        check(not has_map(leaving), "a node lacks values that all its peers have")

        leaving.put("last", "words")
        peak_kib = peak_kib_of_drain(leaving)
        check(peak_kib <= MAX_PEAK_KIB, f"its drain beside {PEERS} peers takes {peak_kib} KiB")
        eventually("and hands its write over", lambda: first.status("GET", "/map/last") == 200)


def test_many_nodes_drain_into_one():
    with Stage(MINIMAL) as stage:
        [staying] = stage.sidecars(1)
        leaving = [start_without_rounds(stage, [staying.ip]) for _ in range(PEERS)]
        for number, node in enumerate(leaving):
            fill(node)
            node.put(f"from-{number}", "v")

        for node in leaving:
            node.process.terminate()
        until("the drains end", lambda: all(node.process.poll() == 0 for node in leaving))

        has_all = has_map(staying) and all(staying.status("GET", f"/map/from-{number}") == 200 for number in range(PEERS))
        peak_kib = staying.process_status("VmHWM")
        check(has_all and peak_kib <= MAX_PEAK_KIB, f"the last of {PEERS + 1} nodes takes all writes, in {peak_kib} KiB")


@mostly_waits
def test_no_round_is_lost_to_dead_addresses():
    """Two nodes call a sidecar each. One of them also knows addresses that hang, and addresses at which nothing listens."""
    rounds = 10
    with Stage(SIDECAR) as stage:
        called_by_steady, called_beside_dead = lone_nodes(stage, 2)
        dead = [*hanging_peers(stage, 10), *(new_ip() for _ in range(10))]

        stage.binary = MINIMAL
        stage.sidecar(new_ip(), SERVICE_DNS_NAME=called_by_steady.ip, SYNC_INTERVAL="1s")
        node = stage.sidecar(new_ip(), SERVICE_DNS_NAME=",".join([called_beside_dead.ip, *dead]), SYNC_INTERVAL="1s")
        until("the dead addresses fail", lambda: node.log().count("call to") == len(dead), node.log)

        goal, before = called_by_steady.stat("nInSyncs") + rounds, called_beside_dead.stat("nInSyncs")
        until(f"{rounds} rounds", lambda: called_by_steady.stat("nInSyncs") >= goal)
        calls = called_beside_dead.stat("nInSyncs") - before
        check(calls >= rounds / 2, f"beside {len(dead)} dead addresses, a node calls its peer in {calls} of {rounds} rounds")


@mostly_waits
def test_a_round_ends_when_a_distant_peer_has_answered():
    """Each peer answers only after the round has turned to a substitute. A second node, which calls a near peer, counts the rounds."""
    rounds = 5
    with Stage(SIDECAR) as stage:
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
        check(0 < calls < len(links), f"among {len(links)} distant peers, {rounds} rounds make {calls} calls")


def test_a_job_is_a_guest():
    for job_name, status in [("migrate", 504), ("", 201)]:
        with Stage(SIDECAR) as stage:
            ips = [new_ip(), new_ip()]
            pod = stage.sidecar(ips[0], SERVICE_DNS_NAME=",".join(ips))
            stage.binary = MINIMAL
            job = stage.sidecar(ips[1], SERVICE_DNS_NAME=",".join(ips), MY_JOB_NAME=job_name)
            job.wait_until_ready()

            same(f"with MY_JOB_NAME={job_name}, a write that needs it as a replica", pod.status("PUT", "/map/key?replicas=1"), status)
            job.put("last", "words")
            job.stop()
            same("it hands its own write over", pod.get("/map/last"), b"words")


@mostly_waits
def test_an_idle_node_calls_less_often():
    """Two nodes call a sidecar each. Only the one that has been given SYNC_INTERVAL keeps its pace."""
    with Stage(SIDECAR) as stage:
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
        check(0 < calls <= 14, f"an idle node calls in {calls} of 24 rounds")

        idle.put("a", "news")
        eventually("its write still spreads", lambda: called_by_idle.status("GET", "/map/a") == 200)
