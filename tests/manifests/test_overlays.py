"""The components of deploy/ in kustomizations as users write them: what is ours lands beside the workload, and nothing else changes."""

import re
import shutil
from pathlib import Path

import pytest
import yaml
from harness import ROOT
from harness.commands import run
from harness.manifests import (
    KUSTOMIZE,
    init_container,
    kustomize,
    layer,
    objects_in,
    pod_of,
    selects,
    settings_of,
    try_to_kustomize,
)
from harness.pages import CLUSTER_INSTALL, block

from .application import (
    GROUP_LABEL,
    MESH_ANNOTATIONS,
    SCHEDULED_KINDS,
    SIDECAR_FOR,
    assert_refused,
    documented_patches,
    each_kind,
    memory_of,
    workload,
)

READY_LABEL = "gossip-sidecar/ready-of"

# Objects that kustomize is eager to rewrite: they have no namespace, or refer to others by name.
NEIGHBOURS = """
- {apiVersion: v1, kind: Namespace, metadata: {name: prod}}
- {apiVersion: v1, kind: Service, metadata: {name: shop}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: reader, namespace: prod}}
- {apiVersion: example.com/v1, kind: Unknown, metadata: {name: shop}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {name: readers}
  subjects: [{kind: ServiceAccount, name: default}, {kind: ServiceAccount, name: reader}]
"""

# A user's patch that sets the names in DNS from the component's own variables.
DOMAIN_PATCH = yaml.safe_load("""
target: {labelSelector: gossip-sidecar/workload}
patch: |
  kind: Deployment
  metadata: {name: any}
  spec:
    template:
      spec:
        initContainers:
          - name: gossip-sidecar
            env:
              - {name: MY_POD_NAMESPACE}
              - {name: MY_POD_SERVICE}
              - {name: GOSSIP_SERVICE}
              - {name: SERVICE_DNS_NAME, value: $(GOSSIP_SERVICE).$(MY_POD_NAMESPACE).svc.edge.example.}
              - {name: MY_POD_READY_SERVICE}
              - {name: READY_DNS_NAME, value: $(MY_POD_READY_SERVICE).$(MY_POD_NAMESPACE).svc.edge.example.}
""")


def render(documents, components, **fields):
    return kustomize(layer(documents, components, **fields))


def one(documents, kind):
    [found] = [it for it in documents if it["kind"] == kind]
    return found


def is_added(document):
    return bool({GROUP_LABEL, READY_LABEL} & document["metadata"].get("labels", {}).keys())


def gossip_service(documents):
    return one([it for it in documents if GROUP_LABEL in it["metadata"].get("labels", {})], "Service")


def json_patch(kind, operation, path, value):
    return {"target": {"kind": kind}, "patch": yaml.safe_dump([{"op": operation, "path": path, "value": value}])}


@each_kind
@pytest.mark.parametrize("namespace", [None, "default", "prod", "2024"])
def test_objects_land_beside_the_workload(kind, sidecar, namespace):
    metadata = {"namespace": namespace} if namespace else {}
    documents = render([workload(kind, **metadata)], [sidecar])
    found = {it["metadata"].get("namespace") for it in documents}
    assert found == {namespace}
    assert [it for it in documents if "annotations" in it["metadata"]] == [], "no object keeps an annotation"


def test_the_kustomizations_namespace_wins():
    documents = render([workload(namespace="prod")], ["sidecar"], namespace="staging")
    assert {it["metadata"]["namespace"] for it in documents} == {"staging"}


def test_another_group_is_left_alone_or_refused():
    other_group = render([workload("StatefulSet", "queue", namespace="queues")], ["statefulset/sidecar"])
    documents = kustomize(layer([workload(namespace="prod")], ["sidecar"]), layer(other_group))
    assert [it for it in other_group if it not in documents] == [], "another group in an outer overlay stays as it is"

    # Among the resources, the components would change it too.
    done = try_to_kustomize(layer([workload(namespace="prod"), *other_group], ["sidecar"]))
    assert_refused(done, "needs one main workload")


