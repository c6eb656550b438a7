"""Pods come and go while DNS repeats an answer that is up to 30 s old."""

import json

from ..case import case
from ..dns import DNS_CACHE_SECS
from ..group import Group, addresses, is_ready
from ..waits import repeat_during, side_by_side, until

# On a busy machine, the cache can expire before a change has had its effect.
MAX_TRIES = 6


def ready_addresses(group):
    return addresses(filter(is_ready, group.pods()))


def await_fresh_answer(group):
    """Until DNS has just cached the present pods, and so will list no others for almost 30 s."""

    def is_fresh():
        answer = group.dns_answer()
        return answer.seconds_left >= DNS_CACHE_SECS - 2 and answer.addresses == ready_addresses(group)

    until("a fresh answer of DNS", is_fresh)


def unlisted_during(group, change):
    """Makes the change, and returns the pods that were ready meanwhile although DNS did not list them."""
    unlisted = set()
    repeat_during(change, lambda: unlisted.update(ready_addresses(group) - group.dns_answer().addresses))
    return unlisted


def behind_the_cache(group, what, change):
    for _ in range(MAX_TRIES):
        await_fresh_answer(group)
        if unlisted := unlisted_during(group, change):
            break

    group.check(unlisted, f"{what}: {len(unlisted)} new pods were ready before DNS listed them", "the cache was never met")
    group.check_health(what)


@case("rollout-of-1", 1, ci=True, dns_cache=True)
@case("rollout-of-3", 3, ci=True, dns_cache=True)
def roll_out_and_undo(group, replicas):
    group.set_replicas(replicas)
    group.install()

    def change():
        group.roll_out()
        group.undo()

    behind_the_cache(group, "a rollout and its undo", change)


@case("scale-in", ci=True, dns_cache=True)
def scale_in_while_dns_lists_only_the_dead(group):
    group.start_new_pods_at_once()
    group.install()

    for _ in range(MAX_TRIES):
        group.scale(3)
        await_fresh_answer(group)
        group.roll_out()
        group.await_further_writes()

        new_pods = ready_addresses(group)
        group.scale(1)
        listed = new_pods & group.dns_answer().addresses
        if not listed:
            break

    group.check(not listed, "3 pods were replaced and scaled in to 1 before DNS listed any of them", listed)
    group.check_health("scaled in")


@case("eviction", ci=True, dns_cache=True)
def evict_every_pod(group):
    group.install()

    def change():
        first, *others = group.pods()

        # Keeps the replacement from starting. Cordoning the node off would stop the other cases too.
        group.kubectl("create", "quota", "full", "--hard=pods=1")
        until("the quota", lambda: group.get("resourcequotas")[0]["status"].get("used"))
        until("the first eviction", lambda: group.evict(first))
        group.check(not group.evict(others[0]), "the budget holds back a second eviction")
        group.kubectl("delete", "quota", "full")

        for pod in others:
            until("the next eviction", lambda pod=pod: group.evict(pod))
        group.await_rollout()

    behind_the_cache(group, "all pods are evicted", change)


@case("statefulset", "statefulset/my-queue", dns_cache=True)
@case("daemonset", "daemonset/my-agent", dns_cache=True)
def roll_out_another_kind(group, workload):
    kind, name = workload.split("/")
    group.workload = workload
    group.service, group.ready_service = f"{name}-gossip", f"{name}-ready"

    # The cluster provisions no volumes.
    claims = ["/spec/volumeClaimTemplates", "/spec/template/spec/containers/0/volumeMounts"]
    patches = [{"target": {"kind": "StatefulSet"}, "patch": json.dumps([{"op": "remove", "path": path} for path in claims])}]
    group.write("kustomization.yaml", {"resources": [f"../gossip-sidecar/deploy/example/{kind}"], "patches": patches})
    group.install_and_await_listing()

    behind_the_cache(group, "a rollout", group.roll_out)


@case("equal-names", dns_cache=True)
def equal_names_in_two_namespaces(group):
    groups = [group, Group(group.case, group.case.namespaces[1], group.rack)]

    # With different keys, the groups could not mix in any case.
    group.create_key()
    [secret] = group.get("secrets")
    groups[1].create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": group.service}, "data": secret["data"]})

    def live(one):
        one.set_replicas(2)
        one.install()
        behind_the_cache(one, f"a rollout in {one.namespace}", one.roll_out)

    side_by_side(live, groups)

    for one in groups:
        one.check_writes(f"in the end, in {one.namespace}")


@case("ready-after-rollout", dns_cache=True)
def confirmed_writes_while_dns_lists_drained_pods_as_ready(group):
    group.start_new_pods_at_once()
    group.install_and_await_listing()

    for _ in range(MAX_TRIES):
        await_fresh_answer(group)
        old_pods = ready_addresses(group)
        group.roll_out()

        refusals = group.failures_of("put", "after", "rollout", "--replicas", "ready")
        group.check(not refusals, f"replicas=ready succeeds in each of {len(group.pods())} new pods", refusals)

        if drained := old_pods & group.listed_as_ready() & group.dns_answer().addresses:
            break

    group.check(drained, f"meanwhile both Services listed {len(drained)} pods that had drained", "the cache was never met")
    group.check_health("a rollout")
