"""The release's own tests and examples run as they are, with the new binaries, clients and manifests."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import warnings

import pytest
from harness import BINARY, ROOT
from harness.manifests import KUSTOMIZE

from .addresses import new_net
from .breaks import unlisted

PAGES_WITH_EXAMPLES = ["docs/API.md", "docs/OPERATIONS.md", "docs/RECIPES.md", "docs/internals/HTTP.md"]


class Run:
    """A script of the release prints "ok - …", "not ok - …" or "skipped - …" for each check, and its verdict in the end."""

    def __init__(self, name, command, folder):
        # A file, since a process that the script leaves behind would keep a pipe open.
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            environment = os.environ | {"TEST_NET": new_net()}
            code = subprocess.call(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            log.seek(0)
            output = log.read()

        self.lines = output.split("\n")
        self.faults = unlisted(f"{name}: {line.removeprefix('not ok - ')}" for line in self.lines if line.startswith("not ok"))

        verdict = re.search(r"^[a-z -]+: \d+ passed, (\d+) failed(, \d+ skipped)?$", output, re.MULTILINE)
        if not verdict:
            self.faults.append(f"{name}: does not come to its end")
        elif (code == 0) != (verdict[1] == "0"):
            self.faults.append(f"{name}: exit code {code} after {verdict[0]}")

    def assert_passed(self):
        print(*self.lines, sep="\n")
        assert not self.faults, "\n".join(self.faults)

        if skipped := [line for line in self.lines if line.startswith("skipped")]:
            pytest.skip("\n".join(skipped))


def run_script(name, *command):
    Run(name, command, ROOT).assert_passed()


@pytest.fixture
def run_timed_script(quiet_machine):
    """For a script whose time limits assume a quiet machine. If it fails beside other tests, it runs once more without them."""

    def run(name, *command, make_folder=lambda: ROOT):
        outcome = Run(name, command, make_folder())
        if outcome.faults:
            warnings.warn(f"trying again after {outcome.faults}", stacklevel=2)
            with quiet_machine():
                outcome = Run(name, command, make_folder())
        outcome.assert_passed()

    return run


# --- the programs with which the release tested its clients, with the new clients and the release's binary --------------


@pytest.fixture
def copy_with_new_clients(old_source, tmp_path_factory):
    """Makes a copy of the release whose clients are the new ones."""

    def make():
        copy = tmp_path_factory.mktemp("programs")
        shutil.copytree(old_source / "tests", copy / "tests", symlinks=True)
        shutil.copytree(ROOT / "clients", copy / "clients", symlinks=True)

        # The lines of the README are among the programs.
        shutil.copy(old_source / "clients/README.md", copy / "clients")

        # This stands for the changelog's step `--install-links`.
        (copy / "node_modules").symlink_to("tests/sessions/stand-in")
        return copy

    return make


def test_applications_with_new_session_stores(run_timed_script, copy_with_new_clients, old):
    # These cases use the stores' options and errors. The step "sessions" runs the others, which take minutes of processor time.
    command = [sys.executable, "-B", "tests/sessions/cases.py", old, "longest life|remember me|own secrets|an outage"]
    run_timed_script("applications with new session stores", *command, make_folder=copy_with_new_clients)


def test_programs_with_new_clients(run_timed_script, copy_with_new_clients, old):
    run_timed_script("programs with new clients", "tests/scripts/example-clients.sh", old, make_folder=copy_with_new_clients)


# --- the release's tests and examples, with the new binaries ------------------------------------------------------------


def test_example_clients(run_timed_script, old_source):
    run_timed_script("example clients", old_source / "tests/scripts/example-clients.sh", BINARY)


@pytest.mark.parametrize("arguments", [[BINARY], [f"{BINARY}-minimal", "--minimal"]], ids=["sidecar", "minimal"])
def test_smoke(run_timed_script, old_source, arguments):
    run_timed_script("smoke tests", old_source / "tests/scripts/smoke.sh", *arguments)


@pytest.mark.parametrize("page", PAGES_WITH_EXAMPLES)
def test_examples_of_the_manual(run_timed_script, old_source, page):
    run_timed_script(page, old_source / "tests/scripts/doc-examples.sh", old_source / page, BINARY)


def test_way_back(run_timed_script, old_source):
    run_timed_script("way back", old_source / "tests/docs/way-back.sh", BINARY)


# --- what users have built on the release's deploy/ ---------------------------------------------------------------------


@pytest.fixture
def overlays_on_new_components(old_source, tmp_path):
    """The release's overlays include the patches that its users have copied: from its manual, and from the comment in deploy/backup."""
    copy = shutil.copytree(old_source, tmp_path / "source", symlinks=True)
    shutil.rmtree(copy / "deploy")
    shutil.copytree(ROOT / "deploy", copy / "deploy", symlinks=True)

    script = copy / "tests/manifests/backup.py"
    released_folder = f"ROOT / '{old_source}/deploy/backup'"
    lines = script.read_text().splitlines(keepends=True)
    script.write_text("".join(it.replace("FOLDER", released_folder, 1) if "these patches" in it else it for it in lines))
    return copy / "tests"


@pytest.mark.needs(KUSTOMIZE[0])
@pytest.mark.parametrize("script", ["overlays", "workloads", "own_folder", "sites", "rollouts", "backup"])
def test_overlays(overlays_on_new_components, script):
    arguments = [BINARY] if script == "backup" else []
    run_script(f"overlays: {script}", sys.executable, "-B", overlays_on_new_components / f"manifests/{script}.py", *arguments)


@pytest.mark.needs(KUSTOMIZE[0])
def test_backup_jobs(old_source):
    run_script("the backup's Jobs", sys.executable, "-B", old_source / "tests/manifests/backup_jobs.py", BINARY)


@pytest.mark.needs("helm", "helm3")
def test_post_renderer(overlays_on_new_components):
    run_script("post-renderer", sys.executable, "-B", overlays_on_new_components / "deploy/post_renderer.py")


def test_each_page_with_examples_is_tried(old_source):
    pages = [*old_source.glob("docs/*.md"), *old_source.glob("docs/internals/*.md")]
    with_examples = [str(it.relative_to(old_source)) for it in pages if re.search(r"^```console", it.read_text(), re.MULTILINE)]

    assert sorted(with_examples) == sorted(PAGES_WITH_EXAMPLES)
