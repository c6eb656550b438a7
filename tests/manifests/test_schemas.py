"""Every manifest fits the schemas of the newest Kubernetes versions, as delivered and as kustomize merges it. The objects of each group
fit together, and the memory limits are what `gossip-sidecar sizing` prints.
"""

import re
import tomllib
from pathlib import Path

import kubernetes_validate
import pytest
import yaml
from harness import BINARY, ROOT
from harness.commands import run
from harness.manifests import (
    KUSTOMIZE,
    init_container,
    objects_in,
    pod_of,
    repository,
    settings_of,
)
from harness.pages import blocks
from kubernetes_validate.utils import ValidationError, all_versions, major_minor

from .application import memory_of

VERSIONS = list(dict.fromkeys(map(major_minor, all_versions())))[-3:]
LAST_WITHOUT_NATIVE_SIDECARS = "1.28"

# The first version that serves a kind of ours, if not all do.
SINCE = {"MutatingAdmissionPolicy": (1, 36), "MutatingAdmissionPolicyBinding": (1, 36)}

EXAMPLES = {"Deployment": "example", "StatefulSet": "example/statefulset", "DaemonSet": "example/daemonset"}


def validate(documents, versions=VERSIONS):
    for version in versions:
        for document in documents:
            if SINCE.get(document["kind"], ()) <= tuple(map(int, version.split("."))):
                kubernetes_validate.validate(document, version, strict=True)


def load(path):
    return objects_in((ROOT / path).read_text())


def build(folder):
    return objects_in(run(*KUSTOMIZE, folder))


def overlay(text):
    """Renders a kustomization that lies in a new folder of deploy/."""
    with repository({"gossip-sidecar/deploy/overlay/kustomization.yaml": text}) as top:
        return build(top / "gossip-sidecar/deploy/overlay")


def one(documents, kind):
    [found] = [it for it in documents if it["kind"] == kind]
    return found


def services(documents):
    """The Service that lists all pods, and the one that lists the serving pods."""
    found = [it for it in documents if it["kind"] == "Service"]
    [first] = [it for it in found if it["spec"].get("publishNotReadyAddresses")]
    [ready] = [it for it in found if it is not first]
    return first, ready


def sizing(environment):
    """The memory that a container with these settings needs, in MiB."""
    return run(BINARY, "sizing", env=environment).splitlines()[-1].split()[0]


def scraped(monitor, containers):
    """The containers and ports that a PodMonitor makes Prometheus scrape."""
    targets = []
    for endpoint in monitor["spec"]["podMetricsEndpoints"]:
        kept = containers
        for rule in endpoint.get("relabelings", []):
            assert (rule["action"], rule["sourceLabels"]) == ("keep", ["__meta_kubernetes_pod_container_name"])
            kept = [it for it in kept if re.fullmatch(rule["regex"], it["name"])]

        for container in kept:
            ports = [port for port in container.get("ports", []) if port.get("name") == endpoint["port"]]
            targets += [(container["name"], port["containerPort"]) for port in ports]
    return targets


def check_services(documents, labels, settings):
    service, ready = services(documents)
    for it in [service, ready]:
        assert it["spec"]["selector"] == {"gossip-sidecar/group": labels["gossip-sidecar/group"]}

    assert service["spec"]["ports"][0]["appProtocol"] == "tcp", "a mesh is told the protocol"
    assert settings["SERVICE_DNS_NAME"].split(".")[0] == service["metadata"]["name"]
    assert settings["READY_DNS_NAME"] == f"{ready['metadata']['name']}.shop.svc.cluster.local."
    assert ready["spec"] | {"publishNotReadyAddresses": True} == service["spec"], "nothing else tells them apart"


def check_budget(documents, labels, kind):
    budgets = [it for it in documents if it["kind"] == "PodDisruptionBudget"]
    assert len(budgets) == (0 if kind == "DaemonSet" else 1), "draining a node leaves only DaemonSets alone"

    for budget in budgets:
        selector = budget["spec"]["selector"]
        assert selector["matchLabels"] == {key: labels[key] for key in ["gossip-sidecar/group", "gossip-sidecar/service"] if key in labels}
        assert selector["matchExpressions"] == [{"key": "batch.kubernetes.io/job-name", "operator": "DoesNotExist"}]


def check_monitoring(pod):
    [monitor] = load("deploy/monitoring/podmonitor.yaml")
    [label] = monitor["spec"]["podTargetLabels"]
    assert monitor["spec"]["selector"]["matchExpressions"] == [{"key": label, "operator": "Exists"}]
    assert label in pod["metadata"]["labels"], "the pods are scraped, and their series have the group's name"

    rival = {"name": "rival", "ports": [{"name": "metrics", "containerPort": 9090}, {"name": "health", "containerPort": 8081}]}
    assert scraped(monitor, [rival, *pod["spec"]["initContainers"]]) == [("gossip-sidecar", 46748)], "only the sidecar is scraped"


