"""A group of the last release has no key. It follows "Give a running group a key" in the changelog, or skips those steps."""

import json
import re
import textwrap

import logs
import writes
from case import case
from cases.installations import inject
from cases.minimal import read
from cases.surroundings import run_guest_job
from cases.upgrades import check_version
from group import sidecar_age_secs
from harness import ROOT
from keyless import (
    COMPLETE,
    COMPLETE_MINIMAL,
    COMPONENT,
    DAEMONSET,
    MINIMAL,
    PLAIN,
    STATEFULSET,
)
from policies import admits, policies
from project import RELEASE, VERSION
from stalls import await_stall, check_replaced, check_serving, new_pods
from waits import until

STEPS = (ROOT / "CHANGELOG.md").read_text().partition("#### Give a running group a key")[2].partition("\n#")[0]
MODES = ["accept", "send", "require"]

PEER_PORT = 46747
APPLICATION_PORT = 80
UNUSED_PORT = 8080

DEFAULT_DENIAL = {"podSelector": {}, "policyTypes": ["Ingress"]}
APPLICATIONS_PORTS = {"podSelector": {"matchLabels": {"app": "my-shop"}}, "ingress": [{"ports": [{"port": APPLICATION_PORT}]}]}


def commands(install, words):
    """The one block in the changelog's steps that has these words, for this group's name."""
    [found] = [it for it in re.findall(r"```sh\n(.*?)```", STEPS, re.DOTALL) if words in it]
    return textwrap.dedent(found).replace("my-shop", install.name)


def create_policy(group, name, spec):
    group.create({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name}, "spec": spec})


def check_group(group, install, when):
    """With the command that the changelog asks for after each roll-out."""
    if install.program != MINIMAL:
        group.check_health(when)
        return

    group.check_writes(when)
    unready = [pod["metadata"]["name"] for pod in group.pods() if group.try_program(pod, "health", "--ready").returncode != 0]
    group.check(not unready, f"{when}: `health --ready` succeeds", unready)
    group.check_no_restart(when)


def install_release(group, install):
    group.workload = f"{group.workload.partition('/')[0]}/{install.name}"
    group.service = f"{install.name}-gossip"
    if install.program == MINIMAL:
        group.client = ["--container=application", "--", "/client", "--server=127.0.0.1:80"]
        group.map_of = lambda pod: read(group, pod, list(writes.acknowledged(group.namespace)))

    install.write_release(group)
    group.apply(source=install.source)
    group.set_landmark()

    check_version(group, RELEASE.version)
    group.check(not group.get("secrets") and group.service in policies(group), "only a policy guards the map", policies(group))


# --- a stranger ---


def start_stranger(group, install, name):
    """A guest that knows the group's name and Service, but has no key."""
    settings = {"GUEST": "true", "CLUSTER": install.name, "SERVICE_DNS_NAME": group.service, "CLIENT_PORT": "4747", "READY_TIMEOUT": "5s"}
    variables = [{"name": setting, "value": value} for setting, value in settings.items()]
    spec = {"containers": [{"name": "gossip-sidecar", "image": f"gossip-sidecar:{VERSION}", "env": variables}]}

    # The label keeps it out of the group's pods, as it does a Job's pod.
    metadata = {"name": name, "labels": {"batch.kubernetes.io/job-name": name}}
    group.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})

    stranger = {"metadata": metadata}
    until("the stranger to be ready", lambda: group.try_program(stranger, "health", "--ready").returncode == 0)
    return stranger


def check_stranger_is_served(group, install):
    """Shows that the later refusal is owed to the key."""
    stranger = start_stranger(group, install, "early-stranger")
    found = group.try_program(stranger, "get", "landmark", "--wait", "60s")
    group.check(found.stdout == "here", "without a key, a stranger reads the map", found)
    group.kubectl("delete", "pod", "early-stranger", "--wait=false")


def check_stranger_is_refused(group, install):
    stranger = start_stranger(group, install, "stranger")
    until("the stranger to be refused", lambda: any("refuse" in line for line in logs.lines(group.namespace, "stranger")))

    found = group.try_program(stranger, "get", "landmark")
    group.check(found.returncode == 1 and not found.stdout, "a stranger without the key cannot read the map", found)

    written = group.try_program(stranger, "put", "intruder", "here", "--replicas", "1", "--wait", "2s")
    holders = [pod["metadata"]["name"] for pod in group.pods() if group.try_sidecar("get", "intruder", pod=pod).returncode == 0]
    group.check("504" in written.stderr and not holders, "nor write to it", (written, holders))

    # It would wait in vain to hand its write over.
    group.kubectl("delete", "pod", "stranger", "--grace-period=1")


