"""Jobs, meshes, monitoring and unusual pods. Where the manual has a cure, a case first shows the symptom, then applies the cure."""

import json

import yaml
from harness.pages import block
from harness.sidecar import request

from .. import cluster, writes
from ..case import case
from ..daemons import Daemon
from ..group import sidecar_age_secs, sidecar_status
from ..project import commands_in_head, cure, larger_map_patch, yaml_block
from ..stalls import await_stall, check_serving
from ..waits import until
from .mirror import add_mirror, check_change_arrives

# The annotations by which a mesh learns which inbound and outbound ports to skip.
ISTIO = ["traffic.sidecar.istio.io/excludeInboundPorts", "traffic.sidecar.istio.io/excludeOutboundPorts"]
LINKERD = ["config.linkerd.io/skip-inbound-ports", "config.linkerd.io/skip-outbound-ports"]
ISTIO_PROBE_PORT = 15020

PROMETHEUS_PORT = 9090


def patch_sidecar(group, **fields):
    """Patches the sidecar's container in the way that the manual shows."""
    patch = larger_map_patch()
    body = yaml.safe_load(patch["patch"])
    body["spec"]["template"]["spec"]["initContainers"] = [{"name": "gossip-sidecar", **fields}]
    group.customize(patches=[patch | {"patch": yaml.safe_dump(body)}])


def run_guest_job(group):
    group.shell(f"cd {group.repository}\n" + commands_in_head("deploy/job.yaml"))
    for pod in group.pods():
        value = group.sidecar("get", "flags/new-shop", "--wait", "60s", pod=pod)
        group.check(value == "on", "the Job's write has arrived", value)


def check_eviction(group, text):
    pod = group.pods()[0]
    until(text, lambda: group.evict(pod))
    until("the replacement", lambda: pod["metadata"]["name"] not in [it["metadata"]["name"] for it in group.pods()])
    group.await_rollout()
    group.check_health(text)


@case("job", dns_cache=True)
def a_job_writes_as_a_guest(group):
    group.install()
    until("DNS to list the group", lambda: len(group.dns_answer().addresses) == 3)

    run_guest_job(group)
    [guest] = group.get("pods?labelSelector=gossip-sidecar/guest-of")
    selector = group.get("services")[0]["spec"]["selector"]
    group.check(not selector.items() <= guest["metadata"]["labels"].items(), "the Service does not select the guest", selector)

    # A member would be waited for until the cache expires, and for 10 s more.
    refusals = group.failures_of("put", "after", "job", "--replicas", "all", "--wait", "9s")
    group.check(not refusals, "writes with replicas=all do not wait for the finished Job", refusals)

    check_eviction(group, "an eviction after the Job")


