"""A user's namespace and working folder, and the group of pods that a case installs there."""

import json
import os
import re
import shutil
import tempfile
import time
from datetime import datetime
from pathlib import Path

import yaml
from harness import ROOT
from harness.commands import attempt, output_of, run
from harness.pages import block

from . import cluster, logs, writes
from .waits import until

FURTHER_WRITES = 5

IMAGE = {"name": "gossip-sidecar", "newName": "registry.example.com/gossip-sidecar"}


def is_ready(pod):
    return any(it["type"] == "Ready" and it["status"] == "True" for it in pod["status"].get("conditions", []))


def is_terminating(pod):
    return "deletionTimestamp" in pod["metadata"]


def sidecar_status(pod):
    """Empty until the kubelet has reported on the pod."""
    return next((it for it in pod["status"].get("initContainerStatuses", []) if it["name"] == "gossip-sidecar"), {})


def secs_since(timestamp):
    return time.time() - datetime.strptime(timestamp, "%Y-%m-%dT%H:%M:%S%z").timestamp()


def sidecar_age_secs(pod):
    """Zero unless the sidecar is running."""
    running = sidecar_status(pod).get("state", {}).get("running")
    return secs_since(running["startedAt"]) if running else 0


def addresses(pods):
    return {pod["status"]["podIP"] for pod in pods}


def parse_export(text):
    return {record["key"]: record["value"] for record in map(json.loads, text.splitlines())}


