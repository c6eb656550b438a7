"""A snapshot of a map that is larger than the size which the memory limit gives. It opens if it fits at all, and is never set aside."""

import hashlib

import maps
from harness.report import check, same
from harness.wait import until
from options import memory, snapshots_in, volume
from pod import Pod, first_pod, lone_pod, newcomer_beside


def save_map(folder, mib):
    """Returns its contents."""
    with lone_pod(*memory(128), *snapshots_in(folder)) as pod:
        maps.grow(pod, mib)
        saved = maps.contents(pod)
        pod.stop()
    return saved


def checksums(folder):
    return {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in folder.iterdir()}


def test_a_snapshot_above_the_size_opens():
    with volume() as folder:
        saved = save_map(folder, 22)

        with first_pod(*memory(32), *snapshots_in(folder)) as pod:
            maps.check_has_map("22 MiB on disk: a pod with 32Mi", pod, saved)
            maps.check_exceeds_its_size("22 MiB on disk: it", pod)
            same("22 MiB on disk: it refuses a new key", pod.status("PUT", "/map/new", "x"), 507)

            with newcomer_beside(pod, *memory(32)) as new:
                maps.check_waits("22 MiB on disk: a new pod beside it", new)
            check(pod.has_survived(), "22 MiB on disk: the pod survives handing out its map", pod.log())
            pod.stop()

        with lone_pod(*memory(64), *snapshots_in(folder)) as pod:
            maps.check_has_map("22 MiB on disk: afterwards, a pod with 64Mi", pod, saved)
            same("22 MiB on disk: that has no problem", pod.problems(), {})


def test_a_snapshot_that_does_not_fit_is_left_alone():
    with volume() as folder:
        saved = save_map(folder, 29)
        before = checksums(folder)

        with Pod(*memory(32), *snapshots_in(folder)).started() as pod:
            maps.await_stall(pod)
            status, reason = pod.request("GET", "/readyz")
            check(status == 503 and pod.has_survived(), "29 MiB on disk: a pod with 32Mi stays unready", (status, pod.log()))

            for where, said in [("/readyz", reason.decode()), ("the problem", pod.problems().get("memory_limit", ""))]:
                names_both = "snapshot" in said.lower() and "memory limit" in said
                check(names_both, f"29 MiB on disk: {where} names the snapshot and the limit", said)
            pod.stop()
        same("29 MiB on disk: the pod has stopped, and the files are as they were", checksums(folder), before)

        with Pod(*memory(32), *snapshots_in(folder)).started() as pod:
            until("the next pod to try the file", lambda: b"memory limit" in pod.request("GET", "/readyz").body, pod.log)
            pod.resize(64)
            maps.check_has_map("29 MiB on disk: once raised to 64Mi in place, the next pod", pod, saved)
