"""A rollout whose new pods cannot copy the map, and that has to leave the old pods running."""

from .group import addresses, is_ready, is_terminating, sidecar_age_secs
from .waits import until

# Twice as long as a pod waits without the ready Service.
STALL_SECS = 70


def uids(pods):
    return {pod["metadata"]["uid"] for pod in pods}


def new_pods(group, old_pods):
    return [pod for pod in group.pods() if pod["metadata"]["uid"] not in uids(old_pods)]


def await_stall(group, old_pods):
    """Returns the new pod, once it has waited for long enough or has become ready."""

    def tried_pod():
        return next((pod for pod in new_pods(group, old_pods) if is_ready(pod) or sidecar_age_secs(pod) > STALL_SECS), None)

    pod = until("a new pod to wait", tried_pod)
    group.check(not is_ready(pod), f"the new pod is not ready after {STALL_SECS} s", "it is")
    return pod


def check_serving(group, old_pods, count):
    """So many of the old pods are left, and they have the map."""
    serving = [pod for pod in group.pods() if is_ready(pod) and not is_terminating(pod) and pod["metadata"]["uid"] in uids(old_pods)]
    group.check(len(serving) == count, f"{count} old pods are still serving", addresses(serving))
    group.check_writes("in the old pods", serving)


def check_replaced(group, old_pods):
    remaining = uids(group.pods()) & uids(old_pods)
    group.check(not remaining, "all pods have been replaced", remaining)


def check_rollout_goes_on(group, old_pods, when):
    group.await_rollout()
    check_replaced(group, old_pods)
    group.check_recovery(when)
