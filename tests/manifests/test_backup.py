"""The component deploy/backup finds its group by itself, and leaves everything else alone."""

import os
import re
import textwrap

import kubernetes_validate
import pytest
import yaml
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

from .application import (
    GROUP_LABEL,
    SIDECAR_FOR,
    assert_refused,
    documented_patches,
    each_kind,
    shop,
    workload,
)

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


def check_fits_group(objects):
    claim, *cronjobs = backup_in(objects)
    main = next(it for it in objects if it["kind"] in SIDECAR_FOR and it["metadata"]["name"].endswith("my-shop"))
    [service] = [it for it in objects if it["kind"] == "Service" and GROUP_LABEL in it["metadata"]["labels"]]

    name = main["metadata"]["name"]
    namespace = main["metadata"].get("namespace")
    places = [(it["metadata"]["name"], it["metadata"].get("namespace")) for it in [claim, *cronjobs]]
    suffixes = ["gossip-backup", "gossip-backup", "map-restore"]
    assert places == [(f"{name}-{it}", namespace) for it in suffixes], "the objects are named after the group"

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
    assert [references(it) for it in jobs_in(objects)] == [expected] * 2, "both Jobs fit the group"


@each_kind
@pytest.mark.parametrize("metadata", [{}, {"namespace": "2024"}], ids=str)
def test_each_kind_gets_a_backup_and_stays_as_it_was(kind, sidecar, metadata):
    application = [workload(kind, "my-shop", **metadata)]
    found = kustomize(layer(application, [sidecar, "backup"], images=IMAGES))
    check_fits_group(found)

    without = kustomize(layer(application, [sidecar], images=IMAGES))
    assert [it for it in found if not is_of_backup(it)] == without, "all other objects are unchanged"


CHANGES = {
    "a prefix and a namespace": {"namePrefix": "prod-", "namespace": "prod"},
    "an image": {"images": IMAGES},
    "a generated key": {"secretGenerator": [{"name": "my-shop-gossip", "literals": ["gossip.keys=a"]}]},
    "other names for the Services": {"patches": documented_patches("my-shop-v2-gossip")[0]},
}


@pytest.mark.parametrize("fields", CHANGES.values(), ids=list(CHANGES))
def test_the_backup_follows_a_change_in_the_install_or_before_it(fields):
    check_fits_group(kustomize(layer([shop()], INSTALL, **fields)))
    check_fits_group(kustomize(layer([shop()], ["sidecar"], **fields), layer([], ["backup"])))


def test_the_backup_follows_a_prefix_in_the_base_or_around_the_install():
    check_fits_group(kustomize(layer([shop()], namePrefix="prod-", namespace="prod"), layer([], INSTALL)))
    check_fits_group(kustomize(layer([shop()], INSTALL), layer(namePrefix="prod-", namespace="prod")))


def test_both_jobs_get_the_peer_port_of_a_base():
    port = workload()
    port["spec"]["template"] = {"spec": {"initContainers": [{"name": "gossip-sidecar", "env": [{"name": "PEER_PORT", "value": "7000"}]}]}}

    patches = [{"target": {"kind": "Deployment"}, "patch": yaml.safe_dump(port)}]
    found = kustomize(layer([shop()], ["sidecar"], patches=patches), layer([], ["backup"]))
    assert [settings_of(it)["PEER_PORT"] for it in jobs_in(found)] == ["7000"] * 2


def test_the_order_of_the_components_does_not_matter():
    others = ["allow-peers", "budget", "mesh", "mirror", "snapshots/claim", "one-per-node", "fs-group"]
    first = kustomize(layer([shop()], ["sidecar", "backup", *others]))
    last = kustomize(layer([shop()], ["sidecar", *others, "backup"]))
    assert first == last, "before or after the other components, all objects are the same"
    assert backup_in(first) == backup_in(kustomize(layer([shop()], INSTALL))), "the backup is as without them"

    job, restore = jobs_in(first)
    assert pod_of(restore)["metadata"] == pod_of(job)["metadata"], "the restore's pod has the backup's labels"

    [policy] = [it["spec"] for it in first if it["kind"] == "NetworkPolicy"]
    assert any(selects(it["podSelector"], job) for it in policy["ingress"][0]["from"]), "allow-peers admits the backup's pod"

    selectors = [{"matchLabels": it["spec"]["selector"]} for it in first if it["kind"] == "Service"]
    selectors += [it["spec"]["selector"] for it in first if it["kind"] == "PodDisruptionBudget"]
    assert [selects(it, job) for it in selectors] == [False] * 3, "neither Service nor the budget selects that pod"


