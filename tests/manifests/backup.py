"""The component deploy/backup finds its group by itself, and leaves everything else alone.

Usage: tests/manifests/backup.py    Needs PyYAML, kubernetes-validate, and kubectl or kustomize.
The last line is the verdict: "backup: N passed, N failed".
"""

import os
import re
import tempfile
import textwrap
from pathlib import Path

import kubernetes_validate
import yaml
from application import (
    GROUP_LABEL,
    SIDECAR_FOR,
    check_refusal,
    documented_patches,
    shop,
    workload,
)
from harness import ROOT
from harness.commands import run
from harness.manifests import (
    init_container,
    kustomize,
    layer,
    objects_in,
    pod_of,
    selects,
    settings_of,
    try_to_kustomize,
)
from harness.pages import block
from harness.report import check, run_tests, same, suite, tests_in

FOLDER = ROOT / "deploy/backup"
INSTALL = ["sidecar", "backup"]
IMAGES = [{"name": "gossip-sidecar", "newName": "registry.example.com/gossip-sidecar", "newTag": "9"}]
BACKUP_LABEL = "gossip-sidecar/backup-of"
OLDEST_KUBERNETES = "1.29"


def is_of_backup(document):
    return BACKUP_LABEL in document["metadata"].get("labels", {})


def backup_in(objects):
    """The claim, the backup's CronJob, and the restore's."""
    [claim] = [it for it in objects if is_of_backup(it) and it["kind"] == "PersistentVolumeClaim"]
    cronjobs = [it for it in objects if is_of_backup(it) and it["kind"] == "CronJob"]
    return claim, *sorted(cronjobs, key=lambda it: it["metadata"]["name"])


def jobs_in(objects):
    return [it["spec"]["jobTemplate"] for it in backup_in(objects)[1:]]


def containers_of(job):
    return pod_of(job)["spec"]["initContainers"] + pod_of(job)["spec"]["containers"]


def volume_of(owner, name):
    [found] = [it for it in pod_of(owner)["spec"]["volumes"] if it["name"] == name]
    return found


def check_fits_group(text, objects):
    claim, *cronjobs = backup_in(objects)
    main = next(it for it in objects if it["kind"] in SIDECAR_FOR and it["metadata"]["name"].endswith("my-shop"))
    [service] = [it for it in objects if it["kind"] == "Service" and GROUP_LABEL in it["metadata"]["labels"]]

    name = main["metadata"]["name"]
    namespace = main["metadata"].get("namespace")
    places = [(it["metadata"]["name"], it["metadata"].get("namespace")) for it in [claim, *cronjobs]]
    suffixes = ["gossip-backup", "gossip-backup", "map-restore"]
    same(f"{text}: the objects are named after the group", places, [(f"{name}-{it}", namespace) for it in suffixes])

    def references(job):
        return {
            "claim": volume_of(job, "backup")["persistentVolumeClaim"]["claimName"],
            "key": volume_of(job, "gossip-key"),
            "images": {("command" in it, it["image"]) for it in containers_of(job)},
            "settings": [settings_of(job)[it] for it in ["CLUSTER", "PEER_PORT", "SERVICE_DNS_NAME"]],
        }

    expected = {
        "claim": claim["metadata"]["name"],
        "key": volume_of(main, "gossip-key"),
        "images": {(False, init_container(main)["image"])},
        "settings": [settings_of(main)["CLUSTER"], settings_of(main)["PEER_PORT"], service["metadata"]["name"]],
    }
    same(f"{text}: both Jobs fit the group", [references(it) for it in jobs_in(objects)], [expected] * 2)


def test_each_kind_gets_a_backup_and_stays_as_it_was():
    for kind, sidecar in SIDECAR_FOR.items():
        for metadata in [{}, {"namespace": "2024"}]:
            application = [workload(kind, "my-shop", **metadata)]
            found = kustomize(layer(application, [sidecar, "backup"], images=IMAGES))
            check_fits_group(f"a {kind} with {metadata}", found)

            without = kustomize(layer(application, [sidecar], images=IMAGES))
            same("and all other objects are unchanged", [it for it in found if not is_of_backup(it)], without)


