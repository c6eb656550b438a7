"""A group that has followed the pages of the last release upgrades in one rollout, and goes back."""

from harness.pages import block, for_untouched_nodes

from ..case import case
from ..project import RELEASE, VERSION
from .installations import inject
from .sites import prepare_folders
from .snapshots import provide_volume

SERVER_SIDE = ["--server-side", "--force-conflicts"]


def check_version(group, version):
    found = {group.try_program(pod, "--version").stdout.split()[1] for pod in group.pods()}
    group.check(found == {version}, f"all pods run {version}", found)


def revisions(group):
    return len(group.get("replicasets", "apis/apps/v1"))


def follow_released_manual(group, words):
    """Writes its kustomization that has these words."""
    group.check_out(RELEASE)
    group.give_application_own_folder()
    (group.folder / "kustomization.yaml").write_text(block(group.repository / "docs/INSTALL.md", words))


def install_and_upgrade(group, *flags):
    group.install(*flags)
    check_version(group, RELEASE.version)
    before = revisions(group)

    group.check_out()
    group.apply(*flags)

    check_version(group, VERSION)
    group.check_health("upgraded")
    group.check(revisions(group) == before + 1, "the upgrade has taken one rollout", revisions(group))


def upgrade_and_apply_release_again(group):
    install_and_upgrade(group)

    group.check_out(RELEASE)
    group.apply()
    check_version(group, RELEASE.version)
    group.check_health("rolled back")


@case("upgrade", ci=True, release=True)
@case("upgrade-server-side", *SERVER_SIDE, release=True)
def a_cluster(group, *flags):
    follow_released_manual(group, "deploy/budget\n  - ../gossip-sidecar/deploy/backup")
    install_and_upgrade(group, *flags)

    group.undo()
    check_version(group, RELEASE.version)
    group.check_writes("undone")


@case("upgrade-site-of-one", dns_cache=True, nodes=1, release=True)
def a_site_of_one_node(group):
    group.set_replicas(1)
    provide_volume(group)
    follow_released_manual(group, "deploy/snapshots/claim")
    upgrade_and_apply_release_again(group)


@case("upgrade-site-of-two", dns_cache=True, nodes=2, release=True)
def a_site_of_untouched_nodes(group):
    follow_released_manual(group, "deploy/one-per-node")
    kustomization = group.folder / "kustomization.yaml"
    kustomization.write_text(for_untouched_nodes(kustomization.read_text()))
    upgrade_and_apply_release_again(group)


@case("upgrade-site-folders", dns_cache=True, nodes=2, release=True)
def a_site_with_folders(group):
    follow_released_manual(group, "deploy/one-per-node")
    prepare_folders(group)
    upgrade_and_apply_release_again(group)


@case("upgrade-injection", release=True)
def an_injected_group(group):
    group.check_out(RELEASE)
    inject(group, RELEASE.version)
    group.install()

    for release, version in [(None, VERSION), (RELEASE, RELEASE.version)]:
        group.check_out(release)
        inject(group, version)
        group.roll_out()

        check_version(group, version)
        group.check_health(f"with the policy of {version}")
