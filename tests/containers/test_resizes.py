"""Pods whose memory limits differ, or change in place. One with too little memory says so, is not killed, and loses no key."""

import pytest
from harness.wait import until, until_same

from . import maps
from .options import memory
from .pod import docker, first_pod, group, newcomer_beside

NEARLY_FULL = "the map is nearly full"


def test_a_rollout_to_a_limit_that_is_too_low():
    with first_pod(*memory(64)) as old:
        maps.grow(old, 9)
        with newcomer_beside(old) as new:
            maps.check_has_map(new, maps.contents(old))
            assert new.status("PUT", "/map/flag", "on") == 507, "it refuses a new key"

        maps.grow(old, 20)
        with newcomer_beside(old, ip="127.0.0.3") as new:
            maps.check_waits(new)
            assert "memory limit" in new.problems()["full"]

            new.resize(64)
            maps.check_has_map(new, maps.contents(old))


def test_a_new_pod_waits_beside_a_shrunk_one():
    """Both have the same size, but the new pod's has no room for all that the old one holds."""
    with first_pod(*memory(64)) as old:
        before = maps.shrunk(old, 14)
        with newcomer_beside(old) as new:
            maps.check_waits(new)
            assert new.stat("keys") > 0
            assert new.size_mib() == old.size_mib()
            assert maps.contents(old) == before, "the old pod keeps every key"

            new.resize(64)
            maps.check_has_map(new, before)


@pytest.mark.parametrize("flags", [[], ["--env=MAX_STORE_BYTES=40MiB"]], ids=["without-a-setting", "with-a-setting"])
def test_32mi_beside_128mi(flags):
    with group(2, *flags) as (large, small):
        large.resize(128)
        until("the large pod has room for 40 MiB", lambda: large.size_mib() >= 40)

        maps.grow(large, 39)
        maps.check_is_full(small)
        assert 8 < small.used_mib() <= 10, "it stops at 1.25 times its size"

        status = large.status("PUT", "/map/flag?replicas=all&wait=1s", maps.VALUE * 50)
        assert status == 504, "a write that it lacks is not confirmed"

        docker("restart", "--time=0", small.name)
        maps.check_waits(small)


def test_a_full_map_is_enlarged_and_shrunk_in_place():
    with first_pod(*memory(32)) as pod:
        pod.put("overwritten", maps.VALUE)
        pod.put("deleted", maps.VALUE)
        maps.fill(pod)

        status, reason = pod.request("PUT", "/map/large", maps.VALUE * 500)
        assert status == 507
        assert b"to make room, raise the memory limit" in reason
        until("the log warns of the full map", lambda: NEARLY_FULL in pod.log(), pod.log)

        pod.resize(64)
        until("64Mi give 24 MiB", lambda: pod.size_mib() == 24)

        before = maps.shrunk(pod, 22)
        assert maps.contents(pod) == before, "back in 32Mi, the pod keeps all 22 MiB"
        maps.check_exceeds_its_size(pod)

        statuses = [pod.status("PUT", "/map/overwritten", "x"), pod.status("DELETE", "/map/deleted"), pod.status("PUT", "/map/new", "x")]
        assert statuses == [204, 204, 507], "it takes a shorter value and a deletion, but no new key"

        pod.resize(64)
        until_same(pod.size_mib, 24)
        assert not maps.exceeds_its_size(pod), str(pod.problems())
        assert maps.add_keys(pod) == 204, "it takes new keys"
        assert pod.log().count(NEARLY_FULL) == 1, "the log has warned only once"


def fill_apart(pods):
    """Fills each pod while the others stand still. Returns how many keys they have taken."""
    names = [pod.name for pod in pods]
    docker("pause", *names)

    written = 0
    for pod in pods:
        docker("unpause", pod.name)
        while maps.add_keys(pod) == 204:
            written += maps.KEYS_PER_FORM
        docker("pause", pod.name)

    docker("unpause", *names)
    return written


@pytest.mark.parametrize("limit_mib", [32, 64])
def test_two_full_maps_merge_once_the_limit_is_raised(limit_mib):
    with group(2, *memory(limit_mib)) as pods:
        keys = fill_apart(pods)
        for pod in pods:
            maps.check_is_full(pod)
            assert pod.used_mib() <= 1.25 * pod.size_mib(), "it stops at 1.25 times its size"

        for pod in pods:
            pod.resize(2 * limit_mib)
        until(f"with twice the limit, both have all {keys} keys", lambda: all(pod.stat("keys") == keys for pod in pods))
        until("neither is full any more", lambda: not any(pod.stat("full") for pod in pods))
