"""Renders the example of the Helm chart with each kind of value, with Helm 3 and 4, and compares it with the other manifests.

Usage: tests/scripts/chart.py BINARY    Needs Python with kubernetes-validate, kubectl, patch, and `.ci/install helm helm3`.

The last line is the verdict: "chart: N passed, N failed".
"""

import collections
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import kubernetes_validate
import yaml

ROOT = Path(__file__).resolve().parent.parent.parent
BINARY = Path(sys.argv[1]).resolve()
PATCH = ROOT / "deploy/example/helm.patch"
ANNOTATIONS = '      annotations: {{- include "gossip-sidecar.annotations" . | nindent 8 }}\n'

# The settings that have values of their own, or that the chart derives.
OWN_SETTINGS = {
    "CLIENT_PORT", "CLIENT_SOCKET", "API_TOKEN_FILE", "METRICS_BIND", "PEER_PORT", "MY_POD_IP", "MY_POD_NAME", "CLUSTER",
    "GOSSIP_KEY_FILE", "GOSSIP_KEY_MODE", "MAX_STORE_BYTES", "DEFAULTS_DIR", "SNAPSHOT_FILE",
}

# Variables that only Kubernetes reads, to put the names in DNS together.
PARTS_OF_NAMES = {"MY_POD_NAMESPACE", "MY_POD_SERVICE", "MY_POD_READY_SERVICE", "GOSSIP_SERVICE"}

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
    ({"maxStoreBytes": "16MiB"}, "memory"),
    ({"memory": "64m"}, "memory"),
    ({"settings": {"MAX_VALUE_BYTES": "4MiB"}}, "MAX_VALUE_BYTES"),
    ({"settings": {"TOMBSTONE_TLL": "1h"}}, "TOMBSTONE_TLL"),
    ({"settings": {"TOMBSTONE_TTL": 3600}}, "TOMBSTONE_TTL"),
    ({"settings": {"TOMBSTONE_TTL": "0s"}}, "TOMBSTONE_TTL"),
    ({"settings": {"MAX_KEY_BYTES": "1MiB"}}, "MAX_KEY_BYTES"),
    ({"settings": {"CLIENT_BIND": "127.0.0.1,0.0.0.0"}}, "CLIENT_BIND"),
    ({"settings": {"LOG_LEVEL": False}}, "LOG_LEVEL"),
    ({"settings": {"PEER_PORT": "1234"}}, "PEER_PORT"),
    ({"ports": {"client": 46748}}, "ports"),
    ({"mesh": {"enabled": True}}, "gossip-sidecar.annotations"),
    ({"mesh": {"enabled": True}, "encryption": {"enabled": False}}, "encryption.enabled"),
    ({"snapshots": {"claim": {"create": True}}}, "snapshots.enabled"),
    ({"snapshots": {"enabled": True, "claim": {"create": True, "existing": "mine"}}}, "choose one"),
    ({"defaults": [{"configMap": "flags", "prefix": "flags"}]}, "prefix"),
    ({"defaults": [{"configMap": "all"}, {"configMap": "flags", "prefix": "flags/"}]}, "overlap"),
]

counts: collections.Counter = collections.Counter()


def same(text, found, expected):
    counts[found == expected] += 1
    print(f"ok - {text}" if found == expected else f"not ok - {text}: {found!r} is not {expected!r}")


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise ValueError(done.stdout + done.stderr)
    return done.stdout


def by_kind(text):
    """The objects, without those of the application that have the same kind as one of ours. The second Service is "ready"."""
    documents = [it for it in yaml.safe_load_all(text) if it]
    is_second = lambda it: it["kind"] == "Service" and it["metadata"]["name"].endswith("-ready")
    is_ours = lambda it: it["kind"] not in ["Service", "Pod"] or "gossip" in it["metadata"]["name"]
    return {"ready" if is_second(it) else it["kind"]: it for it in documents if is_ours(it) or is_second(it)}


def pod_of(objects):
    return objects["Deployment"]["spec"]["template"]


def sidecar_of(objects):
    [container] = [it for it in pod_of(objects)["spec"]["initContainers"] if it["name"] == "gossip-sidecar"]
    return container


def settings_of(objects):
    """What the program sees in the namespace "shop". The pod's own name and address stay as their field's path."""
    fields = {f"metadata.labels['{name}']": value for name, value in pod_of(objects)["metadata"]["labels"].items()}
    fields["metadata.namespace"] = "shop"

    variables = {}
    for variable in sidecar_of(objects)["env"]:
        path = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
        value = fields.get(path, path) if path else re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], variable["value"])
        variables[variable["name"]] = value
    return {name: value for name, value in variables.items() if name not in PARTS_OF_NAMES}


