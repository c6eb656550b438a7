"""The library chart, in what `helm create` makes, and the post-renderer, around somebody else's chart."""

import json
import shutil
from pathlib import Path

from harness import ROOT
from harness.commands import attempt, run
from harness.pages import block

from ..case import case
from ..group import is_ready, parse_export, sidecar_status
from ..project import RELEASE, VERSION, yaml_block
from ..waits import side_by_side, until
from .backups import CRONJOB, back_up, write_keys
from .installations import service_uids
from .mirror import check_change_arrives, in_application, mirrored_text
from .snapshots import SIDECAR_GID, offer_folder, provide_volume
from .upgrades import check_version

# The example's application is nginx, and this cluster's serves nothing.
APPLICATION = {
    "image": {"repository": "registry.example.com/my-shop", "tag": "7"},
    "replicaCount": 3,
    "livenessProbe": None,
    "readinessProbe": None,
}


def helm(group, *arguments):
    return run("helm", *arguments, **group.options)


def add_values(group, values):
    """Those under gossip-sidecar are added to the example's."""
    present = group.read("my-shop/values.yaml")
    ours = present["gossip-sidecar"] | values.get("gossip-sidecar", {})
    group.write("my-shop/values.yaml", present | values | {"gossip-sidecar": ours})


def create_chart(group, **values):
    """The manual's lines, and then those of a user for their own application."""
    group.leave_install_folder()
    group.shell(block("docs/HELM.md", "helm create"))
    add_values(group, APPLICATION | values)

    # The test that Helm has made needs kube-proxy, and an image from the internet.
    (group.folder / "my-shop/templates/tests/test-connection.yaml").unlink()


def upgrade(group, release, *settings):
    helm(group, "upgrade", "--install", release, "./my-shop", "--wait", *(f"--set={it}" for it in settings))


def install_as_in_the_manual(group):
    group.create_key()
    group.shell(block("docs/HELM.md", "helm test"))
    group.set_landmark()
    group.check_health("the manual's steps")

    said = group.kubectl("logs", "my-shop-gossip-check")
    group.check("no problems in 3 pods\n" in said, "`helm test` has asked every pod, and is none of them", said)


def change_under_writers(group):
    upgrade(group, "my-shop", "gossip-sidecar.settings.TOMBSTONE_TTL=12h")
    group.await_rollout()
    group.check_health("upgraded")

    helm(group, "rollback", "my-shop", "--wait")
    group.await_rollout()
    group.check_health("rolled back")

    upgrade(group, "my-shop", "replicaCount=1")
    group.await_ready_pods(1)
    group.check_health("scaled in")


def add_mirror(group):
    add_values(group, yaml_block("docs/internals/CHART.md", "mountPath: /etc/shop"))


@case("helm", ci=True)
def the_life_of_a_release(group):
    create_chart(group)
    add_mirror(group)
    install_as_in_the_manual(group)
    check_change_arrives(group, *group.pods()[:2], key="nginx/allow.conf")

    stats = group.sidecar("stats").splitlines()
    group.check("nPlainSyncs=0" in stats, "every exchange was encrypted", stats)
    change_under_writers(group)

    found = mirrored_text(group, group.pods()[0], "allow.conf")
    group.check(found == "goodbye", "a later pod has the file", found)


@case("helm-upgrade", release=True)
def upgrade_from_the_last_release_and_roll_back(group):
    """The user's chart stays as it was made for the last release."""
    group.check_out(RELEASE)
    create_chart(group)
    group.create_key()
    upgrade(group, "my-shop")
    group.set_landmark()
    check_version(group, RELEASE.version)

    group.check_out()
    about = group.folder / "my-shop/Chart.yaml"
    about.write_text(about.read_text().replace(f"version: {RELEASE.version}", f"version: {VERSION}"))
    helm(group, "dependency", "update", "my-shop")

    upgrade(group, "my-shop")
    group.await_rollout()
    check_version(group, VERSION)
    group.await_listing()
    group.check_health("upgraded")

    helm(group, "rollback", "my-shop", "--wait")
    group.await_rollout()
    check_version(group, RELEASE.version)
    group.check_writes("rolled back")


@case("helm-first-key")
def the_pages_upgrades_for_a_release_without_a_key(group):
    create_chart(group)
    add_values(group, {"gossip-sidecar": {"encryption": {"enabled": False}}})
    upgrade(group, "my-shop")
    group.set_landmark()
    has_policy = [bool(group.policies())]

    group.create_key()
    add_values(group, {"gossip-sidecar": {"encryption": {}}})
    for step in block("docs/internals/CHART.md", "mode=accept").splitlines():
        group.shell(step)
        group.await_rollout()
        group.check_health(step.split()[-1])
        has_policy.append(bool(group.policies()))

    group.check(has_policy == [True] * 4 + [False], "the policy goes only after the last rollout", has_policy)
    stats = group.sidecar("stats").splitlines()
    group.check("nPlainSyncs=0" in stats, "the last pods have had only encrypted exchanges", stats)


