"""Grows the map of a pod, and checks how much of it another pod gets."""

import itertools

from harness.wait import until, until_same

from .pod import FORM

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


def shrunk(pod, to_mib):
    """Grows the map of a pod with 64Mi, and then lowers the limit to 32Mi in place. Returns the map's contents."""
    grow(pod, to_mib)
    before = contents(pod)

    pod.resize(32)
    until_same(pod.size_mib, 8)
    return before


def check_has_map(pod, expected):
    """It must have all keys as soon as it is ready, since a rollout stops an old pod then."""
    pod.wait_until_ready()
    assert contents(pod) == expected
    assert pod.has_survived()


def await_stall(pod):
    """Until the pod has waited for long enough, or has become ready."""
    until("the pod to answer", lambda: pod.status("GET", "/healthz"), pod.log)
    until("the pod to wait", lambda: pod.is_ready() or pod.stat("upSecs") >= STALL_SECS, pod.log, poll_secs=0.25)


def check_waits(pod):
    await_stall(pod)
    assert not pod.is_ready(), f"it is ready with {pod.stat('keys')} keys"
    check_is_full(pod)


def check_is_full(pod):
    """The problem alone would prove too little, since a client's 507 also causes it, for a minute."""
    until("the pod refuses records of its peers", lambda: pod.stat("full"), pod.log)
    assert "full" in pod.problems(), pod.log()
    assert pod.has_survived(), pod.log()


def exceeds_its_size(pod):
    return "a new pod cannot copy it" in pod.problems().get("full", "")


def check_exceeds_its_size(pod):
    assert exceeds_its_size(pod), str(pod.problems())
    assert pod.has_survived()


def check_guest_stops_at(guest, pod, size_mib):
    """Fills the map through the guest, which has room for far more."""
    fill(guest)
    assert size_mib - 0.5 < guest.used_mib() <= size_mib

    until("the pod has all of the guest's writes", lambda: contents(pod) == contents(guest), pod.log)
    assert "full" not in pod.problems(), pod.log()
    assert pod.has_survived(), pod.log()
