"""The components of deploy/ in kustomizations as users write them: what is ours lands beside the workload, and nothing else changes.

Usage: tests/manifests/overlays.py    Needs PyYAML, git, and kubectl or kustomize.
The last line is the verdict: "overlays: N passed, N failed".
"""

import os
import re
import shutil
import tempfile
from pathlib import Path

import yaml
from application import (
    GROUP_LABEL,
    MESH_ANNOTATIONS,
    SCHEDULED_KINDS,
    SIDECAR_FOR,
    check_refusal,
    documented_patches,
    memory_of,
    workload,
)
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
from harness.report import run_tests, same, suite, tests_in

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


def test_objects_land_beside_the_workload():
    for kind, sidecar in SIDECAR_FOR.items():
        for namespace in [None, "default", "prod", "2024"]:
            metadata = {"namespace": namespace} if namespace else {}
            documents = render([workload(kind, **metadata)], [sidecar])
            found = {it["metadata"].get("namespace") for it in documents}
            same(f"a {kind} in the namespace {namespace}: all objects are there", found, {namespace})
            same("and none keeps an annotation", [it for it in documents if "annotations" in it["metadata"]], [])

    documents = render([workload(namespace="prod")], ["sidecar"], namespace="staging")
    same("the kustomization's namespace wins", {it["metadata"]["namespace"] for it in documents}, {"staging"})

    other_group = render([workload("StatefulSet", "queue", namespace="queues")], ["statefulset/sidecar"])
    documents = kustomize(layer([workload(namespace="prod")], ["sidecar"]), layer(other_group))
    same("another group in an outer overlay stays as it is", [it for it in other_group if it not in documents], [])

    done = try_to_kustomize(layer([workload(namespace="prod"), *other_group], ["sidecar"]))
    check_refusal("another group among the resources, which the components would change too,", done, "needs one main workload")


def test_nothing_of_the_users_changes():
    for kind, sidecar in SIDECAR_FOR.items():
        for metadata in [{}, {"namespace": "prod"}]:
            for fields in [{}, {"namePrefix": "staging-"}]:
                name = f"a {kind} with {metadata | fields}"
                given = [workload(kind, **metadata), *yaml.safe_load(NEIGHBOURS)]
                without = render(given, [], **fields)
                documents = render(given, [sidecar], **fields)

                neighbours = [it for it in documents if it["kind"] != kind and not is_added(it)]
                same(f"{name}: its neighbours stay", neighbours, [it for it in without if it["kind"] != kind])

                migrate = init_container(one(documents, kind), "migrate")
                same(f"{name}: its init container stays", migrate, init_container(one(without, kind), "migrate"))

                service = gossip_service(documents)["metadata"]["name"]
                looked_up = settings_of(one(documents, kind))["SERVICE_DNS_NAME"]
                same(f"{name}: the sidecar looks up its Service", looked_up, f"{service}.prod.svc.cluster.local.")


def test_the_claim_lands_beside_the_workload():
    theirs = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "uploads"}}
    never_pruned = {"argocd.argoproj.io/sync-options": "Prune=false", "kustomize.toolkit.fluxcd.io/prune": "disabled"}
    never_pruned["helm.sh/resource-policy"] = "keep"

    for kind, sidecar in SIDECAR_FOR.items():
        for namespace, fields in [(None, {}), ("2024", {}), ("prod", {"namePrefix": "new-"}), ("prod", {"namespace": "staging"})]:
            name = f"a {kind} in the namespace {namespace} with {fields}"
            given = [workload(kind, **({"namespace": namespace} if namespace else {})), theirs]
            documents = render(given, [sidecar, "snapshots/claim"], **fields)

            claim = one(filter(is_added, documents), "PersistentVolumeClaim")["metadata"]
            same(f"{name}: neither Argo CD nor Flux prunes the claim", claim.pop("annotations"), never_pruned)
            same(f"{name}: the claim is named, labelled and placed like the Service", claim, gossip_service(documents)["metadata"])
            same(f"{name}: that is beside the workload", claim.get("namespace"), one(documents, kind)["metadata"].get("namespace"))

            [volume, _] = pod_of(one(documents, kind))["spec"]["volumes"]
            same(f"{name}: the pods mount it", volume["persistentVolumeClaim"]["claimName"], claim["name"])
            same(f"{name}: another claim stays", render([theirs], [], **fields)[0] in documents, True)