def end_job_with_groups_label(group, outcome):
    """The outcome is "complete" or "failed". The Job's pod stays listed, like one that the kubelet has evicted."""
    container = {"name": "job", "image": "pause:1", "command": ["sh", "-c", f"[ {outcome} = complete ]"]}
    template = {"metadata": {"labels": {"gossip-sidecar/group": "my-shop"}}, "spec": {"restartPolicy": "Never", "containers": [container]}}
    spec = {"backoffLimit": 0, "template": template}
    group.create({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": outcome}, "spec": spec})
    group.kubectl("wait", f"--for=condition={outcome}", f"job/{outcome}", "--timeout=-1s")


@case("job-as-member")
def a_job_with_the_groups_label_blocks_no_eviction(group):
    group.install()
    end_job_with_groups_label(group, "complete")
    check_eviction(group, "an eviction after the Job")


def rewrite_probes(pod):
    """As Istio does, whichever ports are excluded: points all HTTP probes at the proxy."""
    for container in pod["initContainers"] + pod["containers"]:
        for kind in ["startupProbe", "readinessProbe", "livenessProbe"]:
            if probe := container.get(kind, {}).get("httpGet"):
                probe.update(path=f"/app-health/{probe['port']}{probe['path']}", port=ISTIO_PROBE_PORT)


def inject_mock_mesh(group, annotations):
    """As a mesh's webhook would: the network is closed before the sidecar starts, and the proxy is an ordinary container.

    A webhook comes after all patches, so call this after the last change to the kustomization.
    """
    [deployment] = [it for it in yaml.safe_load_all(group.kubectl("kustomize")) if it["kind"] == "Deployment"]
    pod = deployment["spec"]["template"]["spec"]
    if annotations == ISTIO:
        rewrite_probes(pod)

    variables = [
        {"name": name, "valueFrom": {"fieldRef": {"fieldPath": f"metadata.annotations['{annotation}']"}}}
        for name, annotation in zip(["SKIP_INBOUND", "SKIP_OUTBOUND"], annotations, strict=True)
    ]
    container = {"image": "mesh:1", "env": variables, "securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}}
    pod["initContainers"].insert(0, container | {"name": "mesh-init", "args": ["init"]})
    pod["containers"].append(container | {"name": "mesh-proxy", "args": ["proxy"]})

    injection = json.dumps([{"op": "replace", "path": "/spec/template/spec", "value": pod}])
    group.customize(patches=[*group.read("kustomization.yaml").get("patches", []), {"target": {"kind": "Deployment"}, "patch": injection}])


@case("mesh-istio", ISTIO, ci=True)
@case("mesh-linkerd", LINKERD)
def a_rollout_in_a_mesh(group, annotations):
    group.add_component("mesh")
    if annotations == ISTIO:
        group.customize(patches=yaml_block("docs/PLATFORMS.md", "livenessProbe: null"))
    inject_mock_mesh(group, annotations)
    group.install()

    group.roll_out()
    group.check_health("a rollout")


@case("mesh-slow-init")
def istio_and_an_init_container_that_takes_its_time(group):
    def migrate_until_told(deployment, pod):
        deployment["spec"].update(replicas=1)
        pod["terminationGracePeriodSeconds"] = 5
        pod["initContainers"][0]["command"] = ["sh", "-c", "until /client --server localhost:4747 get migrated; do sleep 1; done"]

    group.edit(migrate_until_told)
    group.create_key()
    group.add_component("mesh")
    inject_mock_mesh(group, ISTIO)
    group.kubectl("apply", "-k", ".")

    until("the sidecar to be restarted", lambda: any(sidecar_status(pod).get("restartCount") for pod in group.pods()))
    failures = [event["message"] for event in group.get("events") if event["message"].startswith("Liveness probe failed")]
    group.check(any(f":{ISTIO_PROBE_PORT}/" in it for it in failures), "without the cure the probe of the proxy restarts it", failures)

    group.kubectl("delete", group.workload, "--cascade=foreground")
    group.customize(patches=yaml_block("docs/PLATFORMS.md", "livenessProbe: null"))
    inject_mock_mesh(group, ISTIO)
    group.kubectl("apply", "-k", ".")

    # Three failures, ten seconds apart, would have ended it by then.
    until("the sidecar to outlast the probe's failure threshold", lambda: any(sidecar_age_secs(pod) > 45 for pod in group.pods()))
    group.sidecar("put", "migrated", "yes")
    group.await_rollout()
    group.set_landmark()
    group.check_health("with the cure")


@case("mesh-without-component")
def the_mock_mesh_does_its_harm(group):
    group.set_replicas(1)
    group.install_and_await_listing()
    old_pods = group.pods()

    inject_mock_mesh(group, LINKERD)
    group.kubectl("apply", "-k", ".")
    await_stall(group, old_pods)
    check_serving(group, old_pods, 1)


def scrape_job(group, endpoint):
    """What the Prometheus operator makes of a PodMonitor's endpoint."""
    rules = [{"action": "keep", "sourceLabels": ["__meta_kubernetes_pod_container_port_name"], "regex": endpoint["port"]}]
    rules += endpoint.get("relabelings", [])
    return {
        "job_name": endpoint["port"],
        "scrape_interval": endpoint["interval"],
        "kubernetes_sd_configs": [{"role": "pod", "kubeconfig_file": str(cluster.KUBECONFIG), "namespaces": {"names": [group.namespace]}}],
        "relabel_configs": [{"action": it["action"], "source_labels": it["sourceLabels"], "regex": it["regex"]} for it in rules],
    }


def prometheus_targets():
    """There are none while Prometheus is starting."""
    response = request(("127.0.0.1", PROMETHEUS_PORT), "GET", "/api/v1/targets")
    return json.loads(response.body)["data"] if response.status == 200 else {"activeTargets": []}


@case("pod-monitor")
def prometheus_finds_only_the_sidecar(group):
    ports = [{"name": "metrics", "containerPort": 9090}, {"name": "health", "containerPort": 8081}]
    group.edit(lambda _, pod: pod["containers"][0].update(ports=ports))
    group.install()

    monitor = yaml.safe_load((group.repository / "deploy/monitoring/podmonitor.yaml").read_text())
    jobs = [scrape_job(group, endpoint) for endpoint in monitor["spec"]["podMetricsEndpoints"]]
    group.write("prometheus.yaml", {"scrape_configs": jobs})

    storage = f"--storage.tsdb.path={group.folder}/series"
    flags = [f"--config.file={group.folder}/prometheus.yaml", f"--web.listen-address=127.0.0.1:{PROMETHEUS_PORT}", storage]
    Daemon("prometheus", "prometheus", *flags).start()
    until("Prometheus to scrape", lambda: any(it["health"] == "up" for it in prometheus_targets()["activeTargets"]))

    targets = prometheus_targets()
    dropped = {it["discoveredLabels"]["__address__"].partition(":")[2] for it in targets["droppedTargets"]}
    group.check({"9090", "8081"} <= dropped, "Prometheus has seen the application's ports", dropped)

    scraped = sorted(it["labels"]["instance"] for it in targets["activeTargets"])
    group.check(scraped == sorted(f"{pod['status']['podIP']}:46748" for pod in group.pods()), "it scrapes only the sidecars", scraped)
    group.check_health("installed")


@case("host-network")
def a_pod_in_the_nodes_network(group):
    def use_host_network(deployment, pod):
        # Two pods cannot have the node's ports.
        deployment["spec"].update(replicas=1, strategy={"type": "Recreate"})
        pod["hostNetwork"] = True

    group.edit(use_host_network)
    group.create_key()
    group.kubectl("apply", "-k", ".")
    until("the sidecar to start", lambda: any(map(sidecar_age_secs, group.pods())))

    # `held_back` fails the check sooner.
    until("`check` to report DNS", lambda: "dns_failing" in group.try_sidecar("check").stdout)
    done = group.try_sidecar("check")
    group.check(done.returncode == 1 and group.service in done.stdout, "without the cure, `check` reports the Service's name", done.stdout)
    group.check(not writes.writers(group.namespace), "and the application has not started", "it has")

    group.edit(lambda _, pod: pod.update(yaml.safe_load(cure("dnsPolicy:"))))
    group.install()
    run_guest_job(group)
    group.check_health("with the cure")


@case("guaranteed")
def a_guaranteed_pod_under_a_quota(group):
    def make_guaranteed(_, pod):
        for container in pod["initContainers"] + pod["containers"]:
            container["resources"] = {"limits": {"cpu": "100m", "memory": "32Mi"}}

    group.edit(make_guaranteed)
    group.kubectl("create", "quota", "cpu", "--hard=limits.cpu=2")
    until("the quota", lambda: group.get("resourcequotas")[0]["status"].get("used"))

    group.kubectl("apply", "-k", ".")
    until("the quota's refusal", lambda: any("must specify limits.cpu" in event["message"] for event in group.get("events")))
    group.check(not group.pods(), "without the cure there is no pod")

    patch_sidecar(group, **yaml.safe_load(cure("limits: {cpu")))
    group.install()
    classes = {pod["status"]["qosClass"] for pod in group.pods()}
    group.check(classes == {"Guaranteed"}, "with the cure the pods are Guaranteed", classes)

    group.roll_out()
    group.check_health("a rollout")


@case("openshift")
def a_user_that_the_cluster_assigns(group):
    """The ids are such as OpenShift gives to a pod that names none. Its admission is not tested."""
    assigned = {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680000}
    group.edit(lambda _, pod: pod.update(securityContext=assigned))

    group.add_component("snapshots")
    add_mirror(group)
    group.customize(patches=yaml.safe_load(block("docs/PLATFORMS.md", "runAsUser: null").replace("# - ", "- ")))
    group.install()

    contexts = [it.get("securityContext", {}) for it in group.pods()[0]["spec"]["initContainers"]]
    group.check(not any(it.keys() & assigned.keys() for it in contexts), "no container overrides the assigned ids", contexts)
    check_change_arrives(group, *group.pods()[:2])
    group.check_health("installed")


@case("dotted-name")
def a_name_with_a_dot(group):
    group.edit(lambda deployment, _: deployment["metadata"].update(name="my-shop.v2"))
    group.workload = "deployment/my-shop.v2"
    group.create_key("my-shop.v2-gossip")

    refusal = group.try_kubectl("apply", "-k", ".", "--dry-run=server").stderr
    group.check("a DNS-1035 label must consist of" in refusal, "without the cure the Service is refused", refusal)

    group.customize(patches=yaml_block("docs/internals/MANIFESTS.md", "my-shop-v2-gossip"))
    group.install()
    group.check_health("with the cure")


@case("empty-metrics-bind")
def an_overlay_that_empties_metrics_bind(group):
    patch_sidecar(group, env=[{"name": "METRICS_BIND", "value": ""}])
    group.install()

    [sidecar, _] = group.pods()[0]["spec"]["initContainers"]
    group.check({"name": "METRICS_BIND"} in sidecar["env"], "the variable is empty", sidecar["env"])
    group.check_health("installed")


@case("patched-statefulset")
def the_manuals_patch_on_a_statefulset(group):
    group.edit(lambda deployment, _: deployment.update(kind="StatefulSet"))
    group.workload = "statefulset/my-shop"
    group.list_components("statefulset/sidecar", "budget")
    group.customize(patches=yaml_block("docs/INSTALL.md", "DEFAULTS_DIR"))
    group.kubectl("create", "configmap", "my-shop-flags", "--from-literal=new-shop=off")
    group.install()

    value = group.sidecar("get", "flags/new-shop")
    group.check(value == "off", "the ConfigMap's default is served", value)
    group.check_health("installed")
