"""The components of deploy/ in a kustomization with several workloads: those with a role form one group, and nothing else changes."""


import pytest
import yaml
from harness.manifests import (
    init_container,
    kustomize,
    layer,
    pod_of,
    selects,
    settings_of,
    try_to_kustomize,
)
from harness.pages import block

from .application import (
    GROUP_LABEL,
    MESH_ANNOTATIONS,
    SIDECAR_FOR,
    documented_patches,
    each_kind,
    memory_of,
    workload,
)

ROLE = "gossip-sidecar/role"
INSTALL = ["only-labelled", "sidecar"]

FOR_EVERY_KIND = ["allow-peers", "mesh", "mirror", "tolerate-outages", "fs-group"]
COMPONENT_LISTS = [
    ("Deployment", ["sidecar", "budget", *FOR_EVERY_KIND, "snapshots/claim"]),
    ("StatefulSet", ["statefulset/sidecar", "budget", *FOR_EVERY_KIND, "one-per-node", "snapshots/node"]),
    ("DaemonSet", ["daemonset/sidecar", *FOR_EVERY_KIND, "snapshots"]),
]

# The cache has what a strategic merge patch would drop: an empty field, and a repeated variable.
BYSTANDERS = yaml.safe_load("""
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: cache, annotations: {owner: storage}}
  spec:
    template:
      spec:
        containers: [{name: cache, image: cache, env: [{name: SIZE, value: "1"}, {name: SIZE, value: "2"}]}]
        volumes: [{name: data, emptyDir: null}]
        securityContext: {runAsUser: 1000660000}
- {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: database}}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}}
- {apiVersion: batch/v1, kind: CronJob, metadata: {name: report}}
- {apiVersion: example.com/v1, kind: Deployment, metadata: {name: model}}
- {apiVersion: apps.example.com/v1, kind: StatefulSet, metadata: {name: queue}}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: other-gossip, labels: {gossip-sidecar/group: other, gossip-sidecar/covers: other-pods}}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: cache}
  spec: {scaleTargetRef: {kind: Deployment, name: cache}}
""")


def main_workload(kind="Deployment", name="my-shop", **metadata):
    return workload(kind, name, labels={ROLE: "main"}, **metadata)


def member(kind="Deployment", name="worker", **metadata):
    return workload(kind, name, labels={ROLE: "member"}, **metadata)


def render(*layers):
    """The objects by kind and name."""
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in kustomize(*layers)}


def in_overlay(documents, components):
    transformers = {
        "nameSuffix": "-v2",
        "images": [{"name": "cache", "newTag": "8"}, {"name": "gossip-sidecar", "newName": "elsewhere/sidecar"}],
        "labels": [{"pairs": {"team": "checkout"}, "includeSelectors": True}],
    }
    return render(layer(documents, namespace="2024", namePrefix="eu-"), layer([], components, **transformers))


@pytest.fixture(scope="module")
def untouched():
    return in_overlay(BYSTANDERS, [])


@pytest.mark.parametrize(("kind", "components"), COMPONENT_LISTS, ids=[kind for kind, _ in COMPONENT_LISTS])
def test_a_group_forms_among_bystanders(untouched, kind, components):
    alone = in_overlay([main_workload(kind)], components)
    found = in_overlay([member(kind), *BYSTANDERS, main_workload(kind)], ["only-labelled", *components])

    worker = found.pop(f"{kind}/eu-worker-v2")
    assert found == alone | untouched, "the main workload renders as if alone, and the bystanders as without components"

    expected = alone[f"{kind}/eu-my-shop-v2"]
    expected["metadata"]["name"] = "eu-worker-v2"
    expected["metadata"]["labels"][ROLE] = "member"
    pod_of(expected)["metadata"]["labels"]["app"] = "worker"
    assert worker == expected, "the member gets what the main workload gets"


@each_kind
def test_a_workload_of_another_kind_needs_no_label_to_be_left_alone(kind, sidecar):
    others = [workload(it, "database") for it in SIDECAR_FOR if it != kind]
    found = kustomize(layer([workload(kind), *others], [sidecar, "mesh", "mirror", "snapshots"]))
    assert [it for it in others if it not in found] == []