def test_patches_for_released_versions_apply():
    def patched(patch):
        return render([workload(namespace="prod")], ["sidecar"], patches=[patch], namePrefix="new-")

    patch = {"patch": "{apiVersion: v1, kind: Service, metadata: {name: shop-gossip, labels: {team: a}}}"}
    same("a patch that names no namespace finds the Service", gossip_service(patched(patch))["metadata"]["labels"]["team"], "a")

    def looked_up(patch):
        return settings_of(one(patched(patch), "Deployment"))["SERVICE_DNS_NAME"]

    patch = json_patch("Deployment", "add", "/spec/template/metadata/annotations", {"team": "a"})
    same("a patch may replace all annotations of the pods", looked_up(patch), "new-shop-gossip.prod.svc.cluster.local.")

    variables = "/spec/template/spec/initContainers/0/env"
    patch = json_patch("Deployment", "replace", f"{variables}/8/value", "shared")
    same("GOSSIP_SERVICE is patched by its position", looked_up(patch), "shared.prod.svc.cluster.local.")

    patch = json_patch("Deployment", "replace", f"{variables}/9/value", "$(GOSSIP_SERVICE).$(MY_POD_NAMESPACE).svc.edge.")
    same("SERVICE_DNS_NAME is patched by its position", looked_up(patch), "new-shop-gossip.prod.svc.edge.")

    sidecar = {"name": "gossip-sidecar", "env": [{"name": "GOSSIP_SERVICE", "value": "shared"}]}
    patch = {"patch": yaml.safe_dump(workload(namespace="prod") | {"spec": {"template": {"spec": {"initContainers": [sidecar]}}}})}
    same("GOSSIP_SERVICE is patched by its name", looked_up(patch), "shared.prod.svc.cluster.local.")


def test_the_mesh_leaves_our_ports_alone():
    for kind, sidecar in SIDECAR_FOR.items():
        annotations = pod_of(one(render([workload(kind)], [sidecar, "mesh"]), kind))["metadata"]["annotations"]
        same(f"a {kind}: both ports are excluded", [annotations[name] for name in MESH_ANNOTATIONS], ["46747,46748"] * 4)

    for name in MESH_ANNOTATIONS:
        for ports in ["5432", "5432,6379"]:
            given = workload()
            pod_of(given)["metadata"]["annotations"] = {name: ports}
            pod = pod_of(one(render([given], ["sidecar", "mesh"]), "Deployment"))
            same(f"{name} keeps {ports}", pod["metadata"]["annotations"][name], f"46747,46748,{ports}")


def ready_service(documents):
    [found] = [it for it in documents if READY_LABEL in it["metadata"].get("labels", {})]
    return found


def check_ready_service(text, documents, kind, name):
    """The ready Service has this name, selects the workload's pods, and is what their sidecar asks and its probe waits for."""
    service, owner = ready_service(documents), one(documents, kind)
    group = pod_of(owner)["metadata"]["labels"][GROUP_LABEL]
    place = {key: value for key, value in owner["metadata"].items() if key == "namespace"}
    same(f"{text}: the ready Service", service["metadata"], {"name": name, "labels": {READY_LABEL: group}, **place})
    same(f"{text}: it selects the group", service["spec"]["selector"], {GROUP_LABEL: group})
    same(f"{text}: the sidecar looks it up", settings_of(owner)["READY_DNS_NAME"], f"{name}.prod.svc.cluster.local.")

    probe = init_container(owner, "gossip-sidecar")["startupProbe"]
    same(f"{text}: the probe allows 16 minutes", ("exec" in probe, probe["periodSeconds"] * probe["failureThreshold"]), (True, 960))


def test_the_ready_service_follows_the_workload():
    for kind, sidecar in SIDECAR_FOR.items():
        for metadata, fields, name in [
            ({}, {}, "shop-ready"),
            ({"namespace": "2024"}, {}, "shop-ready"),
            ({"namespace": "prod"}, {"namespace": "staging"}, "shop-ready"),
            ({"namespace": "prod"}, {"namePrefix": "new-", "nameSuffix": "-v2"}, "new-shop-ready-v2"),
        ]:
            documents = render([workload(kind, **metadata), *yaml.safe_load(NEIGHBOURS)], [sidecar], **fields)
            check_ready_service(f"a {kind} with {metadata} and {fields}", documents, kind, name)

    documents = render([workload(name="x" * 56)], ["sidecar"])
    same("the ready Service fits with the longest name", len(ready_service(documents)["metadata"]["name"]) <= 63, True)


