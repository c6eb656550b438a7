"""The component deploy/backup, and the manual's commands that restore a map or undo a mistake."""

import json
import re
from pathlib import Path

import yaml
from harness.commands import attempt
from harness.pages import CLUSTER_INSTALL, block, inline_code

from .. import writes
from ..case import case
from ..project import RELEASE, larger_map_patch, yaml_block
from ..waits import until
from .snapshots import offer_folder

PAGE = "docs/OPERATIONS.md"
FIRST_BACKUP = block("docs/INSTALL.md", "job.sh my-shop backup")
RESTORE = block(PAGE, "job.sh my-shop restore\n")
LOOK, UNDO = block(PAGE, "--overwrite").splitlines()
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
  {name: gossip-sidecar, resources: {limits: {memory: 32Mi}}, env: [{name: READY_TIMEOUT, value: 10s}]}]}}}}}
"""


def restrict(_, pod):
    for container in pod["initContainers"] + pod["containers"]:
        container["securityContext"] = RESTRICTED


def make_quiet(_, pod):
    """An application that writes nothing, so that whole maps can be compared."""
    pod["initContainers"] = []
    pod["containers"] = [{"name": "my-shop", "image": "pause:1"}]
    pod["terminationGracePeriodSeconds"] = 1


def install(group, *edits, patches=(), kustomization=CLUSTER_INSTALL):
    group.kubectl("label", "namespace", group.namespace, "pod-security.kubernetes.io/enforce=restricted")
    offer_folder(group, Path("/var/lib/volumes", group.namespace), group.rack.labels, claim=CRONJOB)
    group.create_key()

    group.give_application_own_folder()
    for edit in [*edits, restrict]:
        group.edit(edit)
    group.set_replicas(2)
    group.write("kustomization.yaml", yaml.safe_load(kustomization) | {"patches": list(patches)})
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
    return [int(it) for it in re.findall(r": restoring (\d+)_", log)]


def listed_in(log):
    return [int(it) for it in re.findall(r": backup (\d+): \S+ has \d+ keys$", log, re.MULTILINE)]


def lost_maps_in(log):
    """The lines that the fleet's report takes for a loss."""
    return [line for line in log.splitlines() if line.startswith("the map was lost")]


def backups_advised_in(text):
    return {int(it) for it in re.findall(r"--backup (\d+)", text)}


def lose_map(group):
    """The short grace period keeps the last pods from waiting for a replacement."""
    group.kubectl("scale", group.workload, "--replicas=0")
    group.kubectl("delete", "pods", "--selector=gossip-sidecar/group", "--grace-period=1")
    group.scale(2)


def forfeit_writes_since(group, before_backup):
    """Those between the backup and the loss are in no backup."""
    new_pods = [writes.acknowledged(group.namespace, pod["metadata"]["name"]) for pod in group.pods()]
    group.forfeited = set(writes.acknowledged(group.namespace)).difference(before_backup, *new_pods)
    group.founders = set(writes.writers(group.namespace))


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
    notes = [group.try_sidecar("check", pod=pod).stderr for pod in group.pods()]
    group.check(all("began empty" in it for it in notes), "after the loss, every pod says that the map began empty", notes)

    since_loss = {"sessions/bob": "in", "flags/checkout": "off"}
    group.sidecar("put", "sessions/bob", "in", "--ttl=1h")
    group.sidecar("put", "flags/checkout", "off")
    group.sidecar("put", "coupon", "used")
    group.sidecar("del", "coupon")
    group.check(back_up(group) < len(lasting), "a backup after the loss lacks the old keys")

    log = group.paste(RESTORE)
    group.check(listed_in(log) == [1, 2] and restored_in(log) == [1], "the Job lists both backups, and takes the one before the loss", log)

    # There is no wait, since the Job is complete only after the pods have the keys.
    for found in map(group.map_of, group.pods()):
        wrong = (lasting | before_backup | since_loss).items() - found.items()
        group.check(not wrong, "a pod has every lasting key, and what was written since the loss", sorted(wrong)[:5])
        group.check(not found.keys() & {"coupon", "sessions/ann"}, "but neither the deleted key nor the old session")

    forfeit_writes_since(group, before_backup)
    group.check_health("after the restore")

    checked = group.try_sidecar("check", "--service", group.service)
    group.check("began empty" not in checked.stderr, "`check` no longer says that the map began empty", checked)