@each_kind
@pytest.mark.parametrize("metadata", [{}, {"namespace": "prod"}], ids=str)
@pytest.mark.parametrize("fields", [{}, {"namePrefix": "staging-"}], ids=str)
def test_nothing_of_the_users_changes(kind, sidecar, metadata, fields):
    given = [workload(kind, **metadata), *yaml.safe_load(NEIGHBOURS)]
    without = render(given, [], **fields)
    documents = render(given, [sidecar], **fields)

    neighbours = [it for it in documents if it["kind"] != kind and not is_added(it)]
    assert neighbours == [it for it in without if it["kind"] != kind], "its neighbours stay"

    migrate = init_container(one(documents, kind), "migrate")
    assert migrate == init_container(one(without, kind), "migrate"), "its init container stays"

    service = gossip_service(documents)["metadata"]["name"]
    looked_up = settings_of(one(documents, kind))["SERVICE_DNS_NAME"]
    assert looked_up == f"{service}.prod.svc.cluster.local.", "the sidecar looks up its Service"


@each_kind
@pytest.mark.parametrize(
    ("namespace", "fields"),
    [(None, {}), ("2024", {}), ("prod", {"namePrefix": "new-"}), ("prod", {"namespace": "staging"})],
    ids=str,
)
def test_the_claim_lands_beside_the_workload(kind, sidecar, namespace, fields):
    theirs = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "uploads"}}
    never_pruned = {"argocd.argoproj.io/sync-options": "Prune=false", "kustomize.toolkit.fluxcd.io/prune": "disabled"}
    never_pruned["helm.sh/resource-policy"] = "keep"

    given = [workload(kind, **({"namespace": namespace} if namespace else {})), theirs]
    documents = render(given, [sidecar, "snapshots/claim"], **fields)

    claim = one(filter(is_added, documents), "PersistentVolumeClaim")["metadata"]
    assert claim.pop("annotations") == never_pruned, "neither Argo CD nor Flux prunes the claim"
    assert claim == gossip_service(documents)["metadata"], "the claim is named, labelled and placed like the Service"
    assert claim.get("namespace") == one(documents, kind)["metadata"].get("namespace"), "that is beside the workload"

    [volume, _] = pod_of(one(documents, kind))["spec"]["volumes"]
    assert volume["persistentVolumeClaim"]["claimName"] == claim["name"], "the pods mount it"
    assert render([theirs], [], **fields)[0] in documents, "another claim stays"


def test_patches_for_released_versions_apply():
    def patched(patch):
        return render([workload(namespace="prod")], ["sidecar"], patches=[patch], namePrefix="new-")

    patch = {"patch": "{apiVersion: v1, kind: Service, metadata: {name: shop-gossip, labels: {team: a}}}"}
    assert gossip_service(patched(patch))["metadata"]["labels"]["team"] == "a", "a patch that names no namespace finds the Service"

    def looked_up(patch):
        return settings_of(one(patched(patch), "Deployment"))["SERVICE_DNS_NAME"]

    patch = json_patch("Deployment", "add", "/spec/template/metadata/annotations", {"team": "a"})
    assert looked_up(patch) == "new-shop-gossip.prod.svc.cluster.local.", "a patch may replace all annotations of the pods"

    variables = "/spec/template/spec/initContainers/0/env"
    patch = json_patch("Deployment", "replace", f"{variables}/8/value", "shared")
    assert looked_up(patch) == "shared.prod.svc.cluster.local.", "GOSSIP_SERVICE is patched by its position"

    patch = json_patch("Deployment", "replace", f"{variables}/9/value", "$(GOSSIP_SERVICE).$(MY_POD_NAMESPACE).svc.edge.")
    assert looked_up(patch) == "new-shop-gossip.prod.svc.edge.", "SERVICE_DNS_NAME is patched by its position"

    sidecar = {"name": "gossip-sidecar", "env": [{"name": "GOSSIP_SERVICE", "value": "shared"}]}
    patch = {"patch": yaml.safe_dump(workload(namespace="prod") | {"spec": {"template": {"spec": {"initContainers": [sidecar]}}}})}
    assert looked_up(patch) == "shared.prod.svc.cluster.local.", "GOSSIP_SERVICE is patched by its name"


@each_kind
def test_the_mesh_leaves_our_ports_alone(kind, sidecar):
    annotations = pod_of(one(render([workload(kind)], [sidecar, "mesh"]), kind))["metadata"]["annotations"]
    assert [annotations[name] for name in MESH_ANNOTATIONS] == ["46747,46748"] * 4


