"""The kustomizations of docs/INSTALL.md and their components add what a small site needs, and keep what the application has."""

import re

import pytest
import yaml
from harness import ROOT
from harness.manifests import (
    init_container,
    objects_in,
    pod_of,
    render_install,
    try_to_install,
)
from harness.pages import (
    CLUSTER_INSTALL,
    ONE_NODE_INSTALL,
    SEVERAL_NODES_INSTALL,
    UNTOUCHED_NODES_INSTALL,
    block,
)

from .application import assert_refused, shop

SITES = {"several nodes": SEVERAL_NODES_INSTALL, "one node": ONE_NODE_INSTALL, "untouched nodes": UNTOUCHED_NODES_INSTALL}

UNLIMITED_TOLERATIONS = [
    {"key": f"node.kubernetes.io/{taint}", "operator": "Exists", "effect": "NoExecute"} for taint in ["not-ready", "unreachable"]
]
OWN_TOLERATIONS = [
    {"key": "dedicated", "value": "shop", "effect": "NoSchedule"},
    {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 30},
]
SIDECAR_GID = 65532


def render(kustomization, *documents, namespace="shop", **overlay):
    return render_install(kustomization, *documents, namespace=namespace, **overlay)


def without_line(kustomization, start):
    return "".join(line for line in kustomization.splitlines(keepends=True) if not line.startswith(start))


def render_pod_spec(kustomization, prefix="", **pod_fields):
    objects = render(kustomization, shop(**pod_fields), namePrefix=prefix)
    return pod_of(objects["Deployment", f"{prefix}my-shop"])["spec"]


def snapshot_volumes(objects):
    return [it for (kind, name), it in objects.items() if kind.startswith("PersistentVolume") and not name.endswith("-backup")]


@pytest.mark.parametrize("site", SITES)
@pytest.mark.parametrize("own", [{}, {"replicas": 5}], ids=str)
def test_only_the_visible_entry_sets_replicas(site, own):
    deployment = shop()
    deployment["spec"] |= own

    found = render(without_line(SITES[site], "replicas:"), deployment)["Deployment", "my-shop"]["spec"].get("replicas")
    assert found == own.get("replicas")


def test_with_the_entry_each_of_two_nodes_has_a_pod():
    deployment = render(SEVERAL_NODES_INSTALL, shop())["Deployment", "my-shop"]
    assert deployment["spec"]["replicas"] == 2


@pytest.mark.parametrize("prefix", ["", "prod-"])
@pytest.mark.parametrize(
    "own",
    [{}, {"tolerations": None}, {"tolerations": []}, {"tolerations": OWN_TOLERATIONS}],
    ids=["absent", "null", "empty", "own"],
)
def test_unlimited_tolerations_precede_the_applications_own(prefix, own):
    """Kubernetes goes by the first toleration that matches a taint."""
    found = render_pod_spec(UNTOUCHED_NODES_INSTALL, prefix, **own)["tolerations"]
    assert found == UNLIMITED_TOLERATIONS + (own.get("tolerations") or [])


@pytest.mark.parametrize("prefix", ["", "prod-"])
def test_fs_group_is_set_without_a_security_context(prefix):
    assert render_pod_spec(ONE_NODE_INSTALL, prefix)["securityContext"] == {"fsGroup": SIDECAR_GID}


@pytest.mark.parametrize("prefix", ["", "prod-"])
@pytest.mark.parametrize("own", [None, {}, {"runAsUser": 101}, {"fsGroup": 0}, {"fsGroup": 1000660000, "runAsUser": 101}], ids=str)
def test_fs_group_is_set_only_if_the_application_has_none(prefix, own):
    found = render_pod_spec(ONE_NODE_INSTALL, prefix, securityContext=own)["securityContext"]
    assert found == {"fsGroup": SIDECAR_GID} | (own or {})


def test_each_site_leaves_alone_what_only_the_other_needs():
    for site in ["one node", "several nodes"]:
        assert render_pod_spec(SITES[site], tolerations=OWN_TOLERATIONS)["tolerations"] == OWN_TOLERATIONS, site

    own = {"fsGroup": 2000}
    assert render_pod_spec(SEVERAL_NODES_INSTALL, securityContext=own)["securityContext"] == own, "several nodes: the securityContext stays"


@pytest.mark.parametrize("site", SITES)
@pytest.mark.parametrize("own", [{}, {"owner": "sales"}], ids=str)
def test_no_temporary_annotation_remains(site, own):
    deployment = render(SITES[site], shop(metadata={"annotations": own}))["Deployment", "my-shop"]
    assert deployment["metadata"].get("annotations", {}) == own


def test_a_prefix_needs_no_change_to_the_blocks():
    deployment = render(SEVERAL_NODES_INSTALL, shop(), namePrefix="prod-")["Deployment", "prod-my-shop"]
    [rule] = pod_of(deployment)["spec"]["topologySpreadConstraints"]
    [requirement] = rule["labelSelector"]["matchExpressions"]
    counts_pods = requirement["operator"] == "Exists" and requirement["key"] in pod_of(deployment)["metadata"]["labels"]
    assert counts_pods, "several nodes: the spreading counts the pods"

    objects = render(ONE_NODE_INSTALL, shop(), namePrefix="prod-")
    volumes = pod_of(objects["Deployment", "prod-my-shop"])["spec"]["volumes"]
    mounted = [it["persistentVolumeClaim"]["claimName"] for it in volumes if "persistentVolumeClaim" in it]
    claims = [it["metadata"]["name"] for it in snapshot_volumes(objects)]
    assert (mounted, claims) == (["prod-my-shop-gossip"], ["prod-my-shop-gossip"]), "one node: the pod mounts the claim"


