"""The manual's install, in a folder of its own around the application's overlay, and the traps that the manual names for it."""

import pytest
import yaml
from harness import ROOT
from harness.manifests import kustomize, layer, pod_of, selects, settings_of
from harness.pages import CLUSTER_INSTALL, block

from .application import GROUP_LABEL, documented_patches, memory_of, shop, workload

KUSTOMIZATION = yaml.safe_load(CLUSTER_INSTALL)
COMPONENTS = [it.partition("/deploy/")[2] for it in KUSTOMIZATION["components"]]


def install(**fields):
    return layer([], COMPONENTS, **fields)


def application():
    return shop(volumes=[{"name": it, "persistentVolumeClaim": {"claimName": f"dev-{it}"}} for it in ["uploads", "data"]])


def deployment(*layers):
    [found] = [it for it in kustomize(*layers) if it["kind"] == "Deployment"]
    return found


def group_of(document):
    return pod_of(document)["metadata"]["labels"][GROUP_LABEL]


def secret_of(document):
    [name] = [it["secret"]["secretName"] for it in pod_of(document)["spec"]["volumes"] if "secret" in it]
    return name


@pytest.mark.parametrize(
    ("operation", "path", "value"),
    [
        ("replace", "volumes/1/persistentVolumeClaim/claimName", "prod-data"),
        ("replace", "initContainers/0/env/0/value", "prod"),
        ("add", "initContainers", [{"name": "other", "image": "shop"}]),
    ],
    ids=["a volume", "a variable", "all init containers"],
)
def test_the_overlays_patches_do_what_they_did(operation, path, value):
    def own_parts(document):
        spec = pod_of(document)["spec"]
        return {key: [it for it in spec[key] if not it["name"].startswith("gossip-")] for key in ["volumes", "initContainers"]}

    steps = [{"op": operation, "path": f"/spec/template/spec/{path}", "value": value}]
    overlay = layer([application()], patches=[{"target": {"kind": "Deployment"}, "patch": yaml.safe_dump(steps)}])

    installed = deployment(overlay, install())
    assert own_parts(installed) == own_parts(deployment(overlay))
    assert pod_of(installed)["spec"]["initContainers"][0]["name"] == "gossip-sidecar", "the sidecar starts first"


def test_each_overlay_is_a_group_with_its_own_key():
    dev = kustomize(layer([application()], nameSuffix="-dev"), install())
    prod = deployment(layer([application()], namePrefix="prod-"), install())
    assert settings_of(prod)["CLUSTER"] == "prod-my-shop", "the deployed name is the CLUSTER"
    assert secret_of(prod) == "prod-my-shop-gossip", "it also names the Secret"

    selectors = [{"matchLabels": it["spec"]["selector"]} for it in dev if it["kind"] == "Service"]
    assert [selects(it, prod) for it in selectors] == [False, False], "another overlay's Services do not list the pods"


@pytest.mark.parametrize(
    ("fields", "is_kept"),
    [({}, True), ({"namespace": "prod"}, True), ({"namePrefix": "prod-"}, False), ({"nameSuffix": "-eu"}, False)],
    ids=str,
)
def test_a_move_renames_the_group_only_with_a_prefix_or_suffix(fields, is_kept):
    before = deployment(layer([application()], COMPONENTS, **fields))
    after = deployment(layer([application()], **fields), install())
    assert (group_of(after) == group_of(before)) == is_kept
    assert (after == before) == is_kept


def test_blue_and_green_go_around_the_install():
    patches = yaml.safe_load(block("examples/README.md", "value: my-shop-green"))["patches"]
    base = layer([application()])

    assert group_of(deployment(base, install(), layer(patches=patches))) == "my-shop", "around the install, green stays in the group"

    patches[0]["target"].pop("labelSelector")
    assert group_of(deployment(base, layer(patches=patches), install())) == "my-shop-green", "inside it, green is another group"


def test_a_patch_of_the_sidecar_works_only_in_the_installs_folder():
    [patches] = documented_patches("&memory")

    right = deployment(layer([application()], namePrefix="prod-"), install(patches=patches))
    assert memory_of(right) == ["64Mi"] * 2, "in the install's folder, the patch applies"

    further_in = deployment(layer([application()], patches=patches), install())
    assert further_in == deployment(layer([application()]), install()), "further in, it matches nothing"


def test_a_job_needs_the_deployed_name():
    overlay = layer([application()], namePrefix="prod-")
    group = deployment(overlay, install())

    for name, is_right in [("prod-my-shop", True), ("my-shop", False)]:
        job = yaml.safe_load((ROOT / "deploy/job.yaml").read_text().replace("my-shop", name))
        matches = [
            settings_of(job)["CLUSTER"] == settings_of(group)["CLUSTER"],
            settings_of(group)["SERVICE_DNS_NAME"].startswith(settings_of(job)["SERVICE_DNS_NAME"] + "."),
            secret_of(job) == secret_of(group),
        ]
        assert matches == [is_right] * 3, f"whether a Job for {name} has the group's name, Service and key"


def test_a_patch_in_the_applications_folder_gives_a_role():
    step = [{"op": "add", "path": "/metadata/labels", "value": {"gossip-sidecar/role": "main"}}]
    overlay = layer([application(), workload(name="database")], patches=[{"target": {"name": "my-shop"}, "patch": yaml.safe_dump(step)}])

    found = [it for it in kustomize(overlay, layer([], ["only-labelled", *COMPONENTS])) if it["kind"] == "Deployment"]
    groups = {it["metadata"]["name"]: pod_of(it)["metadata"]["labels"].get(GROUP_LABEL) for it in found}
    assert groups == {"my-shop": "my-shop", "database": None}, "only the workload with the role joins"
