"""Builds a release, and names its files."""

import shutil
import tomllib

from harness import ROOT
from harness.commands import run_tool

ARCHITECTURES = ["amd64", "arm64", "armv7"]

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["package"]["version"]
SIDECAR = f"gossip-sidecar-{VERSION}"
MINIMAL = f"gossip-sidecar-minimal-{VERSION}"


def build_release(folder, *architectures, **variables):
    """Copies the release to this folder, where the next build does not replace it."""
    run_tool(ROOT / ".ci/release", *architectures, **variables)
    return shutil.copytree(ROOT / f"target/release-{VERSION}", folder, dirs_exist_ok=True)
