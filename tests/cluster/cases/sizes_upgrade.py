"""From 0.12.0, whose manifests set MAX_STORE_BYTES to 4MiB, to a size that follows the memory limit, and back by the changelog's step."""

import yaml
from harness.pages import block

from .. import ballast, writes
from ..case import case
from ..project import RELEASE, VERSION
from ..stalls import check_replaced
from . import backups
from .sizes import check_stall, limit_patch
from .upgrades import check_version


def setting_patch(**fields):
    """Changes the variable MAX_STORE_BYTES of the sidecar."""
    sidecar = {"name": "gossip-sidecar", "env": [{"name": "MAX_STORE_BYTES", **fields}]}
    body = {"kind": "Deployment", "metadata": {"name": "any"}, "spec": {"template": {"spec": {"initContainers": [sidecar]}}}}
    return {"target": {"labelSelector": "gossip-sidecar/workload"}, "patch": yaml.safe_dump(body)}


def grow_and_restore(group, keys):
    """Returns these keys and the new ones."""
    keys = keys | ballast.grow(group, 7)
    group.await_further_writes()
    before_backup = writes.acknowledged(group.namespace)
    saved = backups.back_up(group)
    group.check(saved > len(keys), f"the backup has {saved} keys", f"the large values alone are {len(keys)}")

    backups.lose_map(group)
    left = [key for pod in group.pods() for key in keys.keys() & group.map_of(pod).keys()]
    group.check(not left, "the map is lost", left[:5])

    group.paste(backups.RESTORE)
    backups.forfeit_writes_since(group, before_backup)
    ballast.check_kept(group, "restored", keys)
    group.check_health("restored")
    return keys


@case("size-upgrade", release=True)
def a_map_grows_after_the_upgrade_and_goes_back(group):
    group.check_out(RELEASE)
    backups.install(group, kustomization=block(group.repository / "docs/INSTALL.md", "deploy/budget\n  - ../gossip-sidecar/deploy/backup"))
    group.set_landmark()
    check_version(group, RELEASE.version)
    ballast.check_size(group, "installed", 4)
    keys = ballast.grow(group, 3.5)

    group.check_out()
    group.apply()
    check_version(group, VERSION)
    ballast.check_size(group, "upgraded", 8)
    ballast.check_kept(group, "upgraded", keys)
    group.check_health("upgraded")

    keys = grow_and_restore(group, keys)

    group.check_out(RELEASE)
    check_stall(group, "a rollback without the step", keys)

    group.customize(patches=[setting_patch(value="8MiB")])
    group.apply()
    check_version(group, RELEASE.version)
    ballast.check_kept(group, "rolled back", keys)
    group.check_writes("rolled back")
    group.check_no_restart("rolled back")


@case("size-upgrade-of-11", None, 24, release=True)
@case("size-upgrade-of-11-set", "16MiB", 16, release=True)
def a_map_above_the_new_size_stalls_the_upgrade(group, setting, size_mib):
    """In 32Mi, the release takes 11 MiB if no setting is lower. The rest of that is for the applications' writes."""
    kept_patches = [setting_patch(value=setting)] if setting else []

    group.check_out(RELEASE)
    group.set_replicas(2)
    group.customize(patches=kept_patches or [setting_patch(**{"$patch": "delete"})])
    group.install()
    check_version(group, RELEASE.version)
    keys = ballast.grow(group, 10.8)

    group.check_out()
    group.customize(patches=kept_patches)
    old_pods = check_stall(group, "the upgrade in 32Mi", keys)

    group.customize(patches=[*kept_patches, limit_patch("64Mi")])
    group.apply()
    check_replaced(group, old_pods)
    check_version(group, VERSION)
    ballast.check_size(group, "raised", size_mib)
    ballast.check_kept(group, "raised", keys)
    group.check_recovery("raised")
