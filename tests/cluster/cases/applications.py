"""A whole application in one kustomization: a web server and a worker that share a map, and a database that must be left alone."""

import json
import re

import yaml
from harness import ROOT
from harness.pages import block, inline_code

from .. import writes
from ..case import case
from ..group import addresses, parse_export
from ..waits import until
from .changes import await_fresh_answer
from .existing_workloads import JOB, add_to_application, check_budget_is_refused
from .installations import follow_manual, label_pods, write_blue_and_green
from .surroundings import end_job_with_groups_label

REPLICAS = {"my-shop": 2, "my-worker": 1}


def write_application(group):
    """Replaces the example's Deployment with three, and returns that of the database."""

    def deployment(name, replicas, labels):
        document = group.read("deployment.yaml")
        document["metadata"] = {"name": name, "labels": labels}
        document["spec"]["replicas"] = replicas
        label_pods(document, name)
        return document

    group.start_new_pods_at_once()
    roles = re.findall(r"gossip-sidecar/role: \w+", (ROOT / "docs/INSTALL.md").read_text())
    sharers = [deployment(name, REPLICAS[name], yaml.safe_load(role)) for name, role in zip(REPLICAS, roles, strict=True)]

    database = deployment("database", 1, {"app": "database"})
    database["spec"]["template"]["spec"] = {"containers": [{"name": "database", "image": "pause:1"}], **group.rack.placement}

    group.write("deployment.yaml", *sharers, database)
    return database


def database_state(group):
    """What would differ if the database's Deployment had been changed, or its pod replaced or restarted."""
    [deployment] = group.get("deployments?fieldSelector=metadata.name=database", "apis/apps/v1")
    pods = group.get("pods?labelSelector=app=database")
    return deployment["metadata"]["generation"], [(pod["metadata"]["uid"], pod["status"].get("containerStatuses")) for pod in pods]


def prepare(group):
    """Starts the database without the components, and writes the manual's kustomization. Returns the database's state."""
    group.create(write_application(group))

    follow_manual(group)
    [first] = re.findall(r"List `(\S+)` first", (ROOT / "docs/INSTALL.md").read_text())
    group.customize(components=[first, *group.read("kustomization.yaml")["components"]])

    group.kubectl("rollout", "status", "deployment/database")
    return database_state(group)


def check_database(group, before):
    after = database_state(group)
    group.check(after == before, "the database was neither changed nor restarted", f"{before} has become {after}")


def await_both(group, suffix=""):
    for name in REPLICAS:
        group.kubectl("rollout", "status", f"deployment/{name}{suffix}")
    group.await_ready_pods(sum(REPLICAS.values()))


def install(group):
    group.paste(block("docs/INSTALL.md", "kubectl apply -k my-shop-gossip"))
    await_both(group)
    group.set_landmark()


def supplied_job(group):
    """Returns the Job, its pod's spec, and the container of its program."""
    job = yaml.safe_load((group.repository / JOB).read_text())
    pod = job["spec"]["template"]["spec"]
    pod.update(group.rack.placement)
    [program] = pod["containers"]

    # A second try must not hide a failure of the first.
    job["spec"]["backoffLimit"] = 0
    return job, pod, program


def back_up(group):
    """Runs the supplied Job with `export` as its program, and returns the map that it has printed."""
    job, _, program = supplied_job(group)
    program["args"] = ["export", "--server", "localhost:4747"]

    group.create(job)
    group.await_jobs()

    return parse_export(group.kubectl("logs", f"job/{job['metadata']['name']}", "-c", program["name"]))


def give_database_a_budget(group):
    spec = {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "database"}}}
    budget = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "database"}, "spec": spec}
    add_to_application(group, budget)
    check_budget_is_refused(group)

    budget["metadata"] |= {"labels": yaml.safe_load(inline_code("docs/INSTALL.md", "gossip-sidecar/covers"))}
    add_to_application(group, budget)


@case("application", ci=True, dns_cache=True, nodes=1, domain="edge.example")
def the_manual_for_a_whole_application_in_another_domain(group):
    database = prepare(group)
    give_database_a_budget(group)
    install(group)

    budgets = [it["metadata"]["name"] for it in group.get("poddisruptionbudgets", "apis/policy/v1")]
    group.check(budgets == ["database", "my-shop-gossip"], "with the manual's label, both budgets are kept", budgets)

    usual = group.rack.dns.look_up(f"{group.service}.{group.namespace}.svc.cluster.local").addresses
    group.check(not usual, "DNS does not know the name that the manifests give", usual)

    await_fresh_answer(group)
    group.kubectl("rollout", "restart", "deployment", *REPLICAS)
    await_both(group)

    acknowledged = writes.acknowledged(group.namespace)
    listed = group.dns_answer().addresses & addresses(group.pods())
    group.case.note(f"DNS lists {len(listed)} of the new pods as the Job is created")

    missing = acknowledged.items() - back_up(group).items()
    group.check(not missing, f"a backup straight after the rollout has all {len(acknowledged)} writes", sorted(missing)[:5])

    group.check_health("both Deployments have rolled")
    check_database(group, database)