def test_an_overlay_adds_components():
    given = [main_workload(), member(), *BYSTANDERS]
    optional = ["budget", "allow-peers", "mesh", "mirror", "snapshots"]

    found = render(layer(given, INSTALL), layer([], optional))
    assert found == render(layer(given, INSTALL + optional)), "an overlay's components know the roles of its base"

    found = render(layer([workload()], ["sidecar"]), layer(BYSTANDERS, ["only-labelled", "snapshots"]))
    expected = render(layer([workload()], ["sidecar", "snapshots"]), layer(BYSTANDERS))
    assert found == expected, "a base's lone workload needs no role beside an overlay's bystanders"


def test_references_and_patches_find_the_workloads():
    scaler = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "worker"}}
    scaler["spec"] = {"scaleTargetRef": {"kind": "Deployment", "name": "worker"}}
    worker = member()
    pod_of(worker)["metadata"]["labels"][GROUP_LABEL] = "by-hand"

    [patches] = documented_patches("&memory")
    replicas = [{"name": name, "count": 7} for name in ["my-shop", "worker", "cache"]]
    given = [main_workload(), worker, scaler, *BYSTANDERS]
    found = render(layer(given, [*INSTALL, "budget"], patches=patches, replicas=replicas, namePrefix="eu-"))

    group = [found["Deployment/eu-my-shop"], found["Deployment/eu-worker"]]
    cache = found["Deployment/eu-cache"]

    # An autoscaler follows a renamed member.
    assert found["HorizontalPodAutoscaler/eu-worker"]["spec"]["scaleTargetRef"]["name"] == "eu-worker"

    assert [it["spec"]["replicas"] for it in [*group, cache]] == [7] * 3, "`replicas` finds every workload"
    assert [settings_of(it)["CLUSTER"] for it in group] == ["my-shop"] * 2, "the role decides, not the pods' label"
    assert [memory_of(it) for it in group] == [["64Mi"] * 2] * 2, "the manual's patch reaches the whole group"
    assert pod_of(cache) == pod_of(BYSTANDERS[0]), "it reaches no bystander"

    budget = found["PodDisruptionBudget/eu-my-shop-gossip"]["spec"]["selector"]
    assert [selects(budget, it) for it in group] == [True] * 2, "one budget covers the whole group"


def test_each_workload_keeps_its_exclusions_from_the_mesh():
    own_lists = {"my-shop": ["5432", None, "25,587", ""], "worker": [None, "6379", "", "4222"], "mailer": [None] * 4}
    given = [main_workload(), member(), member(name="mailer")]
    for document, lists in zip(given, own_lists.values(), strict=True):
        annotations = zip(MESH_ANNOTATIONS, lists, strict=True)
        pod_of(document)["metadata"]["annotations"] = {key: ports for key, ports in annotations if ports is not None}

    found = render(layer(given, [*INSTALL, "mesh"]))
    for name, lists in own_lists.items():
        annotations = pod_of(found[f"Deployment/{name}"])["metadata"]["annotations"]
        expected = [f"46747,46748,{ports}" if ports else "46747,46748" for ports in lists]
        assert [annotations[key] for key in MESH_ANNOTATIONS] == expected, f"{name} excludes the sidecar's ports and its own"


def test_each_mirror_follows_its_own_sidecar():
    base = render(layer([main_workload(), member()], INSTALL))
    sidecar = init_container(base["Deployment/worker"], "gossip-sidecar")
    sidecar |= {"image": "elsewhere/sidecar:1", "securityContext": {"runAsUser": 1000}}
    next(it for it in sidecar["env"] if it["name"] == "CLIENT_PORT")["value"] = "5757"

    found = render(layer(base.values(), ["mirror"]))
    for name, port in [("Deployment/my-shop", "4747"), ("Deployment/worker", "5757")]:
        sidecar, *mirrors, _ = pod_of(found[name])["spec"]["initContainers"]
        assert sidecar == init_container(base[name], "gossip-sidecar"), f"{name}: the sidecar stays"

        expected = (sidecar["image"], sidecar["securityContext"], [{"name": "CLIENT_PORT", "value": port}])
        assert [(it["image"], it["securityContext"], it["env"]) for it in mirrors] == [expected] * 2, f"{name}: both mirrors follow it"


