"""Renders the example of the Helm chart with each kind of value, with Helm 3 and 4, and compares it with the other manifests."""

import json
import os
import re
import shutil
import tempfile
from pathlib import Path

import kubernetes_validate
import pytest
import yaml
from harness import BINARY, ROOT, manifests
from harness.commands import output_of, run
from harness.manifests import (
    kustomize,
    layer,
    objects_in,
    try_helm,
    try_to_template,
    write_chart,
)
from harness.pages import block, block_among, blocks
from harness.settings import all_settings, written_defaults

PATCH = ROOT / "deploy/example/helm.patch"
PAGES = ["docs/HELM.md", "docs/internals/CHART.md"]
TEXT = "".join((ROOT / page).read_text() for page in PAGES)
*SHAPES, AFFINITY_SHAPE = (it for page in PAGES for it in blocks(page, "diff"))
ANNOTATIONS = '      annotations: {{- include "gossip-sidecar.annotations" . | nindent 8 }}\n'

# The settings that have values of their own.
OWN_VALUES = {
    "CLIENT_PORT": "ports.client",
    "PEER_PORT": "ports.peer",
    "METRICS_BIND": "ports.health",
    "CLIENT_SOCKET": "socket.enabled",
    "API_TOKEN_FILE": "token.existingSecret",
    "API_READ_TOKEN_FILE": "token.existingReadSecret",
    "CLUSTER": "group",
    "GOSSIP_KEY_FILE": "encryption.existingSecret",
    "GOSSIP_KEY_MODE": "encryption.mode",
    "DEFAULTS_DIR": "defaults",
    "SNAPSHOT_FILE": "snapshots.enabled",
    "LOG_CHANGES": "logChanges",
}

# With the one that is best left out, and those that the chart derives.
OWN_SETTINGS = {*OWN_VALUES, "MAX_STORE_BYTES", "MY_POD_IP", "MY_POD_NAME", "MY_POD_NAMESPACE", "MY_JOB_NAME"}

# Variables that only Kubernetes reads, to put the names in DNS together.
PARTS_OF_NAMES = {"MY_POD_SERVICE", "MY_POD_READY_SERVICE", "GOSSIP_SERVICE"}

# Each with what the error has to name.
MISTAKES = [
    ({"snapshot": {"enabled": True}}, "snapshot"),
    ({"encryption": {"secret": "keys"}}, "secret"),
    ({"encryption": {"mode": "on"}}, "mode"),
    ({"encryption": {"enabled": False, "existingSecret": "keys"}}, "existingSecret"),
    ({"image": {"repository": "gossip-sidecar:1"}}, "repository"),
    ({"image": {"tag": 0.3}}, "tag"),
    ({"readyService": {"enable": True}}, "enable"),
    ({"readyService": True}, "readyService"),
    ({"group": "My.Shop"}, "group"),
    ({"maxStoreBytes": "16MB", "memory": "64Mi"}, "maxStoreBytes"),
    ({"maxStoreBytes": "16m", "memory": "64Mi"}, "Mi or Gi for powers of 1024"),
    ({"maxStoreBytes": "16MiB"}, "set gossip-sidecar.memory"),
    ({"maxStoreBytes": 8 * 1024 * 1024 + 1}, "set gossip-sidecar.memory"),
    ({"maxStoreBytes": 0}, "maxStoreBytes"),
    *(({"settings": {"MAX_STORE_BYTES": it}}, "follows from gossip-sidecar.memory") for it in ["auto", "16MiB"]),
    ({"logChanges": "flags/"}, "logChanges"),
    ({"logChanges": ["flags/*"]}, "logChanges"),
    ({"memory": "64m"}, "memory"),
    ({"settings": {"MAX_VALUE_BYTES": "4MiB"}}, "with MAX_VALUE_BYTES, set gossip-sidecar.memory"),
    ({"settings": {"MAX_CONNECTIONS": 2000}}, "with MAX_CONNECTIONS, set gossip-sidecar.memory"),
    ({"settings": {"TOMBSTONE_TLL": "1h"}}, "TOMBSTONE_TLL"),
    ({"settings": {"TOMBSTONE_TTL": 3600}}, "TOMBSTONE_TTL"),
    ({"settings": {"TOMBSTONE_TTL": "0s"}}, "TOMBSTONE_TTL"),
    ({"settings": {"MAX_KEY_BYTES": "1MiB"}}, "MAX_KEY_BYTES"),
    ({"settings": {"CLIENT_BIND": "127.0.0.1,0.0.0.0"}}, "CLIENT_BIND"),
    ({"settings": {"LOG_LEVEL": False}}, "LOG_LEVEL"),
    ({"settings": {"MY_POD_IP": "10.0.0.1"}}, "MY_POD_IP"),
    *(({"settings": {name: "1234"}}, f"set gossip-sidecar.{value} instead") for name, value in OWN_VALUES.items()),
    ({"ports": {"client": 46748}}, "ports"),
    ({"mesh": {"enabled": True}}, "gossip-sidecar.annotations"),
    ({"mesh": {"enabled": True}, "encryption": {"enabled": False}}, "encryption.enabled"),
    ({"snapshots": {"claim": {"create": True}}}, "snapshots.enabled"),
    ({"snapshots": {"enabled": True, "claim": {"create": True, "existing": "mine"}}}, "choose one"),
    ({"defaults": [{"configMap": "flags", "prefix": "flags"}]}, "prefix"),
    ({"defaults": [{"configMap": "all"}, {"configMap": "flags", "prefix": "flags/"}]}, "overlap"),
    ({"securityContext": {"runAsUsr": 1000}}, "runAsUsr"),
    ({"securityContext": {"runAsUser": "nobody"}}, "runAsUser"),
    ({"token": {"existingReadSecret": "readers"}}, "token.existingSecret"),
    ({"mirror": [{"name": "tls"}]}, "prefix"),
    ({"mirror": [{"prefix": "a/", "settle": "31s"}]}, "settle"),
    ({"mirror": [{"prefix": "a/", "reload": {"url": "http://example.com/"}}]}, "url"),
    ({"mirror": [{"prefix": "a/", "reload": {"signal": "HUP"}}]}, "process"),
    ({"mirror": [{"prefix": "a/", "reload": {"process": "nginx"}}]}, "shareProcessNamespace"),
    ({"mirror": [{"prefix": "a/", "fileMode": 420}]}, "fileMode"),
    ({"mirror": [{"prefix": "a/"}, {"prefix": "b/"}]}, "another name"),
    ({"mirror": [{"prefix": "a/"}, {"prefix": "b/", "name": "once"}]}, "another name"),
    ({"allowPeers": True, "networkPolicy": {"enabled": True}}, "networkPolicy.enabled"),
    ({"networkPolicy": {"enabled": "false"}}, "networkPolicy"),
    ({"copyTo": {"labels": "web.podLabels"}}, "container"),
]