@case("helm-backup")
def a_backup_beside_a_release(group):
    """The application writes nothing, so that the keys can be counted."""
    create_chart(group, replicaCount=2, image={"repository": "pause", "tag": "1"})
    offer_folder(group, Path("/var/lib/volumes", group.namespace), group.rack.labels, claim=CRONJOB)
    group.create_key()
    upgrade(group, "my-shop")
    write_keys(group, {"a": "1", "b": "2"})

    group.shell(block("docs/HELM.md", "backup.yaml"))
    group.check(back_up(group) == 2, "a backup has both keys")


@case("helm-snapshots", dns_cache=True)
def a_release_with_a_claim_behind_a_dns_cache(group):
    create_chart(group, podSecurityContext={"fsGroup": SIDECAR_GID})
    add_values(group, {"gossip-sidecar": {"snapshots": {"enabled": True, "claim": {"create": True}}}})

    provide_volume(group)
    install_as_in_the_manual(group)
    change_under_writers(group)

    done = attempt("helm", "test", "my-shop", **group.options)
    group.check(done.returncode == 0, "`helm test` outwaits the addresses of pods that are gone", done.stdout + done.stderr)

    helm(group, "uninstall", "my-shop", "--wait")
    until("all pods to be gone", lambda: not group.pods())
    upgrade(group, "my-shop")
    group.check_health("uninstalled and installed again")


@case("helm-two-releases")
def two_releases_in_one_namespace(group):
    create_chart(group, replicaCount=2)
    releases = ["blue", "green"]

    def pods_of(release):
        return [pod for pod in group.pods() if pod["metadata"]["labels"]["app.kubernetes.io/instance"] == release]

    def live(release):
        # Without a key, only the group keeps them apart.
        settings = ["gossip-sidecar.encryption.enabled=false"]
        upgrade(group, release, *settings)
        group.sidecar("put", f"release/{release}", "here", pod=pods_of(release)[0])
        upgrade(group, release, *settings, "podAnnotations.rolled=out")
        until("the old pods to stop", lambda: list(map(is_ready, pods_of(release))) == [True, True])

    side_by_side(live, releases)

    for release in releases:
        found = [[key for key in group.map_of(pod) if key.startswith("release/")] for pod in pods_of(release)]
        group.check(found == [[f"release/{release}"]] * 2, f"the pods of {release} have its map, and not the other's", found)


@case("helm-elsewhere")
def another_namespace_an_assigned_user_and_a_budget_of_their_own(group):
    # OpenShift would assign such ids.
    create_chart(group, replicaCount=2, namespaceOverride=group.namespace, podSecurityContext={"runAsUser": 1000630000, "fsGroup": 1000630000})
    add_mirror(group)
    add_values(group, {"gossip-sidecar": {"securityContext": {"runAsUser": "", "runAsGroup": ""}, "ports": {"peer": 7000, "health": 7001}}})

    for template in (group.folder / "my-shop/templates").glob("*.yaml"):
        template.write_text(template.read_text().replace("\nmetadata:\n", "\nmetadata:\n  namespace: {{ .Values.namespaceOverride }}\n"))

    group.create_key()
    elsewhere = f"--namespace={group.case.namespaces[1]}"
    helm(group, "install", "my-shop", "./my-shop", "--wait", elsewhere, "--create-namespace")
    group.await_rollout()
    helm(group, "test", "my-shop", elsewhere)
    group.set_landmark()
    group.check_health("in another namespace than the release")
    check_change_arrives(group, *group.pods()[:2], key="nginx/allow.conf")

    owner = in_application(group, group.pods()[1], "[ -O /etc/shop/allow.conf ] && echo assigned || echo other").stdout
    group.check(owner == "assigned\n", "the mirror runs as the assigned user", owner)

    group.kubectl("create", "poddisruptionbudget", "mine", "--selector=app.kubernetes.io/name=my-shop", "--max-unavailable=1")
    try:
        refusal = f"the answer was {group.evict(group.pods()[0])}"
    except AssertionError as failure:
        refusal = str(failure)
    group.check("more than one PodDisruptionBudget" in refusal, "two budgets forbid every eviction", refusal)

    helm(group, "upgrade", "my-shop", "./my-shop", elsewhere, "--set=gossip-sidecar.podDisruptionBudget.enabled=false")
    until("an eviction", lambda: group.evict(group.pods()[0]))


