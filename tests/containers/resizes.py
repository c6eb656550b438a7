"""Pods whose memory limits differ, or change in place. One with too little memory says so, is not killed, and loses no key."""

import maps
from harness.report import check, eventually, same
from harness.wait import until_same
from options import memory
from pod import docker, first_pod, group, newcomer_beside

NEARLY_FULL = "the map is nearly full"


def shrunk(pod, to_mib):
    """Grows the map of a pod with 64Mi, and then lowers the limit to 32Mi in place. Returns the map's contents."""
    maps.grow(pod, to_mib)
    before = maps.contents(pod)

    pod.resize(32)
    until_same(pod.size_mib, 8)
    return before


def test_a_roll_out_to_a_limit_that_is_too_low():
    with first_pod(*memory(64)) as old:
        maps.grow(old, 9)
        with newcomer_beside(old) as new:
            maps.check_has_map("9 MiB from 64Mi to 32Mi: the new pod", new, maps.contents(old))
            same("9 MiB from 64Mi to 32Mi: it refuses a new key", new.status("PUT", "/map/flag", "on"), 507)

        maps.grow(old, 20)
        with newcomer_beside(old, ip="127.0.0.3") as new:
            maps.check_waits("20 MiB from 64Mi to 32Mi: the new pod", new)
            check("memory limit" in new.problems()["full"], "20 MiB from 64Mi to 32Mi: the problem names the limit", new.problems())

            new.resize(64)
            maps.check_has_map("20 MiB from 64Mi to 32Mi: once raised in place, it", new, maps.contents(old))


def test_a_new_pod_waits_beside_a_shrunk_one():
    """Both have the same size, but the new pod's has no room for all that the old one holds."""
    with first_pod(*memory(64)) as old:
        before = shrunk(old, 14)
        with newcomer_beside(old) as new:
            maps.check_waits("beside a shrunk pod: the new pod", new)
            check(new.stat("keys") > 0 and new.size_mib() == old.size_mib(), "beside a shrunk pod: it has the same size, and a part")
            same("beside a shrunk pod: the old pod keeps every key", maps.contents(old), before)

            new.resize(64)
            maps.check_has_map("beside a shrunk pod: once raised in place, the new pod", new, before)


def check_small_pod_beside_a_large_one(text, *flags):
    with group(2, *flags) as (large, small):
        large.resize(128)
        eventually(f"{text}: the large pod has room for 40 MiB", lambda: large.size_mib() >= 40)

        maps.grow(large, 39)
        maps.check_is_full(f"{text}: the small pod", small)
        check(8 < small.used_mib() <= 10, f"{text}: it stops at 1.25 times its size", small.used_mib())

        status = large.status("PUT", "/map/flag?replicas=all&wait=1s", maps.VALUE * 50)
        same(f"{text}: a write that it lacks is not confirmed", status, 504)

        docker("restart", "--time=0", small.name)
        maps.check_waits(f"{text}: after a restart, the small pod", small)


def test_32mi_beside_128mi():
    check_small_pod_beside_a_large_one("32Mi beside 128Mi")


def test_32mi_beside_128mi_with_a_setting():
    check_small_pod_beside_a_large_one("32Mi beside 128Mi, both with 40MiB", "--env=MAX_STORE_BYTES=40MiB")


def test_a_full_map_is_enlarged_and_shrunk_in_place():
    with first_pod(*memory(32)) as pod:
        pod.put("overwritten", maps.VALUE)
        pod.put("deleted", maps.VALUE)
        maps.fill(pod)

        status, reason = pod.request("PUT", "/map/large", maps.VALUE * 500)
        check(status == 507 and b"to make room, raise the memory limit" in reason, "in place: the 507 first names the limit", reason)
        eventually("in place: the log warns of the full map", lambda: NEARLY_FULL in pod.log(), pod.log)

        pod.resize(64)
        eventually("in place: 64Mi give 24 MiB", lambda: pod.size_mib() == 24)

        before = shrunk(pod, 22)
        same("in place: back in 32Mi, the pod keeps all 22 MiB", maps.contents(pod), before)
        maps.check_exceeds_its_size("in place: the shrunk pod", pod)

        statuses = [pod.status("PUT", "/map/overwritten", "x"), pod.status("DELETE", "/map/deleted"), pod.status("PUT", "/map/new", "x")]
        same("in place: it takes a shorter value and a deletion, but no new key", statuses, [204, 204, 507])

        pod.resize(64)
        until_same(pod.size_mib, 24)
        check(not maps.exceeds_its_size(pod), "in place: in 64Mi again, a new pod could copy its map", pod.problems())
        same("in place: and it takes new keys", maps.add_keys(pod), 204)
        same("in place: the log has warned only once", pod.log().count(NEARLY_FULL), 1)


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


def check_full_maps_merge_once_raised(limit_mib):
    text = f"two full maps in {limit_mib}Mi"
    with group(2, *memory(limit_mib)) as pods:
        keys = fill_apart(pods)
        for pod in pods:
            maps.check_is_full(f"{text}: a pod", pod)
            check(pod.used_mib() <= 1.25 * pod.size_mib(), f"{text}: it stops at 1.25 times its size", pod.used_mib())

        for pod in pods:
            pod.resize(2 * limit_mib)
        eventually(f"{text}: with twice the limit, both have all {keys} keys", lambda: all(pod.stat("keys") == keys for pod in pods))
        eventually(f"{text}: and neither is full any more", lambda: not any(pod.stat("full") for pod in pods))


def test_two_full_maps_in_32mi():
    check_full_maps_merge_once_raised(32)


def test_two_full_maps_in_64mi():
    check_full_maps_merge_once_raised(64)
