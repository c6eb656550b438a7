import os
import shutil
import subprocess
import sys

import pytest
from harness import BUILD_ENVIRONMENT, ROOT, STATIC_BINARY
from harness.commands import run

from . import SECONDS
from .machine import Machine

LONG_RUN_SECONDS = 600


def pytest_ignore_collect(collection_path, config):
    if collection_path.name == "test_long.py" and not config.getoption("keyword") and SECONDS < LONG_RUN_SECONDS:
        return True
    return None


@pytest.fixture(scope="session")
def guest(tmp_path_factory):
    program = tmp_path_factory.mktemp("guest") / "guest"
    options = ["--edition=2024", "-O", "-Ctarget-feature=+crt-static", "-Cstrip=symbols"]
    subprocess.run(["rustc", *options, "-o", program, "tests/vm/guest/main.rs"], cwd=ROOT, env=BUILD_ENVIRONMENT, check=True)
    return program


@pytest.fixture(scope="session")
def machine(guest, tmp_path_factory):
    folder = tmp_path_factory.mktemp("machine")
    shutil.copy(STATIC_BINARY, folder / "gossip-sidecar")
    (folder / "gossip-sidecar").chmod(0o755)
    (folder / "manifest").write_text(run(sys.executable, ROOT / "tests/harness/pod_flags.py", "pod", "default", "127.0.0.1"))

    return Machine([guest, folder / "gossip-sidecar", folder / "manifest"])


@pytest.fixture
def disk(tmp_path):
    """An image with an empty file system."""
    image = tmp_path / "disk"
    run("truncate", "--size=320M", image)
    run("mkfs.ext4", "-q", image, env={"PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"})
    yield image

    # pytest keeps the folders of its last runs.
    image.unlink()
