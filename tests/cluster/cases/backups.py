"""The component deploy/backup, and the manual's steps that restore one of its files."""

import json
import re
from pathlib import Path

from case import case
from cases.snapshots import offer_folder
from group import parse_export
from harness.pages import block
from project import yaml_block
from waits import until

PAGE = "docs/OPERATIONS.md"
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


def make_quiet_and_restricted(_, pod):
    """An application that writes nothing, so that whole maps can be compared."""
    del pod["initContainers"]
    pod["containers"] = [{"name": "my-shop", "image": "pause:1", "securityContext": RESTRICTED}]
    pod["terminationGracePeriodSeconds"] = 1


def install(group, patches=()):
    group.kubectl("label", "namespace", group.namespace, "pod-security.kubernetes.io/enforce=restricted")
    offer_folder(group, Path("/var/lib/volumes", group.namespace), group.rack.labels, claim=CRONJOB)
    group.create_key()

    group.give_application_own_folder()
    group.edit(make_quiet_and_restricted)
    group.set_replicas(2)
    group.write("kustomization.yaml", yaml_block("README.md", "components:") | {"patches": list(patches)})
    group.add_component("backup")
    group.apply()

    # The schedule must not add a run, whatever the time of day.
    group.kubectl("patch", "cronjob", CRONJOB, "--patch", json.dumps({"spec": {"suspend": True}}))


def write_keys(group, keys):
    records = [json.dumps({"key": key, "value": value}) for key, value in keys.items()]
    (group.folder / "keys.ndjson").write_text("\n".join(records))
    group.shell(f"kubectl exec -i {group.workload} {' '.join(group.client)} import --replicas ready < keys.ndjson")


def back_up(group, key_count):
    """Returns the name of the new file."""
    said = group.paste(block(PAGE, "kubectl create job"))
    [(count, name)] = re.findall(r"^saved (\d+) keys as (\S+)$", said, re.MULTILINE)
    group.check(int(count) == key_count, f"a backup has {key_count} keys", said)
    return name


def list_backups(group):
    """The number of keys in each file."""
    said = group.paste(block(PAGE, "reader.yaml"))
    return {name: int(keys) for keys, name in re.findall(r"^ *(\d+) +\d+ (\S+\.ndjson)$", said, re.MULTILINE)}


def restore(group, name, keys):
    steps = [block(PAGE, words) for words in ["file=FILE", "before-restore", "del --all"]]
    said = group.paste("exec 2>&1\n" + "".join(steps).replace("=FILE", f"={name}"))
    group.check(said.count(f" {len(keys)} keys") >= 3, "both dry runs and the import count all keys", said)

    until("the keys to spread", lambda: all(group.map_of(pod) == keys for pod in group.pods()))
    problems = group.failures_of("check")
    group.check(not problems, f"each pod has exactly the {len(keys)} keys of the backup, and no problem", problems)


@case("backup", ci=True)
def a_lost_map_comes_back_from_the_backup_before_the_loss(group):
    keys = {f"sessions/{number}": f"ü\n{number}" for number in range(500)}
    install(group)
    write_keys(group, keys)
    before_loss = back_up(group, len(keys))

    group.scale(0)
    group.scale(2)
    checked = group.try_sidecar("check", "--service", group.service)
    group.check("began empty" in checked.stderr, "after the loss, `check` says that the map began empty", checked)

    refill = {"sessions/0": "new", "sessions/later": "new"}
    write_keys(group, refill)
    after_loss = back_up(group, len(refill))

    listed = list_backups(group)
    group.check(listed == {before_loss: len(keys), after_loss: len(refill)}, "the list tells the two backups apart", listed)

    restore(group, before_loss, keys)
    [saved] = group.repository.parent.glob("before-restore-*")
    group.check(parse_export(saved.read_text()) == refill, "the map from before the restore is saved", saved.read_text())


def fail_to_back_up(group):
    """Returns what the manual's steps print, and the Job's pods."""
    steps = block(PAGE, "kubectl create job").replace("condition=complete", "condition=failed")
    said = group.paste(steps)

    [job] = re.findall(r"job.batch/(\S+) created", said)
    return said, group.get(f"pods?labelSelector=batch.kubernetes.io/job-name={job}")


def check_removal(group):
    def remains():
        return group.kubectl("get", "cronjobs,jobs,pvc", "--output=name").split()

    steps = ["delete cronjob", "delete secret", "delete pod,pvc"]
    removal, key_deletion, backup_deletion = [block("docs/KUBERNETES.md", words) for words in steps]

    group.paste(removal + key_deletion)
    until("only the backups to be left", lambda: remains() == [f"persistentvolumeclaim/{CRONJOB}"], remains)
    group.check(list_backups(group), "after the removal, the backups can still be listed")

    group.paste(backup_deletion)
    group.check(not remains(), "and the last step deletes them", remains())


@case("backup-larger-map")
def a_larger_map_needs_only_the_groups_patch(group):
    [larger] = yaml_block("docs/KUBERNETES.md", "MAX_STORE_BYTES")
    install(group, [larger, {"target": {"kind": "CronJob"}, "patch": CRAMPED_BACKUP}])

    said, failed = fail_to_back_up(group)
    group.check("map is empty" in said and len(failed) == 1, "the backup of an empty map fails, and is not tried again", said)

    keys = {f"pages/{number}": f"{number:01000}" for number in range(7000)}
    write_keys(group, keys)
    said, failed = fail_to_back_up(group)
    group.check(re.search("does not fit.*MAX_STORE_BYTES", said), "a backup that is too small says so", said)
    group.check(len(failed) == 3, "and the pods of its three tries stay, with their logs", [it["metadata"]["name"] for it in failed])

    group.customize(patches=[larger])
    group.apply()
    name = back_up(group, len(keys))

    group.sidecar("del", "--prefix", "pages/1")
    group.sidecar("put", "later", "yes")
    listed = list_backups(group)
    group.check(listed == {name: len(keys)}, "the failed runs have left no backup", listed)

    restore(group, name, keys)
    check_removal(group)
