"""From the manifests and the program of the last release to the present ones, and back."""

from case import case
from project import RELEASE, VERSION

SERVER_SIDE = ["--server-side", "--force-conflicts"]


def check_version(group, version):
    found = {group.sidecar("--version", pod=pod).split()[1] for pod in group.pods()}
    group.check(found == {version}, f"all pods run {version}", found)


def upgrade_and_undo(group, source, *flags):
    group.check_out(RELEASE)
    group.install(*flags, source=source)
    check_version(group, RELEASE.version)

    group.check_out()
    group.apply(*flags, source=source)
    check_version(group, VERSION)
    group.check_health("upgraded")

    group.undo()
    check_version(group, RELEASE.version)
    group.check_writes("undone")


def upgrade_the_complete_manifest(group):
    group.workload = "deployment/your-app"
    upgrade_and_undo(group, "--filename=../gossip-sidecar/k8s-deploy.yaml")


if RELEASE:
    case("upgrade", "--kustomize=.", ci=True)(upgrade_and_undo)
    case("upgrade-server-side", "--kustomize=.", *SERVER_SIDE)(upgrade_and_undo)
    case("upgrade-plain", "--filename=../gossip-sidecar/deploy/plain.yaml")(upgrade_and_undo)
    case("upgrade-k8s-deploy")(upgrade_the_complete_manifest)