# A chart that knows nothing of the sidecar. It takes one list as a string, as some do.
FOREIGN_TEMPLATE = """
kind: Deployment
metadata: {name: web}
spec:
  template:
    metadata:
      labels: {{ toJson .Values.podLabels }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      initContainers: {{- tpl (.Values.extraInitContainers | default "") . | nindent 8 }}
      volumes: {{ toJson .Values.extraVolumes }}
"""

DEPLOYMENT_TEMPLATE = """
kind: Deployment
metadata: {name: {{ .Release.Name }}-PART}
spec:
  template:
    metadata:
      labels: {{- include "gossip-sidecar.labels" . | nindent 8 }}
    spec:
      initContainers: {{- include "gossip-sidecar.container" . | nindent 8 }}
      volumes: {{- include "gossip-sidecar.volumes" . | nindent 8 }}
"""


def values_on_page(words):
    return yaml.safe_load(block_among(PAGES, words, "yaml"))


def advice(words):
    """The values in the one row of the page's table that has these words."""
    [found] = re.findall(rf"^\| .*{words}.* \| `(.*)` \|$", TEXT, re.MULTILINE)
    return yaml.safe_load(found)


def values_for(*components):
    """What the page's table sets in place of these components."""
    return {name: value for it in components for name, value in advice(f"`{it}`").items()}


def by_kind(documents):
    """The objects, without those of the application that have the same kind as one of ours. The ready Service is "ready"."""
    is_second = lambda it: it["kind"] == "Service" and it["metadata"]["name"].endswith("-ready")
    is_ours = lambda it: it["kind"] not in ["Service", "Pod"] or "gossip" in it["metadata"]["name"]
    return {"ready" if is_second(it) else it["kind"]: it for it in documents if is_ours(it) or is_second(it)}


def pod_of(objects):
    return objects["Deployment"]["spec"]["template"]


def containers_of(objects):
    """The init containers by name, in their order."""
    return {it["name"]: it for it in pod_of(objects)["spec"]["initContainers"]}


def sidecar_of(objects):
    return containers_of(objects)["gossip-sidecar"]


def settings_of(objects):
    """What the program sees in the namespace "shop"."""
    variables = manifests.settings_of(objects["Deployment"], "shop")
    return {name: value for name, value in variables.items() if name not in PARTS_OF_NAMES}


def size_and_memory(objects):
    """The sidecar's MAX_STORE_BYTES, its request and its limit."""
    resources = sidecar_of(objects)["resources"]
    return [settings_of(objects).get("MAX_STORE_BYTES"), resources["requests"]["memory"], resources["limits"]["memory"]]


def needed_memory(objects, **settings):
    return run(BINARY, "sizing", env=settings_of(objects) | settings).splitlines()[-1].split()[0] + "Mi"


class Chart:
    """A user's chart, and the Helm that renders it."""

    def __init__(self, helm, folder):
        self.helm = helm
        self.folder = folder

    def another(self, name, *contents, **options):
        """The further arguments are those of `write_chart`."""
        folder = Path(tempfile.mkdtemp(dir=self.folder.parent)) / name
        write_chart(folder, *contents, **options)
        return Chart(self.helm, folder)

    def template(self, values, release="my-shop", **other_values):
        return try_to_template(self.helm, self.folder, release, {"gossip-sidecar": values} | other_values)

    def text(self, values, **options):
        return output_of(self.template(values, **options))

    def objects(self, values, **options):
        return by_kind(objects_in(self.text(values, **options)))

    def render(self, values, **options):
        objects = self.objects(values, **options)
        for kind in objects.keys() - {"PodMonitor"}:
            kubernetes_validate.validate(objects[kind], "1.34", strict=True)
        return objects

    def refusal(self, values, **options):
        done = self.template(values, **options)
        return done.stderr if done.returncode != 0 else ""


