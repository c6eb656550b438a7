"""The install prefers a node for each pod, one-per-node insists, and the application's own rules stay.

Usage: tests/manifests/spreading.py    Needs PyYAML, and kubectl or kustomize.
The last line is the verdict: "spreading: N passed, N failed".
"""

from application import GROUP_LABEL, SCHEDULED_KINDS, SIDECAR_FOR, workload
from harness.manifests import kustomize, layer, pod_of
from harness.report import run_tests, same, suite, tests_in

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


def test_the_preference_goes_behind_the_applications_own_terms():
    ours = preference(HOSTNAME, {GROUP_LABEL: "prod-shop"}, matchLabelKeys=["pod-template-hash"])
    theirs = [preference(key, {"app": "shop"}) for key in [ZONE, HOSTNAME]]
    hard = [theirs[0]["podAffinityTerm"]]
    on_arm = {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/arch", "operator": "Exists"}]}]}}

    for kind in SCHEDULED_KINDS:
        for own in [{}, {"affinity": None}, {"affinity": {}}, {"affinity": {"podAntiAffinity": {PREFERRED: None}}}]:
            same(f"a {kind} with {own}", installed(kind, **own)["spec"]["affinity"], {"podAntiAffinity": {PREFERRED: [ours]}})

        found = installed(kind, affinity={"nodeAffinity": on_arm, "podAntiAffinity": {PREFERRED: theirs, REQUIRED: hard}})
        expected = {"nodeAffinity": on_arm, "podAntiAffinity": {PREFERRED: [*theirs, ours], REQUIRED: hard}}
        same(f"a {kind} with terms of its own", found["spec"]["affinity"], expected)

    same("a DaemonSet needs none", installed("DaemonSet")["spec"].get("affinity"), None)


def test_the_install_adds_no_constraint():
    """Any constraint turns off the scheduler's own spreading over zones."""
    for kind in SCHEDULED_KINDS:
        for own in [{}, {"topologySpreadConstraints": [constraint(HOSTNAME, "DoNotSchedule")]}]:
            found = installed(kind, **own)["spec"].get("topologySpreadConstraints")
            same(f"a {kind} with {own}", found, own.get("topologySpreadConstraints"))


def test_one_per_node_leaves_one_constraint_for_the_hostname():
    """`kubectl apply` would merge two."""
    for_zones = [constraint(ZONE, "ScheduleAnyway")]

    for kind in SCHEDULED_KINDS:
        for actions in [[], ["ScheduleAnyway"], ["DoNotSchedule"], ["ScheduleAnyway", "DoNotSchedule"]]:
            own = for_zones + [constraint(HOSTNAME, it) for it in actions]
            rules = installed(kind, ["one-per-node"], topologySpreadConstraints=own)["spec"]["topologySpreadConstraints"]

            found = [(it["whenUnsatisfiable"], it["maxSkew"]) for it in rules if it["topologyKey"] == HOSTNAME]
            same(f"a {kind} with {actions} for the hostname gets only the hard rule", found, [("DoNotSchedule", 1)])
            same("and keeps its rule for zones", [it for it in rules if it["topologyKey"] == ZONE], for_zones)


def test_a_statefulset_does_not_count_the_pods_of_other_groups():
    pod = installed("StatefulSet", ["one-per-node"])
    [rule] = pod["spec"]["topologySpreadConstraints"]
    same("only pods with its label count", [pod["metadata"]["labels"][it] for it in rule["matchLabelKeys"]], ["prod-shop-gossip"])


with suite("spreading"):
    run_tests(tests_in(globals()))