def back_up_and_lose(group, keys):
    """Writes these keys first. Returns them, and what the present pods had acknowledged before the backup."""
    write_keys(group, keys)
    group.await_further_writes()

    saved = dict(keys)
    for pod in group.pods():
        saved |= writes.acknowledged(group.namespace, pod["metadata"]["name"])

    back_up(group)
    lose_map(group)
    return saved


def check_maps(group, text, present, absent=()):
    """There is no wait, since a Job is complete only after the pods have its keys."""
    for found in map(group.map_of, group.pods()):
        missing, unwanted = sorted(present.items() - found.items()), sorted(found.keys() & absent)
        group.check(not missing and not unwanted, text, f"it lacks {missing[:5]}, and has {unwanted[:5]}")


@case("backup-two-losses")
def two_lost_maps_take_two_restores_and_a_mistake_is_undone(group):
    install(group)
    flags = {f"flags/{number}": "on" for number in range(5)}
    first = back_up_and_lose(group, flags)
    second = back_up_and_lose(group, {f"prices/{number}": "9" for number in range(5)})

    log = group.paste(RESTORE)
    check_maps(group, "the first restore gives a pod the second map, and nothing of the first", second, absent=first.keys())

    last_line = log.splitlines()[-1]
    is_plain = "is left" in last_line and backups_advised_in(last_line) == {1} and len(lost_maps_in(log)) == 1
    group.check(is_plain, "its last line says that one lost map is left, and how to restore it", log)

    log = group.paste(RESTORE.strip() + " --backup 1")
    check_maps(group, "the second restore adds the first map", first | second)
    group.check(not lost_maps_in(log), "and no lost map is left", log)

    group.sidecar("del", "--prefix", "flags/", "--replicas=ready")
    log = group.paste(LOOK)
    check_maps(group, "the look before an undo writes nothing", second, absent=flags.keys())

    # Each restore has ended with a backup.
    group.check(backups_advised_in(log) == {4}, "it names the newest backup", log)
    group.paste(UNDO.replace("12", "4"))
    check_maps(group, "the undo brings the deleted prefix back", first | second)

    forfeit_writes_since(group, first | second)
    group.check_health("after the undo")


@case("backup-upgrade", release=True)
def a_folder_of_the_last_release_serves_a_restore_and_an_undo(group):
    def back_up_as_released():
        return group.paste(block(group.repository / "docs/INSTALL.md", "job.sh my-shop backup"))

    group.check_out(RELEASE)
    install(group, kustomization=block(group.repository / "docs/INSTALL.md", "deploy/budget\n  - ../gossip-sidecar/deploy/backup"))
    flags = {f"flags/{number}": "on" for number in range(5)}
    write_keys(group, flags)
    back_up_as_released()

    group.check_out()
    group.apply()
    for login in ["flags/ann", "sessions/bob"]:
        group.sidecar("put", login, "in", "--ttl=1h", "--replicas=ready")
    before_backup = writes.acknowledged(group.namespace)
    back_up(group)

    lose_map(group)
    group.check(restored_in(group.paste(RESTORE)) == [2], "the restore takes the backup from before the loss")
    forfeit_writes_since(group, before_backup)
    group.set_landmark()

    group.sidecar("del", "--prefix", "flags/", "--replicas=ready")
    log = group.paste(LOOK)
    group.check(re.findall("^flags/.*", log, re.MULTILINE) == list(flags), "the first command of the undo names the deleted keys", log)
    group.paste(UNDO.replace("12", "2"))

    group.check_out(RELEASE)
    group.apply()
    log = back_up_as_released()
    is_next = "keys as 00004_" in log and not lost_maps_in(log)
    group.check(is_next, "after a rollback, the release makes the next backup, and finds no lost map", log)

    for found in map(group.map_of, group.pods()):
        group.check(flags.items() <= found.items() and not found.keys() & {"flags/ann", "sessions/bob"}, "a pod has the flags, and no login")
    group.check_writes("after the rollback")

    log = group.paste(block(group.repository / PAGE, "job.sh my-shop restore\n").strip() + " --backup 3 --dry-run")
    group.check(listed_in(log) == [1, 2, 3, 4], "the release finds all four backups intact", log)


def pods_of_job(group, job):
    return group.get(f"pods?labelSelector=batch.kubernetes.io/job-name={job}")