@pytest.mark.parametrize("name", MESH_ANNOTATIONS)
@pytest.mark.parametrize("ports", ["5432", "5432,6379"])
def test_the_mesh_keeps_the_applications_exclusions(name, ports):
    given = workload()
    pod_of(given)["metadata"]["annotations"] = {name: ports}
    pod = pod_of(one(render([given], ["sidecar", "mesh"]), "Deployment"))
    assert pod["metadata"]["annotations"][name] == f"46747,46748,{ports}"


def ready_service(documents):
    [found] = [it for it in documents if READY_LABEL in it["metadata"].get("labels", {})]
    return found


def check_ready_service(documents, kind, name):
    """The ready Service has this name, selects the workload's pods, and is what their sidecar asks and its probe waits for."""
    service, owner = ready_service(documents), one(documents, kind)
    group = pod_of(owner)["metadata"]["labels"][GROUP_LABEL]
    place = {key: value for key, value in owner["metadata"].items() if key == "namespace"}
    assert service["metadata"] == {"name": name, "labels": {READY_LABEL: group}, **place}
    assert service["spec"]["selector"] == {GROUP_LABEL: group}, "it selects the group"
    assert settings_of(owner)["READY_DNS_NAME"] == f"{name}.prod.svc.cluster.local.", "the sidecar looks it up"

    probe = init_container(owner, "gossip-sidecar")["startupProbe"]
    assert ("exec" in probe, probe["periodSeconds"] * probe["failureThreshold"]) == (True, 960), "the probe allows 16 minutes"


@each_kind
@pytest.mark.parametrize(
    ("metadata", "fields", "name"),
    [
        ({}, {}, "shop-ready"),
        ({"namespace": "2024"}, {}, "shop-ready"),
        ({"namespace": "prod"}, {"namespace": "staging"}, "shop-ready"),
        ({"namespace": "prod"}, {"namePrefix": "new-", "nameSuffix": "-v2"}, "new-shop-ready-v2"),
    ],
    ids=str,
)
def test_the_ready_service_follows_the_workload(kind, sidecar, metadata, fields, name):
    documents = render([workload(kind, **metadata), *yaml.safe_load(NEIGHBOURS)], [sidecar], **fields)
    check_ready_service(documents, kind, name)


def test_the_ready_service_fits_with_the_longest_name():
    documents = render([workload(name="x" * 56)], ["sidecar"])
    assert len(ready_service(documents)["metadata"]["name"]) <= 63


def names_in_dns(documents, kind="Deployment"):
    settings = settings_of(one(documents, kind))
    return [settings["SERVICE_DNS_NAME"], settings["READY_DNS_NAME"]]


def test_the_ready_service_stays_when_the_gossip_service_is_renamed():
    rename = json_patch("Service", "replace", "/metadata/name", "other")
    rename["target"]["labelSelector"] = GROUP_LABEL
    by_position = json_patch("Deployment", "replace", "/spec/template/spec/initContainers/0/env/8/value", "other")

    for patch in [rename, by_position]:
        documents = render([workload()], ["sidecar"], patches=[patch])
        check_ready_service(documents, "Deployment", "shop-ready")
        assert names_in_dns(documents)[0] == "other.prod.svc.cluster.local.", "the patch has its effect"


@each_kind
def test_the_documented_patch_renames_both_services(kind, sidecar):
    [for_names] = documented_patches("my-shop-v2-ready")
    documents = render([workload(kind, "my-shop.v2")], [sidecar], patches=for_names)
    check_ready_service(documents, kind, "my-shop-v2-ready")
    assert names_in_dns(documents, kind)[0] == "my-shop-v2-gossip.prod.svc.cluster.local.", "it renames the gossip Service too"


@each_kind
def test_a_patch_for_another_domain_applies(kind, sidecar):
    documents = render([workload(kind)], [sidecar], patches=[DOMAIN_PATCH], namePrefix="new-")
    expected = ["new-shop-gossip.prod.svc.edge.example.", "new-shop-ready.prod.svc.edge.example."]
    assert names_in_dns(documents, kind) == expected


