"""A user's chart, written for the released library chart, gets the new one instead. With every include and every value that the
released one offered, it must render all that it did before, apart from the version. Objects and fields may have been added.
"""

import json
import re

import pytest
import yaml
from harness import ROOT
from harness.manifests import objects_in, try_to_template, write_chart

from .comparison import assert_deliberate, differences

# Each include is followed by an entry of the user's own, as in docs/HELM.md.
TEMPLATE = """
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  template:
    metadata:
      annotations: {{- include "gossip-sidecar.annotations" . | nindent 8 }}
        mine: stays
      labels: {{- include "gossip-sidecar.labels" . | nindent 8 }}
        app: shop
    spec:
      shareProcessNamespace: {{ include "gossip-sidecar.sharesProcesses" . }}
      initContainers: {{- include "gossip-sidecar.container" . | nindent 8 }}
        - {name: migrate, image: shop}
      volumes: {{- include "gossip-sidecar.volumes" . | nindent 8 }}
        - {name: mine, emptyDir: {}}
      affinity: {{- include "gossip-sidecar.affinity" (list . .Values.affinity) | nindent 8 }}
---
{{ include "gossip-sidecar.objects" . }}
"""

# Together they set every value of the released schema.
VALUES = {
    "no values": {},
    "everything off": {
        "encryption": {"enabled": False},
        "networkPolicy": {"enabled": False},
        "podDisruptionBudget": {"enabled": False},
        "helmTest": {"enabled": False},
    },
    "names and sizes": {
        "group": "shop",
        "image": {"repository": "registry.example.com/sidecar", "tag": "1", "digest": "sha256:" + "0" * 64, "pullPolicy": "Always"},
        "maxStoreBytes": "16MiB",
        "memory": "64Mi",
        "cpu": {"request": "10m", "limit": 1},
        "startupSeconds": 90,
        "ports": {"client": 7000, "peer": 7001, "health": 7002},
        "clusterDomain": "edge.example",
    },
    "features": {
        "encryption": {"existingSecret": "keys", "mode": "send"},
        "token": {"existingSecret": "tokens"},
        "snapshots": {"enabled": True},
        "defaults": [{"configMap": "flags", "prefix": "flags/"}, {"configMap": "limits", "prefix": "a/b/", "optional": True}],
        "socket": {"enabled": True},
        "mesh": {"enabled": True, "otherInboundPorts": [9000], "otherOutboundPorts": [5432]},
        "monitoring": {"podMonitor": True, "labels": {"release": "prometheus"}},
        "networkPolicy": {"extraPorts": [7000]},
        "helmTest": {"podSpec": {"tolerations": [{"operator": "Exists"}]}},
    },
    "a new claim": {
        "snapshots": {"enabled": True, "claim": {"create": True, "size": "2Gi", "storageClassName": "fast", "accessMode": "ReadWriteMany"}},
    },
    "a new claim with its defaults": {"snapshots": {"enabled": True, "claim": {"create": True}}},
    "an existing claim": {"snapshots": {"enabled": True, "claim": {"existing": "mine"}}},
    "settings": {
        "maxStoreBytes": 16777216,
        "memory": "1G",
        "settings": {
            "CLIENT_BIND": "0.0.0.0",
            "CLIENT_SOCKET_MODE": "0600",
            "CLIENT_INSECURE": True,
            "ALLOWED_HOSTS": "map.example",
            "PEER_BIND": "0.0.0.0",
            "SERVICE_DNS_NAME": "other-gossip",
            "DNS_CACHE_TIME": "1m30s",
            "SYNC_INTERVAL": "5s",
            "MAX_KEY_BYTES": "4KiB",
            "MAX_VALUE_BYTES": 2097152,
            "MAX_CONNECTIONS": 100,
            "FLAGS_PREFIX": "features/",
            "SNAPSHOT_INTERVAL": "30s",
            "TOMBSTONE_TTL": "1h",
            "READY_TIMEOUT": "0s",
            "DRAIN_TIMEOUT": "10s",
            "LOG_LEVEL": "off",
        },
    },
    "what is automatic, spelt out": {
        "networkPolicy": {"enabled": "auto"},
        "podDisruptionBudget": {"enabled": "auto"},
        "settings": dict.fromkeys(["GUEST", "SYNC_INTERVAL", "MAX_CONNECTIONS", "HTTP_THREADS", "READY_TIMEOUT"], "auto"),
    },
    "a policy beside the key": {"networkPolicy": {"enabled": True}},
    "not enabled": {"enabled": False},
    "no ready Service": {"readyService": {"enabled": False}},
    "a ready Service of the user's": {"settings": {"READY_DNS_NAME": "other-ready"}},
    "another platform": {
        "namespaceOverride": "edge",
        "securityContext": {"runAsUser": "", "runAsGroup": 1000},
        "livenessProbe": {"enabled": False},
    },
    "mirrors": {
        "mirror": [{"prefix": "nginx/"}, {"prefix": "tls/", "name": "tls", "memory": "48Mi", "settle": "1s"}],
        "token": {"existingSecret": "tokens", "existingReadSecret": "read-tokens"},
    },
    "copies for a subchart": {
        "copyTo": {part: f"web.{part}" for part in ["annotations", "labels", "container", "volumes"]},
        "mesh": {"enabled": True},
    },
    "a log of changes": {"logChanges": ["flags/", "limits/"]},
    "a guest with threads": {"settings": {"GUEST": "True", "HTTP_THREADS": 2}},
    "sizes as in Kubernetes": {"maxStoreBytes": "16Mi", "memory": "1.5GiB", "settings": {"MAX_KEY_BYTES": "4Ki"}},
    "mirrors that reload": {
        "mirror": [
            {"prefix": "nginx/", "runAsUser": 101, "reload": {"process": "nginx", "signal": "USR1"}},
            {"prefix": "rules/", "name": "rules", "plainFiles": True, "fileMode": "0644", "reload": {"url": "http://localhost:9090/"}},
        ],
    },
    "a policy beside the user's": {"allowPeers": True, "networkPolicy": {"enabled": False}},
    "a log in JSON, also from a mirror": {"settings": {"GOSSIP_LOG_FORMAT": "json"}, "mirror": [{"prefix": "nginx/"}]},
    "a test pod with the user's security context": {"helmTest": {"podSpec": {"securityContext": {"runAsUser": 1000}}}},
}

