"""The released manifests with a new binary: it takes every setting and probe in them, within their memory limits; and who applies
the new ones over them keeps all objects.

Usage: tests/released/manifests.py RELEASED-SOURCE NEW-BINARY    Needs PyYAML, and kubectl or kustomize. The last line is the
verdict: "manifests: N passed, N failed".
"""

import itertools
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml
from harness import HANG_LIMIT_SECS
from harness.manifests import objects_in
from harness.report import check
from sidecar import FILES, NET, Sidecar, comes_true, compare, finish, run

OLD, BINARY = (Path(path).resolve() for path in sys.argv[1:3])
NEW = Path(__file__).resolve().parent.parent.parent
KUSTOMIZE = ["kustomize", "build"] if shutil.which("kustomize") else ["kubectl", "kustomize"]
WORKLOADS = ["Deployment", "StatefulSet", "DaemonSet", "Job"]
PROBES = ["startupProbe", "readinessProbe", "livenessProbe"]

# The objects whose selector may change, as long as it selects the same pods, and where they have it.
SELECTOR_OF = {
    "Service": lambda spec: {"matchLabels": spec["selector"]},
    "PodDisruptionBudget": lambda spec: spec["selector"],
    "NetworkPolicy": lambda spec: spec["podSelector"],
}

# Stands for every volume of a pod: the Secret with the key, and the folders of the socket and the snapshot.
VOLUME = FILES / "volume"
VOLUME.mkdir()
(VOLUME / "gossip.keys").write_bytes(run(BINARY, ["keygen"])[1])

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


def load(tree):
    """What a source tree has for users, by kind and name: whole files, and its components merged into the released examples."""
    deploy = Path(tempfile.mkdtemp(dir=FILES))
    shutil.copytree(tree / "deploy", deploy, dirs_exist_ok=True)
    shutil.copytree(OLD / "deploy/example", deploy / "example", dirs_exist_ok=True)
    folders = [str(it.parent.relative_to(OLD / "deploy")) for it in sorted(OLD.glob("deploy/example/**/kustomization.yaml"))]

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
    return {
        path: {f"{it['kind']} {it['metadata']['name']}": it for it in objects_in(text)}
        for path, text in texts.items()
    }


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


def sidecar_of(document):
    """The sidecar's container, and the environment and arguments that the kubelet gives it."""
    pod = document["spec"]["template"]
    [container] = [it for it in pod["spec"]["initContainers"] if it["name"] == "gossip-sidecar"]
    fields = {"status.podIP": "127.0.0.1", "metadata.name": "pod-1", "metadata.namespace": "shop"}
    fields["metadata.labels['batch.kubernetes.io/job-name']"] = document["metadata"]["name"] if document["kind"] == "Job" else ""
    fields |= {f"metadata.labels['{name}']": value for name, value in pod["metadata"]["labels"].items()}
    settings = {}

    def expand(text):
        return re.sub(r"\$\((\w+)\)", lambda found: settings[found[1]], text)

    for variable in container["env"]:
        value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        for mount in container.get("volumeMounts", []):
            value = value.replace(mount["mountPath"], str(VOLUME))
        settings[variable["name"]] = expand(value)
    return container, settings, [expand(argument) for argument in container.get("args", [])]


def kinds_of_probes(workload):
    container = sidecar_of(workload)[0]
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
    has_passed = comes_true(lambda: passes(probe, sidecar), window)
    check(has_passed, f"{name} passes", f"not within {window} s")

    if "exec" in probe:
        program = probe["exec"]["command"][0]
        is_in_image = f'ENTRYPOINT ["{program}"]' in (NEW / "Dockerfile.scratch").read_text()
        check(is_in_image, f"{name} calls what the image has", program)
    return has_passed


def check_mirrors(path, workload, sidecar):
    """The mirror's containers, if there are any, write a key to their volume. Each is run with --once, so that it ends."""
    mirrors = [it for it in workload["spec"]["template"]["spec"]["initContainers"] if it["name"].startswith("gossip-mirror")]

    for container in mirrors:
        volume = Path(tempfile.mkdtemp(dir=FILES))
        [mount] = container["volumeMounts"]
        arguments = [str(volume) if it == mount["mountPath"] else it for it in container["args"] if it != "--once"]

        sidecar.request("PUT", "/map/files/greeting", b"hello")
        _, _, err = run(BINARY, [*arguments, "--once"], sidecar.settings)
        check((volume / "greeting").exists(), f"{path}: {container['name']} writes its files", f"no file: {err}")


old, new = load(OLD), load(NEW)
for path, objects in old.items():
    pod_labels = labels_of_pods(objects)
    compare(
        f"{path}: all objects are known by the same",
        {name: identity(it, pod_labels) for name, it in objects.items()},
        {name: identity(it, pod_labels) for name, it in new[path].items()},
    )

workloads = [(path, it) for path, objects in old.items() for it in objects.values() if it["kind"] in WORKLOADS]

# After `kubectl rollout undo`, Kubernetes refuses a manifest in which a probe is of another kind.
for path, workload in workloads:
    successor = new[path][f"{workload['kind']} {workload['metadata']['name']}"]
    compare(f"{path}: no probe changes its kind", kinds_of_probes(workload), kinds_of_probes(successor))

for place, (path, workload) in enumerate(workloads, 1):
    container, settings, arguments = sidecar_of(workload)
    code, out, err = run(BINARY, ["sizing", *arguments], settings)
    check(code == 0, f"{path}: all settings are accepted", err.decode())
    if code:
        continue

    need, limit = out.decode().splitlines()[-1].split()[0], container["resources"]["limits"]["memory"]
    check(int(need) <= int(limit.removesuffix("Mi")), f"{path}: its memory limit is enough", f"{need} of {limit}")

    with Sidecar(BINARY, place, *confined(place, settings, arguments)) as sidecar:
        passed = [check_probe(f"{path}: the {kind}", container[kind], sidecar) for kind in kinds_of_probes(workload)]
        if all(passed):
            check_mirrors(path, workload, sidecar)

    # The other workloads have the same probes, and each would wait as long.
    if not all(passed):
        break
finish("manifests")