def test_the_backup_follows_what_any_layer_changes():
    port = workload()
    port["spec"]["template"] = {"spec": {"initContainers": [{"name": "gossip-sidecar", "env": [{"name": "PEER_PORT", "value": "7000"}]}]}}
    changes = {
        "a prefix and a namespace": {"namePrefix": "prod-", "namespace": "prod"},
        "an image": {"images": IMAGES},
        "a generated key": {"secretGenerator": [{"name": "my-shop-gossip", "literals": ["gossip.keys=a"]}]},
        "other names for the Services": {"patches": documented_patches("my-shop-v2-gossip")[0]},
    }
    for text, fields in changes.items():
        check_fits_group(f"{text} in the install", kustomize(layer([shop()], INSTALL, **fields)))
        check_fits_group(f"{text} before the backup", kustomize(layer([shop()], ["sidecar"], **fields), layer([], ["backup"])))

    check_fits_group("a prefix in the base", kustomize(layer([shop()], namePrefix="prod-", namespace="prod"), layer([], INSTALL)))
    check_fits_group("a prefix around the install", kustomize(layer([shop()], INSTALL), layer(namePrefix="prod-", namespace="prod")))

    patches = [{"target": {"kind": "Deployment"}, "patch": yaml.safe_dump(port)}]
    found = kustomize(layer([shop()], ["sidecar"], patches=patches), layer([], ["backup"]))
    same("both Jobs take a base's peer port", [settings_of(it)["PEER_PORT"] for it in jobs_in(found)], ["7000"] * 2)


def test_the_order_of_the_components_does_not_matter():
    others = ["allow-peers", "budget", "mesh", "mirror", "snapshots/claim", "one-per-node", "fs-group"]
    first = kustomize(layer([shop()], ["sidecar", "backup", *others]))
    last = kustomize(layer([shop()], ["sidecar", *others, "backup"]))
    same("before or after the other components, all objects are the same", first, last)
    same("and the backup is as without them", backup_in(first), backup_in(kustomize(layer([shop()], INSTALL))))

    job, restore = jobs_in(first)
    same("the restore's pod has the backup's labels", pod_of(restore)["metadata"], pod_of(job)["metadata"])

    [policy] = [it["spec"] for it in first if it["kind"] == "NetworkPolicy"]
    check(any(selects(it["podSelector"], job) for it in policy["ingress"][0]["from"]), "allow-peers admits the backup's pod", policy)

    selectors = [{"matchLabels": it["spec"]["selector"]} for it in first if it["kind"] == "Service"]
    selectors += [it["spec"]["selector"] for it in first if it["kind"] == "PodDisruptionBudget"]
    same("neither Service nor the budget selects that pod", [selects(it, job) for it in selectors], [False] * 3)


def test_only_the_main_workload_of_several_counts():
    main = workload(name="my-shop", namespace="prod", labels={"gossip-sidecar/role": "main"})
    member = workload(name="worker", namespace="prod", labels={"gossip-sidecar/role": "member"})
    pod_of(member)["spec"]["nodeSelector"] = {"pool": "workers"}
    own_cronjob = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report"}, "spec": {"schedule": "@daily"}}
    bystanders = [workload(name="cache"), workload("StatefulSet", "database"), own_cronjob]

    found = kustomize(layer([member, main, *bystanders], ["only-labelled", *INSTALL]))
    check_fits_group("several workloads", found)
    check("nodeSelector" not in str(jobs_in(found)), "the Jobs take nothing from a member", jobs_in(found))
    same("the bystanders are unchanged", [it for it in bystanders if it not in found], [])