@pytest.fixture(scope="module", params=["helm", "helm3"])
def chart(request, tmp_path_factory):
    """The example, made by the page's first block in the folder that holds the clone. No test changes it."""
    helm = request.param
    folder = tmp_path_factory.mktemp(helm)
    shutil.copytree(ROOT / "deploy", folder / "gossip-sidecar/deploy")

    # Without fuzz, the patch fails as soon as `helm create` makes something else.
    programs = f'helm() {{ command {helm} "$@"; }}; patch() {{ command patch --fuzz=0 "$@"; }}\n'
    steps = block("docs/HELM.md", "helm create")
    run("sh", "-ec", programs + steps, cwd=folder, env={"PATH": os.environ["PATH"], "HOME": folder / "home"})
    return Chart(helm, folder / "my-shop")


def test_defaults(chart):
    assert "0 chart(s) failed" in output_of(try_helm(chart.helm, "lint", "--strict", chart.folder)), "it passes lint"
    assert chart.text({}) == chart.text({}), "it renders the same each time"

    objects = chart.render({})
    test = objects["Pod"]
    assert "gossip-sidecar/group" not in test["metadata"]["labels"], "the test's pod is no member"
    guest = chart.render({"allowPeers": True})["Pod"]["metadata"]["labels"]
    assert guest == test["metadata"]["labels"] | {"gossip-sidecar/guest-of": "my-shop"}, "allowPeers lets it in as a guest"
    assert "gossip-sidecar/group" not in objects["Deployment"]["spec"]["selector"]["matchLabels"], "the workload's selector stays"

    volumes = pod_of(chart.render({"encryption": {"enabled": False}}, volumes=[{"name": "mine", "emptyDir": {}}]))["spec"]["volumes"]
    assert volumes == [{"name": "mine", "emptyDir": {}}], "the application keeps its volumes"


@pytest.mark.parametrize(
    ("components", "values"),
    [
        ([], {}),
        (["mirror"], {"mirror": [{"prefix": "files/"}]}),
        (["allow-peers", "snapshots/claim"], advice("restricts the pods' ingress") | values_for("snapshots/claim")),
    ],
    ids=["alone", "mirror", "policy and claim"],
)
def test_against_component(chart, components, values):
    application = objects_in((ROOT / "deploy/example/deployment.yaml").read_text())
    image = {"name": "gossip-sidecar", "newName": "registry.example.com/gossip-sidecar"}
    theirs, ours = by_kind(kustomize(layer(application, ["sidecar", "budget", *components], images=[image]))), chart.render(values)

    def comparable(objects):
        # The component's argument only guards against an overlay's METRICS_BIND.
        container = sidecar_of(objects) | {"env": settings_of(objects), "args": None}
        container["volumeMounts"] = sorted(container.get("volumeMounts", []), key=lambda it: it["name"])
        volumes = {it["name"]: it for it in pod_of(objects)["spec"].get("volumes") or []}
        mirrors = [it | {"args": set(it["args"]) - {"--"}} for name, it in containers_of(objects).items() if "mirror" in name]
        kinds = ["Service", "ready", "PodDisruptionBudget", "NetworkPolicy", "PersistentVolumeClaim"]
        return container, mirrors, volumes, [(objects[it]["metadata"]["name"], objects[it]["spec"]) for it in kinds if it in objects]

    # Only kustomize makes variants of a group, and adds labels to selectors. Two of the component's selectors allow for that.
    del theirs["PodDisruptionBudget"]["spec"]["selector"]["matchLabels"]["gossip-sidecar/service"]
    if "NetworkPolicy" in theirs:
        guests = theirs["NetworkPolicy"]["spec"]["ingress"][0]["from"][1]
        guests["podSelector"] = {"matchLabels": {it["key"]: it["values"][0] for it in guests["podSelector"]["matchExpressions"]}}

    # The component refuses a DaemonSet, whereas the chart cannot see the workload's kind.
    no_daemon_set = {"key": "pod-template-generation", "operator": "DoesNotExist"}
    ours["PodDisruptionBudget"]["spec"]["selector"]["matchExpressions"].remove(no_daemon_set)

    assert comparable(ours) == comparable(theirs)


def test_policy(chart):
    def policy(values):
        found = chart.render(values).get("NetworkPolicy")
        return found and {1: "admits peers", 2: "opens all other ports"}[len(found["spec"]["ingress"])]

    assert policy({}) is None, "there is no policy while a key guards the port"
    assert policy({"networkPolicy": {"enabled": True}}) == "opens all other ports", "unless it is asked for"

    for encryption in [{"enabled": False}, {"mode": "accept"}, {"mode": "send"}]:
        choices = [{}, {"allowPeers": True}, {"networkPolicy": {"enabled": False}}]
        found = [policy({"encryption": encryption} | it) for it in choices]
        assert found == ["opens all other ports", "admits peers", None], encryption


