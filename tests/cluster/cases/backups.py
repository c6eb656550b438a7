"""The component deploy/backup, and the manual's commands that restore one of its files."""

import json
import re
from pathlib import Path

import writes
import yaml
from case import case
from cases.snapshots import offer_folder
from harness import ROOT
from harness.pages import CLUSTER_INSTALL, block
from project import yaml_block
from waits import until

PAGE = "docs/OPERATIONS.md"
FIRST_BACKUP = block("docs/INSTALL.md", "job=my-shop-backup")
RESTORE = block(PAGE, "job=my-shop-restore")
CRONJOB = "my-shop-gossip-backup"

RESTRICTED = {
    "runAsNonRoot": True,
    "runAsUser": 1000,
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}

# As a quota might ask for, and with less patience.
CRAMPED_BACKUP = """
kind: CronJob
metadata: {name: any}
spec: {jobTemplate: {spec: {template: {spec: {initContainers: [
  {name: gossip-sidecar, env: [{name: MAX_STORE_BYTES, value: 4MiB}, {name: READY_TIMEOUT, value: 10s}]}]}}}}}
"""


def restrict(_, pod):
    for container in pod["initContainers"] + pod["containers"]:
        container["securityContext"] = RESTRICTED


def make_quiet(_, pod):
    """An application that writes nothing, so that whole maps can be compared."""
    pod["initContainers"] = []
    pod["containers"] = [{"name": "my-shop", "image": "pause:1"}]
    pod["terminationGracePeriodSeconds"] = 1


def install(group, *edits, patches=()):
    group.kubectl("label", "namespace", group.namespace, "pod-security.kubernetes.io/enforce=restricted")
    offer_folder(group, Path("/var/lib/volumes", group.namespace), group.rack.labels, claim=CRONJOB)
    group.create_key()

    group.give_application_own_folder()
    for edit in [*edits, restrict]:
        group.edit(edit)
    group.set_replicas(2)
    group.write("kustomization.yaml", yaml.safe_load(CLUSTER_INSTALL) | {"patches": list(patches)})
    group.apply()


def write_keys(group, keys):
    records = [json.dumps({"key": key, "value": value}) for key, value in keys.items()]
    (group.folder / "keys.ndjson").write_text("\n".join(records))
    group.shell(f"kubectl exec -i {group.workload} {' '.join(group.client)} import --replicas ready < keys.ndjson")


def back_up(group):
    """Returns the number of keys in the new file."""
    [count] = re.findall(r"^saved (\d+) keys as ", group.paste(FIRST_BACKUP), re.MULTILINE)
    return int(count)


def restored_in(log):
    return [int(it) for it in re.findall(r"^restoring (\d+)_", log, re.MULTILINE)]


def run_with_variable(group, assignment):
    """Runs the manual's command that gives a Job this variable, with this value. Returns the Job's log."""
    [example] = re.findall(rf"\b{assignment.partition('=')[0]}=\w+(?= \|)", (ROOT / PAGE).read_text())
    [job] = re.findall(r"job.batch/(\S+) created", group.paste(block(PAGE, example).replace(example, assignment)))

    group.kubectl("wait", "--for=condition=complete", f"job/{job}", "--timeout=3m")
    return group.kubectl("logs", f"job/{job}", "--all-containers")


def lose_map(group):
    """The short grace period keeps the last pods from waiting for a replacement."""
    group.kubectl("scale", group.workload, "--replicas=0")
    group.kubectl("delete", "pods", "--selector=gossip-sidecar/group", "--grace-period=1")
    group.scale(2)