def test_the_pod_pulls_and_runs_where_the_workload_does():
    terms = [{"matchExpressions": [{"key": "kubernetes.io/arch", "operator": "In", "values": ["arm64"]}]}]
    on_arm = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}
    apart = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "kubernetes.io/hostname"}]}}
    taken = {
        "imagePullSecrets": [{"name": "registry"}],
        "serviceAccountName": "shop",
        "nodeSelector": {"pool": "1"},
        "tolerations": [{"key": "dedicated", "operator": "Exists"}],
    }
    plain = [pod_of(it)["spec"] for it in jobs_in(kustomize(layer([shop()], INSTALL)))]

    for own, added in [
        (taken, taken),
        ({"affinity": on_arm | apart}, {"affinity": on_arm}),
        ({"affinity": apart}, {}),
        ({"affinity": None, "hostNetwork": True, "securityContext": {"runAsUser": 0}}, {}),
    ]:
        found = [pod_of(it)["spec"] for it in jobs_in(kustomize(layer([shop(**own)], INSTALL)))]
        same(f"of {list(own)}, both pods take {list(added)}", found, [it | added for it in plain])


def test_a_name_that_is_too_long_fails_the_build():
    check_refusal("a name of 39 characters", try_to_kustomize(layer([workload(name="a" * 39)], INSTALL)), "at-most-38-characters")
    _, *cronjobs = backup_in(kustomize(layer([workload(name="a" * 38)], INSTALL)))
    same("a name of 38 gives the longest that a CronJob may have", max(len(it["metadata"]["name"]) for it in cronjobs), 52)


def test_the_manuals_other_patches_leave_the_backup_alone():
    components = [*INSTALL, "mirror", "one-per-node", "snapshots/node"]
    application = [shop(metadata={"namespace": "prod"})]
    unpatched = backup_in(kustomize(layer(application, components)))

    for documented in documented_patches("target"):
        patches = [it for it in documented if "backup" not in str(it["target"])]
        if patches and "my-shop-v2-gossip" not in str(patches):
            found = backup_in(kustomize(layer(application, components, patches=patches)))
            same(f"a patch for {patches[0]['target']} leaves the backup alone", found, unpatched)


def test_the_backup_has_the_room_that_the_manual_promises():
    page = " ".join((ROOT / "docs/INSTALL.md").read_text().split())
    [(largest, *quotas)] = re.findall(r"sidecars with up to (\d+Mi), so a quota must allow limits of (\d+)Mi, and (\d+)Mi", page)
    found = kustomize(layer([shop()], INSTALL))
    job, restore = jobs_in(found)

    sidecar = {field: value for field, value in init_container(restore).items() if field != "args"}
    same("the restore has the backup's sidecar", sidecar, init_container(job))
    same("it has the largest limit of a group's sidecars", sidecar["resources"]["limits"]["memory"], largest)
    same("and no fixed size", settings_of(job).get("MAX_STORE_BYTES"), None)

    limits = [sum(int(it["resources"]["limits"]["memory"].removesuffix("Mi")) for it in containers_of(pod)) for pod in [job, restore]]
    same("the quota covers each pod", limits, [int(it) for it in quotas])

    # A run writes the new file before it removes the oldest. Base64 makes a binary value a third larger.
    [map_mebibytes] = re.findall(r"claim suffices for a map of (\d+) MiB", page)
    [kept] = [it["value"] for it in pod_of(job)["spec"]["containers"][0]["env"] if it["name"] == "KEEP"]
    needed = (int(kept) + 1) * int(map_mebibytes) * 4 / 3
    storage = backup_in(found)[0]["spec"]["resources"]["requests"]["storage"]
    check(needed <= 1024 * int(storage.removesuffix("Gi")), f"{storage} hold those backups", f"{needed} MiB are needed")