def test_second_budget(chart):
    def has_budget(values, **own):
        return "PodDisruptionBudget" in chart.objects(values, **own)

    for own in [{}, {"pdb": {}}, {"pdb": {"create": False, "minAvailable": 1}}, {"podDisruptionBudget": {"enabled": False}}]:
        assert has_budget({}, **own), f"the group gets a budget beside the values {own}"

    for own in [{"pdb": True}, {"pdb": {"create": True}}, {"podDisruptionBudget": {"enabled": True}}, {"pdb": {"minAvailable": 1}}]:
        assert "podDisruptionBudget.enabled to false" in chart.refusal({}, **own), f"{own} is taken for a second budget"

    [both] = re.findall(r"`(podDisruptionBudget: [^`]*)` keeps both", TEXT)
    found = [has_budget(it, pdb={"create": True}) for it in [advice("already covers the pods"), yaml.safe_load(both)]]
    assert found == [False, True], "one of the page's lines drops ours, and the other keeps it"


def test_affinity(chart):
    own = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "preference": {}}]}}
    found = pod_of(chart.render({}, affinity=own))["spec"]["affinity"]
    assert [found["nodeAffinity"], "podAntiAffinity" in found] == [own["nodeAffinity"], True], "the example adds to its own affinity"
    assert pod_of(chart.render(advice("no sidecar"), affinity=own))["spec"]["affinity"] == own, "which stays without the sidecar"

    for diff in [SHAPES[0], AFFINITY_SHAPE]:
        edited = chart.another("my-shop", deployment_of(diff, "+"))
        assert pod_of(edited.objects({}, affinity=own))["spec"]["affinity"] == found, "the page's lines do the same"

    twice = chart.another("my-shop", "\n---\n".join([deployment_of(AFFINITY_SHAPE, "+")] * 2))
    first, second = objects_in(twice.text({}, affinity=found))
    assert second == first, "one workload's term does not reach the next"


@pytest.mark.parametrize("argument", [".", "(list .)", '(list . "text")'])
def test_the_affinity_refuses_a_wrong_argument(chart, argument):
    wrong = chart.another("my-shop", '{{ include "gossip-sidecar.affinity" ' + argument + " }}")
    assert "(list . .Values.affinity)" in wrong.refusal({})


def test_ready_service(chart):
    def outcome(values):
        objects = chart.render(values)
        return "ready" in objects, settings_of(objects).get("READY_DNS_NAME"), sidecar_of(objects)["startupProbe"]["failureThreshold"]

    name = "my-shop-ready.shop.svc.cluster.local."
    assert outcome({}) == (True, name, 960), "the example has the ready Service"
    assert outcome({"startupSeconds": 2000}) == (True, name, 2000), "a longer startup stays"
    assert outcome({"settings": {"READY_TIMEOUT": "20m"}}) == (True, name, 1230), "a longer READY_TIMEOUT is outlasted"
    assert outcome({"settings": {"READY_TIMEOUT": "1d2h08m4s5000ms"}}) == (True, name, 86400 + 7200 + 480 + 4 + 5 + 30)

    assert settings_of(chart.render(advice("DaemonSet")))["READY_TIMEOUT"] == "1m", "a DaemonSet can limit its wait"

    off = {"readyService": {"enabled": False}}
    assert outcome(off) == (False, None, 60), "without the ready Service nothing of it is left"
    assert outcome(off | {"settings": {"READY_DNS_NAME": "a"}}) == (False, "a", 960), "the probe allows for a Service of the user's"

    edge = chart.render({"clusterDomain": "edge.example", "ports": {"peer": 7000}})
    assert settings_of(edge)["READY_DNS_NAME"] == "my-shop-ready.shop.svc.edge.example.", "its name is in the cluster's domain"
    assert edge["ready"]["spec"]["ports"] == edge["Service"]["spec"]["ports"], "its port is the first one's"

    longest = chart.render({"group": "x" * 56})["ready"]["metadata"]
    assert len(longest["name"]) <= 63, "its name fits with the longest group"
    assert longest["labels"] == {"gossip-sidecar/ready-of": "x" * 56}, "it is labelled as in the component"


@pytest.mark.parametrize("encryption", [{}, {"encryption": {"enabled": False}}], ids=["key", "no key"])
@pytest.mark.parametrize("snapshots", [{}, {"snapshots": {"enabled": True}}], ids=["no snapshots", "snapshots"])
@pytest.mark.parametrize("defaults", [{}, {"defaults": [{"configMap": "flags"}]}], ids=["no defaults", "defaults"])
@pytest.mark.parametrize("log", [{}, {"logChanges": ["a/"]}], ids=["no log", "log"])
def test_the_usual_memory_is_enough_for_8_mib(chart, encryption, snapshots, defaults, log):
    objects = chart.render(encryption | snapshots | defaults | log)
    assert size_and_memory(objects) == [None, "32Mi", "32Mi"]
    assert needed_memory(objects, MAX_STORE_BYTES="8MiB") == "32Mi"


@pytest.mark.parametrize(
    ("given", "size"),
    [("", None), (None, None), ("auto", None), ("4MiB", "4MiB"), ("8Mi", "8Mi"), (8388608, "8388608")],
)
def test_a_small_size_is_accepted_without_memory(chart, given, size):
    assert size_and_memory(chart.render({"maxStoreBytes": given})) == [size, "32Mi", "32Mi"]


