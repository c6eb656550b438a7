"""The memory limit decides the map's size. A higher limit makes room, and a rollout to one that is too low stalls and loses nothing."""

import json

from .. import ballast, logs, writes
from ..case import case
from ..group import is_ready, is_terminating, sidecar_status
from ..project import larger_map_patch
from ..stalls import await_stall, check_replaced, uids
from ..waits import until
from . import helm


def limit_patch(limit):
    """The manual's patch, with another number."""
    patch = larger_map_patch()
    assert "64Mi" in patch["patch"], patch
    return patch | {"patch": patch["patch"].replace("64Mi", limit)}


def await_refusals(group):
    """Until the application of every pod has been told that the map is full."""

    def is_refused(pod):
        return any("507" in line and "memory limit" in line for line in logs.lines(group.namespace, pod["metadata"]["name"]))

    until("refused writes in every pod", lambda: all(map(is_refused, group.pods())))


def check_stall(group, when, keys):
    """Applies the kustomization, whose pods are too small for the map. Returns the old pods."""
    old_pods = group.pods()
    group.kubectl("apply", "--kustomize=.")

    new_pod = await_stall(group, old_pods)
    report = group.try_sidecar("check", pod=new_pod)
    group.check("full: " in report.stdout and "memory limit" in report.stdout, f"{when}: `check` says why the new pod waits", report)
    restarts = sidecar_status(new_pod)["restartCount"]
    group.check(restarts == 0, f"{when}: its sidecar was not killed", restarts)

    serving = [pod for pod in group.pods() if is_ready(pod) and not is_terminating(pod)]
    group.check(uids(serving) == uids(old_pods), f"{when}: all {len(old_pods)} old pods are still serving", len(serving))
    ballast.check_kept(group, when, keys, serving)

    # An old pod that is too small itself may have refused what another has acknowledged.
    acknowledged = {it for it in writes.acknowledged(group.namespace).items() if it[0] not in group.forfeited}
    lost = acknowledged.difference(*(group.map_of(pod).items() for pod in serving))
    group.check(not lost, f"{when}: together they have all {len(acknowledged)} acknowledged writes", sorted(lost)[:5])
    return old_pods


def check_enlarged(group, enlarge):
    """The applications fill the last of the room themselves."""
    ballast.check_size(group, "installed", 8)
    keys = ballast.grow(group, 7.5)

    _, done = ballast.try_to_grow(group, 8.5)
    group.check(done.returncode != 0 and "raise the memory limit" in done.stderr, "an import that does not fit names the limit", done)
    await_refusals(group)

    enlarge()
    group.await_rollout()
    ballast.check_size(group, "enlarged", 24)

    keys |= ballast.grow(group, 12)
    ballast.check_kept(group, "enlarged", keys)
    group.check_health("enlarged")


@case("size-enlarged", ci=True)
def one_patch_enlarges_a_full_map(group):
    def enlarge():
        group.customize(patches=[larger_map_patch()])
        group.kubectl("apply", "--kustomize=.")

    group.set_replicas(2)
    group.install()
    check_enlarged(group, enlarge)


@case("size-enlarged-helm")
def one_value_enlarges_a_full_map(group):
    helm.create_chart(group, replicaCount=2)
    group.create_key()
    helm.upgrade(group, "my-shop")
    group.set_landmark()
    check_enlarged(group, lambda: helm.upgrade(group, "my-shop", "gossip-sidecar.memory=64Mi"))


def shrink_in_place(group, pod):
    resources = {"requests": {"memory": "32Mi"}, "limits": {"memory": "32Mi"}}
    patch = json.dumps({"spec": {"initContainers": [{"name": "gossip-sidecar", "resources": resources}]}})
    group.kubectl("patch", "pod", pod["metadata"]["name"], "--subresource=resize", f"--patch={patch}")
    until("the size to follow", lambda: ballast.sizes_mib(group, [pod]) == {8})


def shrink_one_after_the_other(group):
    """In between, the second pod acknowledges writes for which the first has no room."""
    first, second = group.pods()
    shrink_in_place(group, first)
    group.await_further_writes([second])
    shrink_in_place(group, second)
    await_refusals(group)

    only_in_second = group.map_of(second).keys() - group.map_of(first).keys()
    group.check(only_in_second, f"shrunk in place: {len(only_in_second)} writes are in one pod only", "both have the same map")
    group.check_no_restart("shrunk in place")


@case("size-too-low")
def a_limit_that_is_too_low_loses_nothing(group):
    """First only the new pods have that limit. Then the old ones have it too, and hold more than their size."""
    group.set_replicas(2)
    group.customize(patches=[limit_patch("64Mi")])
    group.install()
    keys = ballast.grow(group, 14)

    group.customize(patches=[])
    check_stall(group, "a rollout to 32Mi", keys)

    group.customize(patches=[limit_patch("64Mi")])
    group.apply()
    group.check_recovery("back at 64Mi")

    shrink_one_after_the_other(group)
    group.customize(patches=[])
    old_pods = check_stall(group, "a rollout after a shrink in place", keys)

    group.customize(patches=[limit_patch("48Mi")])
    group.apply()
    check_replaced(group, old_pods)
    ballast.check_size(group, "raised", 16)
    ballast.check_kept(group, "raised", keys)
    group.check_recovery("raised")
