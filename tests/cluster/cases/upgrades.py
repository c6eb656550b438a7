"""From the manifests and the program of each released version to the present ones, and back.

These run without a DNS cache, behind which the versions before 0.3.0 lose writes by themselves.
"""

from case import case
from harness.pages import block
from project import RELEASES, VERSION

SERVER_SIDE = ["--server-side", "--force-conflicts"]


def check_version(group, version):
    found = {group.sidecar("--version", pod=pod).split()[1] for pod in group.pods()}
    group.check(found == {version}, f"all pods run {version}", found)


def upgrade_and_undo(group, release, source, *flags):
    group.check_out(release)
    group.install(*flags, source=source)
    check_version(group, release.version)

    group.check_out()
    group.apply(*flags, source=source)
    check_version(group, VERSION)
    group.check_health("upgraded")

    group.undo()
    check_version(group, release.version)
    group.check_writes("undone")


def upgrade_the_complete_manifest(group, release):
    group.workload = "deployment/your-app"
    upgrade_and_undo(group, release, "--filename=../gossip-sidecar/k8s-deploy.yaml")


def upgrade_after_an_undo(group, flags):
    first, second = RELEASES[:2]
    group.set_replicas(2)
    group.check_out(first)
    group.install(*flags)

    group.check_out(second)
    group.apply(*flags)
    group.undo()
    check_version(group, first.version)

    group.check_out()
    refusal = group.try_kubectl("apply", "-k", ".", *flags).stderr
    group.check("more than 1 handler type" in refusal, "the upgrade is refused", refusal)

    way_out = block("CHANGELOG.md", '"readinessProbe": null')
    group.shell(way_out.replace("kubectl apply", " ".join(["kubectl apply", *flags])))
    group.await_roll_out()
    check_version(group, VERSION)
    group.check_health("after the documented steps")


for release in RELEASES:
    name = "upgrade-" + release.version.replace(".", "-")
    case(name, release, "--kustomize=.", ci=release == RELEASES[-1])(upgrade_and_undo)
    case(f"{name}-server-side", release, "--kustomize=.", *SERVER_SIDE)(upgrade_and_undo)
    case(f"{name}-plain", release, "--filename=../gossip-sidecar/deploy/plain.yaml")(upgrade_and_undo)
    case(f"{name}-k8s-deploy", release)(upgrade_the_complete_manifest)

if RELEASES:
    case("upgrade-after-undo", [])(upgrade_after_an_undo)
    case("upgrade-after-undo-server-side", SERVER_SIDE)(upgrade_after_an_undo)
