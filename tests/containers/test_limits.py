"""The image at the limits of its container: of memory, with maps that are filled to the brim, and of processes."""

import collections
import concurrent.futures
import itertools
import os
import tempfile
import threading
from pathlib import Path

import pytest
from harness.sidecar import Sidecar
from harness.wait import until, until_same

from .options import memory
from .pod import docker, group, guest_of, lone_pod
from .sizes import printed_limit_mib

pytestmark = pytest.mark.alone

MIB_VALUE = os.urandom(1 << 20)


def with_quota(quota):
    """The flags for this MAX_STORE_BYTES, and for the memory limit that `sizing` prints for it."""
    setting = f"--env=MAX_STORE_BYTES={quota}"
    return [setting, *memory(printed_limit_mib(setting, "--env=GOSSIP_KEY_FILE=any"))]


def write_at_once(pods, values_each):
    """Writes values of 1 MiB to all these pods. Returns how often each status came."""
    with concurrent.futures.ThreadPoolExecutor(len(pods) * values_each) as pool:
        writes = [pool.submit(pod.request, "PUT", f"/map/{pod.ip}-{number}", MIB_VALUE) for pod in pods for number in range(values_each)]
    return collections.Counter(write.result()[0] for write in writes)


def confirm_at_once(pods):
    """A client of each of these pods overwrites a key ten times, and waits for the ready pods. Returns how often each status came."""

    def keep_writing(number, pod):
        return [pod.status("PUT", f"/map/{number}?replicas=ready&wait=60s", str(digit) * 100) for digit in range(10)]

    with concurrent.futures.ThreadPoolExecutor(len(pods)) as pool:
        return collections.Counter(status for statuses in pool.map(keep_writing, range(len(pods)), pods) for status in statuses)


def have_settled(pods):
    """None is past its ceiling, and all that do not say that they are full have the same map."""
    stats = [pod.stats() for pod in pods]
    is_within_ceiling = all(int(it["storeBytes"]) <= int(it["storeBytesCeiling"]) for it in stats)
    digests = {it["digest"] for it in stats if it["full"] != "1"}
    return is_within_ceiling and len(digests) <= 1


def check_survival(pods, least_keys):
    until("each pod has all that others have, or says that it is full", lambda: have_settled(pods))
    assert all(pod.has_survived() for pod in pods)
    assert min(pod.stat("keys") for pod in pods) >= least_keys


def test_ten_writers():
    """How many writes are taken depends on how quickly the others' arrive, but no fewer than fill one map."""
    with group(10, *with_quota("4MiB")) as pods:
        statuses = write_at_once(pods, 4)
        assert statuses[201] >= 3, statuses
        check_survival(pods, 3)


def test_writers_outrun_the_gossip():
    """The setting is far above what the memory holds. Each pod takes most of a map before it has the others' values."""
    value = MIB_VALUE[:900_000]
    with group(8, "--env=MAX_STORE_BYTES=64MiB") as pods:
        start = threading.Barrier(len(pods))

        def write_until_refused(pod):
            start.wait()
            statuses = (pod.status("PUT", f"/map/pages/{pod.ip}/{number}?ttl=1h", value) for number in itertools.count())
            return next((taken, status) for taken, status in enumerate(statuses) if status != 201)

        with concurrent.futures.ThreadPoolExecutor(len(pods)) as pool:
            taken, last_statuses = zip(*pool.map(write_until_refused, pods))
        assert set(last_statuses) == {507}

        assert sum(taken) * len(value) > pods[0].stat("storeBytesCeiling"), "more is taken than a pod holds"

        until("every pod refuses records of its peers", lambda: all(pod.stat("full") for pod in pods))
        check_survival(pods, 9)


def test_full_maps_meet():
    """Three pods take more together than each may have: each is filled while the others stand still."""
    with group(3, *with_quota("64MiB")) as pods:
        names = [pod.name for pod in pods]
        docker("pause", *names)
        for pod in pods:
            docker("unpause", pod.name)
            statuses = write_at_once([pod], 70)
            assert statuses[201] == 63, f"those are taken that fit into 64 MiB: {statuses}"
            docker("pause", pod.name)
        docker("unpause", *names)

        until("not all fits, and some pod says so", lambda: any(pod.stat("full") for pod in pods))
        check_survival(pods, 63)


