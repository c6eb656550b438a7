"""The sites of docs/INSTALL.md, installed with the page's kustomizations, go through what docs/PROMISES.md says that they survive."""

import contextlib
import itertools
import os
import signal
import sys
import time

from harness import ROOT
from harness.commands import attempt
from harness.pages import (
    ONE_NODE_INSTALL,
    SEVERAL_NODES_INSTALL,
    UNTOUCHED_NODES_INSTALL,
    block,
)

from .. import cluster, logs, writes
from ..case import case
from ..group import is_ready, is_terminating, sidecar_status
from ..project import cure
from ..waits import side_by_side, until
from .dead_nodes import (
    COMEBACK_SECS,
    await_new_writers,
    check_new_map,
    cut_all_power,
)
from .snapshots import (
    SAFE_AGE_SECS,
    processes_of,
    provide_network_volume,
    provide_volume,
)

# Each session is named for when it logs out.
# Each is named for when it logs out.
USERS = ["before-death", "at-death", "alone", "after-return", "after-boot", "never"]

ENDED_PHASES = ["Succeeded", "Failed"]

# By default, Kubernetes evicts a pod five minutes after it has noticed the death of its node.
IMPATIENT_TOLERATIONS = [
    {"key": f"node.kubernetes.io/{taint}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1}
    for taint in ["unreachable", "not-ready"]
]


def write_kustomization(group, text):
    (group.folder / "kustomization.yaml").write_text(text.replace("count: 2", f"count: {len(group.rack.nodes)}"))


def prepare_application(group, tolerations=IMPATIENT_TOLERATIONS):
    """It has one replica, and these tolerations of its own."""
    group.set_replicas(1)
    group.edit(lambda _, pod: pod["tolerations"].extend(tolerations))

    group.create_key()
    group.give_application_own_folder()


def install_site(group, **application):
    prepare_application(group, **application)
    if len(group.rack.nodes) == 1:
        write_kustomization(group, ONE_NODE_INSTALL)
    else:
        prepare_folders(group)
        write_kustomization(group, SEVERAL_NODES_INSTALL)
    group.install_and_await_listing()


def pages_folder(group):
    return f"/var/lib/gossip-sidecar/{group.namespace}/my-shop"


def has_folders(group):
    return "deploy/snapshots/node" in (group.folder / "kustomization.yaml").read_text()


def tolerates_outages(group):
    return "deploy/tolerate-outages" in (group.folder / "kustomization.yaml").read_text()


def make_folder(group, node):
    command = block("docs/INSTALL.md", "install -d").replace("/var/lib/gossip-sidecar/shop/my-shop", pages_folder(group))
    node.run("sh", "-c", command.removeprefix("sudo "))


def name_namespace(group):
    """And enforce the Pod Security Standard there, as Talos does."""
    group.kubectl("label", "namespace", group.namespace, "pod-security.kubernetes.io/enforce=baseline")
    group.write("../my-shop/kustomization.yaml", group.read("../my-shop/kustomization.yaml") | {"namespace": group.namespace})


def prepare_folders(group):
    """The steps before the block for several nodes."""
    for node in group.rack.nodes:
        make_folder(group, node)
    name_namespace(group)


def check_each_node_saves(group):
    owners = [node.run("stat", "--format=%u", f"{pages_folder(group)}/map").strip() for node in group.rack.nodes]
    group.check(set(owners) == {"65532"}, "each node has a snapshot that belongs to user 65532", owners)


def move_to_folders(group):
    """While the site runs."""
    prepare_folders(group)
    write_kustomization(group, SEVERAL_NODES_INSTALL)
    old_names = pod_names(group)
    group.apply()

    check_survival(group, "the move to folders")
    check_pods_are_new(group, "the move to folders", old_names)
    check_each_node_saves(group)


# --- logouts ---

SESSION_NUMBERS = itertools.count()


def log_in(group, pod=None):
    """Returns the key. Every session of a case is to end before its next check."""
    key = f"session/{next(SESSION_NUMBERS)}"
    confirm(group, "put", key, "ada", "--ttl", "8h", pod=pod)
    return key


def confirm(group, *command, pod=None):
    """Repeats the command until the ready pods have confirmed it."""
    until(f"{command} to be confirmed", lambda: group.try_sidecar(*command, "--replicas", "ready", pod=pod).returncode == 0)


def log_in_and_out(group):
    """The session reaches the disks before it ends."""
    key = log_in(group)
    time.sleep(SAFE_AGE_SECS)
    confirm(group, "del", key)


def check_logouts(group, when):
    found = {key for pod in group.pods() for key in group.map_of(pod) if key.startswith("session/")}
    group.check(not found, f"{when}: no logout is undone", found)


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
    log_in_and_out(group)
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
    check_logouts(group, when)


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
        session = log_in(group)
        if len(group.rack.nodes) == 1:
            confirm(group, "del", session)

        drain_secs = secs_taken(group, drain.replace("NODE", node.name))
        if len(group.rack.nodes) > 1:
            confirm(group, "del", session, pod=next(pod for pod in group.pods() if is_ready(pod)))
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

    check_pods = check_pods_are_kept if tolerates_outages(group) else check_pods_are_new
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
    """They may stay listed, and would be mistaken for members of the group. One whose node is off goes only by force."""
    for phase in ENDED_PHASES:
        group.kubectl("delete", "pods", "--force", f"--field-selector=status.phase={phase}")


def shut_down_all_nodes_and_boot(group):
    log_in_and_out(group)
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
    """The markers change after the first node has gone off, and the writers go on until their own node does. A user logs in meanwhile,
    and logs out on the node that boots first."""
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
    session = log_in(group, pod)

    for node in others:
        shut_down(group, [node])

    boot_node(group, boot_order[0])
    age, expected = ("old", old) if boot_order[0] is first else ("new", new)
    found = markers_on(group, boot_order[0])
    group.check(found == expected, f"{when}: the node that is back alone serves the {age} values", found)

    [pod] = group.pods_on(boot_order[0])
    confirm(group, "del", session, pod=pod)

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
        return group.try_sidecar("put", "logged", "out", "--replicas", "ready", pod=survivors[0])

    *others, victim = group.rack.nodes
    survivors = [pod for node in others for pod in group.pods_on(node)]
    group.await_listing()
    session = log_in(group)
    with forfeiting_last_writes(group):
        died = time.monotonic()
        victim.power_off()

    refusal = try_log_out().stderr
    group.check("504" in refusal, "a node's death: replicas=ready gets 504", refusal)

    until("replicas=ready to succeed", lambda: try_log_out().returncode == 0)
    waited = time.monotonic() - died
    group.check(waited <= COMEBACK_SECS, f"a node's death: replicas=ready succeeds after {waited:.0f} s", "that is too late")
    group.check_writes("a node's death", survivors)
    confirm(group, "del", session, pod=survivors[0])

    if tolerates_outages(group):
        [dead_pod] = group.pods_on(victim)
        group.check(not is_terminating(dead_pod), "a node's death: its pod is not evicted", dead_pod["metadata"])
    else:
        until("the dead pod's replacement to wait for a node", lambda: any("nodeName" not in pod["spec"] for pod in group.pods()))
    group.check(not group.evict(survivors[0]), "a node's death: the budget blocks a drain of another node")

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
    check_each_node_saves(group)
    survive_all_but_a_shutdown(group)

    remove_folders_and_install_again(group)


@case("site-untouched", dns_cache=True, nodes=2)
def a_site_without_folders_loses_its_map_only_in_a_shutdown(group):
    prepare_application(group)
    write_kustomization(group, UNTOUCHED_NODES_INSTALL)
    group.install_and_await_listing()
    survive_all_but_a_shutdown(group)

    old_writers = writers(group)
    shut_down_all_nodes_and_boot(group)
    check_new_map(group, old_writers)


@case("site-gets-folders", dns_cache=True, nodes=2)
def a_running_site_moves_to_folders(group):
    prepare_application(group)
    write_kustomization(group, UNTOUCHED_NODES_INSTALL)
    group.install_and_await_listing()
    move_to_folders(group)


@case("site-talos", nodes=2)
def a_forgotten_folder_stops_its_pod_until_it_is_made_as_talos_does(group):
    prepare_application(group)
    name_namespace(group)
    write_kustomization(group, SEVERAL_NODES_INSTALL)
    group.add_component("fs-group")

    group.kubectl("apply", "-k", ".")
    until("the event that names the folder", lambda: any(pages_folder(group) in it["message"] for it in group.get("events")))
    group.check(not any(map(is_ready, group.pods())), "without its folder, no pod starts", group.pods())

    for node in group.rack.nodes:
        node.run("install", "-d", "-o", "0", "-m", "700", pages_folder(group))
    group.install()
    check_survival(group, "folders that belong to root")
    check_each_node_saves(group)


@case("site-night-of-two", dns_cache=True, nodes=2)
@case("site-night-of-three", dns_cache=True, nodes=3)
def a_site_is_switched_off_every_night(group):
    install_site(group)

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

    program = ["env", f"PYTHONPATH={ROOT}/clients/python", "SECRET_KEY=secret", sys.executable, "-B", "-c"]
    call = f"import logins; print(logins.{function}(*{arguments}))"
    done = attempt("nsenter", f"--target={sandbox}", "--net", *program, call, cwd=group.folder)
    return (done.stdout + done.stderr).splitlines()[-1]


def check_log_out(group, node, cookies, user, fault_time):
    """Repeats the log-out until it succeeds, as the recipe says."""
    until(f"the log-out {user}", lambda: recipe(group, node, "log_out", cookies[user]) == "None")
    waited = time.monotonic() - fault_time
    group.check(waited <= COMEBACK_SECS, f"the log-out {user} succeeds on {node.name} after {waited:.0f} s", "that is too late")


def check_sessions(group, cookies, when, last_log_out):
    valid = USERS[USERS.index(last_log_out) + 1 :]
    for node in group.rack.nodes:
        found = [recipe(group, node, "user_of", cookies[user]) for user in USERS]
        expected = [it if it in valid else "None" for it in USERS]
        group.check(found == expected, f"{when}: {node.name} has exactly the sessions {valid}", found)


@case("site-log-ins", dns_cache=True, nodes=2, alone=True)
def a_node_dies_and_returns_and_then_the_power_fails(group):
    """The control plane loses its power too. After the install, no command repairs anything."""
    survivor, victim = group.rack.nodes
    (group.folder / "logins.py").write_text(block("docs/RECIPES.md", "# logins.py"))
    install_site(group)

    cookies = {user: recipe(group, victim, "log_in", user) for user in USERS}
    recipe(group, survivor, "log_out", cookies["before-death"])
    check_sessions(group, cookies, "installed", "before-death")

    # The dead node's file is to hold the sessions that end without that node.
    time.sleep(SAFE_AGE_SECS)
    died = time.monotonic()
    victim.power_off()

    refusal = recipe(group, survivor, "log_out", cookies["at-death"])
    group.check("SidecarError: 504" in refusal, "a log-out gets 504 while the dead pod counts as ready", refusal)
    check_log_out(group, survivor, cookies, "at-death", died)
    check_log_out(group, survivor, cookies, "alone", died)

    old_writers = set(writes.writers(group.namespace))
    returned = time.monotonic()
    victim.power_on()
    victim.await_ready()
    await_new_writers(group, old_writers, 1)
    check_sessions(group, cookies, "the node is back", "alone")
    check_log_out(group, victim, cookies, "after-return", returned)

    time.sleep(SAFE_AGE_SECS)
    booted = cut_all_power(group)
    check_sessions(group, cookies, "the power is back", "after-return")
    for node in group.rack.nodes:
        check_log_out(group, node, cookies, "after-boot", booted)
    check_sessions(group, cookies, "in the end", "after-boot")