def test_sizes_in_either_spelling_suit_kubernetes_and_the_program(chart):
    settings = {"MAX_KEY_BYTES": "2k", "MAX_VALUE_BYTES": "1.5Mi", "GUEST": "False"}
    objects = chart.render({"maxStoreBytes": "16Mi", "memory": "64MiB", "settings": settings, "mirror": [{"prefix": "a/"}]})
    limits = [containers_of(objects)[name]["resources"]["limits"]["memory"] for name in ["gossip-sidecar", "gossip-mirror"]]
    assert limits == ["64Mi", "38Mi"]
    assert needed_memory(objects)


def test_one_number_enlarges_the_map(chart):
    [promised] = re.findall(r"the map needs more than 8 MiB.* here (\d+) MiB", TEXT)
    values = advice("the map needs more")
    [number] = values.values()
    objects = chart.render(values)

    assert size_and_memory(objects) == [None, number, number], "the page's value sets the request and the limit, and no size"
    assert needed_memory(objects, MAX_STORE_BYTES=f"{promised}MiB") == number, "that limit gives the promised size"


def test_defaults_that_are_copied_from_the_help(chart):
    defaults = {name: default for name, default in written_defaults(BINARY).items() if name not in OWN_SETTINGS}
    assert defaults["READY_TIMEOUT"] == "auto", "READY_TIMEOUT is among them"

    usual, copied = chart.render({}), chart.render({"settings": defaults})
    assert settings_of(copied) == settings_of(usual) | defaults, "the defaults reach the sidecar"
    assert sidecar_of(copied) | {"env": []} == sidecar_of(usual) | {"env": []}, "they change nothing else"
    assert needed_memory(copied) == needed_memory(usual), "not even the memory that it needs"


def test_all_values(chart, tmp_path):
    chart = Chart(chart.helm, shutil.copytree(chart.folder, tmp_path / "my-shop"))
    deployment = chart.folder / "templates/deployment.yaml"
    own_annotations = "      {{- with .Values.podAnnotations }}\n"
    deployment.write_text(deployment.read_text().replace(own_annotations + "      annotations:\n", ANNOTATIONS + own_annotations))

    values = {
        "group": "shop",
        "readyService": {"enabled": False},
        "image": {"tag": "1", "digest": "sha256:" + "0" * 64},
        "maxStoreBytes": 16777216, "memory": "64Mi", "cpu": {"request": 1, "limit": 1},
        "ports": {"peer": 9090, "health": 7001},
        "encryption": {"existingSecret": "keys", "mode": "send"},
        "token": {"existingSecret": "tokens", "existingReadSecret": "readers"},
        "snapshots": {"enabled": True, "claim": {"existing": "mine"}},
        "defaults": [{"configMap": "flags", "prefix": "flags/"}, {"configMap": "limits", "prefix": "a/b/", "optional": True}],
        "logChanges": ["flags/", "config/"],
        "socket": {"enabled": True},
        "mesh": {"enabled": True, "otherOutboundPorts": [5432]},
        "clusterDomain": "edge.example",
        "monitoring": {"podMonitor": True, "labels": {"release": "prometheus"}},
        "networkPolicy": {"enabled": True, "extraPorts": [7000]},
        "podDisruptionBudget": {"enabled": False},
        "helmTest": {"podSpec": {"tolerations": [{"operator": "Exists"}]}},
        "settings": {"MAX_VALUE_BYTES": 2097152, "DNS_CACHE_TIME": "1m30s", "CLIENT_INSECURE": False, "LOG_LEVEL": "off"},
    }
    objects = chart.render(values, podAnnotations={"mine": "stays"}, imagePullSecrets=[{"name": "pull"}])

    settings = settings_of(objects)
    expected = {
        "SERVICE_DNS_NAME": "shop-gossip.shop.svc.edge.example.", "MAX_STORE_BYTES": "16777216", "MAX_VALUE_BYTES": "2097152",
        "DNS_CACHE_TIME": "1m30s", "CLIENT_INSECURE": "false", "LOG_LEVEL": "off", "CLIENT_PORT": "off", "PEER_PORT": "9090",
        "LOG_CHANGES": "flags/,config/",
    }
    assert {name: settings[name] for name in expected} == expected
    assert needed_memory(objects), "the program accepts them"
    assert settings.keys() >= OWN_SETTINGS

    pod, container = pod_of(objects), sidecar_of(objects)
    assert container["startupProbe"]["failureThreshold"] == 120, "the startup probe outlasts the DNS cache"
    mounts = {it["name"]: it["mountPath"] for it in container["volumeMounts"]}
    assert mounts.keys() == {it["name"] for it in pod["spec"]["volumes"]}, "each mount has its volume"
    folders = {os.path.dirname(path) for name, path in settings.items() if name.endswith(("_FILE", "_SOCKET"))}
    assert set(mounts.values()) - folders == {"/defaults/flags", "/defaults/a/b"}, "each file is on a volume"

    annotations = pod["metadata"]["annotations"]
    assert [annotations["mine"], annotations["config.linkerd.io/skip-outbound-ports"]] == ["stays", "9090,7001,5432"]

    opened = objects["NetworkPolicy"]["spec"]["ingress"][1]["ports"]
    ranges = [(it["port"], it.get("endPort", it["port"])) for it in opened if it["protocol"] == "TCP"]
    closed = [port for port in range(1, 65536) if not any(first <= port <= last for first, last in ranges)]
    assert (closed, (7000, 7000) in ranges) == ([9090], True), "only the peer port is closed"

    assert {"PodMonitor", "PodDisruptionBudget", "PersistentVolumeClaim"} & objects.keys() == {"PodMonitor"}
    assert objects["PodMonitor"]["metadata"]["labels"] == {"gossip-sidecar/group": "shop", "release": "prometheus"}
    test = objects["Pod"]["spec"]
    assert [test["imagePullSecrets"], test["tolerations"]] == [[{"name": "pull"}], [{"operator": "Exists"}]]