@case("backup", ci=True)
def a_lost_map_comes_back_and_nothing_since_is_undone(group):
    install(group)
    lasting = {f"prices/{number}": f"ü\n{number}" for number in range(500)}
    write_keys(group, lasting | {"flags/checkout": "on", "coupon": "valid"})
    group.sidecar("put", "sessions/ann", "in", "--ttl=1h", "--replicas=ready")

    group.await_further_writes()
    before_backup = writes.acknowledged(group.namespace)
    back_up(group)

    lose_map(group)
    checked = group.try_sidecar("check", "--service", group.service)
    group.check("began empty" in checked.stderr, "after the loss, `check` says that the map began empty", checked)

    since_loss = {"sessions/bob": "in", "flags/checkout": "off"}
    group.sidecar("put", "sessions/bob", "in", "--ttl=1h")
    group.sidecar("put", "flags/checkout", "off")
    group.sidecar("put", "coupon", "used")
    group.sidecar("del", "coupon")
    group.check(back_up(group) < len(lasting), "a backup after the loss lacks the old keys")

    log = group.paste(RESTORE)
    listed = re.findall(r"^ +0000(\d)_\S+ has \d+ keys$", log, re.MULTILINE)
    group.check(listed == ["1", "2"] and restored_in(log) == [1], "the Job lists both backups, and takes the one before the loss", log)

    # There is no wait, since the Job is complete only after the pods have the keys.
    for found in map(group.map_of, group.pods()):
        wrong = (lasting | before_backup | since_loss).items() - found.items()
        group.check(not wrong, "a pod has every lasting key, and what was written since the loss", sorted(wrong)[:5])
        group.check(not found.keys() & {"coupon", "sessions/ann"}, "but neither the deleted key nor the old session")

    new_pods = [writes.acknowledged(group.namespace, pod["metadata"]["name"]) for pod in group.pods()]
    group.forfeited = set(writes.acknowledged(group.namespace)).difference(before_backup, *new_pods)
    group.founders = set(writes.writers(group.namespace))
    group.check_health("after the restore")

    checked = group.try_sidecar("check", "--service", group.service)
    group.check("began empty" not in checked.stderr, "`check` no longer says that the map began empty", checked)


def fail(group, steps):
    """Runs a block of the manual, whose Job is to fail. Returns what it prints, and the Job's pods."""
    said = group.paste(steps.replace("condition=complete", "condition=failed"))

    [job] = re.findall(r"job.batch/(\S+) created", said)
    return said, group.get(f"pods?labelSelector=batch.kubernetes.io/job-name={job}")


def check_removal(group):
    def remains():
        return group.kubectl("get", "cronjobs,jobs,pvc", "--output=name").split()

    steps = ["delete cronjob", "delete secret", "delete pvc -l"]
    removal, key_deletion, backup_deletion = [block("docs/INSTALL.md", words) for words in steps]

    group.paste(removal + key_deletion)
    until("only the backups to be left", lambda: remains() == [f"persistentvolumeclaim/{CRONJOB}"], remains)

    group.paste(backup_deletion)
    group.check(not remains(), "the last step of the removal deletes the backups", remains())


@case("backup-larger-map")
def a_larger_map_needs_only_the_groups_patch(group):
    [larger] = yaml_block("docs/INSTALL.md", "MAX_STORE_BYTES")
    install(group, make_quiet, patches=[larger, {"target": {"kind": "CronJob"}, "patch": CRAMPED_BACKUP}])

    said, failed = fail(group, FIRST_BACKUP)
    group.check("map is empty" in said and len(failed) == 1, "the backup of an empty map fails, and is not tried again", said)

    keys = {f"pages/{number}": f"{number:01000}" for number in range(7000)}
    write_keys(group, keys)
    said, failed = fail(group, FIRST_BACKUP)
    group.check(re.search("does not fit.*MAX_STORE_BYTES", said), "a backup that is too small says so", said)
    group.check(len(failed) == 3, "and the pods of its three tries stay, with their logs", [it["metadata"]["name"] for it in failed])

    group.customize(patches=[larger])
    group.apply()
    group.check(back_up(group) == len(keys), "with the usual limit, it has all keys")

    # GossipSidecarBackupFailing ends by this field.
    until("a run by hand to count", lambda: group.kubectl("get", "cronjob", CRONJOB, "--output=jsonpath={.status.lastSuccessfulTime}"))

    said, failed = fail(group, RESTORE)
    group.check("set BACKUP" in said and len(failed) == 1, "a restore without a loss fails once, and says how to choose a backup", said)

    lose_map(group)
    group.sidecar("put", "later", "yes")
    log = run_with_variable(group, "GIVE_UP=all")
    group.check(re.search("00001_.* given up", log), "the manual's command gives the lost map up", log)

    log = run_with_variable(group, "BACKUP=1")
    group.check(restored_in(log) == [1], "its backup can still be restored by its number", log)
    group.check(all(group.map_of(pod) == keys | {"later": "yes"} for pod in group.pods()), f"each pod has its {len(keys)} keys")

    group.paste(block(PAGE, "my-shop-reader").replace("00012", "00002"))
    copied = (group.repository.parent / "backup.ndjson").read_text()
    group.check(json.loads(copied) == {"key": "later", "value": "yes"}, "the manual's commands copy a backup from the volume", copied)
    check_removal(group)