def test_a_map_larger_than_the_memory():
    """Only the size was raised, and the last pod is a guest with room for all of it. Then a pod is resized in place."""
    with group(2, "--env=MAX_STORE_BYTES=64MiB") as pods:
        first, second = pods
        first.put("flag", "on")
        with guest_of(pods, *with_quota("64MiB")) as guest:
            assert guest.fill(lambda number: f"guest/{number}", 1000) == 507, "a guest's writes stop"
        assert first.fill(str, 1000) == 507, "a pod's writes stop"

        _, reason = first.request("PUT", "/map/large", MIB_VALUE)
        assert b"raise the memory limit" in reason

        done = first.execute("check")
        assert done.returncode == 1, "`check` fails for the cut setting"
        assert b"memory_limit" in done.stdout

        check_survival(pods, 7000)
        assert second.get("/map/flag") == b"on", "the flag is there"

        first.resize(64)
        until("a higher limit makes room", lambda: first.status("PUT", "/map/large", MIB_VALUE) == 201)


def test_forty_pods_confirm():
    """First all clients write to one pod, and then each to a pod of its own."""
    with group(40) as pods:
        assert pods[0].fill(str, 100) == 507, "the map is full"
        check_survival(pods, pods[0].stat("keys"))

        for name, writers in [("one writer", [pods[0]] * 32), ("32 writers", pods[:32])]:
            assert set(confirm_at_once(writers)) == {204}, name

        check_survival(pods, pods[0].stat("keys"))
        until("a writer keeps a connection to each peer", lambda: pods[0].stat("keptConnections") == 39)


def test_freed_memory():
    """What is counted for the map is 92 MiB."""
    with lone_pod(*with_quota("64MiB")) as pod:
        pod.fill(lambda number: f"{number:06x}", 0, "?ttl=10s")
        full_mib = pod.resident_mib()
        until_same(lambda: pod.stat("storeBytes"), 0)
        assert pod.resident_mib() < full_mib / 8, "the memory is free when all keys have expired"

        for length in [2000, 4000, 8200, 16500]:
            status = pod.fill(lambda number, length=length: f"{'gone' if number % 16 else 'stays'}/{length}/{number}", length)
            assert status == 507
            assert pod.resident_mib() < 92, f"values of {length} bytes reuse the gaps"
            pod.request("DELETE", "/map?prefix=gone/")


def test_huge_files():
    with tempfile.NamedTemporaryFile() as hosts, tempfile.NamedTemporaryFile() as resolv_conf:
        hosts.write(b"0.0.0.0 advertisements.example\n" * (1 << 20) + b"127.0.0.9 listed.example\n")
        resolv_conf.write(b"#" * (40 << 20) + b"\nnameserver 127.0.0.1\n")
        flags = ["--env=SERVICE_DNS_NAME=listed.example,unknown.example", "--env=READY_TIMEOUT=0s"]
        for file, path in [(hosts, "/etc/hosts"), (resolv_conf, "/etc/resolv.conf")]:
            file.flush()
            Path(file.name).chmod(0o644)
            flags.append(f"--volume={file.name}:{path}:ro")

        with lone_pod(*flags) as pod:
            until("the files are read", lambda: not pod.has_survived() or "unknown.example" in pod.log())
            assert pod.has_survived(), pod.log()
            assert "listed.example" not in pod.log(), "the last line counts"


def test_no_threads():
    """A peer outside the container starts only when the pod is out of pids, so no connection to it has a thread yet."""
    service = "127.0.0.1:46747,127.0.0.2:46000"
    with lone_pod(f"--env=SERVICE_DNS_NAME={service}", "--env=READY_TIMEOUT=0s") as pod:
        docker("update", "--pids-limit=1", pod.name)
        threads = pod.process_status("Threads")
        assert pod.status("PUT", "/map/from-pod", "1") == 201, "requests are served"

        queries = [pod.connect() for _ in range(20)]
        for query in queries:
            query.sendall(b"GET /map/from-peer?wait=60s HTTP/1.1\r\n\r\n")
        until("all blocking queries wait at once", lambda: pod.stat("blockedRequests") == len(queries))
        for port in [80, 46748]:
            assert pod.status("GET", "/healthz", port=port) == 200, f"a probe on port {port} is answered"

        settings = {"SERVICE_DNS_NAME": service, "PEER_PORT": "46000", "CLIENT_PORT": "81", "CLUSTER": "your-app"}
        settings["GOSSIP_KEY_FILE"] = str(pod.key_file)
        with Sidecar(f"/proc/{pod.pid}/exe", "127.0.0.2", settings) as peer:
            until("a peer gets the map", lambda: peer.status("GET", "/map/from-pod") == 200)
            peer.request("PUT", "/map/from-peer", "2")
            assert all(query.recv(12) == b"HTTP/1.1 200" for query in queries), "the peer's write arrives"
            until("both sides open exchanges", lambda: pod.stat("nInSyncs") > 0 and pod.stat("nOutSyncs") > 0)
            peer.crash()
        assert pod.process_status("Threads") <= threads, "no thread was started for all that"