def test_only_the_main_workload_of_several_counts():
    main = workload(name="my-shop", namespace="prod", labels={"gossip-sidecar/role": "main"})
    member = workload(name="worker", namespace="prod", labels={"gossip-sidecar/role": "member"})
    pod_of(member)["spec"]["nodeSelector"] = {"pool": "workers"}
    own_cronjob = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report"}, "spec": {"schedule": "@daily"}}
    bystanders = [workload(name="cache"), workload("StatefulSet", "database"), own_cronjob]

    found = kustomize(layer([member, main, *bystanders], ["only-labelled", *INSTALL]))
    check_fits_group(found)
    assert "nodeSelector" not in str(jobs_in(found)), "the Jobs take nothing from a member"
    assert [it for it in bystanders if it not in found] == [], "the bystanders are unchanged"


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
        assert found == [it | added for it in plain], f"of {list(own)}, both pods take {list(added)}"


def test_a_name_that_is_too_long_fails_the_build():
    assert_refused(try_to_kustomize(layer([workload(name="a" * 39)], INSTALL)), "at-most-38-characters")
    _, *cronjobs = backup_in(kustomize(layer([workload(name="a" * 38)], INSTALL)))
    assert max(len(it["metadata"]["name"]) for it in cronjobs) == 52, "a name of 38 gives the longest that a CronJob may have"


def test_the_manuals_other_patches_leave_the_backup_alone():
    components = [*INSTALL, "mirror", "one-per-node", "snapshots/node"]
    application = [shop(metadata={"namespace": "prod"})]
    unpatched = backup_in(kustomize(layer(application, components)))

    for documented in documented_patches("target"):
        patches = [it for it in documented if "backup" not in str(it["target"])]
        if patches and "my-shop-v2-gossip" not in str(patches):
            found = backup_in(kustomize(layer(application, components, patches=patches)))
            assert found == unpatched, f"a patch for {patches[0]['target']} leaves the backup alone"


def test_the_backup_has_the_room_that_the_manual_promises():
    page = " ".join((ROOT / "docs/INSTALL.md").read_text().split())
    [(largest, *quotas)] = re.findall(r"sidecars with up to (\d+Mi), so a quota must allow limits of (\d+)Mi, and (\d+)Mi", page)
    found = kustomize(layer([shop()], INSTALL))
    job, restore = jobs_in(found)

    sidecar = {field: value for field, value in init_container(restore).items() if field != "args"}
    assert sidecar == init_container(job), "the restore has the backup's sidecar"
    assert sidecar["resources"]["limits"]["memory"] == largest, "it has the largest limit of a group's sidecars"
    assert settings_of(job).get("MAX_STORE_BYTES") is None, "it has no fixed size"

    limits = [sum(int(it["resources"]["limits"]["memory"].removesuffix("Mi")) for it in containers_of(pod)) for pod in [job, restore]]
    assert limits == [int(it) for it in quotas], "the quota covers each pod"

    # A run writes the new file before it removes the oldest. Base64 makes a binary value a third larger.
    [map_mebibytes] = re.findall(r"claim suffices for a map of (\d+) MiB", page)
    [kept] = [it["value"] for it in pod_of(job)["spec"]["containers"][0]["env"] if it["name"] == "KEEP"]
    needed = (int(kept) + 1) * int(map_mebibytes) * 4 / 3
    storage = backup_in(found)[0]["spec"]["resources"]["requests"]["storage"]
    assert needed <= 1024 * int(storage.removesuffix("Gi")), "the claim holds those backups"


