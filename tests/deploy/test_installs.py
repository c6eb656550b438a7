"""Holds the copies of the sidecar's container together, and checks what every supplied install must have."""

import copy
import re
import tempfile
from pathlib import Path

import kubernetes_validate
import pytest
from harness import ROOT
from harness.commands import output_of, run
from harness.manifests import (
    KUSTOMIZE,
    init_container,
    kustomize,
    layer,
    objects_in,
    pod_of,
    settings_of,
    try_to_template,
    write_chart,
)

from .admission import inject

# So that the installs are rendered only once.
pytestmark = pytest.mark.xdist_group("installs")

MODEL = "deploy/internal/install/sidecar.yaml"
CHART = "deploy/helm/templates/_pod.tpl"
INJECTION = "deploy/injection/policy.yaml"
HELM_RELEASE = "deploy/example/helmrelease.yaml"
GUESTS = ["deploy/job.yaml", "deploy/backup/backup.yaml"]

GROUP = {"gossip-sidecar/group": "my-shop"}
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"
RULE = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": GROUP}, "matchLabelKeys": ["pod-template-hash"]}
TERM = {"weight": 100, "podAffinityTerm": RULE}

# These guard against an overlay's METRICS_BIND, and follow a Service that an overlay renames.
WITHOUT_OVERLAYS = dict.fromkeys(["args", "env.GOSSIP_SERVICE", "env.MY_POD_SERVICE", "env.MY_POD_READY_SERVICE"])

# What is copied by hand leaves out whatever has a good default, and has the Service's short name.
SHORTENED = WITHOUT_OVERLAYS | {
    **dict.fromkeys(["imagePullPolicy", "env.PEER_PORT", "env.MY_POD_NAME", "securityContext.runAsGroup"]),
    "env.SERVICE_DNS_NAME": "my-shop-gossip",
}

PLAIN = SHORTENED | {
    **dict.fromkeys(f"{probe}Probe.{field}" for probe in ["readiness", "liveness"] for field in ["periodSeconds", "failureThreshold"]),
    # Monitoring needs only this port.
    "ports": [{"name": "health", "containerPort": 46748}],
}

# No Service lists a guest, and nobody probes it once it has started. It always requires the key.
GUEST = SHORTENED | {
    **dict.fromkeys(["ports", "readinessProbe", "livenessProbe"]),
    **dict.fromkeys(["env.MY_POD_IP", "env.METRICS_BIND", "env.READY_DNS_NAME", "env.GOSSIP_KEY_MODE"]),
    "env.GUEST": "true",
}

# How each copy differs from the model. None stands for a field that the copy lacks.
DIFFERENCES = {
    CHART: WITHOUT_OVERLAYS,
    # An empty mode means require. A pod's label can set another.
    INJECTION: WITHOUT_OVERLAYS | {"env.GOSSIP_KEY_MODE": ""},
    # It has the port of k8s-gossipcar, and the seccomp profile is the pod's.
    "k8s-deploy.yaml": WITHOUT_OVERLAYS | {"env.CLIENT_PORT": "80", "securityContext.seccompProfile": None},
    "deploy/plain.yaml": PLAIN,
    HELM_RELEASE: PLAIN,
    # The probe ends the sidecar before the program could start without the map.
    "deploy/job.yaml": GUEST | {"env.READY_TIMEOUT": "10m", "startupProbe.failureThreshold": 60},
    "deploy/backup/backup.yaml": {
        # kustomize replaces these two with the group's.
        **{path: value for path, value in GUEST.items() if path not in ["imagePullPolicy", "env.PEER_PORT"]},
        # The export starts even without the map, to say why it fails.
        "env.READY_TIMEOUT": "2m",
        "startupProbe.failureThreshold": 900,
        # It holds any usual map.
        "resources.limits.memory": "512Mi",
        # These are the pod's.
        **dict.fromkeys(f"securityContext.{field}" for field in ["runAsNonRoot", "runAsUser", "seccompProfile"]),
    },
}

CHART_TEMPLATE = """
kind: Deployment
metadata: {name: my-shop}
spec:
  template:
    metadata:
      labels: {{- include "gossip-sidecar.labels" . | nindent 8 }}
    spec:
      initContainers: {{- include "gossip-sidecar.container" . | nindent 8 }}
      volumes: {{- include "gossip-sidecar.volumes" . | nindent 8 }}
      affinity: {{- include "gossip-sidecar.affinity" (list . .Values.affinity) | nindent 8 }}
---
{{ include "gossip-sidecar.objects" . }}
"""