def needed_memory(objects):
    settings = settings_of(objects) | {"MY_POD_IP": "10.0.0.1"}
    return run(BINARY, "sizing", env=settings).splitlines()[-1].split()[0] + "Mi"


class Chart:
    """The example, as the README makes it."""

    def __init__(self, helm, top):
        self.helm = helm
        self.folder = top / helm / "my-shop"
        self.folder.parent.mkdir()

        run(helm, "create", self.folder)
        run("patch", "--fuzz=0", "-d", self.folder, "-p1", "--input", PATCH)
        run(helm, "dependency", "update", self.folder)

    def text(self, values, release="my-shop", **other_values):
        values = json.dumps({"gossip-sidecar": values} | other_values)
        return run(self.helm, "template", release, self.folder, "--values=-", input=values)

    def render(self, values, **options):
        objects = by_kind(self.text(values, **options))
        for kind in objects.keys() - {"PodMonitor"}:
            kubernetes_validate.validate(objects[kind], "1.34", strict=True)
        return objects

    def refusal(self, values, **options):
        try:
            self.text(values, **options)
        except ValueError as error:
            return str(error)
        return ""

    def same(self, text, found, expected):
        same(f"{self.helm}: {text}", found, expected)


def check_defaults(chart):
    chart.same("it passes lint", "0 chart(s) failed" in run(chart.helm, "lint", "--strict", chart.folder), True)
    chart.same("it renders the same each time", chart.text({}), chart.text({}))

    objects = chart.render({})
    test = objects["Pod"]
    chart.same("the test's pod is no member", "gossip-sidecar/group" in test["metadata"]["labels"], False)
    chart.same("the workload's selector stays", "gossip-sidecar/group" in objects["Deployment"]["spec"]["selector"]["matchLabels"], False)

    volumes = pod_of(chart.render({"encryption": {"enabled": False}}, volumes=[{"name": "mine", "emptyDir": {}}]))["spec"]["volumes"]
    chart.same("the application keeps its volumes", volumes, [{"name": "mine", "emptyDir": {}}])


def check_against_component(chart, top):
    for components, values in [
        ([], {"encryption": {"enabled": False}}),
        (["encryption"], {}),
        (["encryption", "snapshots/claim"], {"snapshots": {"enabled": True, "claim": {"create": True}}}),
    ]:
        overlay = Path(tempfile.mkdtemp(dir=top / "gossip-sidecar/deploy"))
        fields = {"resources": ["../example"], "components": [f"../{it}" for it in components]}
        (overlay / "kustomization.yaml").write_text(json.dumps(fields))
        theirs, ours = by_kind(run("kubectl", "kustomize", overlay)), chart.render(values)

        def comparable(objects):
            # The component's argument only guards against an overlay's METRICS_BIND.
            container = sidecar_of(objects) | {"env": settings_of(objects), "args": None}
            container["volumeMounts"] = sorted(container.get("volumeMounts", []), key=lambda it: it["name"])
            volumes = {it["name"]: it for it in pod_of(objects)["spec"].get("volumes") or []}
            kinds = ["Service", "ready", "PodDisruptionBudget", "NetworkPolicy", "PersistentVolumeClaim"]
            return container, volumes, [(objects[it]["metadata"]["name"], objects[it]["spec"]) for it in kinds if it in objects]

        chart.same(f"container, volumes and objects are those of the component with {components}", comparable(ours), comparable(theirs))


def check_against_plain_manifests(chart):
    """They leave out what has a default, and name their group in their own way."""
    ours = chart.render({"encryption": {"enabled": False}})
    for path in ["deploy/plain.yaml", "k8s-deploy.yaml"]:
        theirs = by_kind((ROOT / path).read_text())
        differences = list(differences_from(sidecar_of(ours), sidecar_of(theirs) | {"env": None, "ports": None, "image": None}))
        chart.same(f"the container of {path} says nothing else", differences, [])

        own = ["SERVICE_DNS_NAME", "CLUSTER", *(["CLIENT_PORT", "READY_DNS_NAME"] if path == "k8s-deploy.yaml" else [])]
        settings = settings_of(theirs) | dict.fromkeys(own)
        chart.same(f"nor do the settings of {path}", list(differences_from(settings_of(ours), settings)), [])