# The group's name is derived from these, each in another way. Another name would start an empty map.
USUAL_RELEASE, *OTHER_RELEASES = ["my-shop", "eu", "eu.1", "x" * 53]

# Each is the name of a Helm release, and its values.
CASES = {name: (USUAL_RELEASE, values) for name, values in VALUES.items()}
CASES |= {f"a release called {release}": (release, {}) for release in OTHER_RELEASES}


def offered(schema, path=""):
    """The paths of all values in a schema, such as ".image.tag"."""
    members = schema.get("items", schema).get("properties", {})
    return {path}.union(*(offered(member, f"{path}.{name}") for name, member in members.items()))


def given(values, path=""):
    """The paths that these values set."""
    if isinstance(values, list):
        return {path}.union(*(given(item, path) for item in values))
    if isinstance(values, dict):
        return {path}.union(*(given(member, f"{path}.{name}") for name, member in values.items()))
    return {path}


def includes_in(text):
    return set(re.findall(r'include "(gossip-sidecar\.\w+)"', text))


def comparable(item, name=""):
    """An object in the form in which `differences` allows additions where they do no harm, and nowhere else."""
    # A further label in a selector selects fewer pods.
    if name in ["selector", "podSelector"]:
        return json.dumps(item, sort_keys=True)

    if isinstance(item, dict):
        return {key: comparable(member, key) for key, member in item.items()}
    if isinstance(item, list) and all(isinstance(it, dict) and "name" in it for it in item):
        return {it["name"]: comparable(it) for it in item}
    return item


