"""The blocks and the advice of docs/HELM.md, under imitations of Flux and Argo CD. Each imitation names the source that it follows."""

import functools
import http.server
import re
import shutil

import pytest
import yaml
from harness import ROOT
from harness.commands import attempt, output_of, run
from harness.manifests import (
    KUSTOMIZE,
    application_in,
    kustomize,
    layer,
    objects_in,
    pod_of,
    repository,
    selects,
    settings_of,
    try_helm,
    try_to_kustomize,
)
from harness.pages import CLUSTER_INSTALL, block

from .application import GROUP_LABEL, assert_refused, workload

PAGE = "docs/HELM.md"
NESTED = block(PAGE, "# apps/my-shop/kustomization.yaml")
CHART = ROOT / "tests/deploy/foreign-chart"
WAVE = "argocd.argoproj.io/sync-wave"


def nested(document, install=NESTED, **fields):
    """The files of the page's layout. The fields are those of the application's own kustomization."""
    return application_in("apps/my-shop/app", document, **fields) | {"apps/my-shop/kustomization.yaml": install}


def with_claim(install):
    return install.replace("transformers:", "  - ../../gossip-sidecar/deploy/snapshots/claim\ntransformers:")


def of_kind(kind, objects):
    return [it for it in objects if it["kind"] == kind]


def names_of_init_containers(document):
    return [it["name"] for it in pod_of(document)["spec"].get("initContainers", [])]


def build_discovered_as_flux(folder):
    """scanManifests in fluxcd/pkg: a subfolder with a kustomization becomes a resource, and is not entered."""
    found = sorted(it.parent.name for it in folder.glob("*/kustomization.yaml"))
    (folder / "kustomization.yaml").write_text(yaml.safe_dump({"resources": found}))
    return attempt(*KUSTOMIZE, folder)


def build_discovered_as_argo(folder):
    """filterApps in Argo CD's directory generator: each folder that matches FOLDER/* becomes an Application."""
    return [it for found in sorted(folder.iterdir()) if found.is_dir() for it in objects_in(run(*KUSTOMIZE, found))]


def deploy(files, **overrides):
    """GenerateManifest in fluxcd/pkg, and Build in Argo CD's util/kustomize: overrides join the lists of the deployed kustomization."""
    with repository(files) as top:
        file = top / "apps/my-shop/kustomization.yaml"
        kustomization = yaml.safe_load(file.read_text())
        for key, items in overrides.items():
            kustomization[key] = (kustomization[key] or []) + items
        file.write_text(yaml.safe_dump(kustomization))

        return objects_in(run(*KUSTOMIZE, file.parent))


def test_a_nested_clone_is_committed_only_without_its_history():
    def committed_files(keeps_history):
        with repository({}) as top:
            git = functools.partial(run, "git", "-c", "user.name=test", "-c", "user.email=test@example.com")
            git("init", cwd=top / "gossip-sidecar")
            git("add", ".", cwd=top / "gossip-sidecar")
            git("commit", "--message=Release", cwd=top / "gossip-sidecar")

            if not keeps_history:
                shutil.rmtree(top / "gossip-sidecar/.git")

            git("init", cwd=top)
            git("add", ".", cwd=top)
            return git("ls-files", cwd=top).splitlines()

    assert committed_files(keeps_history=True) == ["gossip-sidecar"], "of a clone, only the name is committed"
    assert "gossip-sidecar/deploy/sidecar/kustomization.yaml" in committed_files(False), "without .git, the components are"


def test_folders_side_by_side_are_both_deployed():
    install = CLUSTER_INSTALL.replace("../gossip-sidecar", "../../gossip-sidecar")
    files = application_in("apps/my-shop", workload(name="my-shop")) | {"apps/my-shop-gossip/kustomization.yaml": install}

    with repository(files) as top:
        found = [names_of_init_containers(it) for it in of_kind("Deployment", build_discovered_as_argo(top / "apps"))]
        assert found == [["migrate"], ["gossip-sidecar", "migrate"]], "Argo CD deploys the application without and with the sidecar"
        assert "already registered id" in build_discovered_as_flux(top / "apps").stderr, "Flux fails"


