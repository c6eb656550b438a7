"""The released manifests with a new binary: it accepts every setting and probe in them, within their memory limits; and who applies
the new ones over them keeps all objects.
"""

import itertools
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
import yaml
from harness import BINARY, HANG_LIMIT_SECS, ROOT
from harness.manifests import KUSTOMIZE, init_container, objects_in, pod_of

from .addresses import NET
from .comparison import assert_deliberate, differences
from .sidecar import Sidecar, comes_true, run

# One worker renders the manifests.
pytestmark = [pytest.mark.needs(KUSTOMIZE[0]), pytest.mark.xdist_group("manifests")]

WORKLOADS = ["Deployment", "StatefulSet", "DaemonSet", "Job"]
PROBES = ["startupProbe", "readinessProbe", "livenessProbe"]

# The objects whose selector may change, as long as it selects the same pods, and where they have it.
SELECTOR_OF = {
    "Service": lambda spec: {"matchLabels": spec["selector"]},
    "PodDisruptionBudget": lambda spec: spec["selector"],
    "NetworkPolicy": lambda spec: spec["podSelector"],
}

# What users add to a workload that has the sidecar.
ADDITIONS = [["mesh"], ["snapshots"], ["snapshots/claim"], ["mirror"]]

# What users add to a workload without the sidecar. Only `sidecar` has a folder of its own for each kind of workload.
# Each of these installs ends with `check-rollouts`.
INSTALLS = [["sidecar"], ["sidecar", "allow-peers"], ["sidecar", "budget"], ["only-labelled", "sidecar"]]
INSTALLS += [["sidecar", "backup"], ["sidecar", "one-per-node", "tolerate-outages", "fs-group", "snapshots/node"]]

# A DaemonSet has a pod on each node already, and no use for a budget. It refuses these.
NOT_FOR_DAEMONSETS = {"one-per-node", "budget"}

# For each kind of workload, its folder in deploy/ and in deploy/example/.
KIND_FOLDERS = ["", "statefulset", "daemonset"]

# The files that are applied as they are.
PATHS = [
    "plain.yaml",
    "job.yaml",
    "backup/backup.yaml",
    "snapshots/node/volume.yaml",
    "injection/group.yaml",
    "injection/policy.yaml",
    "monitoring/podmonitor.yaml",
]


def with_member(path):
    """The file's objects with its workload as the main one, and a copy of that workload as a member."""
    objects = list(yaml.safe_load_all(path.read_text()))
    [main] = [it for it in objects if it["kind"] in WORKLOADS]
    main["metadata"].setdefault("labels", {})["gossip-sidecar/role"] = "main"

    member = main | {"metadata": {"name": "worker", "labels": {"gossip-sidecar/role": "member"}}}
    return yaml.safe_dump_all([*objects, member])


def in_namespace(path):
    objects = list(yaml.safe_load_all(path.read_text()))
    for it in objects:
        it["metadata"]["namespace"] = "shop"
    return yaml.safe_dump_all(objects)


def name_of(document):
    return f"{document['kind']} {document['metadata']['name']}"


def load(tree, old_source, deploy):
    """What a source tree has for users, by kind and name: whole files, and its components merged into the released examples."""
    shutil.copytree(tree / "deploy", deploy, dirs_exist_ok=True)
    shutil.copytree(old_source / "deploy/example", deploy / "example", dirs_exist_ok=True)
    examples = sorted(old_source.glob("deploy/example/**/kustomization.yaml"))
    folders = [str(it.parent.relative_to(old_source / "deploy")) for it in examples]

    for kind, additions in itertools.product(KIND_FOLDERS, ADDITIONS + INSTALLS):
        components = [Path(kind, it) if it == "sidecar" else it for it in additions if kind != "daemonset" or it not in NOT_FOR_DAEMONSETS]
        folder = "-".join([kind or "deployment", "with", *additions]).replace("/", "-")
        overlay = {"resources": [f"../example/{kind}"], "components": [f"../{it}" for it in components]}
        (deploy / folder).mkdir()

        if additions in INSTALLS:
            workload = f"{kind or 'deployment'}.yaml"
            shutil.copy(deploy / "example" / kind / workload, deploy / folder)
            overlay["resources"] = [workload]
            overlay["transformers"] = ["../check-rollouts"]

        if "only-labelled" in additions:
            (deploy / folder / workload).write_text(with_member(deploy / folder / workload))

        if "snapshots/node" in additions:
            (deploy / folder / workload).write_text(in_namespace(deploy / folder / workload))

        (deploy / folder / "kustomization.yaml").write_text(yaml.safe_dump(overlay))
        folders.append(folder)

    texts = {folder: subprocess.check_output([*KUSTOMIZE, str(deploy / folder)]) for folder in folders}
    for path in PATHS:
        texts[path] = (deploy / path).read_text()
    texts["k8s-deploy.yaml"] = (tree / "k8s-deploy.yaml").read_text()
    return {path: {name_of(it): it for it in objects_in(text)} for path, text in texts.items()}