def load(path):
    """With my-shop as the group."""
    return objects_in(re.sub("GROUP|your-app", "my-shop", (ROOT / path).read_text()))


def application(**pod_fields):
    [deployment] = load("deploy/example/deployment.yaml")
    pod_of(deployment)["spec"].update(pod_fields)
    return deployment


def by_kustomize(deployment):
    return kustomize(layer([deployment], ["sidecar", "budget"]))


def by_chart(deployment):
    with tempfile.TemporaryDirectory() as top:
        write_chart(Path(top, "my-shop"), CHART_TEMPLATE)
        values = {"affinity": pod_of(deployment)["spec"].get("affinity")}
        return objects_in(output_of(try_to_template("helm", Path(top, "my-shop"), "my-shop", values)))


def by_injection(deployment, **labels):
    # The kubelet gives a missing label as empty text.
    labels = GROUP | {"gossip-sidecar/key-mode": ""} | labels
    pod = inject({"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": labels}, "spec": pod_of(deployment)["spec"]})
    kubernetes_validate.validate(pod, "1.34", strict=True)
    return [deployment | {"spec": {"template": pod}}, *load("deploy/injection/group.yaml")]


def by_helm_release(deployment):
    *services, release = load(HELM_RELEASE)
    [renderer] = release["spec"]["postRenderers"]
    return services + kustomize(layer([deployment], **renderer["kustomize"]))


def workload_in(objects):
    """For a CronJob, its Job. The restore's suspended CronJob has the backup's sidecar, as tests/manifests/test_backup.py checks."""
    kinds = ["Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob"]
    [found] = [it for it in objects if it["kind"] in kinds and not it["spec"].get("suspend")]
    return found["spec"].get("jobTemplate", found)


def spec_in(objects):
    return pod_of(workload_in(objects))["spec"]


def container_in(objects):
    """With the settings that the program sees, and the image without its registry."""
    workload = workload_in(objects)
    container = init_container(workload)
    return container | {"env": settings_of(workload), "image": container["image"].rpartition("/")[2]}


def differences(model, other, path=""):
    if not (isinstance(model, dict) and isinstance(other, dict)):
        return {} if model == other else {path: other}

    found = [differences(model.get(name), other.get(name), f"{path}.{name}".lstrip(".")) for name in model | other]
    return {path: value for part in found for path, value in part.items()}


def supplied_files():
    paths = [ROOT / "k8s-deploy.yaml", *ROOT.glob("deploy/**/*")]
    return {str(it.relative_to(ROOT)): it.read_text() for it in paths if it.is_file()}


@pytest.fixture(scope="module")
def installs():
    """The objects of each install, by the file that has its container, or by the example's folder."""
    installers = {MODEL: by_kustomize, CHART: by_chart, INJECTION: by_injection, HELM_RELEASE: by_helm_release}
    installs = {path: install(application()) for path, install in installers.items()}
    installs |= {path: load(path) for path in ["k8s-deploy.yaml", "deploy/plain.yaml", *GUESTS]}

    examples = sorted(it.parent for it in ROOT.glob("deploy/example/**/kustomization.yaml"))
    return installs | {str(it.relative_to(ROOT)): objects_in(run(*KUSTOMIZE, it)) for it in examples}


def test_every_copy_of_the_container_is_compared():
    copies = {path for path, text in supplied_files().items() if re.search(r'health"?, "?--ready', text)}
    assert copies == {MODEL, *DIFFERENCES}


@pytest.mark.parametrize(("path", "intended"), DIFFERENCES.items(), ids=list(DIFFERENCES))
def test_a_copy_differs_only_as_intended(installs, path, intended):
    found = differences(container_in(installs[MODEL]), container_in(installs[path]))
    assert found == intended


def test_every_install_has_a_key(installs):
    for name, objects in installs.items():
        container = container_in(objects)
        [mount] = [it for it in container["volumeMounts"] if container["env"]["GOSSIP_KEY_FILE"] == f"{it['mountPath']}/gossip.keys"]
        [volume] = [it for it in spec_in(objects)["volumes"] if it["name"] == mount["name"]]

        assert volume["secret"] == {"secretName": f"{container['env']['CLUSTER']}-gossip"}, name
        assert (container["env"].get("GOSSIP_KEY_MODE") or "require") == "require", f"{name} requires the key"
        assert [it for it in objects if it["kind"] in ["Secret", "NetworkPolicy"]] == [], f"{name} brings no Secret and no policy"


