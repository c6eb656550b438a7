"""Installs each package outside the checkout, as clients/README.md says and from a release's files, and logs a user in against `dev`.

The programs in logins/ take these arguments: `log-in`, which prints a cookie; `user COOKIE`; `log-out COOKIE`; `log-out-all`, which
prints how many sessions it finds and ends; and `save-late COOKIE MARKER`, which deletes the marker between loading and saving.
"""

import itertools
import os
import shutil
import subprocess
import sys
import tarfile
import zipfile

import pytest
from harness import BINARY, ROOT
from harness.commands import run
from harness.pages import block, inline_code
from harness.sidecar import Endpoint
from harness.stage import Stage

from .stores import HERE, NODE_PATH, link_node_modules, prepare_go_module

PAGE = "clients/README.md"
NODE_PROJECTS = ["Node-packed", "Node-from-the-folder", "Node-from-the-release"]
PROJECTS = ["Python-from-the-folder", "Python-from-git", "Python-from-the-wheel", *NODE_PROJECTS, "Go"]

# So that only one worker installs.
pytestmark = pytest.mark.xdist_group("packages")


class Workshop:
    """A repository named gossip-sidecar with the working tree's clients, the files of a release, and projects beside them."""

    def __init__(self, folder):
        self.folder = folder
        self.programs = {}

        self.clone = folder / "gossip-sidecar"
        shutil.copytree(ROOT / "clients", self.clone / "clients")
        for command in ["init", "add .", "-c user.name=test -c user.email=test@localhost commit --message clients"]:
            run("git", *command.split(), cwd=self.clone)

        self.released = folder / "released"
        run(ROOT / ".ci/packages", self.released)

    def project(self, name):
        """Its folder. The package is installed there when a test first asks."""
        project = self.folder / name
        if name not in self.programs:
            shutil.rmtree(project, ignore_errors=True)
            project.mkdir()
            self.programs[name] = self.install(project)
        return project

    def install(self, project):
        """Returns the command that runs the program of logins/."""
        match project.name:
            case "Python-from-the-folder":
                return install_python(project, block(PAGE, "pip install"))
            case "Python-from-git":
                requirement = inline_code(PAGE, "git+URL").replace("URL", self.clone.as_uri())
                return install_python(project, f"pip install '{requirement}'")
            case "Python-from-the-wheel":
                return install_python(project, f"pip install --no-index {self.released}/*.whl")
            case "Node-packed":
                return install_node(project, block(PAGE, "npm pack"))
            case "Node-from-the-folder":
                return install_node(project, inline_code(PAGE, "--install-links"))
            case "Node-from-the-release":
                return install_node(project, f"npm install {self.released}/*.tgz")
            case "Go":
                return install_go(project)

    def call(self, name, *arguments):
        self.project(name)
        return run(*self.programs[name], *arguments).strip()


def shell(folder, script, **variables):
    return run("sh", "-ec", script, cwd=folder, env=os.environ | variables)


def install_python(project, command):
    run(sys.executable, "-m", "venv", "--without-pip", project / "venv")
    python = project / "venv/bin/python"

    shell(project, command.replace("pip install", f"{sys.executable} -m pip --python {python} install"))
    return [python, shutil.copy(HERE / "logins/logins.py", project)]


def install_node(project, command):
    shell(project, f"npm init --yes\n{command}", npm_config_cache=str(project.parent / "npm"), npm_config_offline="true")
    assert [it.name for it in project.glob("node_modules/[!.]*")] == ["gossip-sidecar"], "nothing else is installed"

    for file in ["logins/logins.mts", "logins/ambient.d.ts"]:
        shutil.copy(HERE / file, project)
    shell(project, "tsc --strict --module nodenext --target es2022 logins.mts ambient.d.ts")

    link_node_modules(project, "express-session")
    return ["node", project / "logins.mjs"]


def install_go(project):
    go = prepare_go_module(project)
    shutil.copy(HERE / "logins/logins.go", project)

    go(*block(PAGE, "go mod edit").split()[1:])
    go("mod", "tidy")
    go("build", "-o", "logins", ".")
    return [project / "logins"]


@pytest.fixture(scope="module")
def workshop(tmp_path_factory):
    return Workshop(tmp_path_factory.mktemp("workshop"))


