"""A user's chart, written for the released library chart, gets the new one instead. With every include and every value that the
released one offered, it must render all that it did before, apart from the version. Objects and fields may have been added.

Usage: tests/released/chart.py RELEASED-SOURCE    Needs PyYAML, and `.ci/install helm helm3`. The last line is the verdict:
"chart: N passed, N failed".
"""

import json
import re
import sys
from pathlib import Path

import yaml
from harness import ROOT
from harness.manifests import objects_in, try_to_template, write_chart
from harness.report import check, suite
from sidecar import FILES, compare

OLD = Path(sys.argv[1]).resolve()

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
RELEASE_NAMES = ["my-shop", "eu", "eu.1", "x" * 53]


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
    """An object in the form in which `compare` allows additions where they do no harm, and nowhere else."""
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


def check_rendering(name, helm, release, values):
    try:
        before, after = old_chart.render(helm, release, values), new_chart.render(helm, release, values)
    except ValueError as complaint:
        check(False, f"{helm}: {name}: it is accepted", str(complaint))
        return

    compare(f"{helm}: {name}: the same is rendered", before, after)

    # An object that has been added may not be of a kind that the user has turned off.
    unwanted = {it["kind"] for it in after.values()} & (released_kinds - {it["kind"] for it in before.values()})
    check(not unwanted, f"{helm}: {name}: what is off stays off", sorted(unwanted))


def check_strategy(helm, strategy):
    template = TEMPLATE.replace("spec:\n", f"spec:\n  strategy: {{type: {strategy}}}\n", 1)
    charts = [Chart(FILES / helm / strategy / name, tree, template) for name, tree in [("old", OLD), ("new", ROOT)]]

    before, after = (try_to_template(helm, chart.folder, RELEASE_NAMES[0], {}) for chart in charts)
    assert before.returncode == 0, before.stderr
    check(after.returncode == 0, f"{helm}: the strategy {strategy} is accepted", " ".join(after.stderr.split()))


old_chart, new_chart = Chart(FILES / "old/my-shop", OLD), Chart(FILES / "new/my-shop", ROOT)
released_kinds = set(re.findall(r"^kind: (\w+)", (OLD / "deploy/helm/templates/_objects.tpl").read_text(), re.MULTILINE))

# Helm itself adds `global` to the values of every chart.
released_values = offered(json.loads((OLD / "deploy/helm/values.schema.json").read_text())) - {".global"}
released_includes = includes_in((OLD / "docs/HELM.md").read_text() + (OLD / "docs/internals/CHART.md").read_text())

with suite("chart"):
    compare("each value is tried", released_values, given(list(VALUES.values())))
    compare("each include is tried", sorted(released_includes), sorted(includes_in(TEMPLATE)))

    for helm in ["helm", "helm3"]:
        for name, values in VALUES.items():
            check_rendering(name, helm, RELEASE_NAMES[0], values)
        for release in RELEASE_NAMES[1:]:
            check_rendering(f"a release called {release}", helm, release, {})
        for strategy in ["RollingUpdate", "Recreate"]:
            check_strategy(helm, strategy)