class Group:
    """At first the folder holds the example's deployment.yaml and a kustomization with the sidecar. This repository lies beside it."""

    def __init__(self, case, namespace, rack):
        self.case = case
        self.rack = rack
        self.check = case.check
        self.namespace = namespace
        self.workload = "deployment/my-shop"
        self.service = "my-shop-gossip"
        self.ready_service = "my-shop-ready"

        # The container and the command with which a user reaches the map.
        self.client = ["--container=gossip-sidecar", "--", "/gossip-sidecar"]

        # Those who started before the landmark was written need not have found it.
        self.founders = None

        # Keys that were acknowledged, but that the case's fault is allowed to lose.
        self.forfeited = set()

        top = Path(tempfile.mkdtemp())
        self.repository = top / "gossip-sidecar"
        self.check_out()

        self.folder = top / "my-shop-gossip"
        self.folder.mkdir()
        self.deployment_file = "deployment.yaml"
        shutil.copy(ROOT / "deploy/example/deployment.yaml", self.folder)

        self.write("kustomization.yaml", {"resources": ["deployment.yaml"], "images": [IMAGE]})
        self.list_components("sidecar", "budget")
        self.edit(lambda _, pod: pod.update(rack.placement))

        kubeconfig = top / "kubeconfig.yaml"
        kubeconfig.write_text(cluster.KUBECONFIG.read_text().replace("namespace: default", f"namespace: {namespace}"))
        self.options = {"cwd": self.folder, "env": os.environ | {"KUBECONFIG": str(kubeconfig)}}

        self.kubectl("create", "namespace", namespace)
        until("the service account", lambda: self.get("serviceaccounts"))

    # --- files ---

    def check_out(self, release=None):
        """Puts the manifests and pages of the last release, or the present manifests, in the repository's place."""
        shutil.rmtree(self.repository, ignore_errors=True)
        self.repository.mkdir()

        if release:
            archive = self.repository / "manifests.tar"
            paths = ["deploy", "docs"]
            run("git", "-c", "safe.directory=*", "archive", f"--output={archive}", release.commit, *paths, cwd=ROOT)
            run("tar", "--extract", f"--file={archive}", cwd=self.repository)
        else:
            run("cp", "--recursive", ROOT / "deploy", ROOT / "k8s-deploy.yaml", ROOT / "Dockerfile.scratch", self.repository)

    def read(self, name):
        return yaml.safe_load((self.folder / name).read_text())

    def write(self, name, *documents):
        (self.folder / name).write_text(yaml.safe_dump_all(documents))

    def customize(self, **fields):
        self.write("kustomization.yaml", self.read("kustomization.yaml") | fields)

    def list_components(self, *folders):
        self.customize(components=[f"../gossip-sidecar/deploy/{it}" for it in folders])

    def add_component(self, folder):
        self.customize(components=[*self.read("kustomization.yaml")["components"], f"../gossip-sidecar/deploy/{folder}"])

    def give_application_own_folder(self):
        """Moves deployment.yaml to ../my-shop, where the manual's kustomizations expect the application."""
        application = self.folder.parent / "my-shop"
        application.mkdir()
        shutil.move(self.folder / "deployment.yaml", application)

        self.deployment_file = "../my-shop/deployment.yaml"
        self.write("../my-shop/kustomization.yaml", {"resources": ["deployment.yaml"]})
        self.customize(resources=["../my-shop"])

    def leave_install_folder(self):
        """From now on, files and commands are in the folder that holds the repository, as those of the page on Helm are."""
        self.folder = self.options["cwd"] = self.repository.parent

    def edit(self, change):
        """Calls a function that changes the Deployment in deployment.yaml, and its pod's spec."""
        deployment = self.read(self.deployment_file)
        change(deployment, deployment["spec"]["template"]["spec"])
        self.write(self.deployment_file, deployment)

    def set_replicas(self, count):
        self.edit(lambda deployment, _: deployment["spec"].update(replicas=count))

    def become_daemonset(self):
        """With Kubernetes' default strategy, which stops the old pod on a node before it starts the new one."""

        def change(workload, _):
            workload["kind"] = "DaemonSet"
            del workload["spec"]["replicas"]

        self.edit(change)
        self.workload = "daemonset/my-shop"
        self.list_components("daemonset/sidecar")

    def start_new_pods_at_once(self):
        """So that even a busy machine ends a rollout before the DNS cache expires."""
        self.edit(lambda deployment, _: deployment["spec"].update(strategy={"rollingUpdate": {"maxSurge": "100%"}}))

    # --- commands ---

    def kubectl(self, *arguments):
        return run("kubectl", *arguments, **self.options)

    def try_kubectl(self, *arguments):
        return attempt("kubectl", *arguments, **self.options)

    def create(self, *objects):
        run("kubectl", "apply", "-f", "-", input=yaml.safe_dump_all(objects), **self.options)

    def shell(self, script):
        return run("bash", "-e", "-o", "pipefail", "-c", script, **self.options)

    def paste(self, steps):
        """Runs commands where the manual does: in the folder that holds the repository, the application and the install."""
        return self.shell(f"cd {self.repository.parent}\n{steps}")

    def try_sidecar(self, *arguments, pod=None):
        """Like `kubectl exec deployment/NAME`, this prefers a pod that stays."""
        target = pod or min(self.pods(), key=is_terminating)
        return self.try_kubectl("exec", target["metadata"]["name"], *self.client, *arguments)

    def try_program(self, pod, *arguments):
        """Runs the program of the sidecar's container, even if that is the minimal one, which is no client of the map."""
        return self.try_kubectl("exec", pod["metadata"]["name"], "--container=gossip-sidecar", "--", "/gossip-sidecar", *arguments)

    def sidecar(self, *arguments, pod=None):
        return output_of(self.try_sidecar(*arguments, pod=pod))

    def failures_of(self, *arguments):
        """What a command of the sidecar says in each pod in which it fails."""
        results = [self.try_sidecar(*arguments, pod=pod) for pod in self.pods()]
        return [done.stdout + done.stderr for done in results if done.returncode != 0]

    def evict(self, pod):
        """Asks as `kubectl drain` does, and returns whether the budget has allowed it."""
        name = pod["metadata"]["name"]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        status, response = cluster.request("POST", f"/api/v1/namespaces/{self.namespace}/pods/{name}/eviction", eviction)
        assert status in [201, 429], f"the eviction of {name}: {response}"
        return status == 201

    # --- the state of the cluster ---

    def get(self, resource, api="api/v1"):
        return cluster.request("GET", f"/{api}/namespaces/{self.namespace}/{resource}")[1]["items"]

    def pods(self):
        """All but those of Jobs, of a database, of `helm test`, and on nodes without power."""
        dead_nodes = {node.name for node in self.rack.nodes if not node.has_power}
        pods = self.get("pods?labelSelector=!batch.kubernetes.io/job-name,app!=database")
        pods = [pod for pod in pods if pod["spec"].get("nodeName") not in dead_nodes]
        return [pod for pod in pods if "helm.sh/hook" not in pod["metadata"].get("annotations", {})]

    def pods_on(self, node):
        return self.get(f"pods?fieldSelector=spec.nodeName={node.name}")

    def policies(self):
        """The specs of the network policies, by name. This cluster stores them, but does not enforce them."""
        return {it["metadata"]["name"]: it["spec"] for it in self.get("networkpolicies", "apis/networking.k8s.io/v1")}

    def dns_answer(self):
        return self.rack.dns.look_up(f"{self.service}.{self.namespace}.svc.{self.rack.dns.domain}")

    def listed_as_ready(self):
        """The addresses that DNS gives for the ready Service."""
        return self.rack.dns.look_up(f"{self.ready_service}.{self.namespace}.svc.{self.rack.dns.domain}").addresses

    # --- steps ---

    def create_key(self, secret=None):
        """With the manual's command. By default the Secret has the name of the gossip Service."""
        self.shell(block("docs/INSTALL.md", "secret generic my-shop-gossip").replace("my-shop-gossip", secret or self.service))

    def apply(self, *flags, source="--kustomize=."):
        self.kubectl("apply", source, *flags)
        self.await_rollout()

    def install(self, *flags, **source):
        """Creates the key too, unless the case has created a Secret."""
        if not self.get("secrets?fieldSelector=type=Opaque"):
            self.create_key()

        self.apply(*flags, **source)
        self.set_landmark()

    def install_and_await_listing(self):
        self.install()
        self.await_listing()

    def await_listing(self):
        """A cache may still hold the answers from before the pods were ready."""
        until("both Services to list the pods", lambda: self.dns_answer().addresses == self.listed_as_ready() == addresses(self.pods()))

    def await_rollout(self):
        """Until the new pods are ready, and the old ones have stopped."""
        self.kubectl("rollout", "status", self.workload)
        until("the old pods to stop", lambda: all(is_ready(pod) and not is_terminating(pod) for pod in self.pods()))

    def await_ready_pods(self, count):
        until(f"{count} ready pods, and no other", lambda: list(map(is_ready, self.pods())) == [True] * count)

    def await_jobs(self):
        self.kubectl("wait", "--for=condition=complete", "jobs", "--all", "--timeout=-1s")

    def scale(self, count):
        self.kubectl("scale", self.workload, f"--replicas={count}")
        self.await_ready_pods(count)

    def roll_out(self):
        self.kubectl("rollout", "restart", self.workload)
        self.await_rollout()

    def undo(self):
        self.kubectl("rollout", "undo", self.workload)
        self.await_rollout()

    def await_further_writes(self, pods=None):
        def count(name):
            return len(writes.acknowledged(self.namespace, name))

        names = [pod["metadata"]["name"] for pod in pods or self.pods()]
        goals = {name: count(name) + FURTHER_WRITES for name in names}
        until("further writes in every pod", lambda: all(count(name) >= goal for name, goal in goals.items()))

    def set_landmark(self):
        """Writes the key that every application which starts from now on must find."""
        self.await_further_writes()
        self.founders = set(writes.writers(self.namespace))

        self.sidecar("put", "landmark", "here")
        for pod in self.pods():
            until("the landmark to spread", lambda pod=pod: self.try_sidecar("get", "landmark", pod=pod).returncode == 0)

    # --- checks ---

    def map_of(self, pod):
        """Also of a pod that is full, or has given up waiting for a dead one. Its export fails, but prints the keys that it has."""
        done = self.try_sidecar("export", pod=pod)
        return parse_export(done.stdout if "the export may be incomplete" in done.stderr else output_of(done))

    def latecomers(self):
        """The applications that started after the landmark was written, and whether each found it."""
        return {writer: found for writer, found in writes.writers(self.namespace).items() if writer not in self.founders}

    def longest_wait_secs(self):
        """The longest that a sidecar has taken to become ready."""
        waits = re.findall(r"ready after (\d+) ms", "\n".join(logs.lines(self.namespace)))
        return max(map(int, waits)) / 1000

    def check_writes(self, when, pods=None):
        """Every pod, or each of these, has every write that was ever acknowledged in this namespace, and none from another."""
        self.await_further_writes(pods)
        acknowledged = {it for it in writes.acknowledged(self.namespace).items() if it[0] not in self.forfeited}

        pods = pods or self.pods()
        maps = []

        def have_everything():
            maps[:] = map(self.map_of, pods)
            return all(found.items() >= acknowledged for found in maps)

        def describe_loss():
            lost = sorted({key for found in maps for key, _ in acknowledged.difference(found.items())})
            return f"{when}: {len(lost)} of {len(acknowledged)} writes are missing, such as {lost[:5]}"

        until("the writes to spread", have_everything, describe_loss)
        self.check(pods, f"{when}: all {len(acknowledged)} acknowledged writes are in each of {len(pods)} pods", "there is no pod")

        strangers = writes.authors(key for found in maps for key in found) - set(writes.writers(self.namespace))
        self.check(not strangers, f"{when}: no write is from another namespace", strangers)

        if latecomers := self.latecomers():
            self.check(all(latecomers.values()), f"{when}: {len(latecomers)} new applications had the map at their start", latecomers)

    def check_recovery(self, when):
        """As check_health, but the problems that a fault has caused may take their time to end."""
        until("the problems to end", lambda: not self.failures_of("check"), lambda: self.failures_of("check"))
        self.check_health(when)

    def check_health(self, when):
        """The writes are all there, no sidecar has a problem, and no container was restarted."""
        self.check_writes(when)

        problems = self.failures_of("check")
        self.check(not problems, f"{when}: `check` finds no problem", problems)
        self.check_no_restart(when)

    def check_no_restart(self, when):
        statuses = [it for pod in self.pods() for it in pod["status"]["initContainerStatuses"] + pod["status"]["containerStatuses"]]
        restarted = [it["name"] for it in statuses if it["restartCount"] > 0]
        self.check(not restarted, f"{when}: no container was restarted", restarted)
