"""Checks every manifest against the schemas of the newest Kubernetes versions: as delivered, and as kustomize merges them; and
the memory limits against `gossip-sidecar sizing`.

Usage: tests/scripts/manifests.py BINARY    Needs Python with kubernetes-validate, and kubectl or kustomize.

The last line is the verdict: "manifests: N passed, N failed".
"""

import copy
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import kubernetes_validate
import yaml
from kubernetes_validate.utils import all_versions, major_minor

ROOT = Path(__file__).resolve().parent.parent.parent
BINARY = Path(sys.argv[1]).resolve()
VERSIONS = list(dict.fromkeys(map(major_minor, all_versions())))[-3:]
IMAGE = "registry.example.com/gossip-sidecar:" + re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
# The last one without native sidecars.
OLD_VERSION = "1.28"
# The API version by which a kind of ours is served, if not by all of these.
SINCE = {"MutatingAdmissionPolicy": "1.36", "MutatingAdmissionPolicyBinding": "1.36"}

# Overlays are written into a copy, since other tests read deploy/ at the same time.
SCRATCH = tempfile.TemporaryDirectory()
DEPLOY_COPY = shutil.copytree(ROOT / "deploy", Path(SCRATCH.name, "deploy"))

passed, failed = 0, 0


def check(name, problem=None):
    global passed, failed
    passed, failed = (passed + 1, failed) if not problem else (passed, failed + 1)
    print(f"{'ok' if not problem else 'FAILED'}  {name}" + (f": {problem}" if problem else ""))


def same(name, found, expected):
    check(name, None if found == expected else f"{found!r} is not {expected!r}")


def invalid(document, version):
    """Why a document is refused, if it is."""
    try:
        kubernetes_validate.validate(document, version, strict=True)
    except Exception as error:
        return getattr(error, "message", str(error)).splitlines()[0]
    return None


def validate(name, documents, versions=VERSIONS):
    for version in versions:
        for document in documents:
            kind = document["kind"]
            if float(SINCE.get(kind, "0").replace(".", "0")) <= float(version.replace(".", "0")):
                check(f"{name}: {kind} for Kubernetes {version}", invalid(document, version))


def load(path):
    return [document for document in yaml.safe_load_all((ROOT / path).read_text()) if document]


def one(documents, kind):
    [found] = [document for document in documents if document["kind"] == kind]
    return found


def services(documents):
    """The Service that lists all pods, and the one that lists the serving pods."""
    found = [document for document in documents if document["kind"] == "Service"]
    [first] = [it for it in found if it["spec"].get("publishNotReadyAddresses")]
    [ready] = [it for it in found if it is not first]
    return first, ready


def sidecar(pod_spec):
    [found] = [c for c in pod_spec["initContainers"] if c["name"] == "gossip-sidecar"]
    return found


def kustomize(folder):
    command = ["kustomize", "build"] if shutil.which("kustomize") else ["kubectl", "kustomize"]
    done = subprocess.run([*command, str(folder)], capture_output=True, text=True)
    return (list(yaml.safe_load_all(done.stdout)), None) if done.returncode == 0 else (None, done.stderr)


def sizing(environment):
    """The memory that a container with these settings needs, in MiB."""
    done = subprocess.run([BINARY, "sizing"], env=environment, capture_output=True, text=True, check=True)
    return done.stdout.splitlines()[-1].split()[0]


def scraped(monitor, pod):
    """The containers and ports of a pod that a PodMonitor makes Prometheus scrape."""
    targets = []
    for endpoint in monitor["spec"]["podMetricsEndpoints"]:
        containers = pod["containers"] + pod["initContainers"]
        for rule in endpoint.get("relabelings", []):
            assert (rule["action"], rule["sourceLabels"]) == ("keep", ["__meta_kubernetes_pod_container_name"])
            containers = [it for it in containers if re.fullmatch(rule["regex"], it["name"])]

        for container in containers:
            ports = [port for port in container.get("ports", []) if port.get("name") == endpoint["port"]]
            targets += [(container["name"], port["containerPort"]) for port in ports]
    return targets