def selects(selector, labels):
    is_met = {"Exists": lambda key: key in labels, "DoesNotExist": lambda key: key not in labels}
    has_labels = selector["matchLabels"].items() <= labels.items()
    return has_labels and all(is_met[it["operator"]](it["key"]) for it in selector.get("matchExpressions", []))


def selection(document, pod_labels):
    """Whether an object selects the released pods, and strangers; for other kinds, the selector itself."""
    spec = document.get("spec", {})
    if document["kind"] not in SELECTOR_OF:
        return [spec.get("selector")]

    selector = SELECTOR_OF[document["kind"]](spec)
    strangers = dict.fromkeys(pod_labels, "another")
    return {"the released pods": selects(selector, pod_labels), "strangers": selects(selector, strangers)}


def labels_of_pods(objects):
    """Those of a file's workload. The file for injection has none."""
    templates = [it["spec"]["template"] for it in objects.values() if it["kind"] in WORKLOADS]
    return templates[0]["metadata"]["labels"] if templates else {"gossip-sidecar/group": "GROUP"}


def identity(document, pod_labels):
    """By what others know an object: its labels, whom it selects, and the names, ports and volumes in it."""
    spec = document.get("spec", {})
    pod = spec.get("jobTemplate", document).get("spec", {}).get("template", {})
    containers = [it for kind in ["initContainers", "containers"] for it in pod.get("spec", {}).get(kind, [])]
    variables = [variable for it in containers for variable in it.get("env", [])]
    return {
        "labels": document["metadata"].get("labels", {}),
        "selects": selection(document, pod_labels),
        "labels of pods": pod.get("metadata", {}).get("labels", {}),
        "images": {it["name"]: it["image"].rsplit(":", 1)[0] for it in containers},
        "ports": [port.get("port") for port in spec.get("ports", [])],
        "ports of containers": {(port.get("name"), port["containerPort"]) for it in containers for port in it.get("ports", [])},
        "annotations of pods": pod.get("metadata", {}).get("annotations", {}),
        "volumes": {it["name"]: it for it in pod.get("spec", {}).get("volumes", [])},
        "mounts": {(mount["name"], mount["mountPath"]) for it in containers for mount in it.get("volumeMounts", [])},
        "files": {it["name"]: it.get("value") for it in variables if it["name"].endswith("_FILE")},
        # Kubernetes refuses to change a claim.
        "claim": spec if document["kind"] == "PersistentVolumeClaim" else None,
    }


def command_of(document, volume):
    """The environment and the arguments that the kubelet gives the sidecar. The folder stands for every volume of the pod."""
    pod, container = pod_of(document), init_container(document)
    fields = {"status.podIP": "127.0.0.1", "metadata.name": "pod-1", "metadata.namespace": "shop"}
    fields["metadata.labels['batch.kubernetes.io/job-name']"] = document["metadata"]["name"] if document["kind"] == "Job" else ""
    fields |= {f"metadata.labels['{name}']": value for name, value in pod["metadata"]["labels"].items()}
    settings = {}

    def expand(text):
        return re.sub(r"\$\((\w+)\)", lambda found: settings[found[1]], text)

    for variable in container["env"]:
        value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        for mount in container.get("volumeMounts", []):
            value = value.replace(mount["mountPath"], str(volume))
        settings[variable["name"]] = expand(value)
    return settings, [expand(argument) for argument in container.get("args", [])]


def kinds_of_probes(workload):
    container = init_container(workload)
    return {probe: sorted(container[probe].keys() & {"exec", "httpGet", "tcpSocket", "grpc"}) for probe in PROBES if probe in container}


