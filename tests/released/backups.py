"""The Jobs of a release and the new commands take turns in one folder of backups, and the release's patches for those Jobs either keep
their effect, or fail.

Usage: tests/released/backups.py RELEASED-BINARY NEW-BINARY RELEASED-SOURCE    Needs PyYAML, and kubectl or kustomize.
The last line is the verdict: "backups: N passed, N failed".
"""

import os
import re
import sys
import tempfile
import textwrap
from pathlib import Path

import yaml
from harness import ROOT, commands
from harness.manifests import kustomize, layer, objects_in, pod_of, try_to_kustomize
from harness.pages import block
from harness.report import check, same, suite
from pair import NEW, OLD
from sidecar import FILES, Sidecar

SOURCE = Path(sys.argv[3]).resolve()
POD = {"POD": "pod", "MY_NODE_NAME": "node", "MY_POD_NAMESPACE": "shop", "CLUSTER": "my-shop", "PATH": os.environ["PATH"]}
FOLDER = FILES / "backups"
FOLDER.mkdir()


def run_released_job(index, node, **variables):
    """0 is the backup's Job, and 1 the restore's."""
    cronjob = objects_in((SOURCE / "deploy/backup/backup.yaml").read_text())[1 + index]
    spec = pod_of(cronjob["spec"]["jobTemplate"])["spec"]
    scratch = tempfile.mkdtemp(dir=FILES)

    log = ""
    for container in spec["initContainers"][1:] + spec["containers"]:
        words = container.get("command", [OLD]) + container["args"]
        words = [it.replace("/var/tmp", scratch).replace("127.0.0.1:4747", f"{node.ip}:8081").replace("$(OPTION)", "--") for it in words]
        env = {it["name"]: it.get("value") for it in container.get("env", [])} | POD | variables
        log += commands.run(*words, cwd=FOLDER, env=env)
    return log


def run_command(node, *words):
    return commands.run(NEW, *words, FOLDER, "--server", f"{node.ip}:8081", env=POD)


def serials():
    return sorted(int(it.name.partition("_")[0]) for it in FOLDER.glob("*.ndjson"))


def take_turns():
    with Sidecar(NEW, 1) as node:
        node.wait_until_ready()
        node.put("price", "1")
        run_command(node, "backup")
        run_command(node, "backup")
    site = (FOLDER / ".site").read_text()

    with Sidecar(OLD, 1) as node:
        node.wait_until_ready()
        log = run_released_job(1, node)
        check("restoring 00002_" in log and "damaged" not in log, "the release finds the lost map in a new folder", log)
        same("and restores it", node.get("/map/price"), b"1")

        node.put("flag", "on")
        log = run_released_job(0, node, KEEP="1", UPLOAD='echo "for $SITE"')
        same("it goes on with the numbers and the site's name", (serials(), f"for {site}" in log), ([4], True))

    with Sidecar(NEW, 1) as node:
        node.wait_until_ready()
        node.put("flag", "factory")
        run_command(node, "restore")
        same("the new command restores the release's backup", node.get("/map/price"), b"1")

        log = run_released_job(0, node)
        check(serials() == [4, 5, 6] and "was lost" not in log, "and to the release that one counts as restored", log)


def keep_containers(patches):
    application = objects_in((ROOT / "deploy/example/deployment.yaml").read_text())
    objects = kustomize(layer(application, ["sidecar", "backup"], patches=patches))
    return [pod_of(it["spec"]["jobTemplate"])["spec"]["containers"][0] for it in objects if it["kind"] == "CronJob"]


def apply_released_patches():
    comment = (SOURCE / "deploy/backup/kustomization.yaml").read_text().partition("these patches")[2]
    *patches, restores_memory = yaml.safe_load(textwrap.dedent("".join(re.findall(r"^#(   .*\n)", comment, re.MULTILINE))))

    backup, _ = keep_containers(patches)
    check({"name": "KEEP", "value": "56"} in backup["env"] and backup["args"][0] == "backup", "KEEP reaches the command", backup)

    application = objects_in((ROOT / "deploy/example/deployment.yaml").read_text())
    built = try_to_kustomize(layer(application, ["sidecar", "backup"], patches=[restores_memory]))
    check(built.returncode != 0, "the patch for the restore's memory fails the build", built.stderr)

    # The case `backup-upload` of tests/cluster shows that Kubernetes refuses such a variable.
    for container in keep_containers(yaml.safe_load(block(SOURCE / "docs/INSTALL.md", "UPLOAD"))):
        [upload] = [it for it in container["env"] if it["name"] == "UPLOAD"]
        same("the patch for an upload gives a variable two values", sorted(upload), ["name", "value", "valueFrom"])


with suite("backups"):
    take_turns()
    apply_released_patches()
