"""Each component of deploy/ on each kind of workload: it has its effect, or it fails the build and says why.

Usage: tests/manifests/kinds.py    Needs PyYAML, and kubectl or kustomize.
The last line is the verdict: "kinds: N passed, N failed".
"""

import yaml
from application import (
    MESH_ANNOTATIONS,
    SCHEDULED_KINDS,
    SIDECAR_FOR,
    check_refusal,
    documented_patches,
    workload,
)
from harness import ROOT
from harness.manifests import (
    kustomize,
    layer,
    pod_of,
    selects,
    settings_of,
    try_to_kustomize,
)
from harness.pages import inline_code
from harness.report import check, run_tests, same, suite, tests_in

OWN_BUDGET = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "own"}}


class Install:
    """The workload `shop` in the namespace `prod`, with the sidecar and these components."""

    def __init__(self, kind, *components, **fields):
        self.objects = kustomize(layer([workload(kind, namespace="prod")], [SIDECAR_FOR[kind], *components], **fields))
        [self.workload] = self.all(kind)
        self.pod = pod_of(self.workload)["spec"]

    def all(self, kind):
        return [it for it in self.objects if it["kind"] == kind]

    def volume(self, name):
        return next((it for it in self.pod["volumes"] if it["name"] == name), {})

    def saves_to(self, source):
        return "SNAPSHOT_FILE" in settings_of(self.workload) and source.items() <= self.volume("gossip-snapshot").items()

    def saves_to_claim(self, name):
        claims = [it["metadata"]["name"] for it in self.all("PersistentVolumeClaim")]
        return claims == [name] and self.saves_to({"persistentVolumeClaim": {"claimName": name}})


EFFECTS = {
    "allow-peers": lambda it: any(selects(policy["spec"]["podSelector"], it.workload) for policy in it.all("NetworkPolicy")),
    "backup": lambda it: any(settings_of(cronjob["spec"]["jobTemplate"])["CLUSTER"] == "shop" for cronjob in it.all("CronJob")),
    "budget": lambda it: any(selects(budget["spec"]["selector"], it.workload) for budget in it.all("PodDisruptionBudget")),
    "fs-group": lambda it: "fsGroup" in it.pod.get("securityContext", {}),
    "mesh": lambda it: pod_of(it.workload)["metadata"].get("annotations", {}).keys() >= set(MESH_ANNOTATIONS),
    "mirror": lambda it: "gossip-mirror" in [container["name"] for container in it.pod["initContainers"]],
    "one-per-node": lambda it: any(rule["whenUnsatisfiable"] == "DoNotSchedule" for rule in it.pod.get("topologySpreadConstraints", [])),
    "snapshots": lambda it: it.saves_to({"emptyDir": {}}),
    "snapshots/claim": lambda it: it.saves_to_claim("shop-gossip"),
    "snapshots/node": lambda it: it.saves_to_claim("shop-gossip-node"),
    "tolerate-outages": lambda it: "node.kubernetes.io/unreachable" in [rule["key"] for rule in it.pod.get("tolerations", [])],
}

# What the build says where a component cannot work.
REFUSALS = {
    ("DaemonSet", "budget"): "a-drain-evicts-no-pod-of-a-daemonset",
    ("DaemonSet", "one-per-node"): "a-daemonset-is-spread-already",
}


def test_no_component_is_left_out():
    files = [it for it in ROOT.glob("deploy/**/kustomization.yaml") if yaml.safe_load(it.read_text())["kind"] == "Component"]
    folders = {str(it.parent.relative_to(ROOT / "deploy")) for it in files if not it.read_text().startswith("# Internal")}
    for_users = {it for it in folders if not it.startswith("internal/")}
    same("the components for users", for_users, {*SIDECAR_FOR.values(), "only-labelled", *EFFECTS})


def test_every_kind_gets_a_key_and_no_policy():
    for kind in SIDECAR_FOR:
        install = Install(kind)
        settings = settings_of(install.workload)
        found = settings["GOSSIP_KEY_FILE"], settings["GOSSIP_KEY_MODE"], install.volume("gossip-key")["secret"]
        same(f"a {kind} requires its key", found, ("/etc/gossip/gossip.keys", "require", {"secretName": "shop-gossip"}))
        same("and gets only two Services", sorted(it["kind"] for it in install.objects), sorted([kind, "Service", "Service"]))


def test_each_component_has_its_effect_on_each_kind():
    for kind, sidecar in SIDECAR_FOR.items():
        plain = Install(kind)

        for component, has_effect in EFFECTS.items():
            if (kind, component) in REFUSALS:
                done = try_to_kustomize(layer([workload(kind)], [sidecar, component]))
                check_refusal(f"{component} on a {kind}", done, REFUSALS[kind, component])
                continue

            needed = ["one-per-node"] if component == "snapshots/node" and kind in SCHEDULED_KINDS else []
            install = Install(kind, *needed, component)
            same(f"a {kind} without and with {component}: whether it has the effect", [has_effect(plain), has_effect(install)], [False, True])

            places = {it["metadata"].get("namespace") for it in install.objects if it["kind"] != "PersistentVolume"}
            same("and all objects are in the workload's namespace", places, {"prod"})


def test_a_component_before_the_sidecar_fails():
    for component in EFFECTS:
        done = try_to_kustomize(layer([workload(namespace="prod")], [component, "sidecar"]))
        check_refusal(f"{component} before sidecar", done, "Before the optional components, list sidecar")


def test_the_sidecar_of_another_kind_fails():
    for kind, right in SIDECAR_FOR.items():
        for wrong in set(SIDECAR_FOR.values()) - {right}:
            check_refusal(f"{wrong} on a {kind}", try_to_kustomize(layer([workload(kind)], [wrong])), "list sidecar for a Deployment")


def test_a_second_budget_fails_unless_it_covers_other_pods():
    label = yaml.safe_load(inline_code("docs/INSTALL.md", "gossip-sidecar/covers"))
    marked = OWN_BUDGET | {"metadata": OWN_BUDGET["metadata"] | {"labels": label}}

    for kind in SCHEDULED_KINDS:
        install = layer([], [SIDECAR_FOR[kind], "budget"])
        done = try_to_kustomize(layer([workload(kind), OWN_BUDGET]), install)
        check_refusal(f"a {kind} with a budget of its own", done, "You have a PodDisruptionBudget already")
        check("gossip-sidecar/covers: other-pods" in done.stderr, "and the message names the label", done.stderr)

        budgets = [it for it in kustomize(layer([workload(kind), marked]), install) if it["kind"] == "PodDisruptionBudget"]
        same("with the manual's line, both budgets stay", [it["metadata"]["name"] for it in budgets], ["own", "shop-gossip"])


def test_the_patch_for_a_daemonset_limits_its_wait():
    [patches] = documented_patches("kind: DaemonSet")
    before, after = (settings_of(Install("DaemonSet", patches=it).workload) for it in [[], patches])
    same("the patch sets only READY_TIMEOUT", after, before | {"READY_TIMEOUT": "1m"})


with suite("kinds"):
    run_tests(tests_in(globals()))