def group_of(documents, name, kind="Deployment"):
    """Whether the objects of a group select its pods, and are found by its DNS name; and whether Prometheus finds the pods.
    Also checks the sidecar's memory, ports and files, and returns its settings."""
    labels = one(documents, kind)["spec"]["template"]["metadata"]["labels"]
    service, ready = services(documents)
    budgets = [document for document in documents if document["kind"] == "PodDisruptionBudget"]
    # Draining a node leaves DaemonSets alone.
    same(f"{name}: disruption budgets", len(budgets), 0 if kind == "DaemonSet" else 1)
    for selector in [it["spec"]["selector"] for it in [service, ready]]:
        same(f"{name}: the pods are selected by their group", selector, {"gossip-sidecar/group": labels["gossip-sidecar/group"]})
    same(f"{name}: a mesh is told the protocol", service["spec"]["ports"][0]["appProtocol"], "tcp")
    for budget in budgets:
        ours = {key: labels[key] for key in ["gossip-sidecar/group", "gossip-sidecar/service"] if key in labels}
        same(f"{name}: the budget selects the pods", budget["spec"]["selector"]["matchLabels"], ours)
        no_job = {"key": "batch.kubernetes.io/job-name", "operator": "DoesNotExist"}
        same(f"{name}: the budget leaves Jobs out", budget["spec"]["selector"]["matchExpressions"], [no_job])
    [monitor] = load("deploy/monitoring/podmonitor.yaml")
    [label] = monitor["spec"]["podTargetLabels"]
    same(f"{name}: the pods are scraped", monitor["spec"]["selector"]["matchExpressions"], [{"key": label, "operator": "Exists"}])
    same(f"{name}: their series have the group's name", label in labels, True)
    container = sidecar(one(documents, kind)["spec"]["template"]["spec"])
    variables = {"MY_POD_NAMESPACE": "shop"}
    for variable in container["env"]:
        path = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath", "")
        label = re.fullmatch(r"metadata\.labels\['(.*)'\]", path)
        if label:
            variables[variable["name"]] = ({"batch.kubernetes.io/job-name": ""} | labels)[label[1]]
        elif "value" in variable:
            expand = lambda found: variables.get(found[1], found[0])
            variables[variable["name"]] = re.sub(r"\$\((\w+)\)", expand, variable["value"])
    same(f"{name}: the sidecar is told of a Job, and this pod belongs to none", variables.get("MY_JOB_NAME"), "")
    host = variables["SERVICE_DNS_NAME"].split(".")[0]
    same(f"{name}: SERVICE_DNS_NAME is the Service", host, service["metadata"]["name"])
    same(f"{name}: READY_DNS_NAME is the second Service, in full", variables["READY_DNS_NAME"], f"{ready['metadata']['name']}.shop.svc.cluster.local.")
    same(f"{name}: nothing else tells them apart", ready["spec"] | {"publishNotReadyAddresses": True}, service["spec"])
    memory = [container["resources"][of]["memory"] for of in ["requests", "limits"]]
    same(f"{name}: the memory is what sizing prints", memory, [f"{sizing(variables)}Mi"] * 2)
    same(f"{name}: the map's size follows from it", variables.get("MAX_STORE_BYTES"), None)
    for argument in container.get("args", []):
        flag, value = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], argument).split("=")
        variables[flag.removeprefix("--").upper().replace("-", "_")] = value
    probed = {container[probe]["httpGet"]["port"] for probe in ["readinessProbe", "livenessProbe"]}
    served = {int(address.rpartition(":")[2]) for address in variables["METRICS_BIND"].split(",")}
    same(f"{name}: the sidecar listens where it is probed", probed - served, set())
    startup = container["startupProbe"]
    same(f"{name}: a DNS cache is outwaited", variables["DNS_CACHE_TIME"], "30s")
    same(f"{name}: the startup probe allows for the longest wait", startup["periodSeconds"] * startup["failureThreshold"], 16 * 60)
    pod = one(documents, kind)["spec"]["template"]["spec"]
    rival = {"name": "rival", "ports": [{"name": "metrics", "containerPort": 9090}, {"name": "health", "containerPort": 8081}]}
    same(f"{name}: only the sidecar is scraped", scraped(monitor, pod | {"containers": [rival]}), [("gossip-sidecar", 46748)])
    volumes = {volume["name"] for volume in pod.get("volumes", [])}
    mounted = {Path(mount["mountPath"]) for mount in container.get("volumeMounts", []) if mount["name"] in volumes}
    needed = {Path(path).parent for setting, path in variables.items() if setting.endswith(("_FILE", "_SOCKET"))}
    same(f"{name}: its files are on volumes", needed - mounted, set())
    return variables


