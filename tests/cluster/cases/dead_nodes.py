"""Nodes lose their power or their cable. Kubernetes notices that after about 50 s."""

import time

from .. import cluster, writes
from ..case import case
from ..group import addresses, is_ready, secs_since
from ..waits import until

# An application whose pods were all lost has to run again within this time of the new pods' start.
COMEBACK_SECS = 120


def spread_over_nodes(group):
    """One pod for each node. A dead node does not count, so its pod is replaced on another."""
    rule = {
        "maxSkew": 1,
        "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "DoNotSchedule",
        "nodeTaintsPolicy": "Honor",
        "labelSelector": {"matchLabels": {"app": "my-shop"}},
    }
    group.set_replicas(len(group.rack.nodes))
    group.edit(lambda _, pod: pod.update(topologySpreadConstraints=[rule]))


def evict_from_dead_nodes_at_once(group):
    """Instead of five minutes after Kubernetes has noticed."""
    toleration = {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1}
    group.edit(lambda _, pod: pod["tolerations"].append(toleration))


def confirm_writes_by(group, replicas):
    group.edit(lambda _, pod: pod["containers"][0]["env"].append({"name": "REPLICAS", "value": replicas}))


def await_notice(group, node):
    until(f"Kubernetes to give up on {node.name}", lambda: not node.is_ready() and not any(map(is_ready, group.pods_on(node))))


def await_new_writers(group, old_writers, count):
    """Goes by the logs, since the API server may tell of pods as they were before a power cut."""
    until(f"{count} applications to start", lambda: len(writes.writers(group.namespace).keys() - old_writers) >= count)


def check_new_map(group, old_writers):
    """Every copy of the map was lost with the power. What has been written since must be in all pods."""
    found = [writer for writer, has_landmark in writes.writers(group.namespace).items() if has_landmark and writer not in old_writers]
    group.check(not found, "no copy of the old map has survived", found)

    group.forfeited = {key for key in writes.acknowledged(group.namespace) if writes.authors([key]) <= old_writers}
    group.set_landmark()
    group.check_writes(f"not counting the {len(group.forfeited)} writes of the old map")


def check_unconfirmed_by_all(group):
    said = group.failures_of("put", "for", "all", "--replicas", "all")
    group.check(sum("504" in it for it in said) == 3, "replicas=all gets 504 in each of 3 pods", said)


def check_advice(group):
    advice = until("`check` to miss a peer", lambda: next((it for it in group.failures_of("check") if "peers_unreachable" in it), None))
    group.check("node is dead" in advice, "`check` names a dead node as a cause", advice)
    group.check("kubectl delete pod" in advice and "--force" in advice, "it says how to remove that node's pod", advice)


@case("dead-node", ci=True, dns_cache=True, nodes=3)
def one_of_three_nodes_dies(group):
    # So even the last writes on the dead node have to survive.
    confirm_writes_by(group, "ready")
    spread_over_nodes(group)
    evict_from_dead_nodes_at_once(group)
    group.install_and_await_listing()

    node = group.rack.nodes[-1]
    [dead_pod] = group.pods_on(node)
    dead_address = dead_pod["status"]["podIP"]

    node.power_off()
    cut = time.monotonic()
    await_notice(group, node)
    noticed_secs = time.monotonic() - cut

    until("DNS to drop the dead pod from the ready ones", lambda: dead_address not in group.listed_as_ready())
    group.await_ready_pods(3)
    group.await_further_writes()
    text = f"Kubernetes has noticed after {noticed_secs:.0f} s, and replicas=ready succeeds after {time.monotonic() - cut:.0f} s"
    group.check(dead_address in group.dns_answer().addresses, text, "but the gossip Service does not list the dead pod")

    check_unconfirmed_by_all(group)
    check_advice(group)
    group.check_writes("with a dead node")

    group.kubectl("delete", "pod", dead_pod["metadata"]["name"], "--force")
    until("replicas=all to succeed", lambda: group.try_sidecar("put", "for", "all", "--replicas", "all").returncode == 0)
    group.check_recovery("its pod is removed")


@case("dead-node-with-all-pods", dns_cache=True, nodes=2)
def the_node_of_all_pods_dies(group):
    first, second = group.rack.nodes
    evict_from_dead_nodes_at_once(group)

    group.kubectl("cordon", second.name)
    group.install_and_await_listing()
    group.kubectl("uncordon", second.name)

    old_writers = set(writes.writers(group.namespace))
    first.power_off()
    group.await_ready_pods(3)
    await_new_writers(group, old_writers, 3)

    waited = max(secs_since(pod["status"]["startTime"]) for pod in group.pods())
    group.check(waited <= COMEBACK_SECS, f"the application is back {waited:.0f} s after its new pods have started", "that is too late")
    check_new_map(group, old_writers)


@case("cut-off-node", dns_cache=True, nodes=3)
def a_node_is_cut_off_while_its_pod_writes_on(group):
    spread_over_nodes(group)
    group.install_and_await_listing()

    node = group.rack.nodes[-1]
    node.unplug()
    await_notice(group, node)
    group.await_further_writes()

    node.plug_in()
    group.await_ready_pods(3)
    group.check_recovery("the cable is back")


def cut_all_power(group):
    """Then boots all nodes, and waits for an application on each. Returns the time of the boot."""
    old_writers = set(writes.writers(group.namespace))

    # The control plane goes first, so it comes back believing that all pods are ready.
    cluster.kill_control_plane()
    group.rack.power_off()

    cluster.start_control_plane()
    booted = time.monotonic()
    group.rack.power_on()
    await_new_writers(group, old_writers, len(group.rack.nodes))

    waited = time.monotonic() - booted
    group.check(waited <= COMEBACK_SECS, f"the application is back {waited:.0f} s after the nodes got power", "that is too late")
    return booted


@case("power-cut", dns_cache=True, nodes=3, alone=True)
def everything_loses_power(group):
    spread_over_nodes(group)
    group.install_and_await_listing()
    old_writers = set(writes.writers(group.namespace))
    old_addresses = addresses(group.pods())

    cut_all_power(group)
    until("Kubernetes to know the new addresses", lambda: addresses(group.pods()).isdisjoint(old_addresses))
    group.await_ready_pods(3)
    check_new_map(group, old_writers)