def test_the_nested_layout_is_deployed_once():
    with repository(nested(workload(name="my-shop"))) as top:
        by_argo = build_discovered_as_argo(top / "apps")
        by_flux = objects_in(output_of(build_discovered_as_flux(top / "apps")))

    assert by_flux == by_argo, "both programs deploy the same"

    images = yaml.safe_load(CLUSTER_INSTALL)["images"]
    expected = kustomize(layer([workload(name="my-shop")]), layer([], ["sidecar", "budget", "backup"], images=images))
    assert by_flux == expected, "that is what the manual's install gives"


@pytest.mark.parametrize(("name", "tag"), [("my-shop", "old"), ("registry.example.com/my-shop", "new")])
def test_an_override_needs_the_rendered_image(name, tag):
    document = workload(name="my-shop")
    pod_of(document)["spec"]["containers"][0]["image"] = "my-shop"
    files = nested(document, images=[{"name": "my-shop", "newName": "registry.example.com/my-shop", "newTag": "old"}])

    [found] = of_kind("Deployment", deploy(files, images=[{"name": name, "newTag": "new"}]))
    image = pod_of(found)["spec"]["containers"][0]["image"]
    assert image == f"registry.example.com/my-shop:{tag}"


def test_a_controllers_patches_run_after_the_components():
    document = workload(name="my-shop")
    pod_of(document)["spec"]["volumes"] = [{"name": it, "persistentVolumeClaim": {"claimName": it}} for it in ["uploads", "data"]]

    def claims_after(patch):
        patches = [{"target": {"kind": "Deployment"}, "patch": yaml.safe_dump(patch)}]
        [found] = of_kind("Deployment", deploy(nested(document), patches=patches))
        volumes = pod_of(found)["spec"]["volumes"]
        return {it["name"]: it["persistentVolumeClaim"]["claimName"] for it in volumes if "persistentVolumeClaim" in it}

    by_position = [{"op": "replace", "path": "/spec/template/spec/volumes/1/persistentVolumeClaim/claimName", "value": "site"}]
    assert claims_after(by_position) == {"uploads": "site", "data": "data"}, "a patch of the second volume hits the first"

    pod = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "site"}}]}
    by_name = {"kind": "Deployment", "metadata": {"name": "any"}, "spec": {"template": {"spec": pod}}}
    assert claims_after(by_name) == {"uploads": "uploads", "data": "site"}, "a patch by name hits its volume"


def test_a_controllers_patch_cannot_make_rollouts_lose_the_map():
    patch = {"target": {"kind": "Deployment"}, "patch": "{kind: any, metadata: {name: any}, spec: {strategy: {type: Recreate}}}"}
    with repository(nested(workload(name="my-shop"), NESTED + yaml.safe_dump([patch]))) as top:
        assert_refused(attempt(*KUSTOMIZE, top / "apps/my-shop"), "every rollout loses the map")


def test_the_empty_list_of_patches_can_go():
    # Build in Argo CD's util/kustomize appends to `patches` only if that key is absent or a list.
    shortened = NESTED.removesuffix("patches:\n")
    assert "patches" not in yaml.safe_load(shortened), "without its last line, the kustomization lacks the key"

    document = workload(name="my-shop")
    assert deploy(nested(document, shortened)) == deploy(nested(document)), "it renders the same"


@pytest.mark.parametrize("wave", [None, "2"], ids=["without the patch", "with the patch"])
def test_the_claims_join_the_workloads_wave(wave):
    document = workload(name="my-shop", annotations={WAVE: "2"})
    patch = block(PAGE, WAVE) if wave else ""

    claims = of_kind("PersistentVolumeClaim", deploy(nested(document, with_claim(NESTED) + patch)))
    annotations = [it["metadata"]["annotations"] for it in claims]

    assert [it.get(WAVE) for it in annotations] == [wave] * 2
    assert [it["argocd.argoproj.io/sync-options"] for it in annotations] == ["Prune=false"] * 2, "Argo CD prunes neither"
    assert [it["helm.sh/resource-policy"] for it in annotations] == ["keep"] * 2, "nor deletes one with the application"

    cronjobs = of_kind("CronJob", deploy(nested(document, NESTED + patch)))
    assert [it["metadata"].get("annotations", {}).get(WAVE) for it in cronjobs] == [wave] * 2, "the CronJobs have the claims' wave"


