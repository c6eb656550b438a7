"""check-rollouts fails a build exactly if a rollout stops the last pod first, and no claim has the map. It changes no other build."""

import pytest
from harness.commands import output_of
from harness.manifests import layer, try_to_install, try_to_kustomize
from harness.pages import (
    CLUSTER_INSTALL,
    ONE_NODE_INSTALL,
    SEVERAL_NODES_INSTALL,
    UNTOUCHED_NODES_INSTALL,
)

from .application import SIDECAR_FOR, assert_refused, workload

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


def assert_unchanged(documents, components, **fields):
    unchecked = output_of(try_to_kustomize(layer(documents, components, **fields)))
    done = build(documents, components, **fields)
    assert (output_of(done), done.stderr) == (unchecked, ""), "it builds in silence, as without the check"


@pytest.mark.parametrize("install", [CLUSTER_INSTALL, UNTOUCHED_NODES_INSTALL], ids=["a cluster", "untouched nodes"])
def test_the_installs_without_a_persistent_volume_refuse_recreate(install):
    assert_refused(try_to_install(install, with_spec(RECREATE)), REFUSAL)


@pytest.mark.parametrize("install", [SEVERAL_NODES_INSTALL, ONE_NODE_INSTALL], ids=["several nodes", "one node"])
def test_the_installs_with_a_persistent_volume_allow_recreate(install):
    assert try_to_install(install, with_spec(RECREATE)).stderr == ""


def test_each_cure_of_the_message_works():
    assert_unchanged([with_spec(RECREATE)], ["sidecar", "snapshots/claim", "fs-group", "budget"])
    assert_unchanged([with_spec(RECREATE, labels={"gossip-sidecar/rollouts": "unchecked"})], ["sidecar"])


@pytest.mark.parametrize("spec", [{}, {"strategy": None}, {"replicas": 1, "strategy": {"rollingUpdate": {"maxUnavailable": 1}}}], ids=str)
def test_every_rolling_update_passes(spec):
    assert_unchanged([with_spec(spec, annotations={"owner": "sales"})], ["sidecar"])


def test_a_daemonset_passes():
    assert_unchanged([with_spec({}, "DaemonSet")], ["daemonset/sidecar"])


def test_a_statefulset_needs_two_replicas_or_a_claim():
    sidecar = ["statefulset/sidecar"]
    for spec in [{}, {"replicas": 1}]:
        assert_refused(build([with_spec(spec, "StatefulSet")], sidecar), REFUSAL)

    lone = [with_spec({}, "StatefulSet")]
    assert_unchanged(lone, sidecar, replicas=[{"name": "my-shop", "count": 2}])
    assert_unchanged(lone, [*sidecar, "snapshots/claim"])


def at_once(kind, unavailable, name="my-shop", labels=None, **spec):
    return with_spec(spec | {"updateStrategy": {"rollingUpdate": {"maxUnavailable": unavailable}}}, kind, name, labels=labels or {})


@pytest.mark.parametrize(("kind", "spec"), [("StatefulSet", {"replicas": 3}), ("DaemonSet", {})], ids=str)
def test_max_unavailable_must_leave_a_pod(kind, spec):
    sidecar = [SIDECAR_FOR[kind]]
    assert_refused(build([at_once(kind, "100%", **spec)], sidecar), REFUSAL)
    assert_unchanged([at_once(kind, "10%", **spec)], sidecar)
    assert_unchanged([at_once(kind, "100%", **spec)], [*sidecar, "snapshots/claim"])


def test_each_number_of_replicas_has_its_row():
    """The label alone makes a main workload. Without the components, a build is quick, and can have many of them."""

    def stateful(replicas, unavailable):
        return at_once("StatefulSet", unavailable, f"of-{replicas}", {"gossip-sidecar/workload": "any"}, replicas=replicas)

    counts = [*range(2, 33), 40, 50, 64, 100, 1000]
    assert_unchanged([stateful(it, it - 1) for it in counts], [])

    passed = [it for it in counts if REFUSAL not in build([stateful(it, it)], []).stderr]
    assert passed == [], "a maxUnavailable that equals the replicas fails the build"


def test_only_the_main_workload_is_judged():
    database = with_spec({}, "StatefulSet", "database")
    assert_unchanged([with_spec({}), database], ["sidecar"])

    labelled = ["only-labelled", "sidecar"]
    assert_unchanged([with_role("main", {}), with_role("member", RECREATE)], labelled)
    assert_refused(build([with_role("main", RECREATE), with_role("member", {})], labelled), REFUSAL)