def test_names(chart):
    releases = ["eu", "eu.1", "eu-1", "1", "x" * 52 + "a", "x" * 52 + "b"]
    names = [chart.objects({}, release=it)["Service"]["metadata"]["name"] for it in releases]
    assert (names[0], len(set(names))) == ("eu-my-shop-gossip", len(releases)), "each release has a group of its own"
    assert [it for it in names if not re.fullmatch("[a-z][-a-z0-9]{0,62}", it)] == [], "their names fit a Service"


def test_namespaces(chart):
    everything = values_for("snapshots/claim") | {"monitoring": {"podMonitor": True}, "allowPeers": True}

    def namespaces(values, **other_values):
        objects = chart.render(everything | values, **other_values)
        return [it["metadata"].get("namespace") for kind, it in objects.items() if kind not in ["Deployment", "ServiceAccount"]]

    assert namespaces({}) == [None] * 7, "the objects name no namespace"
    assert namespaces({}, namespaceOverride="123") == ["123"] * 7, "they follow the chart's namespaceOverride"
    assert namespaces(advice("namespaceOverride"), namespaceOverride="other") == ["shop"] * 7, "ours takes precedence"
    assert namespaces(advice("helmCharts")) == ["prod"] * 7, "the output of `helm template` can name one"


def test_advice(chart):
    probes = {it for it in sidecar_of(chart.render(advice("Istio"))) if it.endswith("Probe")}
    assert probes == {"startupProbe", "readinessProbe"}, "the liveness probe can be left out"

    claim = chart.render({"snapshots": {"enabled": True, "claim": {"create": True}}})["PersistentVolumeClaim"]
    assert claim["metadata"]["annotations"]["argocd.argoproj.io/sync-options"] == "Prune=false", "Argo CD does not prune the claim"
    assert claim["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/prune"] == "disabled", "nor does Flux"


def test_security_context(chart):
    def contexts(objects):
        return [it["securityContext"] for it in [*containers_of(objects).values(), *objects["Pod"]["spec"]["containers"]]]

    usual = sidecar_of(chart.render({}))["securityContext"]
    without_ids = {name: value for name, value in usual.items() if name not in ["runAsUser", "runAsGroup"]}
    values = advice("OpenShift") | {"mirror": [{"prefix": ""}]}
    assert contexts(chart.render(values)) == [without_ids] * 4, "the ids can be left out of all containers"

    # Helm treats an empty value differently in each of these places.
    own = chart.another("my-shop", (chart.folder / "templates/gossip.yaml").read_text(), values={"gossip-sidecar": values})
    for place, other in [("the chart's own values", own), ("those of a subchart", chart.another("all", "", [own.folder]))]:
        assert other.render({})["Pod"]["spec"]["containers"][0]["securityContext"] == without_ids, f"also in {place}"

    changed = {"runAsUser": 1000, "readOnlyRootFilesystem": False}
    assert contexts(chart.render({"securityContext": changed})) == [usual | changed] * 2, "fields can be changed"


def test_security_context_of_test_pod(chart):
    def context(values):
        return chart.render(values)["Pod"]["spec"]["securityContext"]

    without_ids = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
    assert context({}) == without_ids | {"runAsUser": 65532, "runAsGroup": 65532}, "the test's pod has a context of its own"
    assert context(advice("OpenShift")) == without_ids, "it leaves the ids to OpenShift"

    as_root = {"runAsNonRoot": False, "runAsUser": 0, "runAsGroup": 0}
    assert context({"securityContext": as_root}) == without_ids | as_root, "it follows the containers'"

    own = {"fsGroup": 1000}
    assert context({"helmTest": {"podSpec": {"securityContext": own}}}) == own, "the user's own stays as it is"


def test_empty_values(chart):
    empty = {
        "settings": None, "defaults": None, "mirror": None, "copyTo": None, "helmTest": {"podSpec": None},
        "networkPolicy": {"extraPorts": None}, "monitoring": {"labels": None, "podMonitor": True},
        "mesh": {"enabled": True, "otherInboundPorts": None, "otherOutboundPorts": None},
    }
    template = deployment_of(SHAPES[0], "+") + '---\n{{ include "gossip-sidecar.objects" . }}'
    plain = chart.another("my-shop", template)
    expected = plain.text({"monitoring": {"podMonitor": True}, "mesh": {"enabled": True}})

    assert plain.text(empty) == expected, "empty keys change nothing"
    assert chart.another("my-shop", template, values={"gossip-sidecar": empty}).text({}) == expected, "nor in the chart's own values"


def test_switch(chart):
    off = advice("no sidecar")
    assert "gossip-" not in chart.text(off | {"mesh": {"enabled": True}}), "turned off, nothing is left"

    [condition] = re.findall(r"`condition: (.*?)`", TEXT)
    [guard] = re.findall(r"`({{- if .*?)`", TEXT)
    optional = chart.another("my-shop", guard + '{{ include "gossip-sidecar.objects" . }}{{ end }}', condition=condition)
    assert ["Service" in optional.render(it) for it in [{}, {"enabled": True}, off]] == [True, True, False], "it can be a condition"