def test_the_ready_service_goes_with_patches():
    def names(documents, kind="Deployment"):
        settings = settings_of(one(documents, kind))
        return [settings["SERVICE_DNS_NAME"], settings["READY_DNS_NAME"]]

    rename = json_patch("Service", "replace", "/metadata/name", "other")
    rename["target"]["labelSelector"] = GROUP_LABEL
    by_position = json_patch("Deployment", "replace", "/spec/template/spec/initContainers/0/env/8/value", "other")
    for text, patch in [("every Service with the group's label is renamed", rename), ("GOSSIP_SERVICE is patched", by_position)]:
        documents = render([workload()], ["sidecar"], patches=[patch])
        check_ready_service(text, documents, "Deployment", "shop-ready")
        same(f"{text}: the patch has its effect", names(documents)[0], "other.prod.svc.cluster.local.")

    [for_names] = documented_patches("my-shop-v2-ready")
    for kind, sidecar in SIDECAR_FOR.items():
        documents = render([workload(kind, "my-shop.v2")], [sidecar], patches=for_names)
        check_ready_service(f"the documented patch for a {kind} with a dot", documents, kind, "my-shop-v2-ready")
        same("it renames the gossip Service too", names(documents, kind)[0], "my-shop-v2-gossip.prod.svc.cluster.local.")

        documents = render([workload(kind)], [sidecar], patches=[DOMAIN_PATCH], namePrefix="new-")
        expected = ["new-shop-gossip.prod.svc.edge.example.", "new-shop-ready.prod.svc.edge.example."]
        same(f"a patch for another domain applies to a {kind}", names(documents, kind), expected)


def test_documented_patches_apply_to_every_kind():
    patches = [it for it in documented_patches("env:") if "kind" not in it[0]["target"]]
    [larger_map] = documented_patches("&memory")
    same("the documents have patches for the sidecar's settings", len(patches) >= 2, True)

    for kind, sidecar in SIDECAR_FOR.items():
        enlarged = one(render([workload(kind)], [sidecar], patches=larger_map), kind)
        same(f"the documented patch of the memory applies to a {kind}", memory_of(enlarged), ["64Mi"] * 2)

        unpatched = one(render([workload(kind)], [sidecar]), kind)
        for patch in patches:
            [variable] = yaml.safe_load(patch[0]["patch"])["spec"]["template"]["spec"]["initContainers"][0]["env"]
            patched = one(render([workload(kind)], [sidecar], patches=patch), kind)

            expected = settings_of(unpatched) | {variable["name"]: variable["value"]}
            same(f"the documented patch of {variable['name']} applies to a {kind}", settings_of(patched), expected)


def test_the_components_come_from_a_git_url():
    [(remote, rest)] = re.findall(r"`(https://\S+\.git)(//\S+)`", (ROOT / "docs/HELM.md").read_text())
    components = ["only-labelled", *re.findall(r"  - \S+/deploy/(\S+)", CLUSTER_INSTALL)]
    given = workload(labels={"gossip-sidecar/role": "main"})

    # The project may be an unpacked archive, so the test makes its own repository.
    with tempfile.TemporaryDirectory() as top:
        clean = {"PATH": os.environ["PATH"], "HOME": top}
        repository = Path(top, Path(remote).name)
        shutil.copytree(ROOT / "deploy", repository / "deploy")
        for command in ["init", "add .", "-c user.name=test -c user.email=test@example.com commit -m deploy", "tag REF"]:
            run("git", *command.split(), cwd=repository, env=clean)

        urls = [f"file://{repository}{rest.replace('sidecar', it)}" for it in components]
        Path(top, "shop.yaml").write_text(yaml.safe_dump(given))
        Path(top, "kustomization.yaml").write_text(yaml.safe_dump({"resources": ["shop.yaml"], "components": urls}))
        found = objects_in(run(*KUSTOMIZE, top, env=clean))

    same("the manual's components render from a git URL as from a clone", found, render([given], components))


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
        same(f"{name} mounts its own Secret", secrets, [f"my-shop-gossip-{name}"] * 2)
        same("and its Services list only its own pods", [count_services(own, one(it, "Deployment")) for it in [own, other]], [2, 0])


def count_services(documents, selected):
    """How many Services select the pods of this workload."""
    return sum(selects({"matchLabels": it["spec"]["selector"]}, selected) for it in documents if it["kind"] == "Service")


def test_a_label_from_the_base_stays_out_of_the_services():
    for place, layers, expected in [
        ("beside the components", [layer([workload()], ["sidecar"], commonLabels={"app": "shop"})], 0),
        ("in a base", [layer([workload()], commonLabels={"app": "shop"}), layer([], ["sidecar"])], 2),
    ]:
        documents = kustomize(*layers)
        primary = one(documents, "Deployment")
        pod_of(primary)["metadata"]["labels"]["app"] = "shop-primary"
        same(f"commonLabels {place}: Services that select a pod which Flagger has relabelled", count_services(documents, primary), expected)