def confined(place, settings, arguments):
    """The same on an address of the test's own, where no privilege is needed, and without DNS."""
    ip = f"{NET}.{place}"

    def on_own_address(text):
        return text.replace("[::]:", f"{ip}:").replace("0.0.0.0:", f"{ip}:")

    settings = {name: on_own_address(value) for name, value in settings.items()} | {"SERVICE_DNS_NAME": ip}
    if "READY_DNS_NAME" in settings:
        settings["READY_DNS_NAME"] = ip
    if settings["CLIENT_PORT"] != "off":
        settings["CLIENT_PORT"] = "8081"
    return settings, [on_own_address(argument) for argument in arguments]


def passes(probe, sidecar):
    if "httpGet" in probe:
        return sidecar.status("GET", probe["httpGet"]["path"], port=probe["httpGet"]["port"]) == 200
    return run(BINARY, probe["exec"]["command"][1:], sidecar.settings)[0] == 0


def check_probe(name, probe, sidecar):
    window = min(probe.get("periodSeconds", 10) * probe.get("failureThreshold", 3), HANG_LIMIT_SECS)
    assert comes_true(lambda: passes(probe, sidecar), window), f"{name} passes within {window} s"

    if "exec" in probe:
        program = probe["exec"]["command"][0]
        assert f'ENTRYPOINT ["{program}"]' in (ROOT / "Dockerfile.scratch").read_text(), f"{name} calls what the image has"


def check_mirrors(path, workload, sidecar):
    """The mirror's containers, if there are any, write a key to their volume. Each is run with --once, so that it ends."""
    mirrors = [it for it in pod_of(workload)["spec"]["initContainers"] if it["name"].startswith("gossip-mirror")]

    for container in mirrors:
        with tempfile.TemporaryDirectory() as volume:
            [mount] = container["volumeMounts"]
            arguments = [volume if it == mount["mountPath"] else it for it in container["args"] if it != "--once"]

            sidecar.request("PUT", "/map/files/greeting", b"hello")
            _, _, complaint = run(BINARY, [*arguments, "--once"], sidecar.settings)
            assert Path(volume, "greeting").exists(), f"{path}: {container['name']} writes its files: {complaint}"


@pytest.fixture(scope="module")
def released(old_source, tmp_path_factory):
    return load(old_source, old_source, tmp_path_factory.mktemp("deploy"))


@pytest.fixture(scope="module")
def current(old_source, tmp_path_factory):
    return load(ROOT, old_source, tmp_path_factory.mktemp("deploy"))


@pytest.fixture
def workloads(released):
    """Each with its path."""
    found = [(path, it) for path, objects in released.items() for it in objects.values() if it["kind"] in WORKLOADS]
    assert found
    return found


@pytest.fixture
def volume(stage):
    """For the Secret with the key, the socket and the snapshot."""
    return stage.file("gossip.keys", run(BINARY, ["keygen"])[1].decode()).parent


def test_all_objects_are_known_by_the_same(released, current):
    found = []
    for path, objects in released.items():
        pod_labels = labels_of_pods(objects)
        before = {name: identity(it, pod_labels) for name, it in objects.items()}
        after = {name: identity(it, pod_labels) for name, it in current[path].items()}
        found += differences(f"{path}: all objects are known by the same", before, after)

    assert_deliberate(found)


def test_no_probe_changes_its_kind(workloads, current):
    """After `kubectl rollout undo`, Kubernetes refuses a manifest in which a probe is of another kind."""
    found = []
    for path, workload in workloads:
        successor = current[path][name_of(workload)]
        found += differences(f"{path}: no probe changes its kind", kinds_of_probes(workload), kinds_of_probes(successor))

    assert_deliberate(found)


def test_the_released_settings_fit_the_released_memory_limits(workloads, volume):
    for path, workload in workloads:
        settings, arguments = command_of(workload, volume)
        code, out, complaint = run(BINARY, ["sizing", *arguments], settings)
        assert code == 0, f"{path}: all settings are accepted: {complaint}"

        need = out.decode().splitlines()[-1].split()[0]
        limit = init_container(workload)["resources"]["limits"]["memory"]
        assert int(need) <= int(limit.removesuffix("Mi")), f"{path}: its memory limit is enough"


def test_the_released_probes_and_mirrors_work(workloads, volume):
    for place, (path, workload) in enumerate(workloads, 1):
        with Sidecar(BINARY, place, *confined(place, *command_of(workload, volume))) as sidecar:
            for kind in kinds_of_probes(workload):
                check_probe(f"{path}: the {kind}", init_container(workload)[kind], sidecar)
            check_mirrors(path, workload, sidecar)
