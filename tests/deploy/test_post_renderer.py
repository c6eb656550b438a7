"""Renders somebody else's chart through the post-renderer of docs/HELM.md, with Helm 3 and 4."""

import os
import re
import shutil

import pytest
from harness import ROOT
from harness.commands import attempt, output_of
from harness.manifests import init_container, objects_in, pod_of, selects, settings_of
from harness.pages import block

PAGE = "docs/HELM.md"
ROLES = "with-sidecar/chart/kustomization.yaml"
COMPONENTS = "with-sidecar/kustomization.yaml"

# The words by which the page's commands for each Helm are found.
INSTALLS = {"helm": "helm plugin install", "helm3": "--post-renderer ./"}

MEMBERS = ["Deployment my-shop", "Deployment my-shop-worker"]
SERVICES = ["Service my-shop-gossip", "Service my-shop-ready"]
BUDGET = "PodDisruptionBudget my-shop-gossip"


def by_name(text):
    return {f"{it['kind']} {it['metadata']['name']}": it for it in objects_in(text)}


class User:
    """Has followed the page's steps in the folder that holds this repository and the chart, and has a home without plugins or clusters."""

    def __init__(self, helm, home):
        self.helm = helm
        self.home = home
        self.folder = self.home / "shop"
        shutil.copytree(ROOT / "deploy", self.folder / "gossip-sidecar/deploy")
        shutil.copytree(ROOT / "tests/deploy/foreign-chart", self.folder / "my-shop")

        output_of(self.shell(block(PAGE, "mkdir")))
        for name in [ROLES, COMPONENTS]:
            (self.folder / name).write_text(block(PAGE, f"# {name}"))

        *preparations, install = block(PAGE, INSTALLS[helm]).splitlines()
        output_of(self.shell("\n".join(preparations)))
        self.command = install.replace("helm upgrade --install", f"{helm} template")

    def shell(self, script):
        return attempt("sh", "-ec", script, cwd=self.folder, env={"PATH": os.environ["PATH"], "HOME": self.home})

    def replace(self, name, old, new):
        file = self.folder / name
        assert old in file.read_text(), f"{name} lacks {old!r}"
        file.write_text(file.read_text().replace(old, new))

    def add_component(self, name):
        self.replace(COMPONENTS, "transformers:", f"  - ../gossip-sidecar/deploy/{name}\ntransformers:")

    def add_template(self, text):
        (self.folder / "my-shop/templates/added.yaml").write_text(text)

    def render(self, options=""):
        return by_name(output_of(self.shell(f"{self.command} {options}")))

    def render_chart_alone(self):
        return by_name(output_of(self.shell(f"{self.helm} template my-shop ./my-shop")))

    def assert_refused(self, words):
        done = self.shell(self.command)
        assert [done.returncode, done.stdout] == [1, ""]

        # Helm 4 drops what a plugin prints.
        if self.helm == "helm":
            [diagnosis] = re.findall(r"`(helm template [^`]*/render)`", (ROOT / PAGE).read_text())
            done = self.shell(diagnosis)
        assert words in done.stderr


@pytest.fixture(params=INSTALLS)
def user(request, tmp_path):
    return User(request.param, tmp_path / "with space")


def test_group(user):
    objects = user.render()
    members = [objects[name] for name in MEMBERS]

    settings = [settings_of(it) for it in members]
    assert [it["CLUSTER"] for it in settings] == ["my-shop"] * 2, "both workloads are of one group"

    images = {init_container(it)["image"].partition(":")[0] for it in members}
    assert images == {"registry.example.com/gossip-sidecar"}, "they run the user's image"

    volumes = {it["name"]: it for it in pod_of(members[1])["spec"]["volumes"]}
    assert volumes["cache"] == {"name": "cache", "emptyDir": {}}, "a member keeps its volume"
    assert volumes["gossip-key"]["secret"]["secretName"] == "my-shop-gossip", "it mounts the group's key"

    deployments = {name: it for name, it in objects.items() if it["kind"] == "Deployment"}
    for service in SERVICES:
        selector = {"matchLabels": objects[service]["spec"]["selector"]}
        assert sorted(name for name, it in deployments.items() if selects(selector, it)) == MEMBERS, f"{service} selects them alone"


