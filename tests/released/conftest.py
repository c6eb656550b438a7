import contextlib
import fcntl
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness import BINARY, BUILD_ENVIRONMENT

from .sidecar import run, unpack

# These begin first, so that the short tests fill the gaps, and no long one is left for the end.
LONGEST_FIRST = ["test_own_scripts", "test_sessions", "test_roll", "test_deletions", "test_refused", "test_push", "test_manifests"]


def pytest_collection_modifyitems(items):
    ranks = {Path(__file__).with_name(f"{name}.py"): rank for rank, name in enumerate(LONGEST_FIRST)}
    items.sort(key=lambda item: ranks.get(item.path, len(ranks)))


@dataclass
class Release:
    commit: str
    binary: str
    minimal: str


@pytest.fixture(scope="session")
def release():
    # Without a time limit, since it may have to build.
    script = Path(__file__).with_name("last-release.sh")
    done = subprocess.run([script, "--build"], env=BUILD_ENVIRONMENT, stdout=subprocess.PIPE, text=True, check=False)
    assert done.returncode == 0, done.stdout

    _, commit, binary = done.stdout.strip().split(maxsplit=2)
    return Release(commit, binary, str(Path(binary).with_name(f"gossip-sidecar-minimal-{commit}")))


@pytest.fixture(scope="session")
def old(release):
    """The release's binary. The new one is BINARY."""
    return release.binary


@pytest.fixture(scope="session")
def old_source(release, tmp_path_factory):
    return unpack(release.commit, tmp_path_factory.mktemp("source"))


@pytest.fixture(params=["forward", "back"])
def binaries(request, old):
    """The one that comes first, and the one that takes over."""
    return (old, BINARY) if request.param == "forward" else (BINARY, old)


@pytest.fixture
def key_file(old, stage):
    return str(stage.file("gossip.keys", run(old, ["keygen"])[1].decode()))


@pytest.fixture(autouse=True)
def quiet_machine(tmp_path_factory, worker_id):
    """`with quiet_machine():` waits until no other test of this run is under way, and keeps further ones from starting."""
    own_folder = tmp_path_factory.getbasetemp()
    shared_folder = own_folder if worker_id == "master" else own_folder.parent

    with (shared_folder / "running.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)

        @contextlib.contextmanager
        def exclusively():
            # Two tests that both kept their shares would wait for each other.
            fcntl.flock(lock, fcntl.LOCK_UN)
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield
            fcntl.flock(lock, fcntl.LOCK_SH)

        yield exclusively
