"""The image of gossip-sidecar-minimal, in the place of the sidecar's."""

import concurrent.futures
import contextlib
import http.client
import itertools
import threading

import pytest
from harness import HANG_LIMIT_SECS, IMAGE
from harness.wait import until

from .pod import MIB, group
from .sizes import check_image_size

pytestmark = pytest.mark.alone

MINIMAL_IMAGE = f"{IMAGE}-minimal"

# The program has no Unix socket, and an empty setting is unset.
NO_SOCKET = "--env=CLIENT_SOCKET="

MAX_RELEASED_IMAGE_BYTES = 1_570_000
MAX_IDLE_KIB = 1.5 * 1024
CONNECTIONS = 200
LARGE = b"x" * 2**20
FILLER = LARGE[:100_000]

# What a short key and its entry count beside the value.
MAX_OVERHEAD_BYTES = 140


def group_with_key(size, *flags):
    """With the manifest's key and memory limit."""
    return group(size, NO_SOCKET, *flags, image=MINIMAL_IMAGE)


def test_the_minimal_size():
    check_image_size(MINIMAL_IMAGE, MAX_RELEASED_IMAGE_BYTES)


def test_three_minimal_pods():
    with group_with_key(3, "--health-interval=1s") as pods:
        first, _, last = pods
        until("its own health check passes", lambda: first.fact(".State.Health.Status") == "healthy", first.log)

        assert max(pod.process_status("VmRSS") for pod in pods) <= MAX_IDLE_KIB

        last.put("last", "words")
        last.stop()
        assert last.fact(".State.ExitCode") == "0", last.log()
        assert first.get("/map/last") == b"words", "it has handed its write over"


def fill(pod, present=0):
    """Adds values until one is refused. Returns how many the map has then."""
    return next(n for n in itertools.count(present) if pod.status("PUT", f"/map/{n}", FILLER) != 201)


def values_in(size_mib):
    """The program has no /stats, so its size shows only in how many values it takes."""
    return size_mib * MIB // (len(FILLER) + MAX_OVERHEAD_BYTES)


def test_the_minimal_map_follows_the_memory_limit():
    with group_with_key(1) as [pod]:
        taken = fill(pod)
        assert taken == values_in(8), "32Mi hold 8 MiB"

        pod.resize(64)
        until("a higher limit makes room in place", lambda: pod.status("PUT", f"/map/{taken}", FILLER) == 201)
        assert fill(pod, taken + 1) == values_in(24), "64Mi hold 24 MiB"


def test_minimal_pods_with_a_map_larger_than_the_memory():
    with group_with_key(2, "--env=MAX_STORE_BYTES=64MiB") as pods:
        pod, peer = pods
        taken = fill(pod)
        status, reason = pod.request("PUT", "/map/large", LARGE)
        assert status == 507
        assert b"raise the memory limit" in reason

        until("the peer has that map", lambda: all(peer.status("GET", f"/map/{n}") == 200 for n in range(taken)))
        assert taken == values_in(8)
        assert all(it.has_survived() for it in pods), pod.log()


def test_minimal_pods_hold_a_crowd():
    with group_with_key(2) as pods:
        pod, peer = pods
        for key in "abc":
            pod.put(key, LARGE)
        filled = next(n for n in itertools.count() if pod.status("PUT", f"/map/filler-{n}", LARGE[:20_000]) != 201)
        assert pod.status("PUT", f"/map/filler-{filled}", LARGE[:20_000]) == 507, "the map is full"

        all_connected = threading.Barrier(CONNECTIONS)

        def move_large_values(number):
            with contextlib.closing(http.client.HTTPConnection(pod.ip, pod.port, HANG_LIMIT_SECS)) as connection:
                statuses = []
                for method, body in [("GET", None), ("PUT", LARGE), ("PUT", iter([LARGE])), ("GET", None)]:
                    connection.request(method, "/map/" + "abc"[number % 3], body)
                    response = connection.getresponse()
                    statuses.append((response.status, len(response.read())))
                    all_connected.wait(HANG_LIMIT_SECS)
                return statuses

        with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as threads:
            results = list(threads.map(move_large_values, range(CONNECTIONS)))

        expected = [(200, len(LARGE)), (204, 0), (204, 0), (200, len(LARGE))]
        assert results == [expected] * CONNECTIONS

        until("the peer has the map", lambda: peer.request("GET", "/map/a") == (200, LARGE))
        assert all(it.has_survived() for it in pods), pod.log()
