"""The block of docs/INSTALL.md on two workers, beside a control plane that is tainted and so runs none of the pods."""

import re

from case import case
from group import is_ready
from harness.pages import SEVERAL_NODES_INSTALL
from waits import until

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"


def prepare_site(group):
    """Marks the last node as kubeadm does, and returns the workers."""
    *workers, control_plane = group.rack.nodes
    group.kubectl("label", "node", control_plane.name, f"{CONTROL_PLANE}=")
    group.kubectl("taint", "node", control_plane.name, f"{CONTROL_PLANE}:NoSchedule")

    group.create_key()
    group.give_application_own_folder()
    return workers


def write_block(group, replicas):
    text = SEVERAL_NODES_INSTALL.replace("count: 2", f"count: {replicas}")
    (group.folder / "kustomization.yaml").write_text(text)


def uncomment_patch(group):
    kustomization = group.folder / "kustomization.yaml"
    kustomization.write_text(re.sub(r"^  # (?=[- ])", "  ", kustomization.read_text(), flags=re.MULTILINE))


def await_pending_pod(group):
    """Until the scheduler has turned a pod down because of one-per-node, and all others are ready."""

    def is_turned_down(pod):
        return any("didn't match pod topology spread constraints" in it.get("message", "") for it in pod["status"].get("conditions", []))

    until("one pod to stay Pending", lambda: [is_turned_down(pod) for pod in group.pods() if not is_ready(pod)] == [True])


def check_spread(group, workers, replicas, when):
    group.await_ready_pods(replicas)
    counts = [len(group.pods_on(node)) for node in workers]
    group.check(all(counts) and sum(counts) == replicas, f"{when}: the workers have {counts} pods", "one has no copy of the map")
    group.check_recovery(when)


def drain_each_worker(group, workers, replicas):
    for node in workers:
        group.kubectl("drain", node.name, "--delete-emptydir-data")
        await_pending_pod(group)

        group.kubectl("uncordon", node.name)
        check_spread(group, workers, replicas, f"a drain of {node.name} has ended")


@case("control-plane", dns_cache=True, nodes=3)
def three_replicas_with_the_patch(group):
    workers = prepare_site(group)
    write_block(group, replicas=3)
    uncomment_patch(group)

    group.install_and_await_listing()
    check_spread(group, workers, 3, "installed")
    drain_each_worker(group, workers, 3)


@case("control-plane-unpatched", dns_cache=True, nodes=3)
def without_the_patch_only_a_third_replica_stays_pending(group):
    workers = prepare_site(group)
    write_block(group, replicas=2)
    group.install_and_await_listing()
    drain_each_worker(group, workers, 2)

    write_block(group, replicas=3)
    group.kubectl("apply", "-k", ".")
    await_pending_pod(group)

    uncomment_patch(group)
    group.apply()
    check_spread(group, workers, 3, "the patch has freed the third replica")
