"""Installs the program as users do, from the package and from a git URL, and runs the demo of each installation."""

import re
import shutil
import subprocess

import pytest
from harness import HANG_LIMIT_SECS, ROOT, TARGET
from harness.commands import run, run_tool
from harness.sidecar import Endpoint
from harness.wait import until, until_same

# Debug builds that share their dependencies.
INSTALLED = TARGET / "installed"
CARGO_VARIABLES = {"CARGO_TARGET_DIR": str(INSTALLED), "CARGO_PROFILE_DEV_DEBUG": "0", "CARGO_INCREMENTAL": "0"}


def package(folder):
    """Unpacks the package there, and returns the options of `cargo install`."""
    shutil.rmtree(INSTALLED / "package", ignore_errors=True)
    run_tool("cargo", "package", "--quiet", "--locked", "--no-verify", "--allow-dirty", **CARGO_VARIABLES)
    (crate,) = INSTALLED.glob("package/*.crate")

    # With the package's fixed dates, cargo would take the build of an earlier run for up to date.
    run("tar", "--extract", "--touch", "--strip-components=1", "--directory", folder, "--file", crate)
    return ["--path", folder]


def repository(folder):
    """Likewise for a repository with the working tree as its only commit, so that uncommitted changes are tested too."""
    git = ["git", "--git-dir", folder, "--work-tree", ROOT, "-c", "user.name=test", "-c", "user.email=test@localhost"]
    run_tool("git", "init", "--quiet", "--bare", folder)
    run_tool(*git, "add", "--all")
    run_tool(*git, "commit", "--quiet", "--no-gpg-sign", "--message=snapshot")
    return ["--git", f"file://{folder}"]


@pytest.mark.parametrize("make_source", [package, repository])
def test_cargo_install(make_source, stage):
    source = stage.folder / "source"
    source.mkdir()
    options = make_source(source)

    run_tool("cargo", "install", "--quiet", "--debug", "--locked", "--root", stage.folder, *options, cwd=stage.folder, **CARGO_VARIABLES)
    assert sorted(it.name for it in stage.folder.glob("bin/*")) == ["gossip-sidecar", "gossip-sidecar-minimal"]

    output = stage.folder / "output"
    with output.open("w") as file:
        demo = stage.spawn([stage.folder / "bin/gossip-sidecar", "demo"], stdout=file, stdin=subprocess.DEVNULL)

    # Killing the demo would leave its nodes behind.
    stage.callback(demo.wait, HANG_LIMIT_SECS)
    stage.callback(demo.terminate)

    def addresses():
        return sorted(set(re.findall(r"http://(127[0-9.]+):([0-9]+)", output.read_text())))

    until("the demo starts three nodes", lambda: len(addresses()) == 3, output.read_text)
    nodes = [Endpoint(ip, port) for ip, port in addresses()]

    assert nodes[0].status("PUT", "/map?k=installed", b"yes") == 201
    until_same(lambda: [node.request("GET", "/map?k=installed").body for node in nodes], [b"installed=yes\n"] * 3)

    demo.terminate()
    assert demo.wait(HANG_LIMIT_SECS) == 0
