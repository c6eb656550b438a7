"""The manual's install in a workload that has its own NetworkPolicy and PodDisruptionBudget."""

import time

import yaml
from harness.pages import CLUSTER_INSTALL, block

from .. import logs
from ..case import case
from ..group import addresses
from ..waits import until
from .changes import await_fresh_answer
from .helm import add_values, create_chart
from .installations import follow_manual
from .surroundings import run_guest_job

JOB = "deploy/job.yaml"
REPLACEMENT_START_SECS = 10

OWN_OBJECTS = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: own}
spec:
  podSelector: {matchLabels: {LABEL: my-shop}}
  ingress: [{from: [{podSelector: {matchLabels: {app: frontend}}}], ports: [{port: 80}]}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: own}
spec: {minAvailable: 2, selector: {matchLabels: {LABEL: my-shop}}}
"""


def own_objects(label):
    return yaml.safe_load_all(OWN_OBJECTS.replace("LABEL", label))


def add_to_application(group, *objects):
    group.write("../my-shop/own.yaml", *objects)
    group.write("../my-shop/kustomization.yaml", {"resources": ["deployment.yaml", "own.yaml"]})


def check_budget_is_refused(group):
    refusal = group.try_kubectl("apply", "-k", ".").stderr
    group.check("You have a PodDisruptionBudget already" in refusal, "beside another budget, the manual's block fails the build", refusal)
    group.check(not group.pods(), "and nothing is applied", group.pods())


def install_with_kustomize(group):
    group.give_application_own_folder()
    add_to_application(group, *own_objects("app"))
    kustomization = yaml.safe_load(CLUSTER_INSTALL)
    group.write("kustomization.yaml", kustomization)
    check_budget_is_refused(group)

    group.customize(components=[it for it in kustomization["components"] if not it.endswith("/budget")])
    group.add_component("allow-peers")
    group.paste(block("docs/INSTALL.md", "kubectl apply -k my-shop-gossip"))


def install_with_helm(group):
    group.create(*own_objects("app.kubernetes.io/name"))
    create_chart(group, **group.rack.placement)
    add_values(group, {"gossip-sidecar": {"allowPeers": True, "podDisruptionBudget": {"enabled": False}}})
    group.shell(block("docs/HELM.md", "helm test"))


def check_added_policy(group):
    rules = [rule for name, spec in group.policies().items() if name != "own" for rule in spec["ingress"]]
    admitted = [(len(rule.get("from", [])), [port["port"] for port in rule["ports"]]) for rule in rules]
    group.check(admitted == [(2, [46747, 46748])], "only the group and its guests are admitted, to the sidecar's ports", rules)


def drain_a_node(group):
    node = max(group.rack.nodes, key=lambda it: len(group.pods_on(it)))
    group.kubectl("drain", node.name, "--timeout=3m")
    group.await_rollout()

    group.check(not group.pods_on(node), "the drained node has no pod", group.pods_on(node))
    group.check_health("a node was drained")


def check_service_after_a_change(group):
    said = group.try_sidecar("check", "--service", group.service)
    group.check(said.stdout == "no problems in 3 pods\n", "right after a change, `check --service` asks the new pods", said)


def delete_all_pods(group):
    """No node takes the replacements until the old sidecars have had SIGTERM for a while."""

    def count_of(words):
        return sum(words in line for name in names for line in logs.lines(group.namespace, name))

    # A replacement finds the old pods only through DNS.
    until("DNS to list the pods", lambda: group.dns_answer().addresses == addresses(group.pods()))
    names = [pod["metadata"]["name"] for pod in group.pods()]
    nodes = [node.name for node in group.rack.nodes]
    group.kubectl("cordon", *nodes)

    group.kubectl("delete", "pod", "--wait=false", *names)
    until("the sidecars to get SIGTERM", lambda: count_of("SIGTERM: draining") == len(names))
    time.sleep(REPLACEMENT_START_SECS)
    group.check(count_of("waiting for a replacement") > 0, "the last pods wait, and say so", "no log has that line")

    group.kubectl("uncordon", *nodes)
    group.await_ready_pods(len(names))


@case("workload-kustomize", install_with_kustomize, ci=True, dns_cache=True, nodes=2)
@case("workload-helm", install_with_helm, ci=True, dns_cache=True, nodes=2)
def the_manual_does_no_harm(group, install):
    group.create_key()
    install(group)
    group.set_landmark()
    check_added_policy(group)

    drain_a_node(group)
    run_guest_job(group)

    delete_all_pods(group)
    check_service_after_a_change(group)
    group.check_health("all pods were deleted at once")


@case("check-after-rollout", dns_cache=True)
def old_pods_that_still_answer_do_not_stand_in_for_the_new(group):
    group.start_new_pods_at_once()
    group.edit(lambda _, pod: pod["containers"][0].update(lifecycle={"preStop": {"sleep": {"seconds": 20}}}))
    group.install()
    old = addresses(group.pods())
    await_fresh_answer(group)

    group.kubectl("rollout", "restart", group.workload)
    group.kubectl("rollout", "status", group.workload)
    group.check(group.dns_answer().addresses == old, "DNS lists only the old pods", group.dns_answer())

    done = group.try_sidecar("check", "--service", group.service)
    new = addresses(group.pods()) - old
    group.check(done.returncode == 0 and new <= group.dns_answer().addresses, "the check passes once DNS lists the new pods", done)


@case("job-with-wrong-key")
def a_job_that_the_group_refuses_fails(group):
    follow_manual(group)
    group.install()

    group.kubectl("create", "secret", "generic", "wrong", f"--from-literal=gossip.keys={group.sidecar('keygen')}")
    group.shell(f"sed 's/secretName: my-shop-gossip/secretName: wrong/' {group.repository / JOB} | kubectl apply -f -")
    group.kubectl("wait", "--for=condition=failed", "job/my-shop-publish", "--timeout=4m")

    refusals = [line for line in logs.lines(group.namespace, "my-shop-publish-*") if "refuse" in line]
    group.check(refusals, "the Job has failed, and its sidecar has said why", "no line speaks of a refusal")


@case("reinstall", dns_cache=True)
def a_reinstall_inherits_the_map_only_while_the_last_pods_wait(group):
    follow_manual(group)
    group.install()

    group.kubectl("delete", "-k", ".")
    until("the last pods to wait", lambda: any("waiting for a replacement" in line for line in logs.lines(group.namespace)))
    group.apply()
    group.check_health("installed again at once")

    list_uids = ("get", "deployments,services", "-o", "jsonpath={.items[*].metadata.uid}")
    uids = group.kubectl(*list_uids)
    group.shell(block("docs/OPERATIONS.md", "kubectl wait --for=delete"))
    group.await_rollout()
    group.check(group.kubectl(*list_uids) == uids, "the manual's steps replace only the pods", uids)
    group.check(group.try_sidecar("get", "landmark").returncode == 1, "after the manual's wait, the map is empty", "it has the old keys")

    lines = [line for pod in group.pods() for line in logs.lines(group.namespace, pod["metadata"]["name"])]
    group.check(any("starting with an empty map" in line for line in lines), "and the log says so", lines)
