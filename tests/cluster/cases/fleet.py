"""examples/in_every_cluster.sh, with the manual's commands. The sites `north` and `south` are both this group."""

import datetime
import json
import re

import yaml
from harness import ROOT
from harness.commands import attempt
from harness.pages import block

from ..case import case
from .backups import CRONJOB, LOOK, RESTORE, back_up, install, lose_map, make_quiet
from .dead_nodes import await_notice
from .sites import install_site

PAGE = "docs/OPERATIONS.md"
REPORT = block(PAGE, "my-shop north south\n")
OVERRIDE, END_OF_OVERRIDE = block(PAGE, "north south -- put").splitlines()


def visit(group, command):
    """Returns the exit code, and what the script says of each context. Nothing listens at the server of the site `offline`."""
    config = yaml.safe_load(group.kubectl("config", "view", "--raw"))
    [context] = [it["context"] for it in config["contexts"]]

    config["clusters"].append({"name": "nowhere", "cluster": {"server": "http://127.0.0.1:1"}})
    config["contexts"] += [{"name": name, "context": context} for name in ["north", "south", "staging"]]
    config["contexts"].append({"name": "offline", "context": {"cluster": "nowhere"}})
    group.write("fleet.yaml", config)

    variables = group.options["env"] | {"KUBECONFIG": str(group.folder / "fleet.yaml")}
    done = attempt("bash", "-c", command.removeprefix("gossip-sidecar/"), cwd=ROOT, env=variables)
    return done.returncode, dict(re.findall(r"^(\S+): (.*(?:\n .*)*)", done.stdout, re.MULTILINE))


def check_report(group, when, verdict, words):
    code, said = visit(group, REPORT.replace(" south", ""))
    is_right = said["north"].startswith(verdict) and words in said["north"] and code == (verdict != "ok")
    group.check(is_right, f"{when}, the report says {verdict}, and {words!r}", said)


def check_contexts(group):
    code, said = visit(group, OVERRIDE)
    group.check(code == 0 and list(said) == ["north", "south"], "a command visits the named contexts, and no other", said)
    group.check(group.sidecar("get", "flags/new-shop") == "off", "and writes there")

    code, said = visit(group, END_OF_OVERRIDE.replace("north", "offline"))
    group.check(code == 1 and re.match("FAILED .*refused", said["offline"], re.DOTALL), "a site that is offline fails it", said)
    group.check(said["south"].startswith("ok") and group.try_sidecar("get", "flags/new-shop").returncode == 1, "the next one is visited")

    for contexts in ["", "''"]:
        refusal = visit(group, OVERRIDE.replace("north south", contexts))
        group.check(refusal == (2, {}), f"with the contexts [{contexts}], none is visited", refusal)


def check_failing_backups(group):
    group.kubectl("patch", "cronjob", CRONJOB, "--patch", json.dumps({"spec": {"suspend": True}}))
    check_report(group, "with a suspended CronJob", "FAILED", "suspended")
    group.kubectl("patch", "cronjob", CRONJOB, "--patch", json.dumps({"spec": {"suspend": False}}))

    tomorrow = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    status = {"status": {"lastScheduleTime": tomorrow.strftime("%FT%TZ")}}
    group.kubectl("patch", "cronjob", CRONJOB, "--subresource=status", "--patch", json.dumps(status))
    check_report(group, "after a scheduled run without a success", "FAILED", "has failed")


@case("fleet-report", ci=True)
def a_lost_map_is_reported_until_it_is_restored(group):
    install(group, make_quiet)
    check_contexts(group)
    check_report(group, "before the first backup", "FAILED", "no backup has ever succeeded")

    group.sidecar("put", "price", "1", "--replicas=ready")
    back_up(group)
    check_report(group, "after the first backup", "ok", "no problems in 2 pods")

    lose_map(group)
    group.roll_out()
    check_report(group, "after a loss and a rollout", "FAILED", "the map was lost after the last backup")

    group.sidecar("put", "later", "yes", "--replicas=ready")
    back_up(group)
    group.paste(LOOK.replace("flags/", "later"))
    check_report(group, "after the next backup and a dry run", "FAILED", "the map was lost after 00001_")

    group.paste(RESTORE)
    check_report(group, "after the restore", "ok", "no problems in 2 pods")
    check_failing_backups(group)


@case("fleet-dead-pod", ci=True, nodes=2)
def a_command_passes_over_the_pod_of_a_dead_node(group):
    install_site(group, tolerations=[])
    first_listed = min(group.pods(), key=lambda pod: pod["metadata"]["name"])
    [node] = [it for it in group.rack.nodes if it.name == first_listed["spec"]["nodeName"]]

    node.power_off()
    await_notice(group, node)
    [dead_pod] = group.pods_on(node)
    group.check(dead_pod["status"]["phase"] == "Running", "the pod that is listed first is dead, but looks Running", dead_pod["status"])

    code, said = visit(group, OVERRIDE.replace(" --replicas ready", ""))
    group.check(code == 0, "the command runs in the other pod", said)
