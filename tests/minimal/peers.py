"""Large maps, and peers that hang or refuse."""

import contextlib
import time

from harness.commands import run
from harness.report import check, eventually, same
from harness.sidecar import frozen, new_ip
from harness.stage import Stage
from harness.wait import until
from programs import LARGE, MINIMAL, SIDECAR, connect, lone_node

KEYS = "abc"
PEERS = 16

# The program, the map, and three further copies of a value. One for each peer would be far more.
MAX_PEAK_KIB = 10 * 1024


def fill(node):
    for key in KEYS:
        node.put(key, LARGE)


def has_map(node):
    return all(node.status("HEAD", f"/map/{key}") == 200 for key in KEYS)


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

        first_turn = b"hello 2 default a11ce001 %012x 0 0000000000000000\nlist -\n\n" % (time.time_ns() // 1_000_000)
        callers = [connect(stage, node, first_turn, 46747) for _ in range(PEERS)]
        for caller in callers:
            with caller.makefile("rb") as lines:
                assert any(line.startswith(b"put ") for line in lines), "a caller is sent no entry"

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


def test_an_idle_node_calls_less_often():
    """Two nodes call a sidecar each. Only the one that has been given SYNC_INTERVAL keeps its pace."""
    with Stage(SIDECAR) as stage:
        called_by_steady, called_by_idle = (stage.sidecars(1)[0] for _ in range(2))

        stage.binary = MINIMAL
        stage.sidecar(new_ip(), SERVICE_DNS_NAME=called_by_steady.ip, SYNC_INTERVAL="1s")
        idle = stage.sidecar(new_ip(), SERVICE_DNS_NAME=called_by_idle.ip)

        def calls_during(rounds):
            """A call has two exchanges."""
            goal = called_by_steady.stat("nInSyncs") + 2 * rounds
            before = called_by_idle.stat("nInSyncs")
            until(f"{rounds} rounds", lambda: called_by_steady.stat("nInSyncs") >= goal)
            return (called_by_idle.stat("nInSyncs") - before) / 2

        calls_during(15)
        calls = calls_during(24)
        check(0 < calls <= 14, f"an idle node calls in {calls:.0f} of 24 rounds")

        idle.put("a", "news")
        eventually("its write still spreads", lambda: called_by_idle.status("GET", "/map/a") == 200)


def test_a_node_stays_unready_beside_sidecars_with_a_key():
    with Stage(SIDECAR) as stage:
        [sidecar] = stage.sidecars(1, GOSSIP_KEY_FILE=stage.file("keys", run(SIDECAR, "keygen")))

        stage.binary = MINIMAL
        node = stage.sidecar(new_ip(), SERVICE_DNS_NAME=sidecar.ip)
        eventually("a refused node says why it is not ready", lambda: b"refuse each other" in node.request("GET", "/readyz").body, node.log)

        # This node starts later, and finds nobody. Its timeout shows that the first node's has passed.
        stage.sidecar(new_ip(), SERVICE_DNS_NAME=new_ip()).wait_until_ready()
        same("it stays unready after the timeout, and denies no key", [node.is_ready(), node.status("GET", "/map/a")], [False, 503])