@each_kind
def test_documented_patches_apply_to_every_kind(kind, sidecar):
    patches = [it for it in documented_patches("env:") if "kind" not in it[0]["target"]]
    [larger_map] = documented_patches("&memory")
    assert len(patches) >= 2, "the documents have patches for the sidecar's settings"

    enlarged = one(render([workload(kind)], [sidecar], patches=larger_map), kind)
    assert memory_of(enlarged) == ["64Mi"] * 2

    unpatched = one(render([workload(kind)], [sidecar]), kind)
    for patch in patches:
        [variable] = yaml.safe_load(patch[0]["patch"])["spec"]["template"]["spec"]["initContainers"][0]["env"]
        patched = one(render([workload(kind)], [sidecar], patches=patch), kind)

        expected = settings_of(unpatched) | {variable["name"]: variable["value"]}
        assert settings_of(patched) == expected, f"the documented patch of {variable['name']} applies to a {kind}"


def test_the_components_come_from_a_git_url(tmp_path):
    [(remote, rest)] = re.findall(r"`(https://\S+\.git)(//\S+)`", (ROOT / "docs/HELM.md").read_text())
    components = ["only-labelled", *re.findall(r"  - \S+/deploy/(\S+)", CLUSTER_INSTALL)]
    given = workload(labels={"gossip-sidecar/role": "main"})

    # The project may be an unpacked archive, so the test makes its own repository.
    repository = tmp_path / Path(remote).name
    shutil.copytree(ROOT / "deploy", repository / "deploy")
    for command in ["init", "add .", "-c user.name=test -c user.email=test@example.com commit -m deploy", "tag REF"]:
        run("git", *command.split(), cwd=repository)

    urls = [f"file://{repository}{rest.replace('sidecar', it)}" for it in components]
    (tmp_path / "shop.yaml").write_text(yaml.safe_dump(given))
    (tmp_path / "kustomization.yaml").write_text(yaml.safe_dump({"resources": ["shop.yaml"], "components": urls}))
    found = objects_in(run(*KUSTOMIZE, tmp_path))

    assert found == render([given], components), "the manual's components render from a git URL as from a clone"


def test_each_overlay_gets_its_own_key():
    def fields_for(name):
        text = block("docs/internals/MANIFESTS.md", "secretGenerator:").replace("dev", name)
        return yaml.safe_load(text.replace("files: [gossip.keys]", f"literals: [gossip.keys={name}]")) | {"nameSuffix": f"-{name}"}

    # The components may be listed in the base or in the overlay.
    given = [workload(name="my-shop")]
    dev = kustomize(layer(given, ["sidecar"]), layer(**fields_for("dev")))
    prod = kustomize(layer(given), layer([], ["sidecar"], **fields_for("prod")))

    for name, own, other in [("dev", dev, prod), ("prod", prod, dev)]:
        [volume] = pod_of(one(own, "Deployment"))["spec"]["volumes"]
        secrets = [volume["secret"]["secretName"], one(own, "Secret")["metadata"]["name"]]
        assert secrets == [f"my-shop-gossip-{name}"] * 2, f"{name} mounts its own Secret"
        assert [count_services(own, one(it, "Deployment")) for it in [own, other]] == [2, 0], "its Services list only its own pods"


def count_services(documents, selected):
    """How many Services select the pods of this workload."""
    return sum(selects({"matchLabels": it["spec"]["selector"]}, selected) for it in documents if it["kind"] == "Service")


@pytest.mark.parametrize(
    ("layers", "expected"),
    [
        pytest.param([layer([workload()], ["sidecar"], commonLabels={"app": "shop"})], 0, id="beside the components"),
        pytest.param([layer([workload()], commonLabels={"app": "shop"}), layer([], ["sidecar"])], 2, id="in a base"),
    ],
)
def test_a_label_from_the_base_stays_out_of_the_services(layers, expected):
    documents = kustomize(*layers)
    primary = one(documents, "Deployment")
    pod_of(primary)["metadata"]["labels"]["app"] = "shop-primary"
    assert count_services(documents, primary) == expected, "the Services that select a pod which Flagger has relabelled"


def test_patches_of_the_applications_init_container():
    def naming(*names):
        pod = {"initContainers": [{"name": name} for name in names]}
        return {"kind": "Deployment", "metadata": {"name": "any"}, "spec": {"template": {"spec": pod}}}

    def order(patch, beside=(), outside=()):
        patches = [{"target": {"kind": "Deployment"}, "patch": yaml.safe_dump(patch)}]
        documents = kustomize(layer([workload()], beside, patches=patches), layer([], outside))
        return [it["name"] for it in pod_of(one(documents, "Deployment"))["spec"]["initContainers"]]

    right = ["gossip-sidecar", "migrate"]
    assert order(naming("migrate"), beside=["sidecar"]) == right[::-1], "a patch moves the container that it names ahead of the sidecar"
    assert order(naming(*right), beside=["sidecar"]) == right, "unless it names the sidecar first"

    whole_list = [{"op": "add", "path": "/spec/template/spec/initContainers", "value": [{"name": "migrate"}]}]
    assert order(whole_list, beside=["sidecar"]) == ["migrate"], "a patch of the whole list removes the sidecar"
    assert order(whole_list, outside=["sidecar"]) == right, "unless an overlay lists the components"