@pytest.fixture
def chart_repository(stage):
    """The URL of a server on loopback that has somebody else's chart."""
    output_of(try_helm("helm3", "package", CHART, "--destination", stage.folder))
    output_of(try_helm("helm3", "repo", "index", stage.folder))

    url, _ = stage.serve(functools.partial(http.server.SimpleHTTPRequestHandler, directory=stage.folder))
    return url


def test_argo_takes_a_chart_through_kustomize(chart_repository):
    roles, install = "with-sidecar/chart/kustomization.yaml", "with-sidecar/kustomization.yaml"
    files = {it: block("docs/HELM.md", f"# {it}") for it in [roles, install]}
    files["with-sidecar/chart/values.yaml"] = "podAnnotations: {from: values}"

    charts, count = re.subn(r"https://\S+", chart_repository, block(PAGE, "helmCharts:"))
    assert count == 1, "the block names one repository"
    files[roles] = files[roles].replace("resources: [/dev/stdin]\n", charts)

    # Older versions of kustomize cannot run Helm 4.
    with repository(files) as top:
        options = ["--enable-helm", "--helm-command=helm3"]
        objects = objects_in(run(*KUSTOMIZE, *options, top / "with-sidecar"))

    members = {it["metadata"]["name"]: it for it in of_kind("Deployment", objects) if "gossip-sidecar" in names_of_init_containers(it)}
    groups = {name: settings_of(it)["CLUSTER"] for name, it in members.items()}
    assert groups == {"my-shop": "my-shop", "my-shop-worker": "my-shop"}, "the workloads with a role share a map"
    assert pod_of(members["my-shop"])["metadata"]["annotations"] == {"from": "values"}, "the values are used"

    services = [it["metadata"] for it in of_kind("Service", objects) if it["metadata"]["name"] in ["my-shop-gossip", "my-shop-ready"]]
    assert [it["namespace"] for it in services] == ["prod", "prod"], "both Services are in the release's namespace"


def test_a_helm_release_takes_the_plain_blocks():
    *services, release = objects_in((ROOT / "deploy/example/helmrelease.yaml").read_text())
    [renderer] = release["spec"]["postRenderers"]

    # Run in helm-controller's internal/postrender: Helm's output is the only resource of a kustomization with these patches.
    chart = objects_in(output_of(try_helm("helm3", "template", release["metadata"]["name"], CHART, "--no-hooks")))
    before, after = kustomize(layer(chart)), kustomize(layer(chart, **renderer["kustomize"]))

    [patched] = [it for it in after if it not in before]
    assert pod_of(patched)["metadata"]["labels"][GROUP_LABEL] == patched["metadata"]["name"], "one workload is patched"
    assert [selects({"matchLabels": it["spec"]["selector"]}, patched) for it in services] == [True, True], "both Services list its pods"
    assert services == of_kind("Service", objects_in((ROOT / "deploy/plain.yaml").read_text())), "they are those of plain.yaml"
    assert names_of_init_containers(patched) == ["gossip-sidecar", "migrate"], "the sidecar starts first"


def test_a_helm_release_keeps_the_charts_own_affinity():
    *_, release = objects_in((ROOT / "deploy/example/helmrelease.yaml").read_text())
    container, spreading = release["spec"]["postRenderers"][0]["kustomize"]["patches"]

    preferred = "preferredDuringSchedulingIgnoredDuringExecution"
    own_term = {"weight": 1, "podAffinityTerm": {"topologyKey": "topology.kubernetes.io/zone"}}
    document = workload(name="my-shop")
    pod_of(document)["spec"]["affinity"] = {"podAntiAffinity": {preferred: [own_term]}}
    assert_refused(try_to_kustomize(layer([document], patches=[container, spreading])), preferred)

    # As the file's comment says.
    appending = spreading | {"patch": yaml.safe_dump(yaml.safe_load(spreading["patch"])[2:])}
    [patched] = kustomize(layer([document], patches=[container, appending]))
    first, second = pod_of(patched)["spec"]["affinity"]["podAntiAffinity"][preferred]
    assert [first, second["weight"]] == [own_term, 100], "without the first two operations, both terms are there"
