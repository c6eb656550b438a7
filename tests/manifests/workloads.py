"""The components of deploy/ in a kustomization with several workloads: those with a role form one group, and nothing else changes.

Usage: tests/manifests/workloads.py    Needs PyYAML, and kubectl or kustomize.
The last line is the verdict: "workloads: N passed, N failed".
"""


import yaml
from application import (
    GROUP_LABEL,
    MESH_ANNOTATIONS,
    SIDECAR_FOR,
    documented_patches,
    memory_of,
    workload,
)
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
from harness.report import run_tests, same, suite, tests_in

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
- {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: cache}, spec: {scaleTargetRef: {kind: Deployment, name: cache}}}
""")


def main_workload(kind="Deployment", name="my-shop", **metadata):
    return workload(kind, name, labels={ROLE: "main"}, **metadata)


def member(kind="Deployment", name="worker", **metadata):
    return workload(kind, name, labels={ROLE: "member"}, **metadata)


def render(*layers):
    """The objects by kind and name."""
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in kustomize(*layers)}


def test_a_group_forms_among_bystanders():
    def in_overlay(documents, components):
        transformers = {
            "nameSuffix": "-v2",
            "images": [{"name": "cache", "newTag": "8"}, {"name": "gossip-sidecar", "newName": "elsewhere/sidecar"}],
            "labels": [{"pairs": {"team": "checkout"}, "includeSelectors": True}],
        }
        return render(layer(documents, namespace="2024", namePrefix="eu-"), layer([], components, **transformers))

    untouched = in_overlay(BYSTANDERS, [])

    for kind, components in COMPONENT_LISTS:
        alone = in_overlay([main_workload(kind)], components)
        found = in_overlay([member(kind), *BYSTANDERS, main_workload(kind)], ["only-labelled", *components])

        worker = found.pop(f"{kind}/eu-worker-v2")
        same(f"{components}: the main workload renders as if alone, and the bystanders as without components", found, alone | untouched)

        expected = alone[f"{kind}/eu-my-shop-v2"]
        expected["metadata"]["name"] = "eu-worker-v2"
        expected["metadata"]["labels"][ROLE] = "member"
        pod_of(expected)["metadata"]["labels"]["app"] = "worker"
        same("and the member gets what the main workload gets", worker, expected)


def test_a_workload_of_another_kind_needs_no_label_to_be_left_alone():
    for kind, sidecar in SIDECAR_FOR.items():
        others = [workload(it, "database") for it in SIDECAR_FOR if it != kind]
        found = kustomize(layer([workload(kind), *others], [sidecar, "mesh", "mirror", "snapshots"]))
        same(f"beside a {kind}, the other kinds are unchanged", [it for it in others if it not in found], [])


def test_an_overlay_adds_components():
    given = [main_workload(), member(), *BYSTANDERS]
    optional = ["budget", "allow-peers", "mesh", "mirror", "snapshots"]

    found = render(layer(given, INSTALL), layer([], optional))
    same("an overlay's components know the roles of its base", found, render(layer(given, INSTALL + optional)))

    found = render(layer([workload()], ["sidecar"]), layer(BYSTANDERS, ["only-labelled", "snapshots"]))
    expected = render(layer([workload()], ["sidecar", "snapshots"]), layer(BYSTANDERS))
    same("a base's lone workload needs no role beside an overlay's bystanders", found, expected)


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
    same("an autoscaler follows a renamed member", found["HorizontalPodAutoscaler/eu-worker"]["spec"]["scaleTargetRef"]["name"], "eu-worker")
    same("`replicas` finds every workload", [it["spec"]["replicas"] for it in [*group, cache]], [7] * 3)
    same("the role decides, not the pods' label", [settings_of(it)["CLUSTER"] for it in group], ["my-shop"] * 2)
    same("the manual's patch reaches the whole group", [memory_of(it) for it in group], [["64Mi"] * 2] * 2)
    same("and no bystander", pod_of(cache), pod_of(BYSTANDERS[0]))

    budget = found["PodDisruptionBudget/eu-my-shop-gossip"]["spec"]["selector"]
    same("one budget covers the whole group", [selects(budget, it) for it in group], [True] * 2)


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
        same(f"{name} excludes the sidecar's ports and its own", [annotations[key] for key in MESH_ANNOTATIONS], expected)


def test_each_mirror_follows_its_own_sidecar():
    base = render(layer([main_workload(), member()], INSTALL))
    sidecar = init_container(base["Deployment/worker"], "gossip-sidecar")
    sidecar |= {"image": "elsewhere/sidecar:1", "securityContext": {"runAsUser": 1000}}
    next(it for it in sidecar["env"] if it["name"] == "CLIENT_PORT")["value"] = "5757"

    found = render(layer(base.values(), ["mirror"]))
    for name, port in [("Deployment/my-shop", "4747"), ("Deployment/worker", "5757")]:
        sidecar, *mirrors, _ = pod_of(found[name])["spec"]["initContainers"]
        same(f"{name}: the sidecar stays", sidecar, init_container(base[name], "gossip-sidecar"))

        expected = (sidecar["image"], sidecar["securityContext"], [{"name": "CLIENT_PORT", "value": port}])
        same(f"{name}: both mirrors follow it", [(it["image"], it["securityContext"], it["env"]) for it in mirrors], [expected] * 2)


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
        same(f"{name}-green has its own pods", after["spec"]["selector"]["matchLabels"], {"app": name, "track": "green"})
        same("and stays in the group", settings_of(after), settings_of(before))
    same("the colours share all other objects", green, plain)


def test_another_kind_joins_by_the_manuals_patches():
    [patches] = documented_patches("gossip-sidecar/service: my-shop-gossip")
    founder = render(layer([main_workload()], INSTALL))["Deployment/my-shop"]

    given = [main_workload("StatefulSet", "queue"), member("StatefulSet")]
    found = render(layer(given, ["only-labelled", "statefulset/sidecar"], patches=patches))
    same("two StatefulSets join a Deployment's group", [settings_of(it) for it in found.values()], [settings_of(founder)] * 2)


def test_mistakes_fail_the_build():
    no_main, two_mains = "nothing selected by MainWorkload", "multiple matches for selector MainWorkload"
    wrong_kind, wrong_namespace = "must-be-of-the-kind", "must-name-the-same-namespace"
    cache = workload(name="cache")

    for mistake, given, components, message in [
        ("no label", [workload(), cache], INSTALL, no_main),
        ("only a member", [member(), cache], INSTALL, no_main),
        ("a second main workload", [main_workload(), main_workload(name="worker")], INSTALL, two_mains),
        ("a misspelt role", [main_workload(), workload(labels={ROLE: "membre"})], INSTALL, two_mains),
        ("only-labelled is forgotten", [main_workload(), cache], ["sidecar"], two_mains),
        ("the main label is forgotten too", [member(), cache], ["sidecar"], "needs-the-component-only-labelled"),
        ("it is forgotten for StatefulSets", [main_workload("StatefulSet"), workload("StatefulSet")], ["statefulset/sidecar"], two_mains),
        ("it comes last", [main_workload(), cache], INSTALL[::-1], two_mains),
        ("the component is for the bystander's kind", [main_workload("StatefulSet"), cache], ["sidecar"], wrong_kind),
        ("a StatefulSet among Deployments", [main_workload(), member("StatefulSet")], INSTALL, wrong_kind),
        ("a CronJob among Deployments", [main_workload(), member("CronJob")], INSTALL, wrong_kind),
        ("a Deployment among StatefulSets", [main_workload("StatefulSet"), member()], ["only-labelled", "statefulset/sidecar"], wrong_kind),
        ("a Deployment among DaemonSets", [main_workload("DaemonSet"), member()], ["only-labelled", "daemonset/sidecar"], wrong_kind),
        ("a member elsewhere", [main_workload(namespace="prod"), member(namespace="jobs")], INSTALL, wrong_namespace),
        ("only the main workload names a namespace", [main_workload(namespace="prod"), member()], INSTALL, wrong_namespace),
        ("only one member names a namespace", [main_workload(), member(), member(name="mailer", namespace="jobs")], INSTALL, wrong_namespace),
        ("a mirror without a sidecar", [main_workload()], ["only-labelled", "mirror"], no_main),
    ]:
        done = try_to_kustomize(layer(given, components))
        said = message if message in done.stderr else done.stderr
        same(f"{mistake}: the build fails, and says why", (done.returncode, said), (1, message))


with suite("workloads"):
    run_tests(tests_in(globals()))
