"""Builds a release, and names its files."""

import shutil
import subprocess
import tomllib

from harness import BUILD_ENVIRONMENT, ROOT
from harness.commands import output_of

ARCHITECTURES = ["amd64", "arm64", "armv7"]

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["package"]["version"]
SIDECAR = f"gossip-sidecar-{VERSION}"
MINIMAL = f"gossip-sidecar-minimal-{VERSION}"


def build(*command, cwd=ROOT, **variables):
    """The output of a command that must succeed. It has the user's home and proxy, and no time limit."""
    return output_of(subprocess.run(command, cwd=cwd, env=BUILD_ENVIRONMENT | variables, capture_output=True, text=True, check=False))


def build_release(folder, *architectures, **variables):
    """Copies the release to this folder, where the next build does not replace it."""
    build(ROOT / ".ci/release", *architectures, **variables)
    return shutil.copytree(ROOT / f"target/release-{VERSION}", folder, dirs_exist_ok=True)
