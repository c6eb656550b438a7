"""Pods are replaced while the new ones cannot reach the old ones. That stalls; without the ready Service, `check` owns up to the loss."""

import concurrent.futures

import yaml

from .. import writes
from ..case import case
from ..group import Group, addresses, sidecar_age_secs
from ..stalls import await_stall, check_replaced, check_rollout_goes_on, check_serving
from ..waits import side_by_side, until
from .surroundings import patch_sidecar

# How long a Job runs beside a stalled rollout: longer than any wait of its sidecar for the map.
JOB_SECS = 60

# By how much two first starts may differ: the look-ups of a starting pod, and the pods themselves, do not come at the same moment.
START_TOLERANCE_SECS = 5


# --- DNS is down ---


def kill_dns(group):
    group.rack.dns.kill()
    group.check(not group.rack.dns.answers(), "DNS does not answer")


@case("dns-outage", [], ci=True, dns_cache=True, nodes=2)
@case("dns-outage-snapshots", ["snapshots"], dns_cache=True, nodes=2)
def a_rollout_while_dns_is_down(group, components):
    for component in components:
        group.add_component(component)
    check_rollout_awaits_dns(group, pods_left=3)


def check_rollout_awaits_dns(group, pods_left):
    group.install_and_await_listing()
    old_pods = group.pods()

    kill_dns(group)
    group.kubectl("rollout", "restart", group.workload)
    await_stall(group, old_pods)
    check_serving(group, old_pods, pods_left)

    group.rack.dns.start()
    check_rollout_goes_on(group, old_pods, "DNS is back")


# --- the network between two nodes is down ---


def drain(group, node):
    group.kubectl("drain", node.name, "--timeout=4m")


def install_on_first_node(group, install):
    """Leaves the second node empty, and without a route to the first."""
    first, second = group.rack.nodes
    group.kubectl("cordon", second.name)
    install()

    second.lose_route_to(first)
    group.kubectl("uncordon", second.name)


def can_reach(group, pod, other):
    return group.try_sidecar("--server", f"{other['status']['podIP']}:46748", "health", pod=pod).returncode == 0


@case("blocked-drain", ci=True, dns_cache=True, nodes=2)
def a_drain_onto_a_node_that_is_cut_off(group):
    first, second = group.rack.nodes
    install_on_first_node(group, group.install_and_await_listing)
    old_pods = group.pods()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        draining = pool.submit(drain, group, first)
        new_pod = await_stall(group, old_pods)
        check_serving(group, old_pods, 2)

        if remaining := group.pods_on(first):
            group.check(can_reach(group, remaining[0], remaining[-1]), "the old pods reach one another")
            group.check(not can_reach(group, new_pod, remaining[-1]), "the new pod does not reach them")
            group.check(not group.evict(remaining[0]) and not draining.done(), "the budget holds up the drain")

        second.regain_route_to(first)
        draining.result()

    check_rollout_goes_on(group, old_pods, "the route is back")


def start_long_job(group):
    """Applies deploy/job.yaml with a program that takes its time. Returns the pod once its sidecar has let that program start."""
    job = yaml.safe_load((group.repository / "deploy/job.yaml").read_text())
    spec = job["spec"]["template"]["spec"]
    spec.update(group.rack.placement)
    spec["containers"][0].update(image="pause:1", command=["sleep"], args=[str(JOB_SECS)])

    # The supplied Job would wait for the group. Only a guest that is ready without the map could mislead a new pod.
    [timeout] = [it for it in spec["initContainers"][0]["env"] if it["name"] == "READY_TIMEOUT"]
    timeout["value"] = "10s"

    group.create(job)

    running_guests = "pods?labelSelector=gossip-sidecar/guest-of&fieldSelector=status.phase=Running"
    [guest] = until("the Job's program to start", lambda: group.get(running_guests))
    return guest


def is_sidecar_ready(group, pod):
    """Asks the sidecar itself, since Kubernetes learns of it only at the next probe."""
    return group.try_sidecar("health", "--ready", pod=pod).returncode == 0


