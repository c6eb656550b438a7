"""A group that has followed the pages of the last release upgrades by removing lines, in one roll-out, and goes back."""

import re

from case import case
from cases.sites import switch_to_folders
from cases.snapshots import provide_volume
from harness import ROOT
from harness.manifests import objects_in
from harness.pages import block
from project import RELEASE, VERSION

CHANGELOG = (ROOT / "CHANGELOG.md").read_text()
SERVER_SIDE = ["--server-side", "--force-conflicts"]

OWN_CONSTRAINT = {"maxSkew": 2, "topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "my-shop"}}}


def check_version(group, version):
    found = {group.try_program(pod, "--version").stdout.split()[1] for pod in group.pods()}
    group.check(found == {version}, f"all pods run {version}", found)


def revisions(group):
    return len(group.get("replicasets", "apis/apps/v1"))


def follow_released_page(group, page, words, further_components=()):
    group.check_out(RELEASE)
    group.give_application_own_folder()

    (group.folder / "kustomization.yaml").write_text(block(group.repository / page, words))
    for name in further_components:
        group.add_component(name)


def follow_released_readme(group):
    follow_released_page(group, "README.md", "components:", ["budget", "await-replacement", "spread"])


def remove_lines(group):
    """Those that the changelog names."""
    [names] = re.findall(r"removes the lines `(\S+)` and `(\S+)`", CHANGELOG)
    components = group.read("kustomization.yaml")["components"]
    group.customize(components=[it for it in components if it.rpartition("/")[2] not in names])


def upgrade(group, *flags):
    check_version(group, RELEASE.version)

    group.check_out()
    remove_lines(group)
    group.apply(*flags)

    check_version(group, VERSION)
    group.check_health("upgraded")


def upgrade_in_one_roll_out(group, *flags):
    before = revisions(group)
    upgrade(group, *flags)
    group.check(revisions(group) == before + 1, "the upgrade has taken one roll-out", revisions(group))


def undo(group):
    group.undo()
    check_version(group, RELEASE.version)
    group.check_writes("undone")


def apply_release_again(group, kustomization):
    group.check_out(RELEASE)
    group.write("kustomization.yaml", kustomization)
    group.apply()

    check_version(group, RELEASE.version)
    group.check_health("rolled back")


def upgrade_and_apply_release_again(group):
    released = group.read("kustomization.yaml")
    group.install()
    upgrade_in_one_roll_out(group)
    apply_release_again(group, released)


def the_readme(group, *flags):
    follow_released_readme(group)
    group.install(*flags)
    upgrade_in_one_roll_out(group, *flags)
    undo(group)


def beside_own_constraint(group, own_rule, component):
    """The application ran before the release was added, so `kubectl apply` has merged the two constraints for the hostname."""

    def constraints_of(workload):
        return workload["spec"]["template"]["spec"].get("topologySpreadConstraints")

    group.edit(lambda _, pod: pod.update(topologySpreadConstraints=[OWN_CONSTRAINT | {"whenUnsatisfiable": own_rule}]))
    follow_released_page(group, "README.md", "components:", ["budget", component])
    group.apply(source="--kustomize=../my-shop")
    group.install()
    released = group.read("kustomization.yaml")

    [merged] = constraints_of(group.get("deployments", "apis/apps/v1")[0])
    group.check(merged["whenUnsatisfiable"] != own_rule, "the release's constraint has swallowed the application's", merged)

    [flags] = re.findall(r"apply this upgrade with `kubectl apply (.*?)`", " ".join(CHANGELOG.split()))
    upgrade(group, *flags.split())

    # Later applies need no flags.
    before = revisions(group)
    group.apply()
    group.check(revisions(group) == before, "the next ordinary apply replaces no pod", revisions(group))

    [rendered] = [constraints_of(it) for it in objects_in(group.kubectl("kustomize")) if it["kind"] == "Deployment"]
    found = constraints_of(group.get("deployments", "apis/apps/v1")[0])
    group.check(found == rendered and found[0]["whenUnsatisfiable"] == "DoNotSchedule", "the hard rule is as it was rendered", found)
    apply_release_again(group, released)


def a_site_of_one_node(group):
    group.set_replicas(1)
    provide_volume(group)
    follow_released_page(group, "docs/EDGE.md", "deploy/snapshots/claim")
    upgrade_and_apply_release_again(group)


def a_site_of_two_nodes(group):
    follow_released_page(group, "docs/EDGE.md", "deploy/one-per-node")
    upgrade_and_apply_release_again(group)


def a_site_with_folders(group):
    follow_released_page(group, "docs/EDGE.md", "deploy/one-per-node")
    switch_to_folders(group)
    upgrade_and_apply_release_again(group)


if RELEASE:
    case("upgrade", ci=True)(the_readme)
    case("upgrade-server-side", *SERVER_SIDE)(the_readme)
    case("upgrade-own-rule", "DoNotSchedule", "spread", nodes=2)(beside_own_constraint)
    case("upgrade-own-preference", "ScheduleAnyway", "one-per-node", nodes=2)(beside_own_constraint)
    case("upgrade-site-of-one", dns_cache=True, nodes=1)(a_site_of_one_node)
    case("upgrade-site-of-two", dns_cache=True, nodes=2)(a_site_of_two_nodes)
    case("upgrade-site-folders", dns_cache=True, nodes=2)(a_site_with_folders)
