"""A DaemonSet has the ready Service: its blocked rollout keeps the map, and at that price it waits for DNS."""

from .. import writes
from ..case import case
from ..project import yaml_block
from ..stalls import await_stall
from .outages import check_rollout_awaits_dns, kill_dns


@case("daemonset-dns-outage", dns_cache=True, nodes=3)
def a_rollout_while_dns_is_down(group):
    group.become_daemonset()
    check_rollout_awaits_dns(group, pods_left=2)


@case("daemonset-before-dns", nodes=2)
def the_manuals_patch_for_a_daemonset_that_dns_needs(group):
    group.become_daemonset()
    group.create_key()
    kill_dns(group)

    group.kubectl("apply", "-k", ".")
    waiting = await_stall(group, old_pods=[])
    said = group.try_sidecar("check", pod=waiting).stdout
    group.check("DaemonSet" in said and "READY_TIMEOUT" in said, "without the patch, the waiting pod names the cure", said)
    group.check(not writes.writers(group.namespace), "and no application has started", "one has")

    group.customize(patches=yaml_block("docs/PLATFORMS.md", "READY_TIMEOUT"))
    group.apply()
    group.check(not group.rack.dns.answers(), "with the patch, the application runs before DNS does")

    group.rack.dns.start()
    group.set_landmark()
    group.check_writes("DNS has started")