@case("guest-beside-stall", ci=True, nodes=2)
def a_job_does_not_release_a_stalled_rollout(group):
    first, second = group.rack.nodes
    install_on_first_node(group, group.install_and_await_listing)
    old_pods = group.pods()

    # The new pods and the Job's land on the node that is cut off.
    group.kubectl("cordon", first.name)
    group.kubectl("rollout", "restart", group.workload)
    [new_pod] = until("a new pod's sidecar", lambda: [pod for pod in group.pods_on(second) if sidecar_age_secs(pod) > 0])
    guest = start_long_job(group)

    group.check(is_sidecar_ready(group, guest), "the guest has become ready", "it has not")
    group.check(can_reach(group, guest, new_pod), "the guest reaches the new pod", "it does not")
    reached = addresses(old for old in old_pods for pod in [new_pod, guest] if can_reach(group, pod, old))
    group.check(not reached, "neither of them reaches an old pod", reached)

    group.await_jobs()
    group.check(not is_sidecar_ready(group, new_pod), f"the new pod is not ready after a Job of {JOB_SECS} s", "it is")
    check_serving(group, old_pods, 3)

    second.regain_route_to(first)
    check_rollout_goes_on(group, old_pods, "the route is back")


# --- the same without the ready Service ---


def ignore_ready_service(group):
    """Like a group that has only replaced the image of k8s-gossipcar."""
    patch_sidecar(group, env=[{"name": "READY_DNS_NAME", "value": ""}])


def check_loss_is_reported(group, old_pods):
    check_replaced(group, old_pods)

    old_writes = {key for pod in old_pods for key in writes.acknowledged(group.namespace, pod["metadata"]["name"])}
    lost = old_writes.difference(*map(group.map_of, group.pods()))
    group.check(lost, f"{len(lost)} of the {len(old_writes)} writes of the old pods are lost", "the fault has done no harm")

    # Until then, `check` also reports the addresses of the old pods.
    until("DNS to list the new pods", lambda: group.dns_answer().addresses == addresses(group.pods()))

    # The pods write on. Their new map must be whole, and must not make them forget the loss.
    group.forfeited = lost
    group.set_landmark()
    group.check_writes("not counting the lost writes")

    reports = [it for it in group.failures_of("check") if "keys_missing" in it and "may be missing" in it]
    group.check(reports, f"`check` fails in {len(reports)} pods, and says that keys may be missing", group.failures_of("check"))

    done = group.try_sidecar("check", "--service", group.service)
    group.check(done.returncode == 1 and "keys_missing" in done.stdout, "so does `check --service`", done.stdout + done.stderr)


@case("afterwards-dns", dns_cache=True, nodes=2)
def check_reports_a_rollout_without_dns(group):
    ignore_ready_service(group)
    group.install()
    old_pods = group.pods()

    kill_dns(group)
    group.roll_out()
    group.rack.dns.start()

    check_loss_is_reported(group, old_pods)


@case("afterwards-drain", dns_cache=True, nodes=2)
def check_reports_a_drain_without_a_route(group):
    first, second = group.rack.nodes
    ignore_ready_service(group)
    install_on_first_node(group, group.install)
    old_pods = group.pods()

    drain(group, first)
    group.await_rollout()
    second.regain_route_to(first)

    check_loss_is_reported(group, old_pods)


# --- no fault, although a first pod reaches no ready peer either ---


@case("first-start")
@case("first-start-cached", dns_cache=True)
def a_first_start_is_no_slower_and_no_problem(group):
    plain = Group(group.case, group.case.namespaces[1], group.rack)
    ignore_ready_service(plain)

    side_by_side(Group.install, [group, plain])

    group.check_health("with the ready Service")
    plain.check_health("without it")

    waited, usual = group.longest_wait_secs(), plain.longest_wait_secs()
    text = f"the sidecars waited {waited:.1f} s with the ready Service, and {usual:.1f} s without"
    group.check(waited <= usual + START_TOLERANCE_SECS, text, "that is slower")
