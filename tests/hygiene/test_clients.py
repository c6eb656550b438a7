"""The clients, and the applications that use them, pass their linters. tests/sessions compiles a program against Node's types."""

import sys
from pathlib import Path

import pytest
from harness.commands import run_tool

from .folders import GO, JAVASCRIPT, STRICT_PYTHON

# Debian's packages are made for GOPATH.
DEBIANS_GOPATH = Path("/usr/share/gocode")


@pytest.mark.needs("node", "eslint")
def test_eslint():
    run_tool("eslint", "--config=tests/hygiene/eslint.config.cjs", "--max-warnings=0", *JAVASCRIPT)


@pytest.mark.needs("gofmt")
def test_gofmt():
    assert run_tool("gofmt", "-l", *GO) == ""


@pytest.mark.needs("go")
@pytest.mark.skipif(not (DEBIANS_GOPATH / "src/github.com/gorilla/sessions").exists(), reason="gorilla is not installed")
def test_go_vet(tmp_path):
    project = tmp_path / "src/gossip-sidecar"
    project.mkdir(parents=True)
    run_tool("cp", "--recursive", "--parents", *GO, project)

    run_tool("go", "vet", "./...", cwd=project, GO111MODULE="off", GOPATH=f"{tmp_path}:{DEBIANS_GOPATH}", GOCACHE=str(tmp_path / "cache"))


def test_strict_mypy(tmp_path):
    run_tool(sys.executable, "-m", "mypy", "--strict", "--cache-dir", tmp_path, *STRICT_PYTHON)
