"""The sidecar of a Job beside a group: it needs the pods' memory limit and no other number, and it cannot overfill them."""

import pytest

from . import maps
from .options import OF_A_RESTORE, memory
from .pod import first_pod, guest_of, job_beside

ADVICE = "delete the line that sets MAX_STORE_BYTES"


def test_a_job_needs_the_pods_limit():
    with first_pod(*memory(64)) as pod:
        maps.fill(pod)
        with job_beside([pod], *memory(32)) as guest:
            maps.check_waits(guest)
            assert "raise the memory limit" in guest.log()
            assert ADVICE not in guest.log()

        with job_beside([pod], *memory(64)) as guest:
            maps.check_has_map(guest, maps.contents(pod))


def test_a_job_that_was_copied_with_its_setting():
    with first_pod() as pod:
        maps.grow(pod, 7)
        with job_beside([pod], "--env=MAX_STORE_BYTES=4MiB") as guest:
            maps.check_waits(guest)
            assert ADVICE in guest.log()

        with job_beside([pod]) as guest:
            maps.check_has_map(guest, maps.contents(pod))


@pytest.mark.parametrize(("limit_mib", "size_mib"), [(32, 8), (64, 24)])
def test_a_guest_cannot_overfill_the_pods(limit_mib, size_mib):
    with first_pod(*memory(limit_mib)) as pod, guest_of([pod], *OF_A_RESTORE) as guest:
        maps.check_guest_stops_at(guest, pod, size_mib)