def test_patches_of_the_applications_init_container():
    def naming(*names):
        pod = {"initContainers": [{"name": name} for name in names]}
        return {"kind": "Deployment", "metadata": {"name": "any"}, "spec": {"template": {"spec": pod}}}

    def order(patch, beside=(), outside=()):
        patches = [{"target": {"kind": "Deployment"}, "patch": yaml.safe_dump(patch)}]
        documents = kustomize(layer([workload()], beside, patches=patches), layer([], outside))
        return [it["name"] for it in pod_of(one(documents, "Deployment"))["spec"]["initContainers"]]

    right = ["gossip-sidecar", "migrate"]
    same("a patch moves the container that it names ahead of the sidecar", order(naming("migrate"), beside=["sidecar"]), right[::-1])
    same("unless it names the sidecar first", order(naming(*right), beside=["sidecar"]), right)

    whole_list = [{"op": "add", "path": "/spec/template/spec/initContainers", "value": [{"name": "migrate"}]}]
    same("a patch of the whole list removes the sidecar", order(whole_list, beside=["sidecar"]), ["migrate"])
    same("unless an overlay lists the components", order(whole_list, outside=["sidecar"]), right)


def test_each_variant_has_its_own_budget():
    for kind in SCHEDULED_KINDS:
        components = [SIDECAR_FOR[kind], "budget"]
        names = [{}, {"nameSuffix": "-blue"}, {"nameSuffix": "-green"}, {"namePrefix": "canary-"}]
        variants = [render([workload(kind, namespace="prod")], components, **fields) for fields in names]
        budgets = [one(it, "PodDisruptionBudget") for it in variants]

        for fields, variant, own_budget in zip(names, variants, budgets, strict=True):
            selecting = [it for it in budgets if selects(it["spec"]["selector"], one(variant, kind))]
            same(f"a {kind} with {fields}: only its own budget selects it", selecting, [own_budget])
            same("and it stays in the group", settings_of(one(variant, kind))["CLUSTER"], "shop")

    [for_names] = documented_patches("my-shop-v2-ready")
    documents = render([workload(name="my-shop.v2")], ["sidecar", "budget"], patches=for_names)
    selector = one(documents, "PodDisruptionBudget")["spec"]["selector"]
    same("the budget follows a Service that is renamed by a patch", selects(selector, one(documents, "Deployment")), True)


def test_a_second_deployment_joins_the_group():
    components = ["sidecar", "budget", "allow-peers"]
    first = render([workload(name="my-shop")], components)

    given = workload(name="worker")
    pod_of(given)["metadata"]["labels"][GROUP_LABEL] = "my-shop"
    same("the component overwrites the group's label", settings_of(one(render([given], components), "Deployment"))["CLUSTER"], "worker")

    [patches] = documented_patches("gossip-sidecar/service: my-shop-gossip")
    documents = render([given, *yaml.safe_load(NEIGHBOURS)], components, patches=patches)
    same("with the documented patches it adds no object", len(documents), 1 + len(yaml.safe_load(NEIGHBOURS)))

    founder, joiner = one(first, "Deployment"), one(documents, "Deployment")
    same("it has the group's settings", settings_of(joiner), settings_of(founder))
    same("it avoids the nodes of the group's pods", pod_of(joiner)["spec"]["affinity"], pod_of(founder)["spec"]["affinity"])
    same("and has its key", pod_of(joiner)["spec"]["volumes"], pod_of(founder)["spec"]["volumes"])
    same("the group's budget selects it", selects(one(first, "PodDisruptionBudget")["spec"]["selector"], joiner), True)


def test_labels_in_selectors_lock_out_no_job():
    job = yaml.safe_load((ROOT / "deploy/job.yaml").read_text())
    labels = [{"pairs": {"team": "checkout"}, "includeSelectors": True}]

    for group, is_let_in in [("my-shop", True), ("another", False)]:
        policy = one(render([workload(name=group)], ["sidecar", "allow-peers"], labels=labels), "NetworkPolicy")
        callers = [it["podSelector"] for it in policy["spec"]["ingress"][0]["from"]]
        same(f"with labels in selectors, whether {group} lets the Job in", any(selects(it, job) for it in callers), is_let_in)


def init_containers(documents, kind):
    return one(documents, kind)["spec"]["template"]["spec"]["initContainers"]