def run_on_schedule(group, job):
    """Makes a CronJob of the Job, and suspends the schedule after the first run."""
    spec = {"schedule": "* * * * *", "jobTemplate": {"spec": job["spec"]}}
    group.create(job | {"kind": "CronJob", "spec": spec})
    until("the schedule to start a Job", lambda: group.get("jobs", "apis/batch/v1"))

    group.create(job | {"kind": "CronJob", "spec": spec | {"suspend": True}})
    group.await_jobs()


def check_shared_budget(group):
    pods = {pod["metadata"]["labels"]["app"]: pod for pod in group.pods()}
    [node] = group.rack.nodes

    # Keeps the replacement from starting.
    group.kubectl("cordon", node.name)
    until("the worker's eviction", lambda: group.evict(pods["my-worker"]))
    group.check(not group.evict(pods["my-shop"]), "while the worker is missing, the budget keeps the web server's pods")

    group.kubectl("uncordon", node.name)
    until("the web server's eviction", lambda: group.evict(pods["my-shop"]))
    until("the evicted pods to stop", lambda: not any(it["metadata"]["uid"] == pods["my-shop"]["metadata"]["uid"] for it in group.pods()))
    await_both(group)
    group.check_health("a pod of each Deployment was evicted")


def check_removal(group):
    group.paste(block("docs/INSTALL.md", "kubectl delete service"))
    await_both(group)

    remains = [line for line in group.kubectl("get", "pods,services,pdb", "--output=yaml").splitlines() if "gossip" in line]
    group.check(not remains, "after the removal, no pod, Service or budget has a trace of the sidecar", remains)


@case("application-operations", nodes=1)
def the_budget_and_the_removal(group):
    database = prepare(group)
    install(group)

    check_shared_budget(group)
    check_removal(group)
    check_database(group, database)


def check_new_start(group, when, workloads, obstacles):
    """Follows the manual for these workloads. The steps must end with a running application, and name the pods in their way."""
    group.set_landmark()
    steps = block("docs/OPERATIONS.md", "kubectl wait --for=delete").replace("--timeout=5m", "--timeout=1m")
    steps = re.sub(r".* --replicas=0", f"kubectl scale deployment {' '.join(workloads)} --replicas=0", steps)
    steps = re.sub(r".* --replicas=3", "\n".join(f"kubectl scale deployment/{it} --replicas={REPLICAS[it]}" for it in workloads), steps)

    said = group.shell(steps)
    await_both(group)

    named = re.findall(r"^(\S+) +\d/\d ", said, re.MULTILINE)
    group.check(named == [pod["metadata"]["name"] for pod in obstacles], f"{when}: the steps name {len(obstacles)} pods", said)
    group.check(("NOT STARTED ANEW" in said) == bool(obstacles), f"{when}: they warn only if a pod is in the way", said)

    holders = sum("landmark" in group.map_of(pod) for pod in group.pods())
    group.check(holders == (0 if "my-worker" in workloads else 3), f"{when}: {holders} pods have the old map")


@case("application-anew", nodes=2)
def a_new_start_with_pods_in_the_way(group):
    first, second = group.rack.nodes
    group.kubectl("cordon", second.name)
    database = prepare(group)
    install(group)

    end_job_with_groups_label(group, "complete")
    end_job_with_groups_label(group, "failed")
    check_new_start(group, "beside pods that have ended", REPLICAS, obstacles=[])
    check_new_start(group, "the worker is forgotten", ["my-shop"], obstacles=group.get("pods?labelSelector=app=my-worker"))

    # Only the worker moves to the node that dies.
    group.shell(f"kubectl cordon {first.name}; kubectl uncordon {second.name}; kubectl rollout restart deployment/my-worker")
    await_both(group)
    group.shell(f"kubectl cordon {second.name}; kubectl uncordon {first.name}")
    [worker] = group.pods_on(second)

    second.power_off()
    check_new_start(group, "the worker's node is dead", REPLICAS, obstacles=[worker])
    check_database(group, database)


@case("application-blue-green")
def both_deployments_change_their_colour(group):
    database = prepare(group)
    write_blue_and_green(group)
    for path in ["../blue/kustomization.yaml", "../green/kustomization.yaml"]:
        overlay = group.read(path)
        overlay["patches"] += json.loads(json.dumps(overlay["patches"]).replace("my-shop", "my-worker"))
        group.write(path, overlay)

    group.kubectl("apply", "-k", "../blue")
    await_both(group, "-blue")
    group.set_landmark()

    group.paste(block("examples/README.md", "kubectl apply -k green"))
    deletion = block("examples/README.md", "kubectl delete deployment my-shop-blue")
    group.shell(deletion.replace("my-shop-blue", "my-shop-blue my-worker-blue"))
    await_both(group, "-green")

    group.check_health("blue has become green")
    check_database(group, database)
