"""All pods stop at once, and the map comes back from the volumes of deploy/snapshots."""

import contextlib
import os
import signal
import time
from pathlib import Path

from .. import logs, writes
from ..case import case
from ..group import is_ready, sidecar_age_secs, sidecar_status
from ..waits import until

# A write that was acknowledged this long before a power cut is promised to survive it.
SAFE_AGE_SECS = 2

# A pod that has run for longer could owe its file to the periodic snapshot.
SNAPSHOT_INTERVAL_SECS = 30

# On a busy machine, a rollout can outlast that interval.
MAX_TRIES = 4

SIDECAR_GID = 65532


def processes_of(pods, command=""):
    """The kubelet names a pod's cgroup after its UID. /proc shows only the processes of this cluster."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cgroup"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            cgroups = path.read_text()
            if any(pod["metadata"]["uid"] in cgroups for pod in pods) and command in path.with_name("cmdline").read_text():
                found.append(int(path.parent.name))
    return found


def kill_processes(pods):
    """Does to these pods what a reboot of their node does: containers and sandboxes die, and the kubelet makes new ones.

    The node itself stays up for the other cases. So does its page cache, which is why this cannot show a missing fsync.
    """
    processes = processes_of(pods)

    # All are stopped first, so that no sidecar can react to the end of another.
    for number in [signal.SIGSTOP, signal.SIGKILL]:
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, number)


def reboot(group, pods):
    kill_processes(pods)
    until("the pods to run again", lambda: all(is_ready(pod) and sidecar_status(pod)["restartCount"] > 0 for pod in group.pods()))


def check_deleted(group, when, keys):
    returned = [key for pod in group.pods() for key in keys & group.map_of(pod).keys()]
    group.check(not returned, f"{when}: no deleted key is back", returned)


@case("reboot")
def reboot_straight_after_a_rollout(group):
    group.add_component("snapshots")
    group.start_new_pods_at_once()
    group.install()

    for _ in range(MAX_TRIES):
        # The second key is in the first file of each new pod, so its deletion has to reach the disk too.
        group.sidecar("put", "deleted-before", "x")
        group.sidecar("put", "deleted-after", "x")
        group.sidecar("del", "deleted-before")
        group.roll_out()
        group.sidecar("del", "deleted-after")

        promised = writes.acknowledged(group.namespace)
        time.sleep(SAFE_AGE_SECS)

        pods = group.pods()
        age = max(map(sidecar_age_secs, pods))
        if age < SNAPSHOT_INTERVAL_SECS:
            break

    old_writers = set(writes.writers(group.namespace))
    reboot(group, pods)
    group.check(age < SNAPSHOT_INTERVAL_SECS, f"the oldest sidecar had run for {age:.0f} s at the cut", "that is too long")

    # The kubelet forgets a sidecar's exit code with its sandbox, so the logs have to tell.
    lines = [line for pod in pods for line in logs.lines(group.namespace, pod["metadata"]["name"])]
    drains = [line for line in lines if "SIGTERM" in line]
    group.check(not drains, "no sidecar had the chance to drain", drains)

    restores = [line for line in lines if "keys from the snapshot" in line]
    group.check(len(restores) == len(pods), f"all {len(pods)} sidecars started again from their files", restores)

    addresses = [{pod["status"]["podIP"] for pod in some} for some in [pods, group.pods()]]
    group.check(addresses[0].isdisjoint(addresses[1]), "their sandboxes are new", addresses)

    group.forfeited = {key for key in writes.acknowledged(group.namespace) if writes.authors([key]) <= old_writers} - promised.keys()
    group.check_writes(f"after the reboot, not counting the last {SAFE_AGE_SECS} s before it")
    check_deleted(group, "after the reboot", {"deleted-before", "deleted-after"})


def provide_volume(group):
    """A `local` volume that belongs to root, as a new disk does. The cluster provisions none."""
    [node] = group.rack.nodes
    offer_folder(group, Path("/var/lib/volumes", group.namespace), {"kubernetes.io/hostname": node.name})


def provide_network_volume(group):
    """As provide_volume, but it outlives its node, since every node sees the hub's /var/lib/cluster."""
    offer_folder(group, Path("/var/lib/cluster/volumes", f"{group.namespace}-network"), group.rack.labels)


def offer_folder(group, folder, node_labels, claim="my-shop-gossip"):
    group.rack.nodes[0].run("mkdir", "--parents", "--mode=755", folder)

    on_the_nodes = [{"key": name, "operator": "In", "values": [value]} for name, value in node_labels.items()]
    spec = {
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(folder)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": on_the_nodes}]}},
        "claimRef": {"namespace": group.namespace, "name": claim},
    }
    group.write("volume.yaml", {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": folder.name}, "spec": spec})
    group.kubectl("apply", "-f", "volume.yaml")
    until("the volume", lambda: group.kubectl("get", "-f", "volume.yaml", "--output=jsonpath={.status.phase}") == "Available")


@case("claim")
def scale_to_zero_on_a_claim(group):
    group.add_component("snapshots/claim")
    provide_volume(group)
    group.create_key()
    group.apply()

    reports = group.failures_of("check")
    group.check(len(reports) == 3, "root's volume: `check` fails in all 3 pods", reports)
    group.check(all("snapshot_failing" in it and "fsGroup" in it for it in reports), "root's volume: it names the cure", reports)

    # The kubelet applies fsGroup to a `local` volume only while no other pod has it mounted. The unsaved map is lost by that.
    group.scale(0)
    group.forfeited = set(writes.acknowledged(group.namespace))
    group.edit(lambda _, pod: pod.setdefault("securityContext", {}).update(fsGroup=SIDECAR_GID))
    group.install()
    group.check_health("with fsGroup")

    group.sidecar("put", "deleted", "x")
    group.await_further_writes()
    group.sidecar("del", "deleted")

    group.scale(0)
    group.apply()
    group.check_health("scaled to zero and up again")
    check_deleted(group, "scaled to zero and up again", {"deleted"})
