"""check-rollouts fails a build exactly if a rollout stops the last pod first, and no claim has the map. It changes no other build.

Usage: tests/manifests/rollouts.py    Needs PyYAML, and kubectl or kustomize.
The last line is the verdict: "rollouts: N passed, N failed".
"""

from application import SIDECAR_FOR, check_refusal, workload
from harness.commands import output_of
from harness.manifests import layer, try_to_install, try_to_kustomize
from harness.pages import (
    CLUSTER_INSTALL,
    ONE_NODE_INSTALL,
    SEVERAL_NODES_INSTALL,
    UNTOUCHED_NODES_INSTALL,
)
from harness.report import run_tests, same, suite, tests_in

REFUSAL = "every rollout loses the map"
RECREATE = {"replicas": 2, "strategy": {"type": "Recreate"}}


def with_spec(spec, kind="Deployment", name="my-shop", **metadata):
    document = workload(kind, name, namespace="shop", **metadata)
    document["spec"] |= spec
    return document


def with_role(role, spec):
    return with_spec(spec, name=role, labels={"gossip-sidecar/role": role})


def build(documents, components, **fields):
    return try_to_kustomize(layer(documents, components, transformers=["../deploy/check-rollouts"], **fields))


def check_is_unchanged(text, documents, components, **fields):
    unchecked = output_of(try_to_kustomize(layer(documents, components, **fields)))
    done = build(documents, components, **fields)
    same(f"{text} builds in silence, as without the check", (output_of(done), done.stderr), (unchecked, ""))


def test_the_blocks_without_a_persistent_volume_refuse_recreate():
    for name, text in [("a cluster", CLUSTER_INSTALL), ("untouched nodes", UNTOUCHED_NODES_INSTALL)]:
        check_refusal(f"{name} with Recreate", try_to_install(text, with_spec(RECREATE)), REFUSAL)

    for name, text in [("several nodes", SEVERAL_NODES_INSTALL), ("one node", ONE_NODE_INSTALL)]:
        same(f"{name} with Recreate builds", try_to_install(text, with_spec(RECREATE)).stderr, "")


def test_each_cure_of_the_message_works():
    check_is_unchanged("Recreate with a claim", [with_spec(RECREATE)], ["sidecar", "snapshots/claim", "fs-group", "budget"])
    check_is_unchanged("Recreate with the label", [with_spec(RECREATE, labels={"gossip-sidecar/rollouts": "unchecked"})], ["sidecar"])


def test_every_rolling_update_passes():
    for spec in [{}, {"strategy": None}, {"replicas": 1, "strategy": {"rollingUpdate": {"maxUnavailable": 1}}}]:
        check_is_unchanged(f"a Deployment with {spec}", [with_spec(spec, annotations={"owner": "sales"})], ["sidecar"])
    check_is_unchanged("a DaemonSet", [with_spec({}, "DaemonSet")], ["daemonset/sidecar"])


def test_a_statefulset_needs_two_replicas_or_a_claim():
    sidecar = ["statefulset/sidecar"]
    for spec in [{}, {"replicas": 1}]:
        check_refusal(f"a StatefulSet with {spec}", build([with_spec(spec, "StatefulSet")], sidecar), REFUSAL)

    lone = [with_spec({}, "StatefulSet")]
    check_is_unchanged("a StatefulSet that the install raises to two", lone, sidecar, replicas=[{"name": "my-shop", "count": 2}])
    check_is_unchanged("a StatefulSet of one with a claim", lone, [*sidecar, "snapshots/claim"])


def at_once(kind, unavailable, name="my-shop", labels=None, **spec):
    return with_spec(spec | {"updateStrategy": {"rollingUpdate": {"maxUnavailable": unavailable}}}, kind, name, labels=labels or {})


def test_max_unavailable_must_leave_a_pod():
    for kind, spec in [("StatefulSet", {"replicas": 3}), ("DaemonSet", {})]:
        sidecar = [SIDECAR_FOR[kind]]
        check_refusal(f"a {kind} with 100%", build([at_once(kind, "100%", **spec)], sidecar), REFUSAL)
        check_is_unchanged(f"a {kind} with 10%", [at_once(kind, "10%", **spec)], sidecar)
        check_is_unchanged(f"a {kind} with 100% and a claim", [at_once(kind, "100%", **spec)], [*sidecar, "snapshots/claim"])


def test_each_number_of_replicas_has_its_row():
    """The label alone makes a main workload. Without the components, a build is quick, and can have many of them."""
    def stateful(replicas, unavailable):
        return at_once("StatefulSet", unavailable, f"of-{replicas}", {"gossip-sidecar/workload": "any"}, replicas=replicas)

    counts = [*range(2, 33), 40, 50, 64, 100, 1000]
    check_is_unchanged("a maxUnavailable one below the replicas", [stateful(it, it - 1) for it in counts], [])

    passed = [it for it in counts if REFUSAL not in build([stateful(it, it)], []).stderr]
    same("a maxUnavailable that equals the replicas fails the build", passed, [])


def test_only_the_main_workload_is_judged():
    check_is_unchanged("a database of one beside it", [with_spec({}), with_spec({}, "StatefulSet", "database")], ["sidecar"])

    labelled = ["only-labelled", "sidecar"]
    check_is_unchanged("a member with Recreate", [with_role("main", {}), with_role("member", RECREATE)], labelled)
    check_refusal("a main workload with Recreate", build([with_role("main", RECREATE), with_role("member", {})], labelled), REFUSAL)


with suite("rollouts"):
    run_tests(tests_in(globals()))