# --- the steps ---


def check_guarded(group, when):
    group.check(not admits(group, {}, PEER_PORT), f"{when}: a policy keeps strangers from the peer port", policies(group))

    is_open = admits(group, group.pods()[0]["metadata"]["labels"], PEER_PORT) and admits(group, {}, APPLICATION_PORT)
    group.check(is_open, f"{when}: the peers and the application's clients are admitted", policies(group))


def roll_out_with(group, install, mode):
    group.apply(source=install.source)
    check_guarded(group, mode)
    check_group(group, install, mode)


def roll_through(group, install, modes):
    for mode in modes:
        install.write_present(group, mode)
        roll_out_with(group, install, mode)


def delete_policies(group, install):
    group.shell(commands(install, "kubectl delete networkpolicy"))
    group.check(not policies(group), "no policy is left", policies(group))
    check_version(group, VERSION)


def take_all_steps(group, install):
    install_release(group, install)
    check_stranger_is_served(group, install)

    if install.program == MINIMAL:
        install.write_release(group, image_version=VERSION)
        roll_out_with(group, install, "only the image")

    group.shell(commands(install, "kubectl create secret"))
    roll_through(group, install, MODES)
    delete_policies(group, install)
    check_stranger_is_refused(group, install)


def take_way_back(group, install):
    [restore] = re.findall(r"restores the policy first, with `(.*?)`", STEPS)
    group.shell(restore)
    check_guarded(group, "before the way back")

    for mode in ["send", "accept"]:
        install.write_present(group, mode)
        group.apply(source=install.source)
        group.check_writes(f"back to {mode}")

    install.write_release(group)
    group.apply(source=install.source)
    group.kubectl("delete", "networkpolicy", f"{install.name}-without-key")

    check_version(group, RELEASE.version)
    check_guarded(group, "back")
    check_group(group, install, "back")


def there_and_back(group, install):
    take_all_steps(group, install)
    take_way_back(group, install)


def with_a_tool_that_prunes(group, install):
    """Flux and Argo CD delete what they have rendered and render no longer, perhaps before they apply the rest."""
    install_release(group, install)
    group.shell(commands(install, "kubectl create secret"))

    group.kubectl("delete", "networkpolicy", group.service)
    check_guarded(group, "pruned")

    [copy] = group.get("networkpolicies", "apis/networking.k8s.io/v1")
    group.check("labels" not in copy["metadata"], "the copy has no label by which a tool could claim it", copy["metadata"])

    roll_through(group, install, MODES)
    delete_policies(group, install)
    run_guest_job(group)
    check_stranger_is_refused(group, install)
    take_way_back(group, install)


def behind_a_default_denial(group, install):
    create_policy(group, "deny", DEFAULT_DENIAL)
    install_release(group, install)
    group.check(admits(group, {}, UNUSED_PORT), "the old policy reopens a port that the denial closes", policies(group))

    group.shell(commands(install, "kubectl create secret"))
    create_policy(group, "own", APPLICATIONS_PORTS)

    for mode in MODES:
        install.write_present(group, mode)
        install.allow_peers(group)
        roll_out_with(group, install, mode)

    group.shell(commands(install, "kubectl delete networkpolicy").splitlines()[0])
    check_guarded(group, "in the end")
    group.check(not admits(group, {}, UNUSED_PORT), "the denial closes the other ports again", policies(group))
    check_stranger_is_refused(group, install)


def in_a_statefulset(group):
    group.edit(lambda workload, _: workload.update(kind="StatefulSet"))
    group.workload = "statefulset/my-shop"
    take_all_steps(group, STATEFULSET)


def with_a_key_already_and_a_suffix(group):
    """Such a group only changes its paths, in the kustomization that gives it its name, and deletes the policy."""
    group.create_key()
    group.check_out(RELEASE)
    group.list_components("component", "ready", "encryption")
    group.customize(nameSuffix="-eu")
    group.workload, group.service = "deployment/my-shop-eu", "my-shop-gossip-eu"
    group.install()

    COMPONENT.write_present(group, "require")
    group.apply()
    group.shell(commands(COMPONENT, "kubectl delete networkpolicy").replace("my-shop-gossip", group.service))

    group.check(not policies(group), "no policy is left", policies(group))
    check_version(group, VERSION)
    group.check_health("upgraded")
    until("an eviction", lambda: group.evict(group.pods()[0]))


