"""The manual's install, as it stands, keeps its map through whatever replaces all of its pods."""

import contextlib
import time

from .. import writes
from ..case import case
from ..group import is_terminating
from ..waits import until
from .changes import await_fresh_answer
from .existing_workloads import REPLACEMENT_START_SECS
from .installations import follow_manual

UNDO_WITHIN_SECS = 10


@contextlib.contextmanager
def keeping_the_map(group, what):
    """Notes how long the step takes, and checks that no write and no key is lost by it."""
    began = time.monotonic()
    yield
    group.case.note(f"{what}: {time.monotonic() - began:.0f} s, {len(writes.acknowledged(group.namespace))} writes so far")
    group.check_writes(what)


def install_on_one_node(group, replicas):
    follow_manual(group)
    group.set_replicas(replicas)

    group.kubectl("cordon", group.rack.nodes[1].name)
    group.install()


def undo_at_once(group):
    """Undoes a rollout as soon as it stops a pod, while DNS still lists the pods from before."""
    deadline = time.monotonic() + UNDO_WITHIN_SECS

    def has_begun():
        return any(map(is_terminating, group.pods())) or time.monotonic() > deadline - 1

    group.kubectl("rollout", "restart", group.workload)
    until("the rollout to stop a pod", has_begun)
    group.undo()


def drain_the_only_node(group, replicas):
    """The other node takes the first replacement only after the five seconds of an ordinary hand-over."""
    first, second = (node.name for node in group.rack.nodes)
    group.kubectl("cordon", first)
    evicted, *others = group.pods()
    until("the first eviction", lambda: group.evict(evicted))

    time.sleep(REPLACEMENT_START_SECS)
    if others:
        group.check(not group.evict(others[0]), "until the replacement runs, the budget keeps the other pods")

    group.kubectl("uncordon", second)
    group.kubectl("drain", first, "--timeout=4m")
    group.await_ready_pods(replicas)


@case("last-copy-of-1", 1, ci=True, dns_cache=True, nodes=2)
@case("last-copy-of-2", 2, dns_cache=True, nodes=2)
@case("last-copy-of-3", 3, dns_cache=True, nodes=2)
def every_pod_is_replaced(group, replicas):
    with keeping_the_map(group, "a first install"):
        install_on_one_node(group, replicas)

    group.await_listing()
    with keeping_the_map(group, "a rollout"):
        group.roll_out()

    await_fresh_answer(group)
    with keeping_the_map(group, "a rollout and its undo"):
        undo_at_once(group)

    group.await_listing()
    with keeping_the_map(group, "a drain"):
        drain_the_only_node(group, replicas)

    group.await_listing()
    with keeping_the_map(group, "a deletion of all pods"):
        group.kubectl("delete", "pod", "--all")
        group.await_ready_pods(replicas)
