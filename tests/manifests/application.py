"""What a user puts into a kustomization: workloads, folders of deploy/, and patches from the documents."""

import pytest
import yaml
from harness import ROOT
from harness.manifests import init_container, pod_of
from harness.pages import blocks

PAGES = [*sorted(ROOT.glob("docs/**/*.md")), "examples/README.md"]
SIDECAR_FOR = {"Deployment": "sidecar", "StatefulSet": "statefulset/sidecar", "DaemonSet": "daemonset/sidecar"}
SCHEDULED_KINDS = ["Deployment", "StatefulSet"]
GROUP_LABEL = "gossip-sidecar/group"
MESH_ANNOTATIONS = [
    "traffic.sidecar.istio.io/excludeInboundPorts",
    "traffic.sidecar.istio.io/excludeOutboundPorts",
    "config.linkerd.io/skip-inbound-ports",
    "config.linkerd.io/skip-outbound-ports",
]

each_kind = pytest.mark.parametrize(("kind", "sidecar"), SIDECAR_FOR.items(), ids=list(SIDECAR_FOR))


def workload(kind="Deployment", name="shop", **metadata):
    variables = [{"name": "DB_NAME", "value": "shop"}]
    pod = {
        "initContainers": [{"name": "migrate", "image": "shop", "env": variables}],
        "containers": [{"name": "shop", "image": "shop"}],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": name, **metadata},
        "spec": {"template": {"metadata": {"labels": {"app": name}}, "spec": pod}},
    }


def shop(name="my-shop", metadata=None, **pod_fields):
    deployment = workload(name=name, **(metadata or {}))
    deployment["spec"]["selector"] = {"matchLabels": {"app": name}}
    pod_of(deployment)["spec"].update(pod_fields)
    return deployment


def memory_of(workload):
    """The sidecar's request and limit."""
    return [init_container(workload)["resources"][it]["memory"] for it in ["requests", "limits"]]


def assert_refused(done, words):
    assert done.returncode != 0, "the build fails"
    assert words in done.stderr


def documented_patches(words, *, uncommented=False):
    """The patches of each block in the documents that has these words."""
    found = [it for it in patch_blocks() if words in it]
    return [yaml.safe_load(it.replace("# - ", "- ") if uncommented else it) for it in found]


def patch_blocks():
    """The blocks that a user pastes at the end of a kustomization."""
    return [block for page in PAGES for block in blocks(page, "yaml") if block.startswith("  - target:")]
