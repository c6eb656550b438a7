"""Large values that give a group's map a certain size, beside the small ones that its applications write."""

import json

from harness.commands import attempt, output_of

MIB = 1 << 20
VALUE_BYTES = 10_000

# With its key and the entry's overhead.
MAX_ENTRY_BYTES = VALUE_BYTES + 160


def stats_of(group, pod=None):
    return dict(line.split("=", 1) for line in group.sidecar("stats", pod=pod).splitlines())


def sizes_mib(group, pods=None):
    """How large the map may grow in each pod."""
    return {int(stats_of(group, pod)["maxStoreBytes"]) / MIB for pod in pods or group.pods()}


def check_size(group, when, size_mib):
    found = sizes_mib(group)
    group.check(found == {size_mib}, f"{when}: the size is {size_mib} MiB in every pod", found)


def try_to_grow(group, to_mib):
    """Returns the new keys with their values, and the result of their import."""
    used_bytes = int(stats_of(group)["storeBytes"])
    count = int(to_mib * MIB - used_bytes) // MAX_ENTRY_BYTES
    keys = {f"ballast/{used_bytes}/{number}": f"{number:0{VALUE_BYTES}}" for number in range(count)}

    records = "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in keys.items())
    command = ["kubectl", "exec", "-i", group.workload, *group.client, "import", "--replicas=ready"]
    return keys, attempt(*command, input=records, **group.options)


def grow(group, to_mib):
    """Leaves the map just below this size. Returns the new keys with their values."""
    keys, done = try_to_grow(group, to_mib)
    output_of(done)

    used_mib = int(stats_of(group)["storeBytes"]) / MIB
    group.check(abs(used_mib - to_mib) < to_mib / 50, f"the map has grown to {used_mib:.2f} MiB", f"instead of {to_mib}")
    return keys


def check_kept(group, when, keys, pods=None):
    pods = pods or group.pods()
    missing = [len(keys.items() - group.map_of(pod).items()) for pod in pods]
    group.check(set(missing) == {0}, f"{when}: all {len(keys)} large values are in each of {len(pods)} pods", f"they lack {missing}")
