"""Renders somebody else's chart through the post-renderer of docs/HELM.md, with Helm 3 and 4.

Usage: tests/deploy/post_renderer.py    Needs PyYAML, kubectl, and `.ci/install helm helm3`.

The last line is the verdict: "post-renderer: N passed, N failed".
"""

import os
import re
import shutil
import tempfile
from pathlib import Path

from harness import ROOT
from harness.commands import attempt, output_of
from harness.manifests import init_container, objects_in, pod_of, selects, settings_of
from harness.pages import block
from harness.report import run_tests, same, suite, tests_in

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

    def __init__(self, helm, top):
        self.helm = helm
        self.home = Path(tempfile.mkdtemp(dir=top, prefix="with space"))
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

    def check_refusal(self, text, words):
        done = self.shell(self.command)
        self.same(text, [done.returncode, done.stdout], [1, ""])

        # Helm 4 drops what a plugin prints.
        if self.helm == "helm":
            [diagnosis] = re.findall(r"`(helm template [^`]*/render)`", (ROOT / PAGE).read_text())
            done = self.shell(diagnosis)
        self.same(f"the user is told {words!r}", words in done.stderr, True)

    def same(self, text, found, expected):
        same(f"{self.helm}: {text}", found, expected)


def test_group(user):
    objects = user.render()
    members = [objects[name] for name in MEMBERS]

    settings = [settings_of(it) for it in members]
    user.same("both workloads are of one group", [it["CLUSTER"] for it in settings], ["my-shop"] * 2)

    images = {init_container(it)["image"].partition(":")[0] for it in members}
    user.same("they run the user's image", images, {"registry.example.com/gossip-sidecar"})

    volumes = {it["name"]: it for it in pod_of(members[1])["spec"]["volumes"]}
    user.same("a member keeps its volume", volumes["cache"], {"name": "cache", "emptyDir": {}})
    user.same("and mounts the group's key", volumes["gossip-key"]["secret"]["secretName"], "my-shop-gossip")

    deployments = {name: it for name, it in objects.items() if it["kind"] == "Deployment"}
    for service in SERVICES:
        selector = {"matchLabels": objects[service]["spec"]["selector"]}
        user.same(f"{service} selects them alone", sorted(name for name, it in deployments.items() if selects(selector, it)), MEMBERS)


def test_bystanders(user):
    files = sorted(user.folder.rglob("*"))
    before, after = user.render_chart_alone(), user.render()
    bystanders = ["Deployment my-shop-database", "Job my-shop-prepare", "Pod my-shop-test"]

    user.same("only the Services and the budget are added", sorted(after), sorted([*before, *SERVICES, BUDGET]))
    user.same("the database, the hook and the test stay", [after[it] for it in bystanders], [before[it] for it in bystanders])
    user.same("no file is left behind", sorted(user.folder.rglob("*")), files)


def test_lone_workload(user):
    user.replace("my-shop/templates/workloads.yaml", ' (print .Release.Name "-worker")', "")
    user.same("the page's files fit a chart without a worker", settings_of(user.render()["Deployment my-shop"])["CLUSTER"], "my-shop")


def test_namespaces(user):
    def namespaces(options):
        objects = user.render(f"--namespace=prod {options}")
        return {objects[name]["metadata"].get("namespace") for name in MEMBERS + SERVICES}

    user.same("the Services are in the workloads' namespace", namespaces(""), {"prod"})
    user.same("or leave it to Helm, as the workloads do", namespaces("--set=namesNamespace=false"), {None})


def test_claim(user):
    user.add_component("snapshots/claim")
    user.add_template("{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: uploads}}")

    claims = [it["metadata"] for it in user.render().values() if it["kind"] == "PersistentVolumeClaim"]
    policies = {it["name"]: it.get("annotations", {}).get("helm.sh/resource-policy") for it in claims}
    user.same("Helm keeps the sidecar's claim, and treats the chart's as before", policies, {"my-shop-gossip": "keep", "uploads": None})


def test_budget_of_the_chart(user):
    user.add_template("{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: my-shop-database}}")
    user.check_refusal("the chart's own budget fails Helm", "gossip-sidecar/covers: other-pods")

    roles = user.folder / ROLES
    roles.write_text(roles.read_text() + block(PAGE, "other-pods"))
    budgets = {name for name, it in user.render().items() if it["kind"] == "PodDisruptionBudget"}
    user.same("the page's patch keeps both", budgets, {BUDGET, "PodDisruptionBudget my-shop-database"})


def test_stateful_set(user):
    for name in ["my-shop/templates/workloads.yaml", ROLES]:
        user.replace(name, "kind: Deployment", "kind: StatefulSet")
    user.replace(COMPONENTS, "deploy/sidecar", "deploy/statefulset/sidecar")
    user.check_refusal("a StatefulSet of one fails Helm", "every rollout loses the map")

    user.add_component("snapshots/claim")
    user.same("StatefulSets take their own component", settings_of(user.render()["StatefulSet my-shop-worker"])["CLUSTER"], "my-shop")


def test_misspelt_main_workload(user):
    user.replace(ROLES, "name: my-shop,", "name: my-shpo,")
    user.check_refusal("a misspelt main workload fails Helm", "nothing selected by MainWorkload")


def test_missing_component(user):
    user.add_component("missing")
    user.check_refusal("a missing component fails Helm", "deploy/missing")


def test_charts_that_kustomize_refuses(user):
    config_map = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n"

    user.add_template(f"{config_map}---\n{config_map}")
    user.check_refusal("an object that is rendered twice fails Helm", "already registered id")

    user.add_template(f"{config_map}data: {{}}\ndata: {{}}\n")
    user.check_refusal("so does a repeated key", "already defined")


def test_hook_without_name(user):
    user.replace("my-shop/templates/hooks.yaml", "name: {{ .Release.Name }}-prepare", "generateName: prepare-")

    exit_code = user.shell(user.command).returncode
    user.same("only Helm 4 fails on a hook without a name", exit_code, {"helm": 1, "helm3": 0}[user.helm])


with suite("post-renderer"), tempfile.TemporaryDirectory() as top:
    for helm in INSTALLS:
        for test in tests_in(globals()):
            run_tests([test], User(helm, top))