def test_bystanders(user):
    files = sorted(user.folder.rglob("*"))
    before, after = user.render_chart_alone(), user.render()
    bystanders = ["Deployment my-shop-database", "Job my-shop-prepare", "Pod my-shop-test"]

    assert sorted(after) == sorted([*before, *SERVICES, BUDGET]), "only the Services and the budget are added"
    assert [after[it] for it in bystanders] == [before[it] for it in bystanders], "the database, the hook and the test stay"
    assert sorted(user.folder.rglob("*")) == files, "no file is left behind"


def test_lone_workload(user):
    user.replace("my-shop/templates/workloads.yaml", ' (print .Release.Name "-worker")', "")
    assert settings_of(user.render()["Deployment my-shop"])["CLUSTER"] == "my-shop", "the page's files fit a chart without a worker"


def test_namespaces(user):
    def namespaces(options):
        objects = user.render(f"--namespace=prod {options}")
        return {objects[name]["metadata"].get("namespace") for name in MEMBERS + SERVICES}

    assert namespaces("") == {"prod"}, "the Services are in the workloads' namespace"
    assert namespaces("--set=namesNamespace=false") == {None}, "or leave it to Helm, as the workloads do"


def test_claim(user):
    user.add_component("snapshots/claim")
    user.add_template("{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: uploads}}")

    claims = [it["metadata"] for it in user.render().values() if it["kind"] == "PersistentVolumeClaim"]
    policies = {it["name"]: it.get("annotations", {}).get("helm.sh/resource-policy") for it in claims}
    assert policies == {"my-shop-gossip": "keep", "uploads": None}, "Helm keeps the sidecar's claim, and treats the chart's as before"


def test_budget_of_the_chart(user):
    user.add_template("{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: my-shop-database}}")
    user.assert_refused("gossip-sidecar/covers: other-pods")

    roles = user.folder / ROLES
    roles.write_text(roles.read_text() + block(PAGE, "other-pods"))
    budgets = {name for name, it in user.render().items() if it["kind"] == "PodDisruptionBudget"}
    assert budgets == {BUDGET, "PodDisruptionBudget my-shop-database"}, "the page's patch keeps both"


def test_stateful_set(user):
    for name in ["my-shop/templates/workloads.yaml", ROLES]:
        user.replace(name, "kind: Deployment", "kind: StatefulSet")
    user.replace(COMPONENTS, "deploy/sidecar", "deploy/statefulset/sidecar")
    user.assert_refused("every rollout loses the map")

    user.add_component("snapshots/claim")
    assert settings_of(user.render()["StatefulSet my-shop-worker"])["CLUSTER"] == "my-shop", "StatefulSets take their own component"


def test_misspelt_main_workload(user):
    user.replace(ROLES, "name: my-shop,", "name: my-shpo,")
    user.assert_refused("nothing selected by MainWorkload")


def test_missing_component(user):
    user.add_component("missing")
    user.assert_refused("deploy/missing")


def test_charts_that_kustomize_refuses(user):
    config_map = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n"

    user.add_template(f"{config_map}---\n{config_map}")
    user.assert_refused("already registered id")

    user.add_template(f"{config_map}data: {{}}\ndata: {{}}\n")
    user.assert_refused("already defined")


def test_hook_without_name(user):
    user.replace("my-shop/templates/hooks.yaml", "name: {{ .Release.Name }}-prepare", "generateName: prepare-")

    exit_code = user.shell(user.command).returncode
    assert exit_code == {"helm": 1, "helm3": 0}[user.helm], "only Helm 4 fails on a hook without a name"