@pytest.mark.parametrize("kind", SCHEDULED_KINDS)
def test_each_variant_has_its_own_budget(kind):
    components = [SIDECAR_FOR[kind], "budget"]
    names = [{}, {"nameSuffix": "-blue"}, {"nameSuffix": "-green"}, {"namePrefix": "canary-"}]
    variants = [render([workload(kind, namespace="prod")], components, **fields) for fields in names]
    budgets = [one(it, "PodDisruptionBudget") for it in variants]

    for fields, variant, own_budget in zip(names, variants, budgets, strict=True):
        selecting = [it for it in budgets if selects(it["spec"]["selector"], one(variant, kind))]
        assert selecting == [own_budget], f"a {kind} with {fields}: only its own budget selects it"
        assert settings_of(one(variant, kind))["CLUSTER"] == "shop", "it stays in the group"


def test_the_budget_follows_a_service_that_a_patch_renames():
    [for_names] = documented_patches("my-shop-v2-ready")
    documents = render([workload(name="my-shop.v2")], ["sidecar", "budget"], patches=for_names)
    selector = one(documents, "PodDisruptionBudget")["spec"]["selector"]
    assert selects(selector, one(documents, "Deployment"))


def test_a_second_deployment_joins_the_group():
    components = ["sidecar", "budget", "allow-peers"]
    first = render([workload(name="my-shop")], components)

    given = workload(name="worker")
    pod_of(given)["metadata"]["labels"][GROUP_LABEL] = "my-shop"
    assert settings_of(one(render([given], components), "Deployment"))["CLUSTER"] == "worker", "the component overwrites the group's label"

    [patches] = documented_patches("gossip-sidecar/service: my-shop-gossip")
    documents = render([given, *yaml.safe_load(NEIGHBOURS)], components, patches=patches)
    assert len(documents) == 1 + len(yaml.safe_load(NEIGHBOURS)), "with the documented patches it adds no object"

    founder, joiner = one(first, "Deployment"), one(documents, "Deployment")
    assert settings_of(joiner) == settings_of(founder), "it has the group's settings"
    assert pod_of(joiner)["spec"]["affinity"] == pod_of(founder)["spec"]["affinity"], "it avoids the nodes of the group's pods"
    assert pod_of(joiner)["spec"]["volumes"] == pod_of(founder)["spec"]["volumes"], "it has the group's key"
    assert selects(one(first, "PodDisruptionBudget")["spec"]["selector"], joiner), "the group's budget selects it"


@pytest.mark.parametrize(("group", "is_let_in"), [("my-shop", True), ("another", False)])
def test_labels_in_selectors_lock_out_no_job(group, is_let_in):
    job = yaml.safe_load((ROOT / "deploy/job.yaml").read_text())
    labels = [{"pairs": {"team": "checkout"}, "includeSelectors": True}]

    policy = one(render([workload(name=group)], ["sidecar", "allow-peers"], labels=labels), "NetworkPolicy")
    callers = [it["podSelector"] for it in policy["spec"]["ingress"][0]["from"]]
    assert any(selects(it, job) for it in callers) == is_let_in


def init_containers(documents, kind):
    return one(documents, kind)["spec"]["template"]["spec"]["initContainers"]


@each_kind
def test_the_mirror_runs_between_sidecar_and_application(kind, sidecar):
    expected = [("gossip-sidecar", "Always"), ("gossip-mirror-once", None), ("gossip-mirror", "Always"), ("migrate", None)]
    [for_prefix] = documented_patches("value: nginx/")

    for components, patches, prefix in [(["mirror", "snapshots"], [], "files/"), (["snapshots", "mirror"], for_prefix, "nginx/")]:
        containers = init_containers(render([workload(kind)], [sidecar, *components], patches=patches), kind)
        assert [(it["name"], it.get("restartPolicy")) for it in containers] == expected, f"{components}: the order"

        command = ["mirror", prefix, "/mirror"]
        assert [it["args"] for it in containers[1:3]] == [[*command, "--once"], command], f"{components}: both mirror {prefix}"