def test_the_upload_and_the_patches_in_the_components_comment_apply():
    comment = "".join(re.findall(r"^#(   .*\n)", (FOLDER / "kustomization.yaml").read_text().partition("these patches")[2], re.MULTILINE))
    upload = yaml.safe_load(block("docs/INSTALL.md", "rclone"))
    found = kustomize(layer([shop()], INSTALL, images=IMAGES, patches=yaml.safe_load(textwrap.dedent(comment)) + upload))

    claim, backup, restore = backup_in(found)
    for cronjob in [backup, restore]:
        kubernetes_validate.validate(cronjob, OLDEST_KUBERNETES, strict=True)
        same("on OpenShift, no id is left", re.findall(r"runAsUser|runAsGroup|fsGroup\b", str(cronjob)), [])
    same("the claim is larger", claim["spec"]["resources"]["requests"]["storage"], "5Gi")
    same("only the backup gets the new schedule", [it["spec"]["schedule"] for it in [backup, restore]], ["17 */6 * * *", "0 0 31 2 *"])

    job, restore = jobs_in(found)
    _, keep = pod_of(job)["spec"]["initContainers"]
    [uploader] = pod_of(job)["spec"]["containers"]
    same("the backup is made before the upload", [keep["args"][0], keep["image"]], ["backup", "registry.example.com/gossip-sidecar:9"])
    check({"name": "KEEP", "value": "56"} in keep["env"], "with the patch's KEEP", keep)
    check({"name": "SITE", "value": "north"} in uploader["env"], "the upload gets the patch's SITE", uploader)

    is_pinned = re.fullmatch(r"rclone/rclone:[\d.]+", uploader["image"]) and uploader["imagePullPolicy"] == "IfNotPresent"
    check(is_pinned, "its image is pulled only once", uploader)

    limits = [(it["name"], it["resources"]["limits"]["memory"]) for it in containers_of(restore)]
    same("the restore fits a small quota", limits, [("gossip-sidecar", "64Mi"), ("keep", "64Mi")])


def test_the_manifests_are_complete_without_kustomize():
    copy = tuple(objects_in((FOLDER / "backup.yaml").read_text().replace("GROUP", "my-shop")))
    same("a copy with the group's name is what the component renders", copy, backup_in(kustomize(layer([shop()], INSTALL))))

    for document in copy:
        kubernetes_validate.validate(document, OLDEST_KUBERNETES, strict=True)

    claim, cronjob, restore = copy
    same("Argo CD ignores the restore's suspension", restore["metadata"]["annotations"], {"argocd.argoproj.io/ignore-healthcheck": "true"})
    same("scheduled runs never overlap", cronjob["spec"]["concurrencyPolicy"], "Forbid")
    keepers = {"argocd.argoproj.io/sync-options": "Prune=false", "kustomize.toolkit.fluxcd.io/prune": "disabled"}
    same("no tool prunes the claim", claim["metadata"]["annotations"], keepers | {"helm.sh/resource-policy": "keep"})


def test_the_command_for_a_helm_release_names_the_registry():
    edit = block("docs/HELM.md", "backup.yaml").partition(" |\n")[0].replace("gossip-sidecar/deploy", "deploy")
    jobs = jobs_in(objects_in(run("sh", "-c", edit, cwd=ROOT)))

    images = {it["image"].partition(":")[0] for job in jobs for it in containers_of(job)}
    same("each container pulls the sidecar's image from there", images, {"registry.example.com/gossip-sidecar"})


def test_a_dry_run_deletes_its_job_without_a_question():
    """A kuberc adds its defaults only to commands that lack the option. Here a script does that, and stands in for the cluster."""
    kubectl = """#!/bin/sh
case "$*" in
'get job '*) echo Complete ;;
delete*--interactive=false*) echo "$3" >deleted ;;
delete*) read -r answer && [ "$answer" = y ] && echo "$3" >deleted ;;
'create job '*) echo "$3" >created ;;
patch*) cat ;;
esac
exit 0
"""
    with tempfile.TemporaryDirectory() as top:
        folder = Path(top)
        (folder / "kubectl").write_text(kubectl)
        (folder / "kubectl").chmod(0o755)

        run(FOLDER / "job.sh", "my-shop", "restore", "--dry-run", cwd=top, env={"PATH": f"{top}:{os.environ['PATH']}"}, input="")
        deleted = [it.read_text() for it in folder.glob("deleted")]
        same("the Job of a dry run is deleted, though kubectl is set to ask", deleted, [(folder / "created").read_text()])


with suite("backup"):
    run_tests(tests_in(globals()))
