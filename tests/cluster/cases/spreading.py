"""Where the scheduler puts the pods: by the preference that every install has, and by the rule of one-per-node."""

import os
import re

from harness.pages import SEVERAL_NODES_INSTALL

from ..case import case
from ..group import is_ready
from ..project import VERSION
from ..waits import until
from .installations import inject
from .sites import prepare_folders

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"


def check_spread(group, workers, replicas, when):
    group.await_ready_pods(replicas)
    counts = [len(group.pods_on(node)) for node in workers]
    group.check(all(counts) and sum(counts) == replicas, f"{when}: the workers have {counts} pods", "one has no copy of the map")
    group.check_recovery(when)


# --- the preference ---


def install_on_first_node(group, replicas):
    """As during a drain of the second."""
    _, second = group.rack.nodes
    group.set_replicas(replicas)

    group.kubectl("cordon", second.name)
    group.install()
    group.kubectl("uncordon", second.name)


def occupy(group, node):
    """Makes this the node that the scheduler likes least, by a pod that requests half of its processors."""
    container = {"name": "neighbour", "image": "pause:1", "resources": {"requests": {"cpu": f"{os.cpu_count() * 500}m"}}}
    metadata = {"name": "neighbour", "labels": {"app": "database"}}
    group.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": node.name, "containers": [container]}})


def check_rollout_spreads(group):
    group.roll_out()
    check_spread(group, group.rack.nodes, 2, "a rollout from one node")


@case("spread", ci=True, nodes=2)
def the_old_pods_of_a_rollout_do_not_count(group):
    first, second = group.rack.nodes
    occupy(group, second)
    install_on_first_node(group, replicas=1)

    group.roll_out()
    [node] = [pod["spec"]["nodeName"] for pod in group.pods()]
    group.check(node == first.name, "a single replica stays on the emptiest node, where its volume would be attached", node)
    group.kubectl("delete", "pod", "neighbour", "--grace-period=1")

    install_on_first_node(group, replicas=2)
    check_rollout_spreads(group)


@case("spread-injection", nodes=2)
def the_api_server_resolves_the_label_of_an_injected_term(group):
    inject(group, VERSION)
    install_on_first_node(group, replicas=2)
    check_rollout_spreads(group)


@case("spread-statefulset", nodes=2)
def pods_without_the_label_count_the_whole_group(group):
    group.edit(lambda workload, _: workload.update(kind="StatefulSet"))
    group.workload = "statefulset/my-shop"
    group.list_components("statefulset/sidecar")

    install_on_first_node(group, replicas=2)
    check_rollout_spreads(group)

    [term] = group.pods()[0]["spec"]["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    selector = term["podAffinityTerm"]["labelSelector"]
    group.check(selector == {"matchLabels": {"gossip-sidecar/group": "my-shop"}}, "the term selects the group, and no more", selector)


# --- the block of docs/INSTALL.md on two workers, beside a control plane that is tainted and so runs none of the pods ---


def prepare_site(group):
    """Marks the last node as kubeadm does, and returns the workers."""
    *workers, control_plane = group.rack.nodes
    group.kubectl("label", "node", control_plane.name, f"{CONTROL_PLANE}=")
    group.kubectl("taint", "node", control_plane.name, f"{CONTROL_PLANE}:NoSchedule")

    group.create_key()
    group.give_application_own_folder()
    prepare_folders(group)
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
