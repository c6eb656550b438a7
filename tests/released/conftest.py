import contextlib
import fcntl
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness import BINARY, BUILD_ENVIRONMENT

from .sidecar import run, unpack

# Parts of the ids of long tests. These begin first, so that the short ones fill the gaps. A worker takes its next test while it still runs
# one, so the list begins with those that end soonest: the remaining scripts of the release queue behind them.
FIRST = [
    # These mostly wait.
    "test_roll.py",
    "test_deletions.py",
    "test_refused.py",
    "same_effect[READY_TIMEOUT]",
    "same_effect[MY_POD_IP]",
    # These compute.
    "test_overlays[overlays]",
    "test_overlays[backup]",
    "test_overlays[sites]",
    "test_backup_jobs",
    "test_applications_with_new_session_stores",
    "test_programs_with_new_clients",
    "test_example_clients",
    "test_own_scripts.py",
]


def pytest_collection_modifyitems(items):
    def rank(item):
        return next((number for number, part in enumerate(FIRST) if part in item.nodeid), len(FIRST))

    items.sort(key=rank)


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
