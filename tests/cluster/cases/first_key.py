"""A group runs without a key, and follows "Give a running group a key" in docs/internals/MANIFESTS.md there and back."""

from harness.pages import block, inline_code

from .. import logs
from ..case import case
from ..project import VERSION, yaml_block
from ..waits import until
from .surroundings import patch_sidecar

PAGE = "docs/internals/MANIFESTS.md"

POLICY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "my-shop-gossip", "labels": {"app.kubernetes.io/instance": "my-shop"}},
    "spec": {"podSelector": {"matchLabels": {"app": "my-shop"}}, "ingress": [{"from": [{"podSelector": {}}]}]},
}


def remove_key(group):
    settings = [{"name": name, "$patch": "delete"} for name in ["GOSSIP_KEY_FILE", "GOSSIP_KEY_MODE"]]
    patch_sidecar(group, env=settings, volumeMounts=None)

    without_volume = {"target": {"kind": "Deployment"}, "patch": "- {op: remove, path: /spec/template/spec/volumes}"}
    group.customize(patches=[*group.read("kustomization.yaml")["patches"], without_volume])


def roll_out_with(group, mode, when):
    [patch] = yaml_block(PAGE, "value: accept")
    group.customize(patches=[] if mode == "require" else [patch | {"patch": patch["patch"].replace("accept", mode)}])
    group.apply()
    group.check_health(when)


# --- a stranger ---


def start_stranger(group, name):
    """A guest that knows the group's name and Service, but has no key."""
    settings = {"GUEST": "true", "CLUSTER": "my-shop", "SERVICE_DNS_NAME": group.service, "CLIENT_PORT": "4747", "READY_TIMEOUT": "5s"}
    variables = [{"name": setting, "value": value} for setting, value in settings.items()]
    spec = {"containers": [{"name": "gossip-sidecar", "image": f"gossip-sidecar:{VERSION}", "env": variables}]}

    # The label keeps it out of the group's pods, as it does a Job's pod.
    metadata = {"name": name, "labels": {"batch.kubernetes.io/job-name": name}}
    group.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})

    stranger = {"metadata": metadata}
    until("the stranger to be ready", lambda: group.try_program(stranger, "health", "--ready").returncode == 0)
    return stranger


def check_stranger_is_served(group):
    """Shows that the later refusal is owed to the key."""
    stranger = start_stranger(group, "early-stranger")
    found = group.try_program(stranger, "get", "landmark", "--wait", "60s")
    group.check(found.stdout == "here", "without a key, a stranger reads the map", found)
    group.kubectl("delete", "pod", "early-stranger", "--wait=false")


def check_stranger_is_refused(group):
    stranger = start_stranger(group, "stranger")
    until("the stranger to be refused", lambda: any("refuse" in line for line in logs.lines(group.namespace, "stranger")))

    found = group.try_program(stranger, "get", "landmark")
    group.check(found.returncode == 1 and not found.stdout, "a stranger without the key cannot read the map", found)

    written = group.try_program(stranger, "put", "intruder", "here", "--replicas", "1", "--wait", "2s")
    holders = [pod["metadata"]["name"] for pod in group.pods() if group.try_sidecar("get", "intruder", pod=pod).returncode == 0]
    group.check("504" in written.stderr and not holders, "nor write to it", (written, holders))

    # It would wait in vain to hand its write over.
    group.kubectl("delete", "pod", "stranger", "--grace-period=1")


# --- the steps ---


def copy_policy_and_prune(group):
    """Flux, Argo CD and Helm delete what they have rendered and render no longer, perhaps before they apply the rest."""
    group.shell(block(PAGE, "> without-key.json"))
    group.kubectl("delete", "networkpolicy", POLICY["metadata"]["name"])

    [copy] = group.get("networkpolicies", "apis/networking.k8s.io/v1")
    group.check("labels" not in copy["metadata"], "the copy has no label by which a tool could claim it", copy["metadata"])


@case("first-key", ci=True, dns_cache=True)
def there_and_back(group):
    remove_key(group)
    group.create(POLICY)
    [guard] = group.policies().values()

    group.apply()
    group.set_landmark()
    check_stranger_is_served(group)

    group.create_key()
    copy_policy_and_prune(group)
    for mode in ["accept", "send", "require"]:
        roll_out_with(group, mode, mode)
    group.check(list(group.policies().values()) == [guard], "the copy has guarded the map throughout", group.policies())

    group.shell(inline_code(PAGE, "kubectl delete networkpolicy"))
    group.check(not group.policies(), "no policy is left", group.policies())
    check_stranger_is_refused(group)

    group.shell(inline_code(PAGE, "kubectl apply -f without-key.json"))
    group.check(list(group.policies().values()) == [guard], "the policy is restored", group.policies())

    for mode in ["send", "accept"]:
        roll_out_with(group, mode, f"back to {mode}")

    remove_key(group)
    group.apply()
    group.check_health("back without a key")
