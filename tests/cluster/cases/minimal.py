"""k8s-deploy.yaml with the image of the minimal program."""

import yaml
from harness.pages import block

from .. import logs, writes
from ..case import case
from ..project import VERSION
from ..waits import until

KEYS_AT_A_TIME = 500
DELETED = ["deleted/a", "deleted/b"]


def read(group, pod, keys):
    """The minimal program cannot list its keys, so the application asks for them by name."""
    found = {}
    for first in range(0, len(keys), KEYS_AT_A_TIME):
        url = "http://127.0.0.1/map?k=landmark&k=" + "&k=".join(keys[first : first + KEYS_AT_A_TIME])
        lines = group.kubectl("exec", pod["metadata"]["name"], "--container=application", "--", "wget", "-qO-", url)
        found |= dict(line.split("=", 1) for line in lines.splitlines())
    return found


def install(group):
    """Besides the image, the manifest only learns which nodes are this case's."""
    group.kubectl("label", "namespace", group.namespace, "pod-security.kubernetes.io/enforce=restricted")
    group.workload = "deployment/your-app"
    group.client = ["--container=application", "--", "/client", "--server=127.0.0.1:80"]
    group.map_of = lambda pod: read(group, pod, list(writes.acknowledged(group.namespace)))

    manifest = group.repository / "k8s-deploy.yaml"
    objects = [it for it in yaml.safe_load_all(manifest.read_text()) if it]
    [deployment] = [it for it in objects if it["kind"] == "Deployment"]
    deployment["spec"]["template"]["spec"] |= group.rack.placement
    manifest.write_text(yaml.safe_dump_all(objects))

    group.shell(f"cd {group.repository}\n" + block("docs/MINIMAL.md", "kubectl apply"))
    group.await_rollout()
    group.set_landmark()


def swap(group, program):
    group.shell(block("docs/MINIMAL.md", "kubectl set image").replace("gossip-sidecar-minimal:", f"{program}:"))
    group.await_rollout()


def check_group(group, program, when):
    version = ["--container=gossip-sidecar", "--", "/gossip-sidecar", "--version"]
    found = {tuple(group.kubectl("exec", pod["metadata"]["name"], *version).split()[:2]) for pod in group.pods()}
    group.check(found == {(program, VERSION)}, f"{when}: all pods run {program}", found)

    group.check_writes(when)
    group.check_no_restart(when)


def change_key(group):
    """The program has no `stats`, so its log shows when a pod has read the Secret."""

    def reloads():
        names = [pod["metadata"]["name"] for pod in group.pods()]
        return [sum("GOSSIP_KEY_FILE has changed" in line for line in logs.lines(group.namespace, name)) for name in names]

    preparation = block("docs/OPERATIONS.md", "change()").replace("my-shop-gossip", "your-app-gossip")
    [function] = [line for line in preparation.splitlines() if line.startswith("change()")]
    *steps, clean_up = block("docs/OPERATIONS.md", "&& change").splitlines()

    group.paste(preparation)
    for number, step in enumerate(steps, 1):
        group.paste(f"{function}\n{step}")
        until("every pod to read the changed Secret", lambda number=number: set(reloads()) == {number}, reloads)
        check_group(group, "gossip-sidecar-minimal", step.partition("# ")[2])
    group.paste(clean_up)


def count_copies(group):
    return sum(key in read(group, pod, DELETED) for pod in group.pods() for key in DELETED)


@case("minimal", ci=True, dns_cache=True, nodes=2)
def the_minimal_program_comes_and_goes(group):
    install(group)
    check_group(group, "gossip-sidecar-minimal", "installed")

    for key in DELETED:
        group.sidecar("put", key, "here")
    until("the keys to spread", lambda: count_copies(group) == 3 * len(DELETED))

    for _ in range(3):
        group.roll_out()
    check_group(group, "gossip-sidecar-minimal", "three rollouts")

    node = max(group.rack.nodes, key=lambda it: len(group.pods_on(it)))
    group.kubectl("drain", node.name, "--timeout=3m")
    group.await_rollout()
    group.check(not group.pods_on(node), "the drained node has no pod", group.pods_on(node))
    check_group(group, "gossip-sidecar-minimal", "a drain")
    group.kubectl("uncordon", node.name)

    swap(group, "gossip-sidecar")
    check_group(group, "gossip-sidecar", "swapped to the sidecar")
    group.sidecar("del", *DELETED)

    swap(group, "gossip-sidecar-minimal")
    check_group(group, "gossip-sidecar-minimal", "swapped back")
    group.check(count_copies(group) == 0, "the keys that a sidecar has deleted stay deleted")


@case("minimal-key-rotation", dns_cache=True)
def the_manuals_change_of_the_key(group):
    install(group)
    change_key(group)

    group.roll_out()
    check_group(group, "gossip-sidecar-minimal", "a rollout with the new key")


@case("minimal-scaling", dns_cache=True, nodes=1)
def one_pod_and_many(group):
    install(group)

    group.scale(1)
    for _ in range(2):
        group.roll_out()
    check_group(group, "gossip-sidecar-minimal", "rollouts of one pod")

    group.scale(12)
    group.roll_out()
    group.scale(2)
    check_group(group, "gossip-sidecar-minimal", "to twelve pods and back to two")

    group.rack.dns.kill()
    group.await_further_writes()
    group.scale(1)
    group.rack.dns.start()
    check_group(group, "gossip-sidecar-minimal", "a pod has left while DNS was down")