def check_probes(container, settings):
    probed = {container[probe]["httpGet"]["port"] for probe in ["readinessProbe", "livenessProbe"]}
    served = {int(address.rpartition(":")[2]) for address in settings["METRICS_BIND"].split(",")}
    assert probed <= served

    startup = container["startupProbe"]
    assert settings["DNS_CACHE_TIME"] == "30s", "a DNS cache is outwaited"
    assert startup["periodSeconds"] * startup["failureThreshold"] == 16 * 60, "the startup probe allows for the longest wait"


def check_group(documents, kind="Deployment"):
    """Checks that the objects of a group fit its pods, and the sidecar's memory, ports and files. Returns the sidecar's settings."""
    workload = one(documents, kind)
    pod, container, settings = pod_of(workload), init_container(workload), settings_of(workload, "shop")

    check_services(documents, pod["metadata"]["labels"], settings)
    check_budget(documents, pod["metadata"]["labels"], kind)
    check_monitoring(pod)

    assert settings.get("MY_JOB_NAME") == "", "the sidecar is told of a Job, and this pod belongs to none"
    assert memory_of(workload) == [f"{sizing(settings)}Mi"] * 2
    assert "MAX_STORE_BYTES" not in settings, "the map's size follows from the memory"

    for argument in container.get("args", []):
        flag, value = re.sub(r"\$\((\w+)\)", lambda found: settings[found[1]], argument).split("=")
        settings[flag.removeprefix("--").upper().replace("-", "_")] = value
    check_probes(container, settings)

    volumes = {it["name"] for it in pod["spec"].get("volumes", [])}
    mounted = {Path(it["mountPath"]) for it in container.get("volumeMounts", []) if it["name"] in volumes}
    needed = {Path(path).parent for name, path in settings.items() if name.endswith(("_FILE", "_SOCKET"))}
    assert needed <= mounted, "its files are on volumes"

    return settings


# --- as delivered ---


@pytest.mark.parametrize(
    "path", ["k8s-deploy.yaml", "deploy/plain.yaml", "deploy/injection/policy.yaml", "deploy/injection/group.yaml", "deploy/job.yaml"]
)
def test_a_delivered_file_is_valid(path):
    validate(load(path))


def test_k8s_deploy_is_valid_for_the_oldest_supported_kubernetes():
    run("kubernetes-validate", "--strict", "-k", "1.29", ROOT / "k8s-deploy.yaml")


def test_k8s_deploy_is_valid_without_native_sidecars():
    """The changes are those that the end of the file names."""
    documents = load("k8s-deploy.yaml")
    pod = pod_of(one(documents, "Deployment"))["spec"]

    [container] = pod.pop("initContainers")
    del container["restartPolicy"], container["startupProbe"]
    pod["containers"].append(container)
    del pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"]["matchLabelKeys"]

    validate(documents, [LAST_WITHOUT_NATIVE_SIDECARS])


def test_the_validator_refuses_a_misspelt_field():
    broken = one(load("k8s-deploy.yaml"), "Deployment")
    init_container(broken)["restartPolicies"] = "Always"

    with pytest.raises(ValidationError, match="restartPolicies"):
        validate([broken], VERSIONS[-1:])


@pytest.mark.parametrize("path", ["k8s-deploy.yaml", "deploy/plain.yaml"])
def test_a_delivered_group_fits_together(path):
    check_group(load(path))


def test_the_job_is_a_guest():
    [job] = load("deploy/job.yaml")
    assert pod_of(job)["metadata"]["labels"] == {"gossip-sidecar/guest-of": "my-shop"}

    sidecar = init_container(job)
    settings = {it["name"]: it.get("value", "") for it in sidecar["env"]}
    assert sidecar["resources"]["limits"]["memory"] == f"{sizing(settings)}Mi"

    probe = sidecar["startupProbe"]
    longest_probing_secs = probe["failureThreshold"] * (probe["periodSeconds"] + probe["timeoutSeconds"])
    ready_timeout_secs = 60 * int(settings["READY_TIMEOUT"].removesuffix("m"))
    assert longest_probing_secs < ready_timeout_secs, "the sidecar is ended before it would be ready without the map"


def test_the_memory_in_compose_is_what_sizing_prints():
    limited = [it for it in yaml.safe_load((ROOT / "compose.yaml").read_text())["services"].values() if "mem_limit" in it]
    assert limited

    for service in limited:
        assert service["mem_limit"] == f"{sizing(service['environment'])}m"
        assert service["environment"].get("MAX_STORE_BYTES") is None, "the map's size follows from the memory"


# --- as kustomize merges it ---


def test_the_example():
    merged = build(ROOT / "deploy/example")
    validate(merged)
    check_group(merged)

    before, after = one(load("deploy/example/deployment.yaml"), "Deployment"), one(merged, "Deployment")
    assert after["spec"]["selector"] == before["spec"]["selector"]

    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["package"]["version"]
    assert init_container(after)["image"] == f"registry.example.com/gossip-sidecar:{version}"

    old_pod, pod = pod_of(before)["spec"], pod_of(after)["spec"]
    assert [it["name"] for it in pod["initContainers"]] == ["gossip-sidecar", "migrate"]
    assert pod.keys() - old_pod.keys() == {"affinity", "volumes"}, "nothing else is set for the pod as a whole"
    assert pod["containers"] == old_pod["containers"]