def differences_from(whole, part):
    for name, value in part.items():
        if isinstance(value, dict):
            yield from differences_from(whole.get(name, {}), value)
        elif value is not None and whole.get(name) != value:
            yield name, value


def check_ready_service(chart):
    def outcome(values):
        objects = chart.render(values)
        return "ready" in objects, settings_of(objects).get("READY_DNS_NAME"), sidecar_of(objects)["startupProbe"]["failureThreshold"]

    name = "my-shop-ready.shop.svc.cluster.local."
    chart.same("the example has the second Service", outcome({}), (True, name, 960))
    chart.same("a longer startup stays", outcome({"startupSeconds": 2000}), (True, name, 2000))
    chart.same("a longer READY_TIMEOUT is outlasted", outcome({"settings": {"READY_TIMEOUT": "20m"}}), (True, name, 1230))

    off = {"readyService": {"enabled": False}}
    chart.same("without the second Service nothing of it is left", outcome(off), (False, None, 60))
    chart.same("the probe allows for a Service of the user's", outcome(off | {"settings": {"READY_DNS_NAME": "a"}}), (False, "a", 960))

    edge = chart.render({"clusterDomain": "edge.example", "ports": {"peer": 7000}})
    chart.same("its name is in the cluster's domain", settings_of(edge)["READY_DNS_NAME"], "my-shop-ready.shop.svc.edge.example.")
    chart.same("its port is the first one's", edge["ready"]["spec"]["ports"], edge["Service"]["spec"]["ports"])

    longest = chart.render({"group": "x" * 56})["ready"]["metadata"]
    chart.same("its name fits with the longest group", len(longest["name"]) <= 63, True)
    chart.same("it is labelled as in the component", longest["labels"], {"gossip-sidecar/ready-of": "x" * 56})


def check_memory(chart):
    for has_key, has_snapshots, has_defaults in itertools.product([False, True], repeat=3):
        defaults = [{"configMap": "flags"}] * has_defaults
        objects = chart.render({"encryption": {"enabled": has_key}, "snapshots": {"enabled": has_snapshots}, "defaults": defaults})
        memory = [it["memory"] for it in sidecar_of(objects)["resources"].values()]
        chart.same(f"the memory is what sizing prints: {has_key}, {has_snapshots}, {has_defaults}", memory, [needed_memory(objects)] * 2)


def check_all_values(chart):
    deployment = chart.folder / "templates/deployment.yaml"
    original = deployment.read_text()
    own_annotations = "      {{- with .Values.podAnnotations }}\n"
    deployment.write_text(original.replace(own_annotations + "      annotations:\n", ANNOTATIONS + own_annotations))

    values = {
        "group": "shop",
        "readyService": {"enabled": False},
        "image": {"tag": "1", "digest": "sha256:" + "0" * 64},
        "maxStoreBytes": 16777216, "memory": "64Mi", "cpu": {"request": 1, "limit": 1},
        "ports": {"peer": 9090, "health": 7001},
        "encryption": {"existingSecret": "keys", "mode": "send"},
        "token": {"existingSecret": "tokens"},
        "snapshots": {"enabled": True, "claim": {"existing": "mine"}},
        "defaults": [{"configMap": "flags", "prefix": "flags/"}, {"configMap": "limits", "prefix": "a/b/", "optional": True}],
        "socket": {"enabled": True},
        "mesh": {"enabled": True, "otherOutboundPorts": [5432]},
        "clusterDomain": "edge.example",
        "monitoring": {"podMonitor": True, "labels": {"release": "prometheus"}},
        "networkPolicy": {"extraPorts": [7000]},
        "podDisruptionBudget": {"enabled": False},
        "helmTest": {"podSpec": {"tolerations": [{"operator": "Exists"}]}},
        "settings": {"MAX_VALUE_BYTES": 2097152, "DNS_CACHE_TIME": "1m30s", "CLIENT_INSECURE": False, "LOG_LEVEL": "off"},
    }
    objects = chart.render(values, podAnnotations={"mine": "stays"}, imagePullSecrets=[{"name": "pull"}])
    deployment.write_text(original)

    settings = settings_of(objects)
    expected = {
        "SERVICE_DNS_NAME": "shop-gossip.shop.svc.edge.example.", "MAX_STORE_BYTES": "16777216", "MAX_VALUE_BYTES": "2097152",
        "DNS_CACHE_TIME": "1m30s", "CLIENT_INSECURE": "false", "LOG_LEVEL": "off", "CLIENT_PORT": "off", "PEER_PORT": "9090",
    }
    chart.same("all values: the settings", {name: settings[name] for name in expected}, expected)
    chart.same("all values: the program takes them, and there are no others", bool(needed_memory(objects)), settings.keys() >= OWN_SETTINGS)

    pod, container = pod_of(objects), sidecar_of(objects)
    chart.same("all values: the startup probe outlasts the DNS cache", container["startupProbe"]["failureThreshold"], 120)
    mounts = {it["name"]: it["mountPath"] for it in container["volumeMounts"]}
    chart.same("all values: each mount has its volume", mounts.keys(), {it["name"] for it in pod["spec"]["volumes"]})
    folders = {os.path.dirname(path) for name, path in settings.items() if name.endswith(("_FILE", "_SOCKET"))}
    chart.same("all values: each file is on one", set(mounts.values()) - folders, {"/defaults/flags", "/defaults/a/b"})

    annotations = pod["metadata"]["annotations"]
    chart.same("all values: the mesh", [annotations["mine"], annotations["config.linkerd.io/skip-outbound-ports"]], ["stays", "9090,7001,5432"])

    ranges = [(it["port"], it.get("endPort", it["port"])) for it in objects["NetworkPolicy"]["spec"]["ingress"][1]["ports"] if it["protocol"] == "TCP"]
    closed = [port for port in range(1, 65536) if not any(first <= port <= last for first, last in ranges)]
    chart.same("all values: only the peer port is closed", (closed, (7000, 7000) in ranges), ([9090], True))

    chart.same("all values: the kinds", {"PodMonitor", "PodDisruptionBudget", "PersistentVolumeClaim"} & objects.keys(), {"PodMonitor"})
    chart.same("all values: the monitor", objects["PodMonitor"]["metadata"]["labels"], {"gossip-sidecar/group": "shop", "release": "prometheus"})
    test = objects["Pod"]["spec"]
    chart.same("all values: the test", [test["imagePullSecrets"], test["tolerations"]], [[{"name": "pull"}], [{"operator": "Exists"}]])


