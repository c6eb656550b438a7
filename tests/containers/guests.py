"""The sidecar of a Job beside a group: it needs the pods' memory limit and no other number, and it cannot overfill them."""

import maps
from harness.report import check
from options import memory
from pod import first_pod, guest_of, job_beside

# As in deploy/backup.
OF_A_RESTORE = [*memory(512), "--env=MAX_VALUE_BYTES=16MiB"]

ADVICE = "delete the line that sets MAX_STORE_BYTES"


def test_a_job_needs_the_pods_limit():
    with first_pod(*memory(64)) as pod:
        maps.fill(pod)
        with job_beside([pod], *memory(32)) as guest:
            maps.check_waits("a Job with 32Mi beside 64Mi: its sidecar", guest)
            log = guest.log()
            is_advised = "raise the memory limit" in log and ADVICE not in log
            check(is_advised, "a Job with 32Mi beside 64Mi: its log says to raise the limit, and to delete no line", log)

        with job_beside([pod], *memory(64)) as guest:
            maps.check_has_map("a Job with the pods' limit: its sidecar", guest, maps.contents(pod))


def test_a_job_that_was_copied_with_its_setting():
    with first_pod() as pod:
        maps.grow(pod, 7)
        with job_beside([pod], "--env=MAX_STORE_BYTES=4MiB") as guest:
            maps.check_waits("a Job with 4MiB: its sidecar", guest)
            check(ADVICE in guest.log(), "a Job with 4MiB: its log says which line to delete", guest.log())

        with job_beside([pod]) as guest:
            maps.check_has_map("a Job with 4MiB: without that line, its sidecar", guest, maps.contents(pod))


def test_a_guest_cannot_overfill_the_pods():
    for limit_mib, size_mib in [(32, 8), (64, 24)]:
        with first_pod(*memory(limit_mib)) as pod, guest_of([pod], *OF_A_RESTORE) as guest:
            maps.check_guest_stops_at(f"a guest beside {limit_mib}Mi", guest, pod, size_mib)