@pytest.fixture(autouse=True)
def dev(monkeypatch):
    """`gossip-sidecar dev`, where the programs find it."""
    with Stage() as stage:
        process = stage.spawn([BINARY, "dev", "--client-port", "0"], env={"LOG_LEVEL": "off"}, stdout=subprocess.PIPE, text=True)
        url = process.stdout.readline().strip()
        monkeypatch.setenv("GOSSIP_SIDECAR_URL", url)
        yield Endpoint(*url.removeprefix("http://").rsplit(":", 1))


@pytest.mark.parametrize("name", NODE_PROJECTS)
def test_the_store_keeps_the_contract_of_express_session(workshop, name):
    program = shutil.copy(HERE / "express-contract.mjs", workshop.project(name))
    run("node", program, env=os.environ | {"NODE_PATH": NODE_PATH})


def test_the_store_for_express_is_compiled_as_commonjs_and_bundled(workshop, tmp_path):
    project = workshop.project("Node-packed")
    (project / "shop.ts").write_text('import { SessionStore } from "gossip-sidecar/express";\nnew SessionStore();\n')
    shell(project, "tsc --noEmit --strict --target es2022 --module commonjs shop.ts ambient.d.ts")

    # The bundle starts without node_modules.
    shell(project, f"esbuild shop.ts --bundle --platform=node --outfile={tmp_path}/shop.cjs", NODE_PATH=NODE_PATH)
    run(shutil.which("node"), "shop.cjs", cwd=tmp_path, env={})


@pytest.mark.parametrize(("first", "second"), list(itertools.pairwise([*PROJECTS, PROJECTS[0]])))
def test_one_package_logs_in_and_the_next_logs_out(workshop, first, second):
    cookie = workshop.call(first, "log-in")
    assert [workshop.call(name, "user", cookie) for name in [first, second]] == ["ann"] * 2

    workshop.call(second, "log-out", cookie)
    assert workshop.call(first, "user", cookie) == "nobody"


@pytest.mark.parametrize("name", PROJECTS)
def test_a_session_is_found_and_logged_out(workshop, name):
    cookie = workshop.call("Go", "log-in")
    assert workshop.call(name, "log-out-all") == "1 1"
    assert workshop.call("Go", "user", cookie) == "nobody"


@pytest.mark.parametrize("name", PROJECTS)
def test_a_save_that_finds_the_marker_gone_removes_its_data(workshop, dev, name):
    cookie = workshop.call(name, "log-in")
    marker, _ = dev.get("/keys?prefix=sessions/").decode().split()

    assert workshop.call(name, "save-late", cookie, marker) == "ended"
    assert dev.get("/keys") == b""


@pytest.mark.parametrize("name", PROJECTS)
def test_a_stored_session_opens(workshop, dev, name):
    """As 0.12.0 has stored it. An upgrade of a package must log nobody out."""
    cookie, marker = "0123456789abcdef0123456789abcdefadc3b7de", "sessions/cLcxjPTFiFrgIBtTqVkvda"
    dev.put(marker, "", "ttl=1h")
    dev.put(f"{marker}/d", '{"user":"ann"}', "ttl=1h")
    assert workshop.call(name, "user", cookie) == "ann"


def test_the_wheel_says_that_it_has_types(workshop):
    [wheel] = workshop.released.glob("*.whl")
    with zipfile.ZipFile(wheel) as files:
        assert "gossip_sidecar/py.typed" in files.namelist()


def test_each_package_has_the_licence(workshop):
    [wheel], [packed] = (list(workshop.released.glob(pattern)) for pattern in ["*.whl", "*.tgz"])
    licence = (ROOT / "LICENSE").read_bytes()

    with zipfile.ZipFile(wheel) as files:
        assert [files.read(name) for name in files.namelist() if name.endswith("LICENSE")] == [licence]
    with tarfile.open(packed) as files:
        assert files.extractfile("package/LICENSE").read() == licence
    assert (ROOT / "clients/go/LICENSE").read_bytes() == licence


def test_packing_again_makes_the_same_bytes(workshop, tmp_path):
    run(ROOT / ".ci/packages", tmp_path)
    for pattern in ["*.whl", "*.tgz"]:
        [file] = workshop.released.glob(pattern)
        assert file.read_bytes() == (tmp_path / file.name).read_bytes()