def test_blue_and_green_share_all_but_the_groups_workloads():
    names = ["my-shop", "worker"]
    given = [main_workload(), member()]
    for document, name in zip(given, names, strict=True):
        document["spec"]["selector"] = {"matchLabels": {"app": name}}

    [patch] = yaml.safe_load(block("examples/README.md", "value: my-shop-green"))["patches"]
    patches = [yaml.safe_load(yaml.safe_dump(patch).replace("my-shop", name)) for name in names]
    base = layer([*given, *BYSTANDERS], [*INSTALL, "budget"])
    plain, green = render(base), render(base, layer(patches=patches))

    for name in names:
        before, after = plain.pop(f"Deployment/{name}"), green.pop(f"Deployment/{name}-green")
        assert after["spec"]["selector"]["matchLabels"] == {"app": name, "track": "green"}, f"{name}-green has its own pods"
        assert settings_of(after) == settings_of(before), "it stays in the group"
    assert green == plain, "the colours share all other objects"


def test_another_kind_joins_by_the_manuals_patches():
    [patches] = documented_patches("gossip-sidecar/service: my-shop-gossip")
    founder = render(layer([main_workload()], INSTALL))["Deployment/my-shop"]

    given = [main_workload("StatefulSet", "queue"), member("StatefulSet")]
    found = render(layer(given, ["only-labelled", "statefulset/sidecar"], patches=patches))
    assert [settings_of(it) for it in found.values()] == [settings_of(founder)] * 2, "two StatefulSets join a Deployment's group"


NO_MAIN, TWO_MAINS = "nothing selected by MainWorkload", "multiple matches for selector MainWorkload"
WRONG_KIND, WRONG_NAMESPACE = "must-be-of-the-kind", "must-name-the-same-namespace"
CACHE = workload(name="cache")

MISTAKES = {
    "no label": ([workload(), CACHE], INSTALL, NO_MAIN),
    "only a member": ([member(), CACHE], INSTALL, NO_MAIN),
    "a second main workload": ([main_workload(), main_workload(name="worker")], INSTALL, TWO_MAINS),
    "a misspelt role": ([main_workload(), workload(labels={ROLE: "membre"})], INSTALL, TWO_MAINS),
    "only-labelled is forgotten": ([main_workload(), CACHE], ["sidecar"], TWO_MAINS),
    "the main label is forgotten too": ([member(), CACHE], ["sidecar"], "needs-the-component-only-labelled"),
    "it is forgotten for StatefulSets": ([main_workload("StatefulSet"), workload("StatefulSet")], ["statefulset/sidecar"], TWO_MAINS),
    "it comes last": ([main_workload(), CACHE], INSTALL[::-1], TWO_MAINS),
    "the component is for the bystander's kind": ([main_workload("StatefulSet"), CACHE], ["sidecar"], WRONG_KIND),
    "a StatefulSet among Deployments": ([main_workload(), member("StatefulSet")], INSTALL, WRONG_KIND),
    "a CronJob among Deployments": ([main_workload(), member("CronJob")], INSTALL, WRONG_KIND),
    "a Deployment among StatefulSets": ([main_workload("StatefulSet"), member()], ["only-labelled", "statefulset/sidecar"], WRONG_KIND),
    "a Deployment among DaemonSets": ([main_workload("DaemonSet"), member()], ["only-labelled", "daemonset/sidecar"], WRONG_KIND),
    "a member elsewhere": ([main_workload(namespace="prod"), member(namespace="jobs")], INSTALL, WRONG_NAMESPACE),
    "only the main workload names a namespace": ([main_workload(namespace="prod"), member()], INSTALL, WRONG_NAMESPACE),
    "only one member names a namespace": ([main_workload(), member(), member(name="mailer", namespace="jobs")], INSTALL, WRONG_NAMESPACE),
    "a mirror without a sidecar": ([main_workload()], ["only-labelled", "mirror"], NO_MAIN),
}


@pytest.mark.parametrize(("given", "components", "message"), MISTAKES.values(), ids=list(MISTAKES))
def test_a_mistake_fails_the_build(given, components, message):
    done = try_to_kustomize(layer(given, components))
    assert done.returncode == 1
    assert message in done.stderr
