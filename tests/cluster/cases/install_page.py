"""The install's steps, pasted beside a running application, and what follows them: an upgrade, a move, and the removal."""

import re

import yaml
from harness import ROOT
from harness.pages import CLUSTER_INSTALL, block, blocks

from ..case import case
from ..group import parse_export
from ..waits import until
from .applications import run_on_schedule, supplied_job
from .installations import follow_manual
from .snapshots import provide_volume

STEPS = ["docker build", "secret generic my-shop-gossip", "kubectl apply -k my-shop-gossip", "put greeting"]

# Nothing can be pulled here, so the nodes have the image already. The reader's machine may be unable to run that image.
MOCK_DOCKER = """docker() {
    case $1 in
    build) test -f "$3" -a -d "${@: -1}" && built=$5 ;;
    push) test "$2" = "$built" ;;
    *) false ;;
    esac
}
"""


def for_name(name, text):
    """Replaces the Deployment's name. The folders keep theirs."""
    return re.sub(r"(?<!-k )my-shop", name, text)


def paste_steps(group, name):
    """The application runs before the steps, and its folder is ../my-shop."""
    group.workload = f"deployment/{name}"
    group.apply(source="--kustomize=../my-shop")

    (group.folder / "kustomization.yaml").write_text(CLUSTER_INSTALL)
    steps = "".join(block("docs/INSTALL.md", words) for words in STEPS)
    said = group.paste(MOCK_DOCKER + for_name(name, steps))

    readers = re.findall(r"^hello\s+from (\S+)$", said, re.MULTILINE)
    group.check(len(set(readers)) == 3, "the last step reads the value in three pods", said)
    group.check("no problems" in said, "and `check` finds no problem", said)

    group.await_rollout()
    group.set_landmark()


@case("install", ci=True, dns_cache=True)
def the_steps_for_a_lone_deployment_file(group):
    group.give_application_own_folder()
    [line] = re.findall(r"with the line `(.*?)`", (ROOT / "docs/INSTALL.md").read_text())
    (group.folder / "../my-shop/kustomization.yaml").write_text(line)

    paste_steps(group, "my-shop")
    group.roll_out()
    group.check_health("the manual's steps, and a rollout")

    stats = group.sidecar("stats").splitlines()
    group.check("nPlainSyncs=0" in stats, "every exchange was encrypted", stats)


@case("install-overlay", dns_cache=True)
def the_steps_for_an_overlay_and_a_job_of_the_deployed_name(group):
    group.give_application_own_folder()
    group.edit(lambda _, pod: pod["initContainers"][0].update(env=[{"name": "DB_NAME", "value": "dev"}]))

    by_position = [{"op": "replace", "path": "/spec/template/spec/initContainers/0/env/0/value", "value": "prod"}]
    patches = [{"target": {"kind": "Deployment"}, "patch": yaml.safe_dump(by_position)}]
    group.write("../my-shop/kustomization.yaml", {"resources": ["deployment.yaml"], "namePrefix": "prod-", "patches": patches})

    paste_steps(group, "prod-my-shop")

    variables = [pod["spec"]["initContainers"][1]["env"][0]["value"] for pod in group.pods()]
    group.check(variables == ["prod"] * 3, "the overlay's patch has hit the application's container", variables)

    job, _, _ = supplied_job(group)
    group.create(yaml.safe_load(for_name("prod-my-shop", yaml.safe_dump(job))))
    group.await_jobs()

    until("the Job's write", lambda: not group.failures_of("get", "flags/new-shop"))
    group.check_health("the manual's steps, and a Job")


@case("install-move")
def a_running_group_that_keeps_its_name_moves_to_its_own_folder(group):
    group.create_key()
    group.customize(components=yaml.safe_load(CLUSTER_INSTALL)["components"])
    group.install()
    uids = {pod["metadata"]["uid"] for pod in group.pods()}

    group.give_application_own_folder()
    said = group.paste(block("docs/internals/MANIFESTS.md", "kubectl kustomize"))
    names = {line.split()[-1] for line in said.splitlines()[1:]}
    group.check(names == {"my-shop"}, "the manual's commands show one name", said)

    group.apply()
    group.check({pod["metadata"]["uid"] for pod in group.pods()} == uids, "the move replaces no pod", uids)


@case("install-failing-apply")
def the_manuals_cures_for_an_apply_that_fails(group):
    follow_manual(group)
    job, _, program = supplied_job(group)
    group.write("job.yaml", job)
    group.customize(resources=["../my-shop", "job.yaml"])
    group.install()
    group.await_jobs()

    program["image"] = "registry.example.com/my-shop:7"
    program["command"] = ["/client"]
    group.write("job.yaml", job)
    refusal = group.try_kubectl("apply", "-k", ".").stderr
    group.check("field is immutable" in refusal, "another image for a Job among the resources is refused", refusal)

    group.kubectl("delete", "job", job["metadata"]["name"])
    group.apply()
    group.await_jobs()

    replica_sets = group.kubectl("get", "replicasets", "--output=name")
    refusal = group.try_kubectl("apply", "-k", ".", "--server-side").stderr
    conflicts = re.findall(r"\.spec\.\S+", refusal)
    group.check(conflicts and all(it.endswith(".fieldRef") for it in conflicts), "server-side apply conflicts over each fieldRef", refusal)

    group.apply("--server-side", "--force-conflicts")
    group.check(group.kubectl("get", "replicasets", "--output=name") == replica_sets, "forcing them restarts no pod", replica_sets)
    group.check_health("both cures")


@case("install-removal")
def the_removal_leaves_the_export_and_the_application(group):
    def objects():
        return set(group.kubectl("get", "all,secrets,pvc,pdb,networkpolicies", "--output=name").split())

    provide_volume(group)
    follow_manual(group)
    group.add_component("allow-peers")
    group.add_component("snapshots/claim")
    group.install()
    run_on_schedule(group, supplied_job(group)[0])

    page = (ROOT / "docs/INSTALL.md").read_text().partition("## Remove it")[2]
    removal, key_deletion, _, backup_deletion = [it for it in blocks("docs/INSTALL.md", "sh") if it in page]

    group.paste(block("docs/OPERATIONS.md", "is whole"))
    exported = parse_export(max(group.folder.parent.glob("map-*.ndjson")).read_text())
    group.check("landmark" in exported, "the export has the map", exported)

    group.paste(removal)
    group.await_rollout()
    data = {"secret/my-shop-gossip", "persistentvolumeclaim/my-shop-gossip"}
    group.check(data <= objects(), "before the last steps, the key and the claim are there", objects())

    group.paste(key_deletion)
    group.paste(backup_deletion)
    remains = {it for it in objects() if not re.match(r"(deployment.apps|replicaset.apps|pod)/my-shop(?!-publish)", it)}
    group.check(not remains, "in the end, only the application is left", remains)

    containers = {it["name"] for pod in group.pods() for it in pod["spec"]["initContainers"]}
    group.check(containers == {"migrate"}, "and its pods have no sidecar", containers)
