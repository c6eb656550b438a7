"""The install prefers a node for each pod, one-per-node insists, and the application's own rules stay."""

import pytest
from harness.manifests import kustomize, layer, pod_of

from .application import GROUP_LABEL, SCHEDULED_KINDS, SIDECAR_FOR, workload

HOSTNAME, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
PREFERRED, REQUIRED = (f"{it}DuringSchedulingIgnoredDuringExecution" for it in ["preferred", "required"])


def installed(kind, components=(), **pod_fields):
    """The pods of `prod-shop`."""
    document = workload(kind)
    pod_of(document)["spec"].update(pod_fields)

    objects = kustomize(layer([document], namePrefix="prod-"), layer([], [SIDECAR_FOR[kind], *components]))
    [found] = [it for it in objects if it["kind"] == kind]
    return pod_of(found)


def preference(key, labels, **fields):
    return {"weight": 100, "podAffinityTerm": {"topologyKey": key, "labelSelector": {"matchLabels": labels}, **fields}}


def constraint(key, action):
    return {"maxSkew": 2, "topologyKey": key, "whenUnsatisfiable": action, "labelSelector": {"matchLabels": {"app": "shop"}}}


OUR_TERM = preference(HOSTNAME, {GROUP_LABEL: "prod-shop"}, matchLabelKeys=["pod-template-hash"])


@pytest.mark.parametrize("kind", SCHEDULED_KINDS)
@pytest.mark.parametrize("own", [{}, {"affinity": None}, {"affinity": {}}, {"affinity": {"podAntiAffinity": {PREFERRED: None}}}], ids=str)
def test_an_empty_affinity_gets_the_preference(kind, own):
    assert installed(kind, **own)["spec"]["affinity"] == {"podAntiAffinity": {PREFERRED: [OUR_TERM]}}


@pytest.mark.parametrize("kind", SCHEDULED_KINDS)
def test_the_preference_goes_behind_the_applications_own_terms(kind):
    theirs = [preference(key, {"app": "shop"}) for key in [ZONE, HOSTNAME]]
    hard = [theirs[0]["podAffinityTerm"]]
    on_arm = {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/arch", "operator": "Exists"}]}]}}

    found = installed(kind, affinity={"nodeAffinity": on_arm, "podAntiAffinity": {PREFERRED: theirs, REQUIRED: hard}})
    assert found["spec"]["affinity"] == {"nodeAffinity": on_arm, "podAntiAffinity": {PREFERRED: [*theirs, OUR_TERM], REQUIRED: hard}}


def test_a_daemonset_needs_no_preference():
    assert installed("DaemonSet")["spec"].get("affinity") is None


@pytest.mark.parametrize("kind", SCHEDULED_KINDS)
@pytest.mark.parametrize("own", [{}, {"topologySpreadConstraints": [constraint(HOSTNAME, "DoNotSchedule")]}], ids=["none", "own"])
def test_the_install_adds_no_constraint(kind, own):
    """Any constraint turns off the scheduler's own spreading over zones."""
    found = installed(kind, **own)["spec"].get("topologySpreadConstraints")
    assert found == own.get("topologySpreadConstraints")


@pytest.mark.parametrize("kind", SCHEDULED_KINDS)
@pytest.mark.parametrize("actions", [[], ["ScheduleAnyway"], ["DoNotSchedule"], ["ScheduleAnyway", "DoNotSchedule"]], ids=str)
def test_one_per_node_leaves_one_constraint_for_the_hostname(kind, actions):
    """`kubectl apply` would merge two."""
    for_zones = [constraint(ZONE, "ScheduleAnyway")]
    own = for_zones + [constraint(HOSTNAME, it) for it in actions]
    rules = installed(kind, ["one-per-node"], topologySpreadConstraints=own)["spec"]["topologySpreadConstraints"]

    found = [(it["whenUnsatisfiable"], it["maxSkew"]) for it in rules if it["topologyKey"] == HOSTNAME]
    assert found == [("DoNotSchedule", 1)]
    assert [it for it in rules if it["topologyKey"] == ZONE] == for_zones, "the rule for zones stays"


def test_a_statefulset_does_not_count_the_pods_of_other_groups():
    pod = installed("StatefulSet", ["one-per-node"])
    [rule] = pod["spec"]["topologySpreadConstraints"]
    assert [pod["metadata"]["labels"][it] for it in rule["matchLabelKeys"]] == ["prod-shop-gossip"], "only pods with its label count"