delivered = ["k8s-deploy.yaml", "deploy/plain.yaml", "deploy/injection/policy.yaml", "deploy/injection/group.yaml"]
for path in [*delivered, "deploy/job.yaml"]:
    validate(path, load(path))

# A validator that takes everything would be no use.
broken = copy.deepcopy(one(load("k8s-deploy.yaml"), "Deployment"))
sidecar(broken["spec"]["template"]["spec"])["restartPolicies"] = "Always"
check("a misspelt field is refused", None if invalid(broken, VERSIONS[-1]) else "it is not")

for path in ["k8s-deploy.yaml", "deploy/plain.yaml"]:
    group_of(load(path), path)

[job] = load("deploy/job.yaml")
guest = job["spec"]["template"]
same("the Job's pod is a guest and no member", guest["metadata"]["labels"], {"gossip-sidecar/guest-of": "my-shop"})
need = sizing({variable["name"]: variable.get("value", "") for variable in sidecar(guest["spec"])["env"]})
same("the Job's memory is what sizing prints with a key", sidecar(guest["spec"])["resources"]["limits"]["memory"], f"{need}Mi")

[timeout] = [it["value"] for it in sidecar(guest["spec"])["env"] if it["name"] == "READY_TIMEOUT"]
probe = sidecar(guest["spec"])["startupProbe"]
longest_probing_s = probe["failureThreshold"] * (probe["periodSeconds"] + probe["timeoutSeconds"])
same("the Job's sidecar is ended before it would be ready without the map", longest_probing_s < 60 * int(timeout.removesuffix("m")), True)

# As the end of k8s-deploy.yaml says.
old = load("k8s-deploy.yaml")
pod = one(old, "Deployment")["spec"]["template"]["spec"]
[container] = pod.pop("initContainers")
del container["restartPolicy"], container["startupProbe"]
pod["containers"].append(container)
del pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"]["matchLabelKeys"]
validate("k8s-deploy.yaml without native sidecars", old, [OLD_VERSION])

for name, service in yaml.safe_load((ROOT / "compose.yaml").read_text())["services"].items():
    if "mem_limit" in service:
        same(f"compose.yaml: the memory of {name} is what sizing prints", service["mem_limit"], f"{sizing(service['environment'])}m")
        same(f"compose.yaml: the size of {name} follows from it", service["environment"].get("MAX_STORE_BYTES"), None)