def test_the_memory_limit_decides_every_maps_size(installs):
    for name, objects in installs.items():
        assert "MAX_STORE_BYTES" not in str(objects), f"{name} sets no MAX_STORE_BYTES"

    # The chart sets it on request, and the alerts and the dashboard name it in their advice.
    texts = {path: text for path, text in supplied_files().items() if not path.startswith(("deploy/helm/", "deploy/monitoring/"))}
    assert [path for path, text in texts.items() if "MAX_STORE_BYTES" in text] == [], "nor does any component"


def test_no_file_contains_a_key():
    key_or_secret = r"[A-Za-z0-9+/]{43}=|kind: Secret|^secretGenerator:"
    manifests = {path: text for path, text in supplied_files().items() if not path.endswith(".md")}
    assert [path for path, text in manifests.items() if re.search(key_or_secret, text, re.MULTILINE)] == []


def test_every_group_has_the_ready_service_and_is_spread(installs):
    for name, objects in installs.items():
        if name in GUESTS:
            continue

        settings = container_in(objects)["env"]
        group = {"gossip-sidecar/group": settings["CLUSTER"]}
        [ready] = [it["spec"] for it in objects if it["metadata"]["name"] == settings["READY_DNS_NAME"].partition(".")[0]]
        found = ready["clusterIP"], ready["selector"], ready.get("publishNotReadyAddresses")
        assert found == ("None", group, None), f"{name} has a Service that lists the ready pods"

        term = copy.deepcopy(TERM)
        term["podAffinityTerm"]["labelSelector"]["matchLabels"] = group
        expected = None if workload_in(objects)["kind"] == "DaemonSet" else {"podAntiAffinity": {PREFERRED: [term]}}
        assert spec_in(objects).get("affinity") == expected, name


def test_the_applications_own_affinity_stays():
    own_term = {"topologyKey": "topology.kubernetes.io/zone", "labelSelector": {"matchLabels": {"app": "database"}}}
    preferred = {"weight": 100, "podAffinityTerm": own_term}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": [own_term]}

    for own in [{"podAffinity": required}, {"podAntiAffinity": required}, {"podAntiAffinity": {PREFERRED: [preferred]}}]:
        anti_affinity = own.get("podAntiAffinity", {})
        expected = own | {"podAntiAffinity": anti_affinity | {PREFERRED: [*anti_affinity.get(PREFERRED, []), TERM]}}

        for install in [by_chart, by_injection]:
            assert spec_in(install(application(affinity=own)))["affinity"] == expected, f"{install.__name__} with {own}"


def test_injection(installs):
    def names(objects):
        return [[it["name"] for it in spec_in(objects)[key]] for key in ["initContainers", "volumes"]]

    furnished = application(volumes=[{"name": "data", "emptyDir": {}}])
    assert names(by_injection(furnished)) == [["gossip-sidecar", "migrate"], ["data", "gossip-key"]], "injection keeps the pod's own lists"

    bare = application()
    del pod_of(bare)["spec"]["initContainers"]
    assert names(by_injection(bare)) == [["gossip-sidecar"], ["gossip-key"]], "it adds those that are missing"

    accepting = by_injection(application(), **{"gossip-sidecar/key-mode": "accept"})
    assert container_in(accepting)["env"]["GOSSIP_KEY_MODE"] == "accept", "a label sets the key's mode"

    of_daemon_set = by_injection(application(), **{"pod-template-generation": "1"})
    assert "affinity" not in spec_in(of_daemon_set), "a DaemonSet's pod gets no affinity"

    def services(name):
        return [it for it in installs[name] if it["kind"] == "Service"]

    assert services(INJECTION) == services(MODEL), "the Services are those of the component"


@pytest.mark.parametrize("name", [CHART, INJECTION])
def test_budgets_that_a_daemon_set_may_get(installs, name):
    """Kubernetes cannot count the replicas of a Job or DaemonSet, and then allows no eviction."""
    labels = ["batch.kubernetes.io/job-name", "pod-template-generation"]
    selector = {"matchLabels": GROUP, "matchExpressions": [{"key": it, "operator": "DoesNotExist"} for it in labels]}

    [budget] = [it["spec"] for it in installs[name] if it["kind"] == "PodDisruptionBudget"]
    assert budget == {"maxUnavailable": 1, "selector": selector}
