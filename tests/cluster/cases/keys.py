"""A running group gets another encryption key. Each kubelet hands a changed Secret to each pod at a time of its own."""

from harness.pages import block

from .. import logs
from ..case import case
from ..waits import until
from .installations import follow_manual


def fingerprints(group):
    """Those of each pod's keys, without repetitions. A group that agrees has one."""
    return {line for pod in group.pods() for line in group.sidecar("stats", pod=pod).splitlines() if line.startswith("gossipKeys=")}


def stopped_with_old_key(group, name):
    log = "\n".join(logs.lines(group.namespace, name))
    return "GOSSIP_KEY_FILE has changed" not in log.partition("SIGTERM: draining")[0]


@case("key-deleted")
def the_manuals_cure_for_a_deleted_secret(group):
    follow_manual(group)
    group.install()
    old_pods = {pod["metadata"]["name"] for pod in group.pods()}

    def new_pod_lacks_secret():
        events = [it for it in group.get("events") if it["involvedObject"]["name"] not in old_pods]
        return any('secret "my-shop-gossip" not found' in it["message"] for it in events)

    group.kubectl("delete", "secret", "my-shop-gossip")
    group.kubectl("rollout", "restart", group.workload)
    until("the rollout to stall for lack of the Secret", new_pod_lacks_secret)

    group.paste(block("docs/PROBLEMS.md", "kubectl create secret"))
    group.await_rollout()

    remaining = old_pods & {pod["metadata"]["name"] for pod in group.pods()}
    group.check(not remaining, "the rollout has replaced every pod", remaining)

    # Such a pod loses writes only if it is unlucky, so the writes alone would often hide a wrong cure.
    too_early = [name for name in old_pods if stopped_with_old_key(group, name)]
    group.check(not too_early, "no pod was stopped before it had the new key", too_early)
    group.check_recovery("a new key for a deleted Secret")


@case("key-rotation")
def the_manuals_rotation_of_a_key_without_a_final_newline(group):
    follow_manual(group)
    key = group.shell("head -c 32 /dev/urandom | base64").strip()
    group.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "my-shop-gossip"}, "stringData": {"gossip.keys": key}})
    group.install()

    preparation = block("docs/OPERATIONS.md", "change()")
    [function] = [line for line in preparation.splitlines() if line.startswith("change()")]
    *steps, clean_up = block("docs/OPERATIONS.md", "&& change").splitlines()
    seen = fingerprints(group)

    def all_have_the_next_keys():
        found = fingerprints(group)
        return len(found) == 1 and found - seen

    group.paste(preparation)
    for step in steps:
        group.paste(f"{function}\n{step}")
        seen |= until("every pod to read the changed Secret", all_have_the_next_keys, lambda: group.failures_of("check"), poll_secs=3)
        group.check_health(step.partition("# ")[2])

    group.paste(clean_up)
    group.roll_out()
    group.check_health("a rollout with the new key")
