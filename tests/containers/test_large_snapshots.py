"""A snapshot of a map that is larger than the size which the memory limit gives. It opens if it fits at all, and is never set aside."""

import hashlib

from harness.wait import until

from . import maps
from .options import memory, snapshots_in, volume
from .pod import Pod, first_pod, lone_pod, newcomer_beside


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
            maps.check_has_map(pod, saved)
            maps.check_exceeds_its_size(pod)
            assert pod.status("PUT", "/map/new", "x") == 507, "it refuses a new key"

            with newcomer_beside(pod, *memory(32)) as new:
                maps.check_waits(new)
            assert pod.has_survived(), pod.log()
            pod.stop()

        with lone_pod(*memory(64), *snapshots_in(folder)) as pod:
            maps.check_has_map(pod, saved)
            assert pod.problems() == {}


def test_a_snapshot_that_does_not_fit_is_left_alone():
    with volume() as folder:
        saved = save_map(folder, 29)
        before = checksums(folder)

        with Pod(*memory(32), *snapshots_in(folder)).started() as pod:
            maps.await_stall(pod)
            status, reason = pod.request("GET", "/readyz")
            assert status == 503, pod.log()
            assert pod.has_survived(), pod.log()

            for said in [reason.decode(), pod.problems().get("memory_limit", "")]:
                assert "snapshot" in said.lower()
                assert "memory limit" in said
            pod.stop()
        assert checksums(folder) == before, "the pod has stopped, and the files are as they were"

        with Pod(*memory(32), *snapshots_in(folder)).started() as pod:
            until("the next pod to try the file", lambda: b"memory limit" in pod.request("GET", "/readyz").body, pod.log)
            pod.resize(64)
            maps.check_has_map(pod, saved)