def deployment_of(diff, side):
    """A Deployment around the lines of a diff before ("-") or after ("+") the change."""
    lines = "".join(line[1:] for line in diff.splitlines(keepends=True) if line[0] in [" ", side])
    opening = "" if "spec:" in lines else "    spec:\n"
    return "kind: Deployment\nmetadata: {name: my-shop}\nspec:\n  template:\n" + opening + lines


def test_shapes(chart):
    """Each of the page's diffs puts ours first, and keeps what the chart had."""
    ours = pod_of(chart.render({}))["spec"]

    for number, diff in enumerate(SHAPES, 1):
        charts = [chart.another("my-shop", deployment_of(diff, side)) for side in "-+"]
        keys = [key for key in ["initContainers", "volumes"] if f"{key}:" in diff]

        for extra in [[], [{"name": "extra", "emptyDir": {}}]]:
            before, after = (pod_of(it.objects({}, extraVolumes=extra))["spec"] or {} for it in charts)
            expected = [[it["name"] for it in ours[key] + before.get(key, [])] for key in keys]
            assert [[it["name"] for it in after[key]] for key in keys] == expected, f"shape {number} with {extra}"


def test_mirrors(chart):
    objects = chart.render({"mirror": [{"prefix": "-$(HOME)/"}, {"prefix": "tls/", "name": "tls", "memory": "64Mi", "settle": "1s"}]})
    containers = containers_of(objects)
    names = ["gossip-sidecar", "gossip-mirror-once", "gossip-mirror", "gossip-mirror-tls-once", "gossip-mirror-tls"]
    assert list(containers) == names, "the mirrors follow the sidecar"
    assert containers["gossip-mirror"]["args"] == ["mirror", "--", "-$$(HOME)/", "/mirror"], "a prefix stays text"

    second = containers["gossip-mirror-tls"]
    assert second["args"][1] == "--settle=1s"
    assert second["resources"]["limits"] == {"memory": "64Mi"}
    assert second["volumeMounts"][0]["name"] == pod_of(objects)["spec"]["volumes"][-1]["name"] == "gossip-mirror-tls"


def test_a_mirror_reaches_the_sidecar(chart):
    def access(values):
        mirror = containers_of(chart.render(values | {"mirror": [{"prefix": "a/"}]}))["gossip-mirror"]
        return {it["name"]: it.get("value") for it in mirror["env"]}, [it["mountPath"] for it in mirror["volumeMounts"][1:]]

    exposed = {"ports": {"client": 7000}, "token": {"existingSecret": "writers"}, "settings": {"CLIENT_BIND": "$(MY_POD_IP)"}}
    settings = {"MY_POD_IP": None, "CLIENT_BIND": "$(MY_POD_IP)", "CLIENT_PORT": "7000", "API_TOKEN_FILE": "/etc/gossip-token/tokens"}
    assert access(exposed) == (settings, ["/etc/gossip-token"]), "a mirror gets address, port and token"
    assert access({"settings": {"GOSSIP_LOG_FORMAT": "json"}})[0].get("GOSSIP_LOG_FORMAT") == "json", "it gets the log's format"

    settings = {"CLIENT_PORT": "off", "CLIENT_SOCKET": "/run/gossip/http.sock", "API_READ_TOKEN_FILE": "/etc/gossip-read-token/tokens"}
    found = access(advice("tokens") | {"socket": {"enabled": True}})
    assert found == (settings, ["/etc/gossip-read-token", "/run/gossip"]), "or the socket, and only the token that reads"


RELOADING = {"prefix": "a/", "plainFiles": True, "fileMode": "0640", "reload": {"url": "http://localhost:9090/-/reload?a=$(B),c"}}


def test_mirror_options(chart):
    _, once, mirror = containers_of(chart.render({"mirror": [RELOADING]})).values()
    layout = ["--plain-files", "--file-mode=0640"]
    assert once["args"][2:-3] == layout, "both containers have the layout"
    assert mirror["args"][1:-3] == [*layout, "--reload-url=http://localhost:9090/-/reload?a=$$(B),c"], "the second reloads"


@pytest.mark.parametrize(("size", "memory"), [("1KiB", "32Mi"), (8_000_000, "74Mi"), ("16MiB", "122Mi")])
def test_the_mirror_fits_the_largest_value(chart, size, memory):
    objects = chart.render({"mirror": [{"prefix": "a/"}], "memory": "256Mi", "settings": {"MAX_VALUE_BYTES": size}})
    limits = [it["resources"]["limits"]["memory"] for it in containers_of(objects).values()]
    assert limits[1:] == [memory] * 2