def test_the_commented_patch_keeps_the_pods_off_the_control_plane():
    uncommented = re.sub(r"(?m)^  # (- |  )", r"  \1", SEVERAL_NODES_INSTALL)
    before, after = (render_pod_spec(it) for it in [SEVERAL_NODES_INSTALL, uncommented])

    [term] = after["affinity"].pop("nodeAffinity")["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"]
    no_control_plane = {"key": "node-role.kubernetes.io/control-plane", "operator": "DoesNotExist"}
    assert term == {"matchExpressions": [no_control_plane]}, "the patch excludes the control plane"
    assert after == before, "it changes nothing else"


def test_no_two_groups_share_a_folder():
    [made] = re.findall(r"install -d .* (/\S+)", block("docs/INSTALL.md", "install -d"))
    volume_names = set()

    # The last two would have one name if hyphens joined its parts.
    groups = [("shop", "my-shop"), ("2024", "my-shop"), ("shop", "cart"), ("a-b", "c"), ("a", "b-c")]
    for namespace, name in groups:
        objects = render(without_line(SEVERAL_NODES_INSTALL, "replicas:"), shop(name), namespace=namespace)
        [volume], [claim] = ([it for it in snapshot_volumes(objects) if it["kind"] == f"PersistentVolume{end}"] for end in ["", "Claim"])
        mounted = pod_of(objects["Deployment", name])["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"]

        folder = made.replace("/shop/my-shop", f"/{namespace}/{name}")
        assert volume["spec"]["local"]["path"] == folder, f"{name} in {namespace} has the page's folder"
        assert claim["spec"]["volumeName"] == volume["metadata"]["name"], "its claim names that volume"
        identity = {"namespace": namespace, "name": mounted}
        assert [volume["spec"]["claimRef"], claim["metadata"]] == [identity] * 2, "only that claim can get it"
        volume_names.add(volume["metadata"]["name"])

    assert len(volume_names) == len(groups), "each group has its own volume"


def test_talos_makes_the_same_folder():
    [mount] = yaml.safe_load(block("docs/PLATFORMS.md", "extraMounts"))["machine"]["kubelet"]["extraMounts"]
    [volume] = [it for it in snapshot_volumes(render(SEVERAL_NODES_INSTALL, shop())) if it["kind"] == "PersistentVolume"]
    assert {mount["source"], mount["destination"]} == {volume["spec"]["local"]["path"]}, "the kubelet sees the volume's folder"


@pytest.mark.parametrize(("namespace", "is_found"), [("", False), ("namespace: shop\n", True)], ids=["without", "with"])
def test_a_generator_needs_the_namespace(namespace, is_found):
    generator = "secretGenerator: [{name: my-shop-gossip, literals: [gossip.keys=example]}]\n"
    objects = render(CLUSTER_INSTALL + generator + namespace, shop())
    [name] = [it["secret"]["secretName"] for it in pod_of(objects["Deployment", "my-shop"])["spec"]["volumes"]]
    assert (("Secret", name) in objects) == is_found


def test_a_chart_can_use_a_copy_of_the_volume():
    """The page for Helm says so."""
    copy = (ROOT / "deploy/snapshots/node/volume.yaml").read_text().replace("NAMESPACE", "shop").replace("GROUP", "my-shop")
    rendered = snapshot_volumes(render(SEVERAL_NODES_INSTALL, shop()))
    assert objects_in(copy) == rendered, "the copy has what the component renders"


def test_folders_need_a_namespace_and_a_pod_on_each_node():
    assert_refused(try_to_install(SEVERAL_NODES_INSTALL, shop()), "needs-a-namespace")

    zones = [{"maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule"}]
    for own in [[], zones]:
        kustomization = SEVERAL_NODES_INSTALL.replace("one-per-node", "fs-group")
        done = try_to_install(kustomization, shop(topologySpreadConstraints=own), namespace="shop")
        assert_refused(done, "needs-the-component-one-per-node")


def test_folders_change_only_the_volume_and_the_tolerations():
    with_folders, without = (pod_of(render(it, shop())["Deployment", "my-shop"]) for it in [SEVERAL_NODES_INSTALL, UNTOUCHED_NODES_INSTALL])
    del with_folders["spec"]["volumes"][0], without["spec"]["volumes"][0], without["spec"]["tolerations"]
    assert with_folders == without, "the sidecar keeps its user, and the pod everything else"


@pytest.mark.parametrize(
    ("site", "field", "expected"),
    [
        ("untouched nodes", "tolerations", [UNLIMITED_TOLERATIONS + OWN_TOLERATIONS, UNLIMITED_TOLERATIONS]),
        ("one node", "securityContext", [{"fsGroup": 2000}, {"fsGroup": SIDECAR_GID}]),
    ],
    ids=["tolerations", "securityContext"],
)
def test_each_of_several_workloads_keeps_its_own(site, field, expected):
    own = {"tolerations": OWN_TOLERATIONS, "securityContext": {"fsGroup": 2000}}
    main = shop(metadata={"labels": {"gossip-sidecar/role": "main"}}, **own)
    member = shop("worker", {"labels": {"gossip-sidecar/role": "member"}})
    database = shop("database", {"namespace": "shop"})

    kustomization = SITES[site].replace("components:\n", "components:\n  - ../gossip-sidecar/deploy/only-labelled\n")
    objects = render(kustomization, main, member, database)

    found = [pod_of(objects["Deployment", name])["spec"][field] for name in ["my-shop", "worker"]]
    assert found == expected
    assert objects["Deployment", "database"] == database, "the database is unchanged"


@pytest.mark.parametrize("site", SITES)
def test_without_a_registry_the_image_has_the_archives_name(site):
    image = init_container(render(without_line(SITES[site], "images:"), shop())["Deployment", "my-shop"])["image"]
    assert image.partition(":")[0] == "gossip-sidecar"