before = one(load("deploy/example/deployment.yaml"), "Deployment")
merged, problem = kustomize(ROOT / "deploy/example")
check("deploy/example: kustomize merges it", problem)
if merged:
    validate("deploy/example, merged", merged)
    group_of(merged, "deploy/example, merged")
    after = one(merged, "Deployment")
    same("the Deployment keeps its selector", after["spec"]["selector"], before["spec"]["selector"])
    pod = after["spec"]["template"]["spec"]
    same("the sidecar starts first", [c["name"] for c in pod["initContainers"]], ["gossip-sidecar", "migrate"])
    same("the image is the overlay's", sidecar(pod)["image"], IMAGE)
    same("nothing else is set for the pod as a whole", pod.keys() - before["spec"]["template"]["spec"].keys(), {"affinity", "volumes"})
    same("the containers stay as they were", pod["containers"], before["spec"]["template"]["spec"]["containers"])

    with tempfile.TemporaryDirectory(dir=DEPLOY_COPY) as folder:
        lines = "resources: [../example]\nnamePrefix: new-\nnameSuffix: -v2\nnamespace: shop\n"
        Path(folder, "kustomization.yaml").write_text(lines)
        renamed, problem = kustomize(folder)
        check("deploy/example: kustomize renames it", problem)
        if renamed:
            same("the Service is renamed", services(renamed)[0]["metadata"]["name"], "new-my-shop-gossip-v2")
            validate("deploy/example, renamed", renamed)
            group_of(renamed, "deploy/example, renamed")

    def encrypted(mode=""):
        """The example in a mode, as docs/internals/MANIFESTS.md says."""
        with tempfile.TemporaryDirectory(dir=DEPLOY_COPY) as folder:
            lines = "resources: [../example]\npatches:\n"
            [patch] = re.findall(r"^```yaml\n(  - target:.*?)```", encryption, re.DOTALL | re.MULTILINE)
            Path(folder, "kustomization.yaml").write_text(lines + (patch.replace("accept", mode) if mode else ""))
            return kustomize(folder)

    encryption = (ROOT / "docs/internals/MANIFESTS.md").read_text().partition("## Give a running group a key")[2].partition("\n## ")[0]
    for mode in ["", "accept", "send"]:
        documents, problem = encrypted(mode)
        name = f"deploy/example, in the mode {mode or 'that it comes with'}"
        check(f"{name}: kustomize merges it", problem)
        if documents:
            validate(name, documents)
            group_of(documents, name)
            pod = one(documents, "Deployment")["spec"]["template"]["spec"]
            [volume] = [v for v in pod["volumes"] if v["name"] == "gossip-key"]
            same(f"{name}: the Secret is the group's", volume["secret"]["secretName"], "my-shop-gossip")
            [mount] = [m for m in sidecar(pod)["volumeMounts"] if m["name"] == "gossip-key"]
            same(f"{name}: the folder is mounted, and not to be written", mount.keys() - {"mountPath", "readOnly"}, {"name"})
            found = {v["name"]: v.get("value") for v in sidecar(pod)["env"]}
            same(f"{name}: its file is read", found["GOSSIP_KEY_FILE"], mount["mountPath"] + "/gossip.keys")
            same(f"{name}: the mode", found["GOSSIP_KEY_MODE"], mode or "require")
            same(f"{name}: the rest is there", "SERVICE_DNS_NAME" in found, True)

# The manual's patches together. tests/manifests/combinations.py has the one that raises the memory, and backup.py the upload.
patches = re.findall(r"^```yaml\n(  - target:.*?)^```", (ROOT / "docs/INSTALL.md").read_text(), re.DOTALL | re.MULTILINE)
with tempfile.TemporaryDirectory(dir=DEPLOY_COPY) as folder:
    pasted = "".join(it for it in patches if "kind: CronJob" not in it and "&memory" not in it)
    Path(folder, "kustomization.yaml").write_text(f"resources: [../example]\ncomponents: [../snapshots]\npatches:\n{pasted}")
    same("the manual's patches reach the sidecar", "DEFAULTS_DIR" in group_of(kustomize(folder)[0], "the manual's patches"), True)