class Chart:
    """The user's chart, with the library chart of a source tree."""

    def __init__(self, folder, tree, template=TEMPLATE):
        self.folder = folder
        self.version = yaml.safe_load((tree / "deploy/helm/Chart.yaml").read_text())["version"]
        write_chart(folder, template, [tree / "deploy/helm"])

    def copies(self, helm, release, values):
        """The subchart's values that Helm's complaint asks the user to copy."""
        complaint = try_to_template(helm, self.folder, release, {"gossip-sidecar": values}).stderr
        found = re.search(r"^web:\n( .*\n)+", complaint, re.MULTILINE)
        if not found:
            raise ValueError(f"there is nothing to copy in {complaint!r}")
        return yaml.safe_load(found[0])

    def render(self, helm, release, values):
        """The objects by kind and name. Raises a ValueError with Helm's complaint."""
        copies = self.copies(helm, release, values) if "copyTo" in values else {}

        done = try_to_template(helm, self.folder, release, {"gossip-sidecar": values} | copies)
        if done.returncode != 0:
            raise ValueError(" ".join(done.stderr.split()))

        text = re.sub(rf':{re.escape(self.version)}(?="|$)', ":VERSION", done.stdout, flags=re.MULTILINE)

        # Unless the user sets it, the memory follows what the program needs.
        if "memory" not in values:
            text = re.sub(r"\bmemory: \w+", "memory: NEEDED", text)

        return {f"{it['kind']} {it['metadata']['name']}": comparable(it) for it in objects_in(text)}


@pytest.fixture(params=[pytest.param(it, marks=pytest.mark.needs(it)) for it in ["helm", "helm3"]])
def helm(request):
    return request.param


@pytest.fixture(scope="module")
def charts(old_source, tmp_path_factory):
    """The user's chart before and after."""
    return [Chart(tmp_path_factory.mktemp("chart") / "my-shop", tree) for tree in [old_source, ROOT]]


@pytest.fixture(scope="module")
def released_kinds(old_source):
    return set(re.findall(r"^kind: (\w+)", (old_source / "deploy/helm/templates/_objects.tpl").read_text(), re.MULTILINE))


def test_each_value_is_tried(old_source):
    schema = json.loads((old_source / "deploy/helm/values.schema.json").read_text())

    # Helm itself adds `global` to the values of every chart.
    assert offered(schema) - given(list(VALUES.values())) - {".global"} == set()


def test_each_include_is_tried(old_source):
    pages = (old_source / "docs/HELM.md").read_text() + (old_source / "docs/internals/CHART.md").read_text()

    assert includes_in(pages) == includes_in(TEMPLATE)


@pytest.mark.parametrize("name", CASES, ids=lambda name: re.sub(r"[^\w.]+", "-", name))
def test_the_same_is_rendered(helm, charts, released_kinds, name):
    old_chart, new_chart = charts
    before = old_chart.render(helm, *CASES[name])
    try:
        after = new_chart.render(helm, *CASES[name])
    except ValueError as complaint:
        assert_deliberate([f"chart: {helm}: {name}: it is accepted: {complaint}"])
        return

    # An object that has been added may not be of a kind that the user has turned off.
    turned_off = released_kinds - {it["kind"] for it in before.values()}
    unwanted = [f"chart: {helm}: {name}: what is off stays off: {key}" for key, it in after.items() if it["kind"] in turned_off]

    assert_deliberate(differences(f"chart: {helm}: {name}: the same is rendered", before, after) + unwanted)


@pytest.mark.parametrize("strategy", ["RollingUpdate", "Recreate"])
def test_a_strategy_is_accepted(tmp_path, old_source, helm, strategy):
    template = TEMPLATE.replace("spec:\n", f"spec:\n  strategy: {{type: {strategy}}}\n", 1)
    charts = [Chart(tmp_path / name, tree, template) for name, tree in [("old", old_source), ("new", ROOT)]]

    before, after = (try_to_template(helm, chart.folder, USUAL_RELEASE, {}) for chart in charts)
    assert before.returncode == 0, before.stderr

    complaint = " ".join(after.stderr.split())
    assert_deliberate([f"chart: {helm}: the strategy {strategy} is accepted: {complaint}"] if after.returncode else [])
