"""Installs each package outside the checkout, as clients/README.md says and from a release's files, and logs a user in against `dev`.

The programs in logins/ take these arguments: `log-in`, which prints a cookie; `user COOKIE`; `log-out COOKIE`; `log-out-all`, which
prints how many sessions it finds and ends; and `save-late COOKIE MARKER`, which deletes the marker between loading and saving.

Usage: tests/sessions/packages.py BINARY    Needs `.ci/install python-frameworks git node npm tsc esbuild go gorilla`, and that Python.

The last line is the verdict: "packages: N passed, N failed".
"""

import itertools
import os
import shutil
import subprocess
import sys
import tarfile
import zipfile

from harness import ROOT
from harness.commands import attempt, run
from harness.pages import block, inline_code
from harness.report import check, run_tests, same, suite, tests_in
from harness.sidecar import Endpoint
from harness.stage import Stage
from stores import HERE, NODE_PATH, link_node_modules, prepare_go_module

PAGE = "clients/README.md"


class Workshop(Stage):
    """A repository named gossip-sidecar with the working tree's clients, projects beside it, and `gossip-sidecar dev`."""

    def __init__(self, binary):
        super().__init__(binary)
        self.clone = self.folder / "gossip-sidecar"
        shutil.copytree(ROOT / "clients", self.clone / "clients")
        for command in ["init", "add .", "-c user.name=test -c user.email=test@localhost commit --message clients"]:
            run("git", *command.split(), cwd=self.clone)

        dev = self.spawn([binary, "dev", "--client-port", "0"], env={"LOG_LEVEL": "off"}, stdout=subprocess.PIPE, text=True)
        url = dev.stdout.readline().strip()
        self.sidecar = Endpoint(*url.removeprefix("http://").rsplit(":", 1))
        for_npm = {"npm_config_cache": str(self.folder / "npm"), "npm_config_offline": "true"}
        self.variables = os.environ | for_npm | {"GOSSIP_SIDECAR_URL": url}

        self.released = self.folder / "released"
        run(ROOT / ".ci/packages", self.released)
        self.programs = {}

    def project(self, name):
        folder = self.folder / name.replace(" ", "-")
        folder.mkdir()
        return folder

    def shell(self, folder, script, **variables):
        return run("sh", "-ec", script, cwd=folder, env=self.variables | variables)

    def call(self, name, *arguments):
        return run(*self.programs[name], *arguments, env=self.variables).strip()


def install_python(workshop, name, command):
    project = workshop.project(name)
    run(sys.executable, "-m", "venv", "--without-pip", project / "venv")
    python = project / "venv/bin/python"

    workshop.shell(project, command.replace("pip install", f"{sys.executable} -m pip --python {python} install"))
    workshop.programs[name] = [python, shutil.copy(HERE / "logins/logins.py", project)]


def test_python_installs(workshop):
    requirement = inline_code(PAGE, "git+URL").replace("URL", workshop.clone.as_uri())
    install_python(workshop, "Python from the folder", block(PAGE, "pip install"))
    install_python(workshop, "Python from git", f"pip install '{requirement}'")
    install_python(workshop, "Python from the wheel", f"pip install --no-index {workshop.released}/*.whl")


def install_node(workshop, name, command):
    project = workshop.project(name)
    workshop.shell(project, f"npm init --yes\n{command}")
    same(f"{name}: nothing else is installed", [it.name for it in project.glob("node_modules/[!.]*")], ["gossip-sidecar"])

    for file in ["logins/logins.mts", "logins/ambient.d.ts", "express-contract.mjs"]:
        shutil.copy(HERE / file, project)
    workshop.shell(project, "tsc --strict --module nodenext --target es2022 logins.mts ambient.d.ts")
    workshop.programs[name] = ["node", project / "logins.mjs"]

    link_node_modules(project, "express-session")
    done = attempt("node", project / "express-contract.mjs", env=workshop.variables | {"NODE_PATH": NODE_PATH})
    check(done.returncode == 0, f"{name}: the store keeps the contract of express-session", done.stderr)


def test_node_installs(workshop):
    install_node(workshop, "Node packed", block(PAGE, "npm pack"))
    install_node(workshop, "Node from the folder", inline_code(PAGE, "--install-links"))
    install_node(workshop, "Node from the release", f"npm install {workshop.released}/*.tgz")