def move(group, when, steps):
    """Runs the page's steps, after which the group must be whole, and fit for a rollout."""
    add_values(group, {"gossip-sidecar": {"group": "my-shop"}})
    group.shell(block("docs/internals/CHART.md", steps))

    group.await_ready_pods(3)
    group.await_rollout()
    group.check_health(when)

    group.await_listing()
    until("the budget to count the new pods", lambda: group.get("poddisruptionbudgets", "apis/policy/v1")[0]["status"]["expectedPods"] == 3)
    group.roll_out()
    group.check_health(f"{when}, and rolled out")


@case("helm-from-kustomize")
def the_move_from_kustomize(group):
    group.install()
    group.await_listing()

    create_chart(group)
    move(group, "moved to the chart", "--cascade=orphan")


@case("helm-renamed", dns_cache=True)
def the_move_to_another_release(group):
    create_chart(group)
    install_as_in_the_manual(group)

    first = service_uids(group)[group.service]
    group.workload = "deployment/store-my-shop"
    move(group, "renamed", "helm uninstall")
    group.check(service_uids(group)[group.service] != first, "the Service was deleted on the way, as the page says", "Helm has kept it")


@case("helm-too-small")
def a_memory_limit_that_does_not_fit_the_map(group):
    create_chart(group, replicaCount=1)
    group.create_key()
    upgrade(group, "my-shop", "gossip-sidecar.maxStoreBytes=64MiB", "gossip-sidecar.memory=40Mi")

    done = attempt("helm", "test", "my-shop", **group.options)
    said = group.kubectl("logs", "my-shop-gossip-check")
    group.check(done.returncode != 0 and "memory_limit" in said, "`helm test` fails, and its log says why", said)


@case("helm-statefulset", "StatefulSet")
@case("helm-daemonset", "DaemonSet")
def another_kind_with_token_and_defaults(group, kind):
    create_chart(group)
    add_mirror(group)
    template = group.folder / "my-shop/templates/deployment.yaml"
    text = template.read_text().replace("kind: Deployment", f"kind: {kind}")
    template.write_text(text.replace("replicas: {{ .Values.replicaCount }}", "serviceName: my-shop\n  replicas: 2" * (kind == "StatefulSet")))
    group.workload = f"{kind}/my-shop"

    group.create_key()
    group.kubectl("create", "configmap", "flags", "--from-literal=new-shop=on")
    group.kubectl("create", "secret", "generic", "tokens", "--from-literal=tokens=0123456789abcdef")
    group.kubectl("create", "secret", "generic", "read-tokens", "--from-literal=tokens=fedcba9876543210")
    values = {
        "token": {"existingSecret": "tokens", "existingReadSecret": "read-tokens"},
        "defaults": [{"configMap": "flags", "prefix": "flags/"}],
        "socket": {"enabled": True},
        "settings": {"CLIENT_INSECURE": False},
    }
    helm(group, "install", "my-shop", "./my-shop", "--wait", f"--set-json=gossip-sidecar={json.dumps(values)}")
    group.await_rollout()
    helm(group, "test", "my-shop")
    group.await_listing()

    group.sidecar("put", "kept", "yes")
    group.roll_out()
    found = group.sidecar("get", "flags/new-shop")
    group.check(found == "on", "the default is read through the socket, with the token", found)
    if kind == "StatefulSet":
        group.check(group.sidecar("get", "kept") == "yes", "the map has survived a rollout")
        check_change_arrives(group, *group.pods()[:2], key="nginx/allow.conf")

    name = group.pods()[0]["metadata"]["name"]
    done = group.try_kubectl("exec", name, "-c", "gossip-mirror", "--", "/gossip-sidecar", "del", "kept")
    group.check(done.returncode != 0 and "API_READ_TOKEN_FILE" in done.stderr, "the mirror's token cannot write", done.stderr)

    until("the budget to allow an eviction", lambda: group.evict(group.pods()[0]))


def add_cron_job(group):
    """The supplied Job, turned into a CronJob as the manual says. It has run once."""
    job = group.read("gossip-sidecar/deploy/job.yaml")
    spec = {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job["spec"]}}
    group.create(job | {"kind": "CronJob", "spec": spec})

    group.kubectl("create", "job", "first-run", "--from=cronjob/my-shop-publish")
    group.await_jobs()


def leftovers(group):
    """The objects that exist only because of the sidecar."""
    names = group.kubectl("get", "all,poddisruptionbudgets,networkpolicies,pvc,secrets", "--output=name").split()
    return sorted(it for it in names if "job" in it or it.endswith(("-gossip", "-ready", "-check")))


