"""The ways to install the sidecar, with the commands that the documents give."""

import re

import yaml
from harness.pages import CLUSTER_INSTALL, block

from .. import logs
from ..case import case
from ..project import VERSION, commands_in_head, yaml_block
from ..waits import until


def follow_manual(group):
    """Creates the key, and writes the manual's kustomization."""
    group.create_key()
    group.give_application_own_folder()
    group.write("kustomization.yaml", yaml.safe_load(CLUSTER_INSTALL))


@case("k8s-deploy", ci=True)
def the_complete_manifest_in_a_restricted_namespace(group):
    group.kubectl("label", "namespace", group.namespace, "pod-security.kubernetes.io/enforce=restricted")
    group.workload = "deployment/your-app"

    group.shell(f"cd {group.repository}\n" + commands_in_head("k8s-deploy.yaml"))
    group.set_landmark()
    group.roll_out()
    group.check_health("a rollout")


@case("chart")
def the_marked_blocks_in_a_chart(group):
    """A chart's pods have labels of their own, so all lines with the example's label are changed, but none in the blocks."""
    parts = re.split(r"(# ---- BEGIN.*?# ---- END)", (group.repository / "deploy/plain.yaml").read_text(), flags=re.DOTALL)
    parts[::2] = [part.replace("app: my-shop", "app.kubernetes.io/instance: release") for part in parts[::2]]

    group.shell(commands_in_head("deploy/plain.yaml"))
    group.create(*yaml.safe_load_all("".join(parts)))
    group.await_rollout()
    labels = group.pods()[0]["metadata"]["labels"]
    group.check("app" not in labels, "the pods lack the example's label", labels)

    group.set_landmark()
    group.check_health("installed")
    until("the budget to count the pods", lambda: group.get("poddisruptionbudgets", "apis/policy/v1")[0]["status"]["expectedPods"] == 3)


def inject(group, version):
    """Applies the checked-out admission policy and the group's objects, and labels the pods in deployment.yaml."""
    # In this version of Kubernetes the API is still in beta. The other cases' pods are to stay as they are.
    text = (group.repository / "deploy/injection/policy.yaml").read_text()
    policy, binding = yaml.safe_load_all(text.replace("admissionregistration.k8s.io/v1\n", "admissionregistration.k8s.io/v1beta1\n"))
    policy["metadata"]["name"] = binding["metadata"]["name"] = binding["spec"]["policyName"] = group.namespace
    binding["spec"]["matchResources"] = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": group.namespace}}}

    group.shell(f"sed s/GROUP/my-shop/ {group.repository}/deploy/injection/group.yaml | kubectl apply -f -")
    group.create(policy, binding)

    trial = ["run", "trial", "--image=pause:1", "--labels=gossip-sidecar/group=my-shop", "--dry-run=server", "--output=yaml"]
    until("the policy to take effect", lambda: f"gossip-sidecar:{version}" in group.try_kubectl(*trial).stdout)

    group.edit(lambda deployment, _: deployment["spec"]["template"]["metadata"]["labels"].update({"gossip-sidecar/group": "my-shop"}))
    group.list_components()


@case("injection")
def injection_by_label(group):
    inject(group, VERSION)
    group.install_and_await_listing()

    group.roll_out()
    group.check_health("a rollout")


@case("own-namespace", ci=True)
def a_deployment_that_names_its_namespace(group):
    group.edit(lambda deployment, _: deployment["metadata"].update(namespace=group.namespace))

    elsewhere = group.case.namespaces[1]
    group.kubectl("create", "namespace", elsewhere)
    group.kubectl("config", "set-context", "elsewhere", "--cluster=test", "--user=admin", f"--namespace={elsewhere}")
    group.install("--context=elsewhere")

    astray = group.kubectl("get", "service,poddisruptionbudget", "--context=elsewhere", "--output=name")
    group.check(not astray, "nothing lands in the context's namespace", astray)
    group.check_health("installed")


@case("name-prefix")
def a_name_prefix_and_a_variable_that_equals_a_service(group):
    group.edit(lambda _, pod: pod["initContainers"][0].update(env=[{"name": "DB_NAME", "value": "shop"}]))
    group.write("service.yaml", {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "shop"}, "spec": {"ports": [{"port": 80}]}})
    group.customize(resources=["deployment.yaml", "service.yaml"], namePrefix="staging-")
    group.workload = "deployment/staging-my-shop"
    group.install()

    migrations = {line for line in logs.lines(group.namespace) if line.startswith("migrated")}
    group.check(migrations == {"migrated the database shop"}, "the init container's variable is unchanged", migrations)
    group.check_health("installed")


def label_pods(deployment, name):
    deployment["spec"]["selector"]["matchLabels"]["app"] = name
    deployment["spec"]["template"]["metadata"]["labels"]["app"] = name


@case("two-variants")
def two_variants_share_a_map_and_can_be_drained(group):
    group.set_replicas(2)
    for colour in ["blue", "green"]:
        group.edit(lambda deployment, _, colour=colour: label_pods(deployment, colour))
        group.customize(nameSuffix=f"-{colour}")
        group.workload = f"deployment/my-shop-{colour}"
        group.install()

    for colour in ["blue", "green"]:
        pod = group.get(f"pods?labelSelector=app={colour}")[0]
        until(f"the eviction of a {colour} pod", lambda pod=pod: group.evict(pod))
        group.workload = f"deployment/my-shop-{colour}"
        group.await_rollout()
    group.check_health("a pod of each was evicted")


def write_blue_and_green(group):
    """Puts an overlay for each colour around the group's kustomization."""
    for colour in ["blue", "green"]:
        overlay = group.folder.parent / colour
        overlay.mkdir()
        (overlay / "kustomization.yaml").write_text(block("examples/README.md", "value: my-shop-green").replace("green", colour))


def service_uids(group):
    return {it["metadata"]["name"]: it["metadata"]["uid"] for it in group.get("services")}


@case("blue-green", ci=True)
@case("blue-green-cached", dns_cache=True)
def a_blue_green_change_keeps_the_map_and_the_services(group):
    def colours():
        return sorted(pod["metadata"]["labels"]["track"] for pod in group.pods())

    group.set_replicas(2)
    group.give_application_own_folder()
    write_blue_and_green(group)

    group.workload = "deployment/my-shop-blue"
    group.install(source="--kustomize=../blue")
    group.await_listing()
    services = service_uids(group)

    group.paste(block("examples/README.md", "kubectl apply -k green"))
    group.check(colours() == ["blue", "blue", "green", "green"], "both colours run", colours())

    group.shell(block("examples/README.md", "kubectl delete deployment my-shop-blue"))
    group.check(colours() == ["green", "green"], "only green is left", colours())

    group.check(service_uids(group) == services, f"the Services {sorted(services)} were kept", service_uids(group))
    group.await_listing()
    group.check_health("blue has become green")


@case("two-deployments")
def a_second_deployment_joins_the_group(group):
    group.install_and_await_listing()

    def become_worker(deployment, _):
        deployment["metadata"]["name"] = "worker"
        label_pods(deployment, "worker")

    group.edit(become_worker)
    group.customize(patches=yaml_block("docs/internals/MANIFESTS.md", "gossip-sidecar/service: my-shop-gossip"))
    group.workload = "deployment/worker"
    group.apply()

    group.check(len(group.pods()) == 6, "both Deployments run", len(group.pods()))
    group.check_health("the second has joined")