def test_the_upload_and_the_patches_in_the_components_comment_apply():
    comment = "".join(re.findall(r"^#(   .*\n)", (FOLDER / "kustomization.yaml").read_text().partition("these patches")[2], re.MULTILINE))
    upload = yaml.safe_load(block("docs/INSTALL.md", "rclone"))
    found = kustomize(layer([shop()], INSTALL, images=IMAGES, patches=yaml.safe_load(textwrap.dedent(comment)) + upload))

    claim, backup, restore = backup_in(found)
    for cronjob in [backup, restore]:
        kubernetes_validate.validate(cronjob, OLDEST_KUBERNETES, strict=True)
        assert re.findall(r"runAsUser|runAsGroup|fsGroup\b", str(cronjob)) == [], "on OpenShift, no id is left"
    assert claim["spec"]["resources"]["requests"]["storage"] == "5Gi", "the claim is larger"
    assert [it["spec"]["schedule"] for it in [backup, restore]] == ["17 */6 * * *", "0 0 31 2 *"], "only the backup gets the new schedule"

    job, restore = jobs_in(found)
    _, keep = pod_of(job)["spec"]["initContainers"]
    [uploader] = pod_of(job)["spec"]["containers"]
    assert [keep["args"][0], keep["image"]] == ["backup", "registry.example.com/gossip-sidecar:9"], "the backup is made before the upload"
    assert {"name": "KEEP", "value": "56"} in keep["env"], "with the patch's KEEP"
    assert {"name": "SITE", "value": "north"} in uploader["env"], "the upload gets the patch's SITE"

    is_pinned = re.fullmatch(r"rclone/rclone:[\d.]+", uploader["image"]) and uploader["imagePullPolicy"] == "IfNotPresent"
    assert is_pinned, "its image is pulled only once"

    limits = [(it["name"], it["resources"]["limits"]["memory"]) for it in containers_of(restore)]
    assert limits == [("gossip-sidecar", "64Mi"), ("keep", "64Mi")], "the restore fits a small quota"


def test_the_manifests_are_complete_without_kustomize():
    copy = tuple(objects_in((FOLDER / "backup.yaml").read_text().replace("GROUP", "my-shop")))
    assert copy == backup_in(kustomize(layer([shop()], INSTALL))), "a copy with the group's name is what the component renders"

    for document in copy:
        kubernetes_validate.validate(document, OLDEST_KUBERNETES, strict=True)

    claim, cronjob, restore = copy

    # Argo CD ignores the restore's suspension.
    assert restore["metadata"]["annotations"] == {"argocd.argoproj.io/ignore-healthcheck": "true"}

    assert cronjob["spec"]["concurrencyPolicy"] == "Forbid", "scheduled runs never overlap"
    keepers = {"argocd.argoproj.io/sync-options": "Prune=false", "kustomize.toolkit.fluxcd.io/prune": "disabled"}
    assert claim["metadata"]["annotations"] == keepers | {"helm.sh/resource-policy": "keep"}, "no tool prunes the claim"


def test_the_command_for_a_helm_release_names_the_registry():
    edit = block("docs/HELM.md", "backup.yaml").partition(" |\n")[0].replace("gossip-sidecar/deploy", "deploy")
    jobs = jobs_in(objects_in(run("sh", "-c", edit, cwd=ROOT)))

    images = {it["image"].partition(":")[0] for job in jobs for it in containers_of(job)}
    assert images == {"registry.example.com/gossip-sidecar"}, "each container pulls the sidecar's image from there"


def test_a_dry_run_deletes_its_job_without_a_question(tmp_path):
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
    (tmp_path / "kubectl").write_text(kubectl)
    (tmp_path / "kubectl").chmod(0o755)

    run(FOLDER / "job.sh", "my-shop", "restore", "--dry-run", cwd=tmp_path, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, input="")
    assert (tmp_path / "deleted").read_text() == (tmp_path / "created").read_text()
