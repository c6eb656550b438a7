"""The sites of docs/INSTALL.md, installed with the page's kustomizations, go through what docs/PROMISES.md says that they survive."""

import contextlib
import os
import shutil
import signal
import sys
import time

import cluster
import logs
import writes
from case import case
from cases.dead_nodes import (
    COMEBACK_SECS,
    await_new_writers,
    check_new_map,
    cut_all_power,
)
from cases.snapshots import (
    SAFE_AGE_SECS,
    processes_of,
    provide_network_volume,
    provide_volume,
)
from group import is_ready, is_terminating, sidecar_status
from harness import ROOT
from harness.commands import attempt
from harness.pages import ONE_NODE_INSTALL, SEVERAL_NODES_INSTALL, block
from project import cure
from waits import side_by_side, until

# Each session is named for when it logs out.
COOKIES = ["before-death", "at-death", "alone", "after-return", "after-boot", "never"]

ENDED_PHASES = ["Succeeded", "Failed"]

# By default, Kubernetes evicts a pod five minutes after it has noticed the death of its node.
IMPATIENT_TOLERATIONS = [
    {"key": f"node.kubernetes.io/{taint}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1}
    for taint in ["unreachable", "not-ready"]
]


def write_pages_kustomization(group):
    node_count = len(group.rack.nodes)
    if node_count == 1:
        text = ONE_NODE_INSTALL
    else:
        text = SEVERAL_NODES_INSTALL.replace("count: 2", f"count: {node_count}")

    (group.folder / "kustomization.yaml").write_text(text)


def install_site(group):
    """The application has one replica, and impatient tolerations of its own."""
    group.set_replicas(1)
    group.edit(lambda _, pod: pod["tolerations"].extend(IMPATIENT_TOLERATIONS))

    group.create_key()
    group.give_application_own_folder()
    write_pages_kustomization(group)
    group.install()
    group.await_listing()


def pages_folder(group):
    return f"/var/lib/gossip-sidecar/{group.namespace}/my-shop"


def has_folders(group):
    return "deploy/snapshots/node" in (group.folder / "kustomization.yaml").read_text()


def make_folder(group, node):
    command = block("docs/INSTALL.md", "install -d").replace("/var/lib/gossip-sidecar/shop/my-shop", pages_folder(group))
    node.run("sh", "-c", command.removeprefix("sudo "))


def switch_to_folders(group):
    """Follows the steps for `snapshots/node` up to the apply, under the Pod Security Standard that Talos enforces."""
    group.kubectl("label", "namespace", group.namespace, "pod-security.kubernetes.io/enforce=baseline")
    for node in group.rack.nodes:
        make_folder(group, node)

    group.write("../my-shop/kustomization.yaml", group.read("../my-shop/kustomization.yaml") | {"namespace": group.namespace})
    kustomization = group.folder / "kustomization.yaml"
    kustomization.write_text(kustomization.read_text().replace("deploy/snapshots", "deploy/snapshots/node"))


def move_to_folders(group):
    """While the site runs."""
    switch_to_folders(group)
    old_names = pod_names(group)
    group.apply()
    check_survival(group, "the move to folders")
    check_pods_are_new(group, "the move to folders", old_names)

    owners = [node.run("stat", "--format=%u", f"{pages_folder(group)}/map").strip() for node in group.rack.nodes]
    group.check(set(owners) == {"65532"}, "each node has a snapshot that belongs to user 65532", owners)


# --- what a fault leaves ---


def pod_names(group):
    return {pod["metadata"]["name"] for pod in group.pods()}


def running_pod_names(group):
    return {pod["metadata"]["name"] for pod in group.pods() if pod["status"]["phase"] not in ENDED_PHASES}


def writers(group):
    return set(writes.writers(group.namespace))


@contextlib.contextmanager
def forfeiting_last_writes(group):
    """The fault in the block may lose the writes that were too young to be on disk."""
    promised = writes.acknowledged(group.namespace)
    time.sleep(SAFE_AGE_SECS)

    yield
    group.forfeited |= writes.acknowledged(group.namespace).keys() - promised.keys()


def await_pod_on_each_node(group):
    nodes = sorted(node.name for node in group.rack.nodes)

    def find_places():
        return sorted(pod["spec"]["nodeName"] if is_ready(pod) and not is_terminating(pod) else "unready" for pod in group.pods())

    until("one ready pod on each node, and no other", lambda: find_places() == nodes, find_places)


def check_survival(group, when):
    await_pod_on_each_node(group)
    until("the problems to end", lambda: not group.failures_of("check"), lambda: group.failures_of("check"))
    group.check_writes(when)


def check_pods_are_new(group, when, old_names):
    names = pod_names(group)
    group.check(names.isdisjoint(old_names), f"{when}: all pods are new", names)


def check_pods_are_kept(group, when, old_names):
    names = pod_names(group)
    group.check(names == old_names, f"{when}: the pods are the same", names)


def boot(group, old_writers):
    booted = time.monotonic()
    group.rack.power_on()
    await_new_writers(group, old_writers, len(group.rack.nodes))

    waited = time.monotonic() - booted
    group.check(waited <= COMEBACK_SECS, f"the application is back {waited:.0f} s after the nodes got power", "that is too late")


# --- the faults ---


def survive_rolling_update(group):
    old_names = pod_names(group)
    group.roll_out()

    check_survival(group, "a rolling update")
    check_pods_are_new(group, "a rolling update", old_names)


def survive_sidecar_crash(group):
    victim = group.pods()[0]
    [sidecar] = processes_of([victim], command="--metrics-bind")

    def has_restarted():
        [pod] = [it for it in group.pods() if it["metadata"]["uid"] == victim["metadata"]["uid"]]
        return sidecar_status(pod)["restartCount"] > sidecar_status(victim)["restartCount"]

    with forfeiting_last_writes(group):
        os.kill(sidecar, signal.SIGKILL)
        until("the sidecar's restart", has_restarted)

    check_survival(group, "a sidecar's crash")


def secs_taken(group, commands):
    began = time.monotonic()
    group.shell(commands)
    return time.monotonic() - began


def survive_drain_of_each_node(group):
    old_names = pod_names(group)
    drain, uncordon = (block("docs/OPERATIONS.md", f"kubectl {it}") for it in ["drain", "uncordon"])

    for node in group.rack.nodes:
        drain_secs = secs_taken(group, drain.replace("NODE", node.name))
        return_secs = secs_taken(group, uncordon.replace("NODE", node.name))
        group.case.note(f"{node.name} is drained in {drain_secs:.0f} s, and its pod is ready {return_secs:.0f} s after the uncordon")

        [pod] = [it for it in group.pods_on(node) if not is_terminating(it)]
        group.check(is_ready(pod), f"the manual's last command has waited for the pod on {node.name}", pod["status"])
        await_pod_on_each_node(group)

    check_survival(group, "a drain of each node")
    check_pods_are_new(group, "a drain of each node", old_names)


def survive_short_power_cut(group):
    old_names, old_writers = pod_names(group), writers(group)
    with forfeiting_last_writes(group):
        group.rack.power_off()

    boot(group, old_writers)
    check_survival(group, "a short power cut")
    check_pods_are_kept(group, "a short power cut", old_names)


def start_control_pods(group):
    """One on each node, with the application's own tolerations but without the page's. Returns a function that lists them."""
    namespace = f"{group.namespace}-other"
    group.kubectl("create", "namespace", namespace)
    until("the service account", lambda: cluster.request("GET", f"/api/v1/namespaces/{namespace}/serviceaccounts")[1]["items"])

    for node in group.rack.nodes:
        spec = {"nodeName": node.name, "tolerations": IMPATIENT_TOLERATIONS, "containers": [{"name": "pause", "image": "pause:1"}]}
        group.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": node.name, "namespace": namespace}, "spec": spec})

    return lambda: cluster.request("GET", f"/api/v1/namespaces/{namespace}/pods")[1]["items"]


def survive_long_power_cut(group):
    """The control plane keeps running, and the power returns only after it has evicted a control pod from each node."""
    node_count = len(group.rack.nodes)
    list_control_pods = start_control_pods(group)
    until("the control pods to run", lambda: list(map(is_ready, list_control_pods())) == [True] * node_count)

    old_names, old_writers = pod_names(group), writers(group)
    with forfeiting_last_writes(group):
        group.rack.power_off()

    until("the control pods' eviction", lambda: list(map(is_terminating, list_control_pods())) == [True] * node_count)
    boot(group, old_writers)
    check_survival(group, "a long power cut")

    check_pods = check_pods_are_new if node_count == 1 else check_pods_are_kept
    check_pods(group, "a long power cut", old_names)


def shut_down(group, nodes):
    names = {pod["metadata"]["name"] for node in nodes for pod in group.pods_on(node)}
    side_by_side(lambda node: node.logind.announce_shutdown(), nodes)

    # If the power went before the kubelet's report, the pod would start again as after a power cut.
    until("the kubelets to report the pods' end", lambda: names.isdisjoint(running_pod_names(group)))
    for node in nodes:
        node.power_off()

    stopped = {name for name in names if any("SIGTERM" in line for line in logs.lines(group.namespace, name))}
    is_complete = stopped == names and len(names) == len(nodes)
    group.check(is_complete, f"an orderly shutdown of {len(nodes)} nodes: each sidecar got SIGTERM", stopped)


def delete_ended_pods(group):
    """They may stay listed, and would be mistaken for members of the group."""
    for phase in ENDED_PHASES:
        group.kubectl("delete", "pods", f"--field-selector=status.phase={phase}")


def shut_down_all_nodes_and_boot(group):
    old_names, old_writers = pod_names(group), writers(group)
    shut_down(group, group.rack.nodes)
    group.rack.power_off()

    boot(group, old_writers)
    delete_ended_pods(group)
    await_pod_on_each_node(group)
    check_pods_are_new(group, "an orderly shutdown", old_names)


def boot_node(group, node):
    old_writers = writers(group)
    node.power_on()
    node.await_ready()
    await_new_writers(group, old_writers, 1)

    delete_ended_pods(group)
    until(f"a ready pod on {node.name}", lambda: list(map(is_ready, group.pods_on(node))) == [True])


def markers_on(group, node):
    [pod] = group.pods_on(node)
    return {key: value for key, value in group.map_of(pod).items() if key.startswith("marker/")}


def survive_shutdown_in_turn(group, boot_order):
    """The markers change after the first node has gone off, and the writers go on until their own node does."""
    first, *others = group.rack.nodes
    when = f"a shutdown in turn, booted in the order {[node.name for node in boot_order]}"
    old = {"marker/changed": "old", "marker/deleted": "old"}
    new = {"marker/changed": "new", "marker/added": "new"}

    group.await_listing()
    for key, value in (new | old).items():
        group.sidecar("put", key, value, "--replicas", "ready")
    group.sidecar("del", "marker/added", "--replicas", "ready")

    old_names = pod_names(group)
    shut_down(group, [first])
    delete_ended_pods(group)

    [pod] = group.pods_on(others[-1])
    group.sidecar("del", "marker/deleted", pod=pod)
    for key, value in new.items():
        group.sidecar("put", key, value, pod=pod)

    for node in others:
        shut_down(group, [node])

    boot_node(group, boot_order[0])
    age, expected = ("old", old) if boot_order[0] is first else ("new", new)
    found = markers_on(group, boot_order[0])
    group.check(found == expected, f"{when}: the node that is back alone serves the {age} values", found)

    for node in boot_order[1:]:
        boot_node(group, node)

    check_survival(group, when)
    check_pods_are_new(group, when, old_names)
    found = [markers_on(group, node) for node in group.rack.nodes]
    group.check(all(it == new for it in found), f"{when}: all nodes have the new values, and no deleted key", found)


def replace_node(group, dead_node):
    node = group.rack.add_node()
    if has_folders(group):
        make_folder(group, node)

    group.rack.delete_node(dead_node)
    until("the dead node's pod to be removed", lambda: not group.pods_on(dead_node))


def survive_death_of_one_among_several_nodes(group):
    def try_log_out():
        return group.try_sidecar("put", "logged", "out", "--replicas", "ready")

    victim = group.rack.nodes[-1]
    group.await_listing()
    with forfeiting_last_writes(group):
        died = time.monotonic()
        victim.power_off()

    refusal = try_log_out().stderr
    group.check("504" in refusal, "a node's death: replicas=ready gets 504", refusal)

    until("replicas=ready to succeed", lambda: try_log_out().returncode == 0)
    waited = time.monotonic() - died
    group.check(waited <= COMEBACK_SECS, f"a node's death: replicas=ready succeeds after {waited:.0f} s", "that is too late")
    group.check_writes("a node's death")

    # The price of the tolerations.
    [dead_pod] = group.pods_on(victim)
    group.check(not is_terminating(dead_pod), "a node's death: its pod is not evicted", dead_pod["metadata"])
    group.check(not group.evict(group.pods()[0]), "a node's death: the budget blocks a drain of another node")

    replace_node(group, victim)
    check_survival(group, "the node is replaced")


def lose_map_with_only_node_and_its_volume(group):
    [victim] = group.rack.nodes
    old_writers = writers(group)
    victim.power_off()
    replace_node(group, victim)

    def is_waiting_for_volume():
        reasons = [it.get("message", "") for pod in group.pods() for it in pod["status"].get("conditions", [])]
        return any("PersistentVolume" in it or "volume node affinity" in it for it in reasons)

    until("the new pod to wait for the dead node's volume", is_waiting_for_volume)

    group.kubectl("delete", "pvc", "my-shop-gossip")
    provide_network_volume(group)
    group.kubectl("apply", "--kustomize=.")
    await_pod_on_each_node(group)
    check_new_map(group, old_writers)


def survive_death_of_only_node_on_network_volume(group):
    [victim] = group.rack.nodes
    with forfeiting_last_writes(group):
        victim.power_off()

    replace_node(group, victim)
    check_survival(group, "a node's death, on a volume that outlives it")


@case("site-of-one", dns_cache=True, nodes=1)
def a_site_of_one_node(group):
    provide_volume(group)
    install_site(group)

    survive_rolling_update(group)
    survive_sidecar_crash(group)
    survive_drain_of_each_node(group)
    survive_short_power_cut(group)
    survive_long_power_cut(group)

    shut_down_all_nodes_and_boot(group)
    check_survival(group, "an orderly shutdown")

    lose_map_with_only_node_and_its_volume(group)
    survive_death_of_only_node_on_network_volume(group)


def remove_folders_and_install_again(group):
    old_writers = writers(group)
    group.scale(0)
    group.shell(block("docs/INSTALL.md", "my-shop-gossip-node").replace(".shop.", f".{group.namespace}."))

    for node in group.rack.nodes:
        node.run("rm", "-r", pages_folder(group))
        make_folder(group, node)

    group.apply()
    check_new_map(group, old_writers)


def survive_all_but_a_shutdown(group):
    survive_rolling_update(group)
    survive_sidecar_crash(group)
    survive_drain_of_each_node(group)
    survive_short_power_cut(group)
    survive_long_power_cut(group)
    survive_death_of_one_among_several_nodes(group)


@case("site-of-two", dns_cache=True, nodes=2)
@case("site-of-three", dns_cache=True, nodes=3)
def a_site_of_several_nodes(group):
    install_site(group)
    survive_all_but_a_shutdown(group)

    old_writers = writers(group)
    shut_down_all_nodes_and_boot(group)
    check_new_map(group, old_writers)


@case("site-folders-of-two", dns_cache=True, nodes=2)
@case("site-folders-of-three", dns_cache=True, nodes=3)
def a_site_with_folders(group):
    install_site(group)
    move_to_folders(group)
    survive_all_but_a_shutdown(group)

    remove_folders_and_install_again(group)


@case("site-night-of-two", dns_cache=True, nodes=2)
@case("site-night-of-three", dns_cache=True, nodes=3)
def a_site_is_switched_off_every_night(group):
    install_site(group)
    move_to_folders(group)

    shut_down_all_nodes_and_boot(group)
    check_survival(group, "an orderly shutdown of all nodes at once")

    survive_shutdown_in_turn(group, group.rack.nodes)
    survive_shutdown_in_turn(group, group.rack.nodes[::-1])


@case("site-namespace-deleted", dns_cache=True, nodes=2)
def the_manuals_cure_for_a_released_volume(group):
    volume = f"gossip.{group.namespace}.my-shop"

    def read_volume(field):
        return group.kubectl("get", "pv", volume, f"--output=jsonpath={{{field}}}")

    install_site(group)
    move_to_folders(group)

    group.kubectl("delete", "namespace", group.namespace)
    until("the volume to be released", lambda: read_volume(".status.phase") == "Released")

    group.kubectl("create", "namespace", group.namespace)
    group.create_key()
    group.kubectl("apply", "-k", ".")
    until("the claim to be turned down", lambda: any(it["reason"] == "FailedBinding" for it in group.get("events")))
    phases = until("both pods", lambda: len(group.pods()) == 2 and {pod["status"]["phase"] for pod in group.pods()})
    group.check(phases == {"Pending"} and read_volume(".status.phase") == "Released", "applied again, the pods stay Pending", phases)

    group.shell(cure("claimRef/uid").replace("gossip.shop.my-shop", volume))
    check_survival(group, "the volume is freed")


# --- the recipe for log-ins ---


def recipe(group, node, function, *arguments):
    """Calls a function of the recipe in the network of the node's pod. Returns the result or the error, as text."""
    pod = min(group.pods_on(node), key=is_terminating)
    [sandbox] = processes_of([pod], command="sleep\0inf")

    program = f"import client, logins; print(logins.{function}(client.Client(), *{arguments}))"
    done = attempt("nsenter", f"--target={sandbox}", "--net", sys.executable, "-c", program, cwd=group.folder)
    return (done.stdout + done.stderr).splitlines()[-1]


def check_log_out(group, node, cookie, fault_time):
    """Repeats the log-out until it succeeds, as the recipe says."""
    until(f"the log-out {cookie}", lambda: recipe(group, node, "log_out", cookie) == "None")
    waited = time.monotonic() - fault_time
    group.check(waited <= COMEBACK_SECS, f"the log-out {cookie} succeeds on {node.name} after {waited:.0f} s", "that is too late")


def check_sessions(group, when, last_log_out):
    valid = COOKIES[COOKIES.index(last_log_out) + 1 :]
    for node in group.rack.nodes:
        found = {cookie: recipe(group, node, "is_logged_in", cookie) for cookie in COOKIES}
        group.check(found == {it: str(it in valid) for it in COOKIES}, f"{when}: {node.name} has exactly the sessions {valid}", found)


@case("site-log-ins", dns_cache=True, nodes=2, alone=True)
def a_node_dies_and_returns_and_then_the_power_fails(group):
    """The control plane loses its power too. After the install, no command repairs anything."""
    survivor, victim = group.rack.nodes
    shutil.copy(ROOT / "examples/clients/client.py", group.folder)
    (group.folder / "logins.py").write_text(block("docs/RECIPES.md", "# logins.py"))
    install_site(group)

    for cookie in COOKIES:
        recipe(group, victim, "log_in", cookie, "ada")
    recipe(group, survivor, "log_out", "before-death")
    check_sessions(group, "installed", "before-death")

    # The dead node's file is to hold the sessions that end without that node.
    time.sleep(SAFE_AGE_SECS)
    died = time.monotonic()
    victim.power_off()

    refusal = recipe(group, survivor, "log_out", "at-death")
    group.check("SidecarError: 504" in refusal, "a log-out gets 504 while the dead pod counts as ready", refusal)
    check_log_out(group, survivor, "at-death", died)
    check_log_out(group, survivor, "alone", died)

    old_writers = set(writes.writers(group.namespace))
    returned = time.monotonic()
    victim.power_on()
    victim.await_ready()
    await_new_writers(group, old_writers, 1)
    check_sessions(group, "the node is back", "alone")
    check_log_out(group, victim, "after-return", returned)

    time.sleep(SAFE_AGE_SECS)
    booted = cut_all_power(group)
    check_sessions(group, "the power is back", "after-return")
    for node in group.rack.nodes:
        check_log_out(group, node, "after-boot", booted)
    check_sessions(group, "in the end", "after-boot")