def test_the_example_under_another_name():
    renamed = overlay("resources: [../example]\nnamePrefix: new-\nnameSuffix: -v2\nnamespace: shop\n")
    assert services(renamed)[0]["metadata"]["name"] == "new-my-shop-gossip-v2"

    validate(renamed)
    check_group(renamed)


@pytest.mark.parametrize("mode", [None, "accept", "send"])
def test_the_example_in_each_mode_of_the_key(mode):
    section = (ROOT / "docs/internals/MANIFESTS.md").read_text().partition("## Give a running group a key")[2].partition("\n## ")[0]
    [patch] = re.findall(r"^```yaml\n(  - target:.*?)```", section, re.DOTALL | re.MULTILINE)

    documents = overlay("resources: [../example]\npatches:\n" + (patch.replace("accept", mode) if mode else ""))
    validate(documents)
    check_group(documents)

    deployment = one(documents, "Deployment")
    [volume] = [it for it in pod_of(deployment)["spec"]["volumes"] if it["name"] == "gossip-key"]
    assert volume["secret"]["secretName"] == "my-shop-gossip"

    [mount] = [it for it in init_container(deployment)["volumeMounts"] if it["name"] == "gossip-key"]
    assert mount.keys() - {"mountPath", "readOnly"} == {"name"}, "the whole folder is mounted"

    written = {it["name"]: it.get("value") for it in init_container(deployment)["env"]}
    assert written["GOSSIP_KEY_FILE"] == mount["mountPath"] + "/gossip.keys"
    assert written["GOSSIP_KEY_MODE"] == (mode or "require")
    assert "SERVICE_DNS_NAME" in written, "the other settings stay"


def test_the_manuals_patches_reach_the_sidecar():
    """test_combinations.py has the one that raises the memory, and test_backup.py the upload."""
    patches = [it for it in blocks("docs/INSTALL.md", "yaml") if it.startswith("  - target:")]
    pasted = "".join(it for it in patches if "kind: CronJob" not in it and "&memory" not in it)

    assert "DEFAULTS_DIR" in check_group(overlay(f"resources: [../example]\ncomponents: [../snapshots]\npatches:\n{pasted}"))


def test_an_overlays_metrics_bind_does_not_close_the_port_of_the_probes():
    container = {"name": "gossip-sidecar", "env": [{"name": "METRICS_BIND", "value": "0.0.0.0:9464"}]}
    patch = one(load("deploy/example/deployment.yaml"), "Deployment") | {"spec": {"template": {"spec": {"initContainers": [container]}}}}

    documents = overlay(yaml.dump({"resources": ["../example"], "patches": [{"patch": yaml.dump(patch)}]}))
    assert "0.0.0.0:9464" in check_group(documents)["METRICS_BIND"]


def test_the_example_with_a_socket():
    documents = build(ROOT / "deploy/example/socket")
    deployment = one(documents, "Deployment")
    validate([deployment])
    assert check_group(documents)["CLIENT_PORT"] == "off"

    pod, sidecar = pod_of(deployment)["spec"], init_container(deployment)
    assert pod["containers"][0]["volumeMounts"] == [it for it in sidecar["volumeMounts"] if it["name"] == "gossip-socket"]
    assert pod["securityContext"]["supplementalGroups"] == [sidecar["securityContext"]["runAsGroup"]], "the application may connect"


@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet"])
@pytest.mark.parametrize("renaming", ["", "namePrefix: new-\n"], ids=["as it is", "renamed"])
def test_the_examples_of_other_kinds(kind, renaming):
    documents = overlay(f"resources: [../{EXAMPLES[kind]}]\n{renaming}")
    validate(documents)
    check_group(documents, kind)


@pytest.mark.parametrize("kind", EXAMPLES)
@pytest.mark.parametrize("snapshots", ["snapshots", "snapshots/claim"])
@pytest.mark.parametrize("others", [[], ["mesh"]], ids=["alone", "mesh"])
def test_the_examples_with_snapshots(kind, snapshots, others):
    fields = {"resources": [f"../{EXAMPLES[kind]}"], "components": [f"../{it}" for it in [snapshots, *others]], "namePrefix": "new-"}
    documents = overlay(yaml.dump(fields))

    claims = [it for it in documents if it["kind"] == "PersistentVolumeClaim"]
    validate([one(documents, kind), *claims], VERSIONS[-1:])
    assert "SNAPSHOT_FILE" in check_group(documents, kind)

    pod = pod_of(one(documents, kind))["spec"]
    assert pod.get("securityContext", {}).get("fsGroup") is None, "the application's volumes keep their group"

    claim_names = [services(documents)[0]["metadata"]["name"]] if snapshots == "snapshots/claim" else []
    assert [it["metadata"]["name"] for it in claims] == claim_names

    source = {"persistentVolumeClaim": {"claimName": claim_names[0]}} if claim_names else {"emptyDir": {}}
    [volume] = [it for it in pod["volumes"] if it["name"] == "gossip-snapshot"]
    assert volume == {"name": "gossip-snapshot", **source}