def test_the_mirror_runs_between_sidecar_and_application():
    expected = [("gossip-sidecar", "Always"), ("gossip-mirror-once", None), ("gossip-mirror", "Always"), ("migrate", None)]
    [for_prefix] = documented_patches("value: nginx/")

    for kind, sidecar in SIDECAR_FOR.items():
        for components, patches, prefix in [(["mirror", "snapshots"], [], "files/"), (["snapshots", "mirror"], for_prefix, "nginx/")]:
            containers = init_containers(render([workload(kind)], [sidecar, *components], patches=patches), kind)
            same(f"{components}: the order", [(it["name"], it.get("restartPolicy")) for it in containers], expected)

            command = ["mirror", prefix, "/mirror"]
            same(f"{components}: both mirror {prefix}", [it["args"] for it in containers[1:3]], [[*command, "--once"], command])


def test_only_a_mirror_that_signals_shares_processes():
    for kind, sidecar in SIDECAR_FOR.items():
        for option, is_shared, user in [("--reload-url", None, 65532), ("--reload-process", True, 101)]:
            [patches] = documented_patches(option)
            pod = pod_of(one(render([workload(kind)], [sidecar, "mirror"], patches=patches), kind))["spec"]
            _, once, mirror, _ = pod["initContainers"]

            found = pod.get("shareProcessNamespace"), [it["securityContext"]["runAsUser"] for it in [once, mirror]]
            same(f"the patch for {option} on a {kind}", found, (is_shared, [user] * 2))
            same("only the second container reloads", [option in " ".join(it["args"]) for it in [once, mirror]], [False, True])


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
        same(f"{name} is as the base's sidecar", container, container | changes | {"env": [port]})


def test_documented_patches_remove_only_what_they_name():
    [for_istio], [for_openshift] = documented_patches("livenessProbe: null"), documented_patches("runAsUser: null", uncommented=True)

    for kind, sidecar in SIDECAR_FOR.items():
        given = [workload(kind)], [sidecar, "mesh", "mirror"]

        # This also shows that the component mesh keeps the probe.
        expected = init_containers(render(*given), kind)
        del expected[0]["livenessProbe"]
        same(f"the patch for Istio on a {kind}", init_containers(render(*given, patches=for_istio), kind), expected)

        for container in expected[:3]:
            del container["securityContext"]["runAsUser"], container["securityContext"]["runAsGroup"]
        same("and with that for OpenShift", init_containers(render(*given, patches=for_istio + for_openshift), kind), expected)


def test_the_patch_for_the_autoscaler_names_every_local_volume():
    [patches] = documented_patches("safe-to-evict")
    with_socket = yaml.safe_load((ROOT / "deploy/example/socket/deployment.yaml").read_text())
    pod = pod_of(one(render([with_socket], ["sidecar", "mirror", "snapshots"], patches=patches), "Deployment"))

    named = pod["metadata"]["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"].split(",")
    same("the patch for the autoscaler", set(named), {it["name"] for it in pod["spec"]["volumes"] if "emptyDir" in it})


def test_allow_peers_admits_only_the_group_to_the_sidecar():
    theirs = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "own"}, "spec": {"ingress": [{}, {}]}}
    members = {"matchLabels": {GROUP_LABEL: "shop"}}
    guests = {"matchExpressions": [{"key": "gossip-sidecar/guest-of", "operator": "In", "values": ["shop"]}]}
    rule = {"from": [{"podSelector": members}, {"podSelector": guests}], "ports": [{"protocol": "TCP", "port": it} for it in [46747, 46748]]}
    expected = {"podSelector": members, "policyTypes": ["Ingress"], "ingress": [rule]}

    for kind, sidecar in SIDECAR_FOR.items():
        # The claim is there because its component also renames what it takes for new.
        documents = render([workload(kind, namespace="prod"), theirs], [sidecar, "allow-peers", "snapshots/claim"])
        same(f"allow-peers for a {kind}", [it["spec"] for it in documents if it["kind"] == "NetworkPolicy"], [expected, theirs["spec"]])


def test_the_optional_lines_go_in_any_order_and_onto_a_base():
    lines = ["budget", "allow-peers"]
    expected = render([workload()], ["sidecar", *lines], namePrefix="new-")

    same("the optional lines in reverse", render([workload()], ["sidecar", *reversed(lines)], namePrefix="new-"), expected)
    same("and on a renamed base", render(render([workload()], ["sidecar"], namePrefix="new-"), lines), expected)


with suite("overlays"):
    run_tests(tests_in(globals()))
