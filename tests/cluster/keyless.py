"""The installs of the last release that have no key, and the edits by which the changelog takes each to the present manifests."""

import dataclasses
import re

import yaml
from harness import ROOT
from harness.pages import block
from images import REGISTRY
from project import RELEASE, VERSION

SIDECAR = "gossip-sidecar"
MINIMAL = "gossip-sidecar-minimal"


def replacements_of(path):
    """The components that the changelog lists in place of one that is gone."""
    [cell] = re.findall(rf"^\| `{path}` \| (.*) \|$", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    return re.findall(r"`(\S+)`", cell)


@dataclasses.dataclass
class Component:
    path: str

    name = "my-shop"
    program = SIDECAR
    source = "--kustomize=."

    def write_release(self, group):
        group.check_out(RELEASE)
        group.list_components(self.path)
        group.customize(patches=[])

    def write_present(self, group, mode):
        group.check_out()
        group.list_components(*replacements_of(self.path))

        patch = block("docs/internals/MANIFESTS.md", "value: accept").replace("accept", mode)
        group.customize(patches=[] if mode == "require" else yaml.safe_load(patch))

    def allow_peers(self, group):
        group.add_component("allow-peers")


@dataclasses.dataclass
class Manifest:
    path: str
    name: str
    program: str = SIDECAR

    source = "--filename=manifest.yaml"

    def write_release(self, group, image_version=None):
        group.check_out(RELEASE)
        self.write(group, (group.repository / self.path).read_text(), image_version or RELEASE.version)

    def write_present(self, group, mode):
        group.check_out()
        before, after = (group.repository / self.path).read_text().split("value: require")
        self.write(group, f"{before}value: {mode}{after}", VERSION)

    def write(self, group, text, image_version):
        text = re.sub(r"image: \S*gossip-sidecar:.*", f"image: {REGISTRY}/{self.program}:{image_version}", text)
        (group.folder / "manifest.yaml").write_text(text)

    def allow_peers(self, group):
        policy = (group.repository / "deploy/allow-peers/networkpolicy.yaml").read_text()
        group.create(yaml.safe_load(policy.replace("GROUP", self.name)))


COMPONENT = Component("component")
STATEFULSET = Component("statefulset")
DAEMONSET = Component("daemonset")
PLAIN = Manifest("deploy/plain.yaml", "my-shop")
COMPLETE = Manifest("k8s-deploy.yaml", "your-app")
COMPLETE_MINIMAL = Manifest("k8s-deploy.yaml", "your-app", MINIMAL)