def check_names(chart):
    releases = ["eu", "eu.1", "eu-1", "1", "x" * 52 + "a", "x" * 52 + "b"]
    names = [by_kind(chart.text({}, release=it))["NetworkPolicy"]["metadata"]["name"] for it in releases]
    chart.same("each release has a group of its own", (names[0], len(set(names))), ("eu-my-shop-gossip", len(releases)))
    chart.same("their names fit a Service", [it for it in names if not re.fullmatch("[a-z][-a-z0-9]{0,62}", it)], [])


def check_mistakes(chart):
    for values, words in MISTAKES:
        chart.same(f"{json.dumps(values)} is refused with {words!r}", words in chart.refusal(values), True)
    chart.same("values under another name are refused", "gossipSidecar" in chart.refusal({}, gossipSidecar={"memory": "1Gi"}), True)


def check_files():
    changed = re.findall(r"^[-+](?![-+]{2} )", PATCH.read_text(), re.MULTILINE)
    same("the example changes at most ten lines", len(changed) <= 10, True)

    values = yaml.safe_load((ROOT / "deploy/helm/values.yaml").read_text())
    same("the second Service is off unless it is asked for", values["readyService"], {"enabled": False})

    schema = json.loads((ROOT / "deploy/helm/values.schema.json").read_text())
    documented = set(re.findall(r"^\| `([A-Z_]+)` \|", (ROOT / "docs/SETTINGS.md").read_text(), re.MULTILINE))
    same("the schema knows every other setting", set(schema["properties"]["settings"]["properties"]), documented - OWN_SETTINGS)


def main():
    check_files()
    with tempfile.TemporaryDirectory() as name:
        top = Path(name)
        shutil.copytree(ROOT / "deploy", top / "gossip-sidecar/deploy")
        os.environ |= {"HELM_CACHE_HOME": name, "HELM_CONFIG_HOME": name, "KUBECONFIG": f"{name}/none"}

        for helm in ["helm", "helm3"]:
            chart = Chart(helm, top)
            check_defaults(chart)
            check_against_component(chart, top)
            check_against_plain_manifests(chart)
            check_ready_service(chart)
            check_memory(chart)
            check_all_values(chart)
            check_names(chart)
            check_mistakes(chart)

    print(f"chart: {counts[True]} passed, {counts[False]} failed")
    sys.exit(counts[False] > 0)


main()
