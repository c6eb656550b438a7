"""Who has pasted the blocks of a released manual can change to today's without a restart: the rendered objects are the same.

Usage: tests/released/pasted_blocks.py RELEASED-SOURCE    Needs PyYAML, and kubectl or kustomize.
The last line is the verdict: "pasted-blocks: N passed, N failed".
"""

import sys
from pathlib import Path

import yaml
from harness import ROOT
from harness.manifests import pod_of, render_install
from harness.pages import block, blocks
from harness.report import run_tests, same, suite, tests_in

OLD = Path(sys.argv[1]).resolve()

OWN_FIELDS = {
    "tolerations": [{"key": "dedicated", "value": "shop", "effect": "NoSchedule"}],
    "securityContext": {"fsGroup": 2000},
    "topologySpreadConstraints": [
        {"maxSkew": 2, "topologyKey": key, "whenUnsatisfiable": action, "labelSelector": {"matchLabels": {"app": "my-shop"}}}
        for key in ["topology.kubernetes.io/zone", "kubernetes.io/hostname"]
        for action in ["DoNotSchedule", "ScheduleAnyway"]
    ],
}


def check_same_objects(text, old, new):
    for own in [{}, OWN_FIELDS]:
        application = yaml.safe_load((ROOT / "deploy/example/deployment.yaml").read_text())
        pod_of(application)["spec"] |= own

        same(f"{text}, for an application with {list(own)}", render_install(new, application), render_install(old, application))


def test_small_sites():
    for site, words in [("two nodes", "deploy/budget"), ("one node", "deploy/snapshots/claim")]:
        check_same_objects(f"the kustomization for {site}", block(OLD / "docs/EDGE.md", words), block("docs/EDGE.md", words))


def test_spreading():
    """Only version 0.9 had both this install and this patch."""
    install = block(OLD / "README.md", "components:")
    for patch in [it for it in blocks(OLD / "docs/KUBERNETES.md") if "topologySpreadConstraints" in it]:
        check_same_objects("the spreading", install + patch, install.replace("images:", "  - ../gossip-sidecar/deploy/spread\nimages:"))


with suite("pasted-blocks"):
    run_tests(tests_in(globals()))