def test_node_is_compiled_as_commonjs_and_bundled(workshop):
    project = workshop.folder / "Node-packed"
    (project / "shop.ts").write_text('import { SessionStore } from "gossip-sidecar/express";\nnew SessionStore();\n')
    done = attempt("tsc", "--noEmit", "--strict", "--target", "es2022", "--module", "commonjs", "shop.ts", "ambient.d.ts", cwd=project)
    check(done.returncode == 0, 'TypeScript with "module": "commonjs" finds the store', done.stdout)

    image = workshop.project("image")
    workshop.shell(project, f"esbuild shop.ts --bundle --platform=node --outfile={image}/shop.cjs", NODE_PATH=NODE_PATH)
    done = attempt(shutil.which("node"), "shop.cjs", cwd=image, env={})
    check(done.returncode == 0, "a bundle starts without node_modules", done.stderr)


def test_go_installs(workshop):
    project = workshop.project("Go")
    go = prepare_go_module(project)
    shutil.copy(HERE / "logins/logins.go", project)

    go(*block(PAGE, "go mod edit").split()[1:])
    go("mod", "tidy")
    go("build", "-o", "logins", ".")
    workshop.programs["Go"] = [project / "logins"]


def test_all_share_their_sessions(workshop):
    """Each one logs in, and the next one logs out."""
    names = list(workshop.programs)
    same("all packages are installed", len(names), 7)

    for first, second in itertools.pairwise([*names, names[0]]):
        cookie = workshop.call(first, "log-in")
        same(f"{first} logs a user in", [workshop.call(name, "user", cookie) for name in [first, second]], ["ann"] * 2)
        workshop.call(second, "log-out", cookie)
        same(f"{second} logs that user out", workshop.call(first, "user", cookie), "nobody")


def test_all_find_sessions_and_log_them_out(workshop):
    for name in workshop.programs:
        cookie = workshop.call("Go", "log-in")
        counts = workshop.call(name, "log-out-all")
        same(f"{name} finds a session and ends it", (counts, workshop.call("Go", "user", cookie)), ("1 1", "nobody"))


def test_a_late_save_leaves_nothing_behind(workshop):
    for name in workshop.programs:
        cookie = workshop.call(name, "log-in")
        marker, _ = workshop.sidecar.get("/keys?prefix=sessions/").decode().split()
        outcome = workshop.call(name, "save-late", cookie, marker)
        same(f"{name}: a save that finds the marker gone removes its data", (outcome, workshop.sidecar.get("/keys")), ("ended", b""))


def test_a_stored_session_opens(workshop):
    """As 0.12.0 has stored it. An upgrade of a package must log nobody out."""
    cookie, marker = "0123456789abcdef0123456789abcdefadc3b7de", "sessions/cLcxjPTFiFrgIBtTqVkvda"
    workshop.sidecar.put(marker, "", "ttl=1h")
    workshop.sidecar.put(f"{marker}/d", '{"user":"ann"}', "ttl=1h")
    same("all packages open a stored session", {workshop.call(name, "user", cookie) for name in workshop.programs}, {"ann"})


def test_the_released_files(workshop):
    [wheel], [packed] = (list(workshop.released.glob(pattern)) for pattern in ["*.whl", "*.tgz"])
    licence = (ROOT / "LICENSE").read_bytes()
    with zipfile.ZipFile(wheel) as files:
        check("gossip_sidecar/py.typed" in files.namelist(), "the wheel says that it has types")
        same("and has the licence", [files.read(name) for name in files.namelist() if name.endswith("LICENSE")], [licence])
    with tarfile.open(packed) as files:
        same("so has Node's file", files.extractfile("package/LICENSE").read(), licence)
    same("and Go's module", (ROOT / "clients/go/LICENSE").read_bytes(), licence)

    again = workshop.folder / "again"
    run(ROOT / ".ci/packages", again)
    check(all(it.read_bytes() == (again / it.name).read_bytes() for it in [wheel, packed]), "packed again, both have the same bytes")


with suite("packages"), Workshop(sys.argv[1]) as workshop:
    run_tests(tests_in(globals()), workshop)
