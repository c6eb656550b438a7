"""The fixtures that all suites share. README.md says how to add a test, and how to run it."""

import os
import resource
import shutil
from pathlib import Path

import pytest

# So that a failed assert shows its values in the helpers too, and not only in the files named test_….
pytest.register_assert_rewrite(*(it.parent.name for it in Path(__file__).parent.glob("*/__init__.py")))

from harness import BINARY, SEARCH_PATH
from harness.stage import Stage

KEPT_VARIABLES = {"LD_LIBRARY_PATH", "TMPDIR", "DOCKER_HOST", "CI", "SEED", "HANG_LIMIT", "RUST_BACKTRACE"}


def pytest_runtest_setup(item):
    for marker in item.iter_markers("needs"):
        for program in marker.args:
            if not shutil.which(program, path=SEARCH_PATH):
                pytest.skip(f"{program} is not installed")


@pytest.fixture(scope="session", autouse=True)
def isolated_environment(tmp_path_factory):
    """The user's proxy cannot reach our loopback, and the user's settings, passwords and dot files are not for our sidecars."""
    for name in list(os.environ):
        if name not in KEPT_VARIABLES and not name.startswith(("TEST_", "PYTEST_")):
            del os.environ[name]

    # Without this file, curl would go on to the home that /etc/passwd names.
    home = tmp_path_factory.mktemp("home")
    (home / ".curlrc").touch()

    os.environ.update(PATH=SEARCH_PATH, HOME=str(home), LC_ALL="C", PYTHONUNBUFFERED="1", PYTHONDONTWRITEBYTECODE="1")

    # With Go's default, kustomize spends over a quarter of its time collecting garbage.
    os.environ["GOGC"] = "400"


@pytest.fixture(scope="session")
def many_descriptors():
    """For crowds of clients."""
    before = _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


@pytest.fixture
def stage():
    """Starts sidecars, other processes and servers, and ends them with the test."""
    with Stage(BINARY) as stage:
        yield stage