def test_a_mirror_that_signals(chart):
    [line] = re.findall(r"`(shareProcessNamespace: .*?)`", TEXT)
    template = deployment_of(SHAPES[0], "+").replace("initContainers:", f"{line}\n      initContainers:")
    sharing = chart.another("my-shop", template)
    signalling = values_on_page("process: nginx")["gossip-sidecar"]
    as_root = {"mirror": [signalling["mirror"][0] | {"runAsUser": 0}]}
    plain, as_user, as_root = (pod_of(sharing.objects(it))["spec"] for it in [{"mirror": [RELOADING]}, signalling, as_root])
    assert [it["shareProcessNamespace"] for it in [plain, as_user]] == [False, True], "the pod shares its processes only for a signal"
    assert as_user["initContainers"][2]["args"][1:3] == ["--reload-process=nginx", "--reload-signal=HUP"], "the mirror sends it"

    def users(pod):
        return [(it["securityContext"]["runAsUser"], it["securityContext"]["runAsNonRoot"]) for it in pod["initContainers"]]

    assert users(as_user) == [(65532, True), (101, True), (101, True)], "as the user of the process"
    assert users(as_root) == [(65532, True), (0, False), (0, False)], "who may be root"


def test_shared_maps(chart):
    [objects] = blocks("docs/internals/CHART.md", "text")
    deployments = [DEPLOYMENT_TEMPLATE.replace("PART", part) for part in ["web", "worker"]]
    shop = chart.another("shop", "\n---\n".join([objects, *deployments]))

    def release(name, **values):
        return objects_in(shop.text({"group": "shared"}, release=name, **values))

    owner, joiner = release("first", ownsGroup=True), release("second")
    pods = [it["spec"]["template"] for it in owner + joiner if it["kind"] == "Deployment"]
    assert pods == pods[:1] * 4, "two Deployments in each of two releases get the same sidecar"

    selectors = [it["spec"]["selector"] for it in owner if it["kind"] == "Service"]
    assert selectors == [pods[0]["metadata"]["labels"]] * 2, "the first release's Services select them all"
    assert {it["kind"] for it in joiner} == {"Deployment"}, "the second release claims none of the group's objects"


def test_groups_under_umbrella(chart):
    template = '{{ include "gossip-sidecar.objects" . }}'
    umbrella = chart.another("all", "", [chart.another(name, template).folder for name in ["shop", "cart"]])

    def groups(**values):
        return set(re.findall(r'gossip-sidecar/group: "(.*)"', umbrella.text({}, release="shop-and-cart", **values)))

    assert groups() == {"shop-and-cart"}, "subcharts that the release is named after keep their one group"
    assert groups(**{it: {"gossip-sidecar": {"group": it}} for it in ["shop", "cart"]}) == {"shop", "cart"}, "`group` parts them"


def test_foreign_subchart(chart):
    web = chart.another("web", FOREIGN_TEMPLATE, [])
    umbrella = chart.another("all", '{{ include "gossip-sidecar.objects" . }}', [web.folder, ROOT / "deploy/helm"])

    said = umbrella.refusal({}, web={"extraInitContainers": '{{ include "gossip-sidecar.container" . }}'})
    assert "the chart web needs" in said, "an include in a subchart's values is told what it needs"
    assert "post-renderer" in said

    def corrections(values, copies):
        printed = umbrella.refusal(values, web=copies).partition("earlier copy:\n\n")[2].partition("\n\nUse --debug")[0]
        return yaml.safe_load(printed)["web"]

    values = values_on_page("copyTo")["gossip-sidecar"]
    values |= {"mirror": [{"prefix": "a/"}], "mesh": {"enabled": True}}
    values["copyTo"]["annotations"] = "web.podAnnotations"
    copies = corrections(values, {})
    copies["podLabels"]["mine"] = "stays"
    copies["extraInitContainers"] = yaml.safe_dump([*copies["extraInitContainers"], {"name": "mine"}])

    edited = chart.another("web", deployment_of(SHAPES[0], "+"))
    expected = pod_of(edited.objects(values | {"copyTo": {}}))
    expected["metadata"]["labels"] = {"gossip-sidecar/group": "web", "mine": "stays"}
    expected["spec"]["initContainers"].append({"name": "mine"})
    del expected["spec"]["affinity"]
    assert pod_of(umbrella.objects(values, web=copies)) == expected, "with the printed values it has what the includes give"

    assert list(corrections(values | {"memory": "64Mi"}, copies)) == ["extraInitContainers"], "an old copy is refused"

    # So is one that is left over.
    assert corrections(values | {"enabled": False}, copies) == {"extraInitContainers": [], "extraVolumes": []}


@pytest.mark.parametrize(("values", "words"), MISTAKES, ids=[json.dumps(values) for values, _ in MISTAKES])
def test_a_mistake_is_refused(chart, values, words):
    assert words in chart.refusal(values)


def test_another_name_for_the_values_is_refused(chart):
    assert "gossipSidecar" in chart.refusal({}, gossipSidecar={"memory": "1Gi"})

    aliased = chart.another("my-shop", deployment_of(SHAPES[0], "+"), alias="map")
    assert "without an alias" in aliased.refusal({})


def test_the_page_agrees_with_the_patch():
    added = re.findall(r"^\+(?!\+\+ )(.*)", PATCH.read_text(), re.MULTILINE)
    [dependency] = [line for line in added if "file://" in line]
    assert dependency in TEXT, "the page has the same path to the library chart"
    assert list(values_on_page("a published chart")["gossip-sidecar"]) == ["image"], "it overrides no default"


def test_the_schema_knows_every_other_setting():
    schema = json.loads((ROOT / "deploy/helm/values.schema.json").read_text())
    documented = set(all_settings(BINARY))
    assert set(schema["properties"]["settings"]["properties"]) == documented - OWN_SETTINGS