def with_injection(group):
    """The steps of "Give injected groups a key"."""

    def roll_out_with_label(mode):
        patch = {"spec": {"template": {"metadata": {"labels": {"gossip-sidecar/key-mode": mode}}}}}
        group.kubectl("patch", group.workload, "--type=merge", f"--patch={json.dumps(patch)}")
        group.await_roll_out()

    group.check_out(RELEASE)
    inject(group, RELEASE.version)
    group.apply()
    group.set_landmark()
    check_stranger_is_served(group, PLAIN)

    group.shell(commands(PLAIN, "kubectl create secret"))
    roll_out_with_label("accept")
    check_version(group, RELEASE.version)

    group.check_out()
    inject(group, VERSION)
    group.roll_out()
    group.check_health("accept")

    for label in ["send", None]:
        roll_out_with_label(label)
        group.check_health(f"with the label {label}")

    delete_policies(group, PLAIN)
    check_stranger_is_refused(group, PLAIN)


# --- whoever skips them ---


def check_old_path_fails_the_build(group, install):
    group.check_out()
    refusal = group.try_kubectl("apply", install.source)
    group.check(refusal.returncode != 0 and f"deploy/{install.path}" in refusal.stderr, "the old path fails the build", refusal)


def apply_present(group, install):
    """Returns the old pods."""
    old_pods = group.pods()
    install.write_present(group, "require")
    group.kubectl("apply", install.source)
    return old_pods


def check_refusal_stalls(group, old_pods, count):
    new_pod = await_stall(group, old_pods)
    check_serving(group, old_pods, count)

    done = group.try_program(new_pod, "health", "--ready")
    group.check(re.search("refuse each other.*GOSSIP_KEY_FILE", done.stdout + done.stderr), "`health --ready` names the key", done)

    lines = logs.lines(group.namespace, new_pod["metadata"]["name"])
    group.check(any("accept, then send, then require" in line for line in lines), "the new pod's log names the steps", lines)


def catch_up(group, install, old_pods):
    install.write_present(group, "accept")
    group.apply(source=install.source)
    check_replaced(group, old_pods)
    group.check_writes("with the mode accept, the roll-out goes on")


def skip_the_modes(group, install):
    install_release(group, install)
    group.create_key()

    old_pods = apply_present(group, install)
    check_refusal_stalls(group, old_pods, 3)
    catch_up(group, install, old_pods)


def skip_everything(group, install, pods_left):
    """The user mends only what each failure names."""
    install_release(group, install)
    check_old_path_fails_the_build(group, install)
    old_pods = apply_present(group, install)

    until("an event about the Secret", lambda: any(f'secret "{group.service}" not found' in it["message"] for it in group.get("events")))
    group.check(not any(map(sidecar_age_secs, new_pods(group, old_pods))), "without the Secret, no new sidecar starts")
    check_serving(group, old_pods, pods_left)

    group.create_key()
    check_refusal_stalls(group, old_pods, pods_left)
    catch_up(group, install, old_pods)


def skip_everything_in_a_daemonset(group):
    group.become_daemonset()
    skip_everything(group, DAEMONSET, pods_left=1)


if RELEASE:
    case("first-key", COMPONENT, ci=True, dns_cache=True)(take_all_steps)
    case("first-key-plain", PLAIN, dns_cache=True)(take_all_steps)
    case("first-key-k8s-deploy", COMPLETE, dns_cache=True)(there_and_back)
    case("first-key-minimal", COMPLETE_MINIMAL, dns_cache=True)(there_and_back)
    case("first-key-pruned", COMPONENT, dns_cache=True)(with_a_tool_that_prunes)
    case("first-key-denial", COMPONENT)(behind_a_default_denial)
    case("first-key-denial-plain", PLAIN)(behind_a_default_denial)
    case("first-key-statefulset", dns_cache=True)(in_a_statefulset)
    case("first-key-injection", dns_cache=True)(with_injection)
    case("first-key-present")(with_a_key_already_and_a_suffix)

    case("skipped-steps", COMPONENT, 3, dns_cache=True)(skip_everything)
    case("skipped-steps-daemonset", dns_cache=True, nodes=2)(skip_everything_in_a_daemonset)
    case("skipped-modes", COMPLETE, dns_cache=True)(skip_the_modes)
    case("skipped-modes-minimal", COMPLETE_MINIMAL, dns_cache=True)(skip_the_modes)
