"""Each component of deploy/ on each kind of workload: it has its effect, or it fails the build and says why."""

import functools
import itertools

import pytest
import yaml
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

from .application import (
    MESH_ANNOTATIONS,
    SCHEDULED_KINDS,
    SIDECAR_FOR,
    assert_refused,
    documented_patches,
    workload,
)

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
    assert for_users == {*SIDECAR_FOR.values(), "only-labelled", *EFFECTS}


@pytest.mark.parametrize("kind", SIDECAR_FOR)
def test_every_kind_gets_a_key_and_no_policy(kind):
    install = Install(kind)
    settings = settings_of(install.workload)
    found = settings["GOSSIP_KEY_FILE"], settings["GOSSIP_KEY_MODE"], install.volume("gossip-key")["secret"]
    assert found == ("/etc/gossip/gossip.keys", "require", {"secretName": "shop-gossip"})
    assert sorted(it["kind"] for it in install.objects) == sorted([kind, "Service", "Service"]), "only two Services are added"


@functools.cache
def plain_install(kind):
    return Install(kind)


@pytest.mark.parametrize(("kind", "component"), [(kind, it) for kind in SIDECAR_FOR for it in EFFECTS if (kind, it) not in REFUSALS])
def test_a_component_has_its_effect(kind, component):
    needed = ["one-per-node"] if component == "snapshots/node" and kind in SCHEDULED_KINDS else []
    install = Install(kind, *needed, component)

    has_effect = EFFECTS[component]
    assert not has_effect(plain_install(kind))
    assert has_effect(install)

    places = {it["metadata"].get("namespace") for it in install.objects if it["kind"] != "PersistentVolume"}
    assert places == {"prod"}, "all objects are in the workload's namespace"


@pytest.mark.parametrize(("kind", "component"), list(REFUSALS))
def test_a_component_that_cannot_work_fails(kind, component):
    assert_refused(try_to_kustomize(layer([workload(kind)], [SIDECAR_FOR[kind], component])), REFUSALS[kind, component])


@pytest.mark.parametrize("component", EFFECTS)
def test_a_component_before_the_sidecar_fails(component):
    done = try_to_kustomize(layer([workload(namespace="prod")], [component, "sidecar"]))
    assert_refused(done, "Before the optional components, list sidecar")


@pytest.mark.parametrize(("kind", "other_kind"), list(itertools.permutations(SIDECAR_FOR, 2)))
def test_the_sidecar_of_another_kind_fails(kind, other_kind):
    assert_refused(try_to_kustomize(layer([workload(kind)], [SIDECAR_FOR[other_kind]])), "list sidecar for a Deployment")


@pytest.mark.parametrize("kind", SCHEDULED_KINDS)
def test_a_second_budget_fails_unless_it_covers_other_pods(kind):
    label = yaml.safe_load(inline_code("docs/INSTALL.md", "gossip-sidecar/covers"))
    marked = OWN_BUDGET | {"metadata": OWN_BUDGET["metadata"] | {"labels": label}}

    install = layer([], [SIDECAR_FOR[kind], "budget"])
    done = try_to_kustomize(layer([workload(kind), OWN_BUDGET]), install)
    assert_refused(done, "You have a PodDisruptionBudget already")
    assert "gossip-sidecar/covers: other-pods" in done.stderr, "the message names the label"

    budgets = [it for it in kustomize(layer([workload(kind), marked]), install) if it["kind"] == "PodDisruptionBudget"]
    assert [it["metadata"]["name"] for it in budgets] == ["own", "shop-gossip"], "with the manual's line, both budgets stay"


def test_the_patch_for_a_daemonset_limits_its_wait():
    [patches] = documented_patches("kind: DaemonSet")
    before, after = (settings_of(Install("DaemonSet", patches=it).workload) for it in [[], patches])
    assert after == before | {"READY_TIMEOUT": "1m"}, "the patch sets only READY_TIMEOUT"