# An overlay's own METRICS_BIND must not close the probes' port.
with tempfile.TemporaryDirectory(dir=DEPLOY_COPY) as folder:
    container = {"name": "gossip-sidecar", "env": [{"name": "METRICS_BIND", "value": "0.0.0.0:9464"}]}
    patch = yaml.dump(before | {"spec": {"template": {"spec": {"initContainers": [container]}}}})
    Path(folder, "kustomization.yaml").write_text(yaml.dump({"resources": ["../example"], "patches": [{"patch": patch}]}))
    documents, problem = kustomize(folder)
name = "an overlay with its own METRICS_BIND"
check(f"{name}: kustomize merges it", problem)
if documents:
    same(f"{name}: it is served too", "0.0.0.0:9464" in group_of(documents, name)["METRICS_BIND"], True)

name = "deploy/example/socket"
documents, problem = kustomize(ROOT / name)
check(f"{name}: kustomize merges it", problem)
if documents:
    validate(name, [one(documents, "Deployment")])
    same(f"{name}: there is no HTTP port", group_of(documents, name)["CLIENT_PORT"], "off")
    pod = one(documents, "Deployment")["spec"]["template"]["spec"]
    same(f"{name}: the application sees the socket", pod["containers"][0]["volumeMounts"], [it for it in sidecar(pod)["volumeMounts"] if it["name"] == "gossip-socket"])
    same(f"{name}: and may connect", pod["securityContext"]["supplementalGroups"], [sidecar(pod)["securityContext"]["runAsGroup"]])

for kind, folder in [("StatefulSet", "statefulset"), ("DaemonSet", "daemonset")]:
    for renaming in ["", "namePrefix: new-\n"]:
        with tempfile.TemporaryDirectory(dir=DEPLOY_COPY) as path:
            Path(path, "kustomization.yaml").write_text(f"resources: [../example/{folder}]\n{renaming}")
            documents, problem = kustomize(path)
        name = f"deploy/example/{folder}{', renamed' if renaming else ''}"
        check(f"{name}: kustomize merges it", problem)
        if documents:
            validate(name, documents)
            group_of(documents, name, kind)


def check_snapshots(kind, example, components):
    """The example with these folders of deploy/, of which one is for snapshots."""
    name = f"a {kind} with " + " and ".join(f"deploy/{it}" for it in components)
    with tempfile.TemporaryDirectory(dir=DEPLOY_COPY) as path:
        fields = {"resources": [f"../{example}"], "components": [f"../{it}" for it in components], "namePrefix": "new-"}
        Path(path, "kustomization.yaml").write_text(yaml.dump(fields))
        documents, problem = kustomize(path)
    check(f"{name}: kustomize merges it", problem)
    if not documents:
        return

    claims = [it for it in documents if it["kind"] == "PersistentVolumeClaim"]
    validate(name, [one(documents, kind), *claims], VERSIONS[-1:])

    # This also compares the memory with what sizing prints for these settings.
    settings = group_of(documents, name, kind)
    same(f"{name}: it has snapshots", "SNAPSHOT_FILE" in settings, True)

    pod = one(documents, kind)["spec"]["template"]["spec"]
    same(f"{name}: the application's volumes keep their group", pod.get("securityContext", {}).get("fsGroup"), None)

    claim_names = [services(documents)[0]["metadata"]["name"]] if "claim" in name else []
    same(f"{name}: the claims that it adds", [it["metadata"]["name"] for it in claims], claim_names)

    source = {"persistentVolumeClaim": {"claimName": claim_names[0]}} if claim_names else {"emptyDir": {}}
    [volume] = [it for it in pod["volumes"] if it["name"] == "gossip-snapshot"]
    same(f"{name}: the volume", volume, {"name": "gossip-snapshot", **source})


for kind, folder in [("Deployment", ""), ("StatefulSet", "statefulset/"), ("DaemonSet", "daemonset/")]:
    for snapshots in ["snapshots", "snapshots/claim"]:
        for components in [[snapshots], [snapshots, "mesh"]]:
            check_snapshots(kind, f"example/{folder}", components)

print(f"manifests: {passed} passed, {failed} failed")
sys.exit(failed > 0)