@each_kind
@pytest.mark.parametrize(("option", "is_shared", "user"), [("--reload-url", None, 65532), ("--reload-process", True, 101)])
def test_only_a_mirror_that_signals_shares_processes(kind, sidecar, option, is_shared, user):
    [patches] = documented_patches(option)
    pod = pod_of(one(render([workload(kind)], [sidecar, "mirror"], patches=patches), kind))["spec"]
    _, once, mirror, _ = pod["initContainers"]

    found = pod.get("shareProcessNamespace"), [it["securityContext"]["runAsUser"] for it in [once, mirror]]
    assert found == (is_shared, [user] * 2)
    assert [option in " ".join(it["args"]) for it in [once, mirror]] == [False, True], "only the second container reloads"


def test_the_mirror_follows_the_sidecar_of_a_base():
    base = render([workload()], ["sidecar"])
    changes = {"image": "elsewhere/sidecar:1", "imagePullPolicy": "Always", "securityContext": {"runAsUser": 1000}}
    port = {"name": "CLIENT_PORT", "value": "5757"}

    sidecar = init_container(one(base, "Deployment"), "gossip-sidecar")
    sidecar |= changes
    next(it for it in sidecar["env"] if it["name"] == "CLIENT_PORT").update(port)
    init_containers(base, "Deployment").reverse()

    mirrored = one(render(base, ["mirror"]), "Deployment")
    for name in ["gossip-mirror-once", "gossip-mirror"]:
        container = init_container(mirrored, name)
        assert container == container | changes | {"env": [port]}, f"{name} is as the base's sidecar"


@each_kind
def test_documented_patches_remove_only_what_they_name(kind, sidecar):
    [for_istio], [for_openshift] = documented_patches("livenessProbe: null"), documented_patches("runAsUser: null", uncommented=True)
    given = [workload(kind)], [sidecar, "mesh", "mirror"]

    # This also shows that the component mesh keeps the probe.
    expected = init_containers(render(*given), kind)
    del expected[0]["livenessProbe"]
    assert init_containers(render(*given, patches=for_istio), kind) == expected

    for container in expected[:3]:
        del container["securityContext"]["runAsUser"], container["securityContext"]["runAsGroup"]
    assert init_containers(render(*given, patches=for_istio + for_openshift), kind) == expected


def test_the_patch_for_the_autoscaler_names_every_local_volume():
    [patches] = documented_patches("safe-to-evict")
    with_socket = yaml.safe_load((ROOT / "deploy/example/socket/deployment.yaml").read_text())
    pod = pod_of(one(render([with_socket], ["sidecar", "mirror", "snapshots"], patches=patches), "Deployment"))

    named = pod["metadata"]["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"].split(",")
    assert set(named) == {it["name"] for it in pod["spec"]["volumes"] if "emptyDir" in it}


@each_kind
def test_allow_peers_admits_only_the_group_to_the_sidecar(kind, sidecar):
    theirs = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "own"}, "spec": {"ingress": [{}, {}]}}
    members = {"matchLabels": {GROUP_LABEL: "shop"}}
    guests = {"matchExpressions": [{"key": "gossip-sidecar/guest-of", "operator": "In", "values": ["shop"]}]}
    ports = [{"protocol": "TCP", "port": it} for it in [46747, 46748]]
    rule = {"from": [{"podSelector": members}, {"podSelector": guests}], "ports": ports}
    expected = {"podSelector": members, "policyTypes": ["Ingress"], "ingress": [rule]}

    # The claim is there because its component also renames what it takes for new.
    documents = render([workload(kind, namespace="prod"), theirs], [sidecar, "allow-peers", "snapshots/claim"])
    assert [it["spec"] for it in documents if it["kind"] == "NetworkPolicy"] == [expected, theirs["spec"]]


def test_the_optional_lines_go_in_any_order_and_onto_a_base():
    lines = ["budget", "allow-peers"]
    expected = render([workload()], ["sidecar", *lines], namePrefix="new-")

    assert render([workload()], ["sidecar", *reversed(lines)], namePrefix="new-") == expected
    assert render(render([workload()], ["sidecar"], namePrefix="new-"), lines) == expected