def fail(group, command):
    """Runs a command of the manual, whose Job is to fail. Returns what it prints, and the Job's pods."""
    done = attempt("bash", "-c", f"cd {group.repository.parent}\n{command}", **group.options)
    group.check(done.returncode == 1 and "the Job has failed" in done.stderr, "the command ends with its Job, and fails", done)

    [job] = re.findall(r"job.batch/(\S+) created", done.stdout)
    return done.stdout, pods_of_job(group, job)


def fail_as_scheduled(group, job):
    """Returns the pods of a Job that has the CronJob's retries."""
    group.kubectl("create", "job", job, f"--from=cronjob/{CRONJOB}")
    group.kubectl("wait", "--for=condition=failed", f"job/{job}", "--timeout=3m")
    return pods_of_job(group, job)


@case("backup-upload")
def a_site_that_cannot_pull_the_uploader_still_makes_its_backup(group):
    impatient = "{kind: CronJob, metadata: {name: any}, spec: {jobTemplate: {spec: {template: {spec: {activeDeadlineSeconds: 30}}}}}}"
    install(group, make_quiet, patches=[{"target": {"kind": "CronJob"}, "patch": impatient}, *yaml_block("docs/INSTALL.md", "rclone")])
    group.kubectl("create", "secret", "generic", "my-bucket")
    group.sidecar("put", "price", "1", "--replicas=ready")
    group.await_listing()

    pods = fail_as_scheduled(group, "offline")
    group.check(len(pods) == 1, "the Job is not tried again, which would push out backups", [it["status"] for it in pods])

    said, _ = fail(group, FIRST_BACKUP.strip() + " --give-up 7")
    group.check("saved 1 keys as 00002_" in said and 'no backup "7"' in said, "each run saves one backup, with its options", said)

    lose_map(group)
    group.check(restored_in(group.paste(RESTORE)) == [2], "and a restore needs no uploader")

    group.shell(inline_code(PAGE, "kubectl delete cronjob,pvc") + " --timeout=2m")
    group.check(not group.get("persistentvolumeclaims"), "the manual's command deletes the claim, although Jobs have used it")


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
    larger = larger_map_patch()
    install(group, make_quiet, patches=[larger, {"target": {"kind": "CronJob"}, "patch": CRAMPED_BACKUP}])

    said, failed = fail(group, FIRST_BACKUP)
    group.check("map is empty" in said and len(failed) == 1, "the backup of an empty map fails, and a run by hand is not tried again", said)

    keys = {f"pages/{number}": f"{number:01000}" for number in range(11_000)}
    write_keys(group, keys)
    said, _ = fail(group, FIRST_BACKUP)
    group.check(re.search("does not fit.*memory limit", said), "a backup that is too small says so", said)
    group.check(len(fail_as_scheduled(group, "cramped")) == 3, "a scheduled one has three tries, whose pods stay with their logs")

    group.customize(patches=[larger])
    group.apply()
    group.check(back_up(group) == len(keys), "with the usual limit, it has all keys")

    # GossipSidecarBackupFailing ends by this field.
    until("a run by hand to count", lambda: group.kubectl("get", "cronjob", CRONJOB, "--output=jsonpath={.status.lastSuccessfulTime}"))

    said, failed = fail(group, RESTORE)
    group.check("add --backup" in said and len(failed) == 1, "a restore without a loss fails once, and says how to choose a backup", said)

    lose_map(group)
    group.sidecar("put", "later", "yes")
    log = group.paste(block(PAGE, "--give-up"))
    group.check(re.search("00001_.* given up", log), "the manual's command gives the lost map up", log)

    log = group.paste(RESTORE.strip() + " --backup 1")
    group.check(restored_in(log) == [1], "its backup can still be restored by its number", log)
    group.check(all(group.map_of(pod) == keys | {"later": "yes"} for pod in group.pods()), f"each pod has its {len(keys)} keys")

    odd = "a \"$(POD)\" $$ \\ & ü/"
    group.sidecar("put", f"{odd}key", "right", "--replicas=ready")
    back_up(group)
    group.sidecar("put", f"{odd}key", "wrong", "--replicas=ready")
    group.paste(UNDO.replace("flags/", f"'{odd}'").replace("12", "4"))
    group.check(group.sidecar("get", f"{odd}key") == "right", "a prefix reaches the command as it was typed")
    check_removal(group)
