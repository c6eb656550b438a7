"""Keys as files, with the component deploy/mirror."""

import concurrent.futures
import functools
import json
import re
import time
from pathlib import Path

from .. import logs
from ..case import case
from ..project import yaml_block
from ..waits import until

KEYS = 10_000

# With this many bytes in each value, the keys take most of the 8 MiB that the manifests allow.
VALUE_BYTES = 600

# Two programs that read their file only when they are told to. Each says what it has read.
SIGNALLED = """printf nginx >/proc/self/comm; sleep 3
trap 'echo "signalled $(cut -c1- /etc/shop/greeting)"' HUP; trap exit TERM; while :; do sleep 0.2; done"""
REQUESTED = """trap exit TERM
while :; do
    printf 'HTTP/1.0 200 OK\\r\\n\\r\\n' | nc -l -p 9090 >/dev/null &
    wait $! && echo "requested $(cut -c1- /etc/shop/greeting)"
done"""


def add_mirror(group):
    """Mounts the volume as the manual says. The init container, the first of the application's to run, counts the files."""
    mount = yaml_block("docs/RECIPES.md", "mountPath: /etc/shop")

    def read_files(_, pod):
        pod["containers"][0].update(mount)
        pod["initContainers"][0].update(mount, command=["sh", "-c", 'set -- /etc/shop/key-*; [ -e "$1" ] || shift; echo "found $# files"'])

    group.edit(read_files)
    group.add_component("mirror")


def in_application(group, pod, script):
    return group.try_kubectl("exec", pod["metadata"]["name"], "-c", "my-shop", "--", "sh", "-c", script)


def mirrored_text(group, pod, name):
    """What the application sees, or nothing if the file is missing. Its image has no cat."""
    return in_application(group, pod, f"cut -c1- /etc/shop/{name}").stdout.strip()


def check_change_arrives(group, writer, reader, key="files/greeting"):
    for text in ["hello", "goodbye"]:
        group.sidecar("put", key, text, pod=writer)
        until("the file to change", lambda text=text: mirrored_text(group, reader, Path(key).name) == text)
    group.check(writer != reader, "a put in one pod changes a file in another", "there is only one pod")


def folder_of(node, pod):
    return node.disk / pod["metadata"]["uid"] / "volumes/kubernetes.io~empty-dir/gossip-mirror"


def time_change_secs(group, writer, file):
    """From just before a put until its file has changed. The value is the uptime, which the writer and this process share."""
    old_value = file.read_text()

    def await_change():
        until("the file to change", lambda: file.read_text() != old_value, poll_secs=0.005)
        return time.clock_gettime(time.CLOCK_BOOTTIME) - float(file.read_text())

    with concurrent.futures.ThreadPoolExecutor() as pool:
        delay = pool.submit(await_change)
        in_application(group, writer, f"read -r now _ </proc/uptime; /client --server localhost:4747 put files/{file.name} $now")
        return delay.result()


def peak_resident_kib(node, pod):
    """Of the process that mirrors. Its container is also charged for the kernel's caches, which grow up to any limit."""
    [status] = [it for it in pod["status"]["initContainerStatuses"] if it["name"] == "gossip-mirror"]
    container = status["containerID"].removeprefix("containerd://")

    processes = next(found for folder in node.cgroup_folders() for found in folder.glob(f"**/{container}/cgroup.procs"))
    return int(re.search(r"VmHWM:\s+(\d+)", Path("/proc", processes.read_text().split()[0], "status").read_text())[1])


@case("mirror", ci=True, nodes=1)
def many_keys_as_files(group):
    [node] = group.rack.nodes
    node.keep_volumes_on_disk()

    add_mirror(group)
    group.set_replicas(1)
    group.install()

    records = [{"key": f"files/key-{number}", "value": "x" * VALUE_BYTES} for number in range(KEYS)]
    (group.folder / "keys.ndjson").write_text("".join(json.dumps(it) + "\n" for it in records))
    group.shell("kubectl exec -i deployment/my-shop -c gossip-sidecar -- /gossip-sidecar import <keys.ndjson")

    [first] = group.pods()
    until("the running mirror to write all files", lambda: len(list(folder_of(node, first).glob("key-*"))) == KEYS)

    group.scale(2)
    [second] = [it for it in group.pods() if it["metadata"]["uid"] != first["metadata"]["uid"]]
    found = [line for line in logs.lines(group.namespace, second["metadata"]["name"]) if line.startswith("found ")]
    group.check(found == [f"found {KEYS} files"], "a new pod's application has all files at its start", found)

    check_change_arrives(group, first, second)
    delays = [time_change_secs(group, first, folder_of(node, second) / f"key-{number}") for number in range(3)]
    group.case.note(f"with {KEYS} keys, changes took {', '.join(f'{it:.2f}' for it in delays)} s")
    group.case.note(f"the mirrors held at most {max(peak_resident_kib(node, pod) for pod in [first, second])} KiB")

    # A container that exceeds its memory limit is restarted, and this counts restarts.
    group.check_health("with all keys mirrored")


@case("mirror-reload", ci=True, nodes=1)
def a_put_reloads_programs_in_another_pod(group):
    """With the manual's patches for a signal and for a URL."""
    patches = [*yaml_block("examples/README.md", "--reload-process"), *yaml_block("examples/README.md", "--reload-url=")]

    def add_programs(deployment, pod):
        deployment["spec"]["replicas"] = 2
        [application] = pod["containers"]
        shared = {field: application[field] for field in ["image", "volumeMounts"]}
        context = application.get("securityContext", {}) | {"runAsUser": 101}
        for name, script in {"signalled": SIGNALLED, "requested": REQUESTED}.items():
            command = ["sh", "-c", script.replace("$", "$$")]
            pod["containers"].append(shared | {"name": name, "command": command, "securityContext": context})

    add_mirror(group)
    group.edit(add_programs)
    group.customize(patches=[*group.read("kustomization.yaml").get("patches", []), *patches])
    group.install()

    writer, reader = group.pods()
    for text in ["hello", "goodbye"]:
        group.sidecar("put", "files/greeting", text, pod=writer)
        for name in ["signalled", "requested"]:
            said = functools.partial(group.kubectl, "logs", reader["metadata"]["name"], "-c", name)
            until(f"the program to be {name}", lambda said=said, text=text: text in said())
            group.check(f"{name} {text}" in said(), f"a put in one pod has a program in another {name}", said())

    # A signal before its handler would have restarted the first program.
    group.check_health("after the reloads")
