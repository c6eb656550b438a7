"""Grows the map of a pod, and checks how much of it another pod gets."""

import itertools

from harness.report import check, eventually
from harness.wait import until
from pod import FORM

VALUE = "v" * 1900
KEYS_PER_FORM = 100

# Longer than the 10 s after which a pod that nothing holds back starts without the map.
STALL_SECS = 12

key_numbers = itertools.count()


def add_keys(pod):
    """Writes a fifth of a MiB under keys that no pod has. Returns the status."""
    form = "&".join(f"k/{next(key_numbers):08}={VALUE}" for _ in range(KEYS_PER_FORM))
    return pod.status("POST", "/map", form, FORM)


def grow(pod, to_mib):
    while pod.used_mib() < to_mib:
        status = add_keys(pod)
        assert status == 204, f"{status} at {pod.used_mib():.1f} of {to_mib} MiB"


def fill(pod):
    """Writes until the pod refuses a form for lack of room."""
    while (status := add_keys(pod)) == 204:
        pass
    assert status == 507, status


def contents(pod):
    """Equal for two pods that have the same map."""
    stats = pod.stats()
    return stats["keys"], stats["digest"]


def check_has_map(text, pod, expected):
    """It must have all keys as soon as it is ready, since a rollout stops an old pod then."""
    pod.wait_until_ready()
    found = contents(pod)
    check(found == expected and pod.has_survived(), f"{text} is ready with all {expected[0]} keys", found)


def await_stall(pod):
    """Until the pod has waited for long enough, or has become ready."""
    until("the pod to answer", lambda: pod.status("GET", "/healthz"), pod.log)
    until("the pod to wait", lambda: pod.is_ready() or pod.stat("upSecs") >= STALL_SECS, pod.log, poll_secs=0.25)


def check_waits(text, pod):
    await_stall(pod)
    check(not pod.is_ready(), f"{text} is not ready after {STALL_SECS} s", f"it is, with {pod.stat('keys')} keys")
    check_is_full(text, pod)


def check_is_full(text, pod):
    """The problem alone would prove too little, since a client's 507 also causes it, for a minute."""
    eventually(f"{text} refuses records of its peers", lambda: pod.stat("full"), pod.log)
    check("full" in pod.problems() and pod.has_survived(), f"{text} says that it is full, and is not killed", pod.log())


def exceeds_its_size(pod):
    return "a new pod cannot copy it" in pod.problems().get("full", "")


def check_exceeds_its_size(text, pod):
    check(exceeds_its_size(pod) and pod.has_survived(), f"{text} says that a new pod cannot copy its map", pod.problems())


def check_guest_stops_at(text, guest, pod, size_mib):
    """Fills the map through the guest, which has room for far more."""
    fill(guest)
    used_mib = guest.used_mib()
    check(size_mib - 0.5 < used_mib <= size_mib, f"{text}: its writes stop at the pod's {size_mib:.1f} MiB", used_mib)

    eventually(f"{text}: the pod gets them all", lambda: contents(pod) == contents(guest), pod.log)
    check("full" not in pod.problems() and pod.has_survived(), f"{text}: the pod is neither full nor killed", pod.log())
