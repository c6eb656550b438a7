"""Whole programs that use a client: above all the first lines that clients/README.md shows for each language."""

import os
import shutil
from pathlib import Path

import pytest
from harness import ROOT
from harness.commands import attempt
from harness.pages import blocks

HERE = Path(__file__).parent
PRINTED_BY_THE_README = "changed: flags/new-shop\non\n"


@pytest.fixture
def sidecar(stage):
    return stage.sidecars(1)[0]


def assert_prints(expected, *command, sidecar=None):
    done = attempt(*command, env=os.environ | {"GOSSIP_SIDECAR_URL": sidecar.url} if sidecar else None)
    assert (done.returncode, done.stdout + done.stderr) == (0, expected)


def test_the_readme_in_python(stage, sidecar):
    shutil.copytree(ROOT / "clients/python/gossip_sidecar", stage.folder / "gossip_sidecar")
    program = stage.file("main.py", blocks("clients/README.md", "python")[0])

    assert_prints(PRINTED_BY_THE_README, "python3", program, sidecar=sidecar)


@pytest.mark.needs("node")
def test_the_readme_in_node(stage, sidecar):
    (stage.folder / "node_modules").mkdir()
    (stage.folder / "node_modules/gossip-sidecar").symlink_to(ROOT / "clients/node")
    program = stage.file("main.mjs", blocks("clients/README.md", "js")[0])

    assert_prints(PRINTED_BY_THE_README, "node", program, sidecar=sidecar)


@pytest.mark.needs("go")
def test_the_readme_in_go(go_project, sidecar):
    assert_prints(PRINTED_BY_THE_README, go_project / "bin/readme", sidecar=sidecar)


@pytest.mark.needs("node")
def test_a_copy_in_node_searches_a_long_line_once(sidecar):
    assert_prints("1000000 characters, searched 1 times\n", "node", HERE / "long-line.mjs", sidecar.url)


@pytest.mark.needs("go")
def test_the_driver_in_go_is_formatted():
    assert_prints("", "gofmt", "-l", HERE / "driver.go")