def remove_sidecar(group, helm_program="helm"):
    """The manual's steps, all but the last."""
    add_cron_job(group)

    group.shell(block("docs/OPERATIONS.md", "is whole"))
    exported = parse_export(max(group.folder.glob("map-*.ndjson")).read_text())
    group.check(exported.get("landmark") == "here", "the export has the map", list(exported)[:5])

    said = group.shell(block("docs/HELM.md", "kubectl get cronjobs"))
    rows = [line.split() for line in said.splitlines()[1:3]]
    group.check(rows == [["CronJob", "my-shop-publish", "my-shop"], ["Job", "first-run", "my-shop"]], "the guests are listed", said)

    group.shell(block("docs/HELM.md", "kubectl delete pod").replace("helm ", f"{helm_program} "))
    group.await_rollout()
    statuses = [sidecar_status(pod) for pod in group.pods()]
    group.check(statuses == [{}, {}], "both pods run without the sidecar", statuses)

    kept = ["persistentvolumeclaim/my-shop-gossip", "secret/my-shop-gossip"]
    until("only the claim and the key to be left", lambda: leftovers(group) == kept, lambda: leftovers(group))


def delete_claim_and_key(group):
    group.shell(block("docs/HELM.md", "kubectl delete pvc"))
    group.check(not leftovers(group), "the last step leaves nothing", leftovers(group))


@case("helm-removal")
def the_removal_of_the_library_chart(group):
    create_chart(group, replicaCount=2, podSecurityContext={"fsGroup": SIDECAR_GID})
    add_values(group, {"gossip-sidecar": {"snapshots": {"enabled": True, "claim": {"create": True}}}})
    provide_volume(group)
    group.create_key()
    group.shell(block("docs/HELM.md", "helm test"))
    group.set_landmark()

    add_values(group, {"gossip-sidecar": {"enabled": False}})
    remove_sidecar(group)
    delete_claim_and_key(group)


def create_post_renderer(group):
    """The manual's files, with a claim for snapshots."""
    group.shell(block("docs/HELM.md", "mkdir"))
    for name in ["with-sidecar/chart/kustomization.yaml", "with-sidecar/kustomization.yaml"]:
        (group.folder / name).write_text(block("docs/HELM.md", f"# {name}"))

    kustomization = group.read("with-sidecar/kustomization.yaml")
    kustomization["components"].append("../gossip-sidecar/deploy/snapshots/claim")
    group.write("with-sidecar/kustomization.yaml", kustomization)

    # Keeps the plugin from the user's own Helm, and from other cases.
    group.options["env"]["HELM_DATA_HOME"] = str(group.folder / "helm-data")


def check_failing_kustomize(group, upgrade_with_sidecar):
    name = "with-sidecar/kustomization.yaml"
    kustomization = group.read(name)

    group.write(name, kustomization | {"components": ["missing"]})
    done = attempt("sh", "-c", upgrade_with_sidecar, **group.options)
    group.write(name, kustomization)

    revisions = group.get("secrets?labelSelector=owner=helm")
    group.check(done.returncode != 0 and len(revisions) == 1, "a failing kustomize stops the upgrade before it begins", done)


@case("helm-post-renderer", "helm", "helm plugin install")
@case("helm3-post-renderer", "helm3", "--post-renderer ./")
def a_chart_that_cannot_be_edited(group, helm_program, words):
    install = block("docs/HELM.md", words).replace("helm ", f"{helm_program} ")
    upgrade_with_sidecar = install.splitlines()[-1]

    def check_group(when):
        group.kubectl("rollout", "status", "deployment/my-shop-worker")
        group.await_rollout()
        group.check_health(when)

    group.leave_install_folder()
    shutil.copytree(ROOT / "tests/deploy/foreign-chart", group.folder / "my-shop")
    create_post_renderer(group)
    provide_volume(group)
    group.create_key()

    group.shell(install)
    said = group.shell(block("docs/HELM.md", "kubectl get deployments"))
    listed = [line.split()[0] for line in said.splitlines() if line.startswith("my-shop")]
    group.check(listed == ["my-shop", "my-shop-worker"], "the database has no sidecar", said)

    group.shell(f"{helm_program} test my-shop")
    group.set_landmark()

    check_failing_kustomize(group, upgrade_with_sidecar)
    group.shell(f"{upgrade_with_sidecar} --set=podAnnotations.rolled=out")
    check_group("upgraded")

    group.shell(f"{helm_program} rollback my-shop --wait")
    check_group("rolled back")

    remove_sidecar(group, helm_program)
    group.shell(upgrade_with_sidecar)
    group.await_rollout()
    found = group.sidecar("get", "landmark")
    group.check(found == "here", "the sidecar joins a running release, and finds the map on the claim", found)

    order = [it["name"] for it in group.pods()[0]["spec"]["initContainers"]]
    group.check(order == ["gossip-sidecar", "migrate"], "the sidecar starts before the chart's init container", order)

    group.shell(f"{helm_program} uninstall my-shop --wait")
    delete_claim_and_key(group)
