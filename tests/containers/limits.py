"""The image at the limits of its container: of memory, with maps that are filled to the brim, and of processes."""

import collections
import concurrent.futures
import itertools
import os
import tempfile
import threading
from pathlib import Path

from harness.report import check, eventually, same
from harness.sidecar import Sidecar
from harness.wait import until, until_same
from options import memory
from pod import KEY_FILE, docker, group, guest_of, lone_pod
from sizes import printed_limit_mib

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


def check_survival(name, pods, least_keys):
    eventually(f"{name}: each pod has all that others have, or says that it is full", lambda: have_settled(pods))
    check(all(pod.has_survived() for pod in pods), f"{name}: no container is killed")

    keys = [pod.stat("keys") for pod in pods]
    check(min(keys) >= least_keys, f"{name}: each has at least {least_keys} keys", keys)


def test_ten_writers():
    """How many writes are taken depends on how quickly the others' arrive, but no fewer than fill one map."""
    with group(10, *with_quota("4MiB")) as pods:
        statuses = write_at_once(pods, 4)
        check(statuses[201] >= 3, f"ten writers: {statuses[201]} of 40 writes are taken", statuses)
        check_survival("ten writers", pods, 3)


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
        same("eight writers: each ends with 507", set(last_statuses), {507})

        has_outrun = sum(taken) * len(value) > pods[0].stat("storeBytesCeiling")
        check(has_outrun, f"eight writers: {sum(taken)} values of 900 kB are taken, more than a pod holds", taken)

        eventually("eight writers: every pod refuses records of its peers", lambda: all(pod.stat("full") for pod in pods))
        check_survival("eight writers", pods, 9)


def test_full_maps_meet():
    """Three pods take more together than each may have: each is filled while the others stand still."""
    with group(3, *with_quota("64MiB")) as pods:
        names = [pod.name for pod in pods]
        docker("pause", *names)
        for pod in pods:
            docker("unpause", pod.name)
            statuses = write_at_once([pod], 70)
            check(statuses[201] == 63, "full maps meet: of 70 writes, those are taken that fit into 64 MiB", statuses)
            docker("pause", pod.name)
        docker("unpause", *names)

        eventually("full maps meet: not all fits, and some pod says so", lambda: any(pod.stat("full") for pod in pods))
        check_survival("full maps meet", pods, 63)


def test_a_map_larger_than_the_memory():
    """Only the size was raised, and the last pod is a guest with room for all of it. Then a pod is resized in place."""
    with group(2, "--env=MAX_STORE_BYTES=64MiB") as pods:
        first, second = pods
        first.put("flag", "on")
        with guest_of(pods, *with_quota("64MiB")) as guest:
            check(guest.fill(lambda number: f"guest/{number}", 1000) == 507, "larger than the memory: a guest's writes stop")
        check(first.fill(str, 1000) == 507, "larger than the memory: so do a pod's")

        _, reason = first.request("PUT", "/map/large", MIB_VALUE)
        check(b"raise the memory limit" in reason, "larger than the memory: the 507 names the limit", reason)
        done = first.execute("check")
        check(done.returncode == 1 and b"memory_limit" in done.stdout, "larger than the memory: `check` fails for the cut setting", done)
        check_survival("larger than the memory", pods, 7000)
        same("larger than the memory: the flag is there", second.get("/map/flag"), b"on")

        first.resize(64)
        eventually("larger than the memory: a higher limit makes room", lambda: first.status("PUT", "/map/large", MIB_VALUE) == 201)


def test_forty_pods_confirm():
    """First all clients write to one pod, and then each to a pod of its own."""
    with group(40) as pods:
        check(pods[0].fill(str, 100) == 507, "forty pods: the map is full")
        check_survival("forty pods, filled", pods, pods[0].stat("keys"))

        for name, writers in [("one writer", [pods[0]] * 32), ("32 writers", pods[:32])]:
            statuses = confirm_at_once(writers)
            check(set(statuses) == {204}, f"forty pods, {name}: all writes of 32 clients are confirmed", statuses)

        check_survival("forty pods, confirmed", pods, pods[0].stat("keys"))
        eventually("forty pods: a writer keeps a connection to each peer", lambda: pods[0].stat("keptConnections") == 39)


def test_freed_memory():
    """What is counted for the map is 92 MiB."""
    with lone_pod(*with_quota("64MiB")) as pod:
        pod.fill(lambda number: f"{number:06x}", 0, "?ttl=10s")
        full_mib = pod.resident_mib()
        until_same(lambda: pod.stat("storeBytes"), 0)
        empty_mib = pod.resident_mib()
        check(empty_mib < full_mib / 8, f"freed memory: {full_mib:.0f} MiB become {empty_mib:.0f} when all keys have expired")

        for length in [2000, 4000, 8200, 16500]:
            status = pod.fill(lambda number, length=length: f"{'gone' if number % 16 else 'stays'}/{length}/{number}", length)
            check(status == 507 and pod.resident_mib() < 92, f"freed memory: values of {length} bytes reuse the gaps", status)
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
            check(pod.has_survived(), "huge files: hosts and resolv.conf are read", pod.log())
            check("listed.example" not in pod.log(), "huge files: the last line counts", pod.log())


def test_no_threads():
    """A peer outside the container starts only when the pod is out of pids, so no connection to it has a thread yet."""
    service = "127.0.0.1:46747,127.0.0.2:46000"
    with lone_pod(f"--env=SERVICE_DNS_NAME={service}", "--env=READY_TIMEOUT=0s") as pod:
        docker("update", "--pids-limit=1", pod.name)
        threads = pod.process_status("Threads")
        check(pod.status("PUT", "/map/from-pod", "1") == 201, "no threads: requests are served")

        queries = [pod.connect() for _ in range(20)]
        for query in queries:
            query.sendall(b"GET /map/from-peer?wait=60s HTTP/1.1\r\n\r\n")
        eventually("no threads: all blocking queries wait at once", lambda: pod.stat("blockedRequests") == len(queries))
        for port in [80, 46748]:
            check(pod.status("GET", "/healthz", port=port) == 200, f"no threads: a probe on port {port} is answered")

        settings = {"SERVICE_DNS_NAME": service, "PEER_PORT": "46000", "CLIENT_PORT": "81", "CLUSTER": "your-app"}
        settings["GOSSIP_KEY_FILE"] = str(KEY_FILE)
        with Sidecar(f"/proc/{pod.pid}/exe", "127.0.0.2", settings) as peer:
            eventually("no threads: a peer gets the map", lambda: peer.status("GET", "/map/from-pod") == 200)
            peer.request("PUT", "/map/from-peer", "2")
            check(all(query.recv(12) == b"HTTP/1.1 200" for query in queries), "no threads: the peer's write arrives")
            eventually("no threads: both sides open exchanges", lambda: pod.stat("nInSyncs") > 0 and pod.stat("nOutSyncs") > 0)
            peer.crash()
        check(pod.process_status("Threads") <= threads, "no threads: none was started for all that")
