import fcntl
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import ROOT
from harness.pages import blocks

GO_MODULE = """module shop
go 1.19
require gossip-sidecar/clients/go v0.0.0
replace gossip-sidecar/clients/go => ./_client
"""

AROUND_THE_README = """package main
import ("context"; "fmt"; "log"; "time"; sidecar "gossip-sidecar/clients/go")
func main() {
ctx := context.Background()
%s}
"""


@pytest.fixture(scope="session")
def go_project(tmp_path_factory, worker_id):
    """A user's module, with the programs bin/driver and bin/readme. One of xdist's workers builds it for all."""
    own_folder = tmp_path_factory.getbasetemp()
    shared_folder = own_folder if worker_id == "master" else own_folder.parent
    project = shared_folder / "go-project"

    with (shared_folder / "go-project.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (project / "bin").exists():
            build_go_project(project)
    return project


def build_go_project(project):
    for name in ["driver", "readme", "_client"]:
        (project / name).mkdir(parents=True, exist_ok=True)

    for source in (ROOT / "clients/go").glob("*.go"):
        shutil.copy(source, project / "_client")

    # Without the requirements of its adapter, which shows that the client has none.
    client_module = (ROOT / "clients/go/go.mod").read_text()
    (project / "_client/go.mod").write_text(re.sub(r"(?m)^require.*", "", client_module))

    (project / "go.mod").write_text(GO_MODULE)
    (project / "readme/main.go").write_text(AROUND_THE_README % blocks("clients/README.md", "go")[0])
    shutil.copy(Path(__file__).with_name("driver.go"), project / "driver")

    # Without a time limit, since these only compute, and a busy machine may take long.
    environment = os.environ | {"GOCACHE": str(project / "_cache")}
    subprocess.run(["go", "vet", "./..."], cwd=project, env=environment, check=True)
    subprocess.run(["go", "build", "-o", "bin/", "./..."], cwd=project, env=environment, check=True)
