import os
from pathlib import Path

import pytest
from harness import SEARCH_PATH


@pytest.fixture(scope="session", autouse=True)
def isolated_environment():
    """Replaces that of the other suites, since run.sh isolates more. Without it, the tests would change this machine's network."""
    if b"tests/cluster/hub.sh" not in Path("/proc/1/cmdline").read_bytes().split(b"\0"):
        pytest.fail("these tests need namespaces of their own; run tests/cluster/run.sh [PYTEST'S ARGUMENTS]", pytrace=False)

    if "PYTEST_XDIST_WORKER" in os.environ:
        pytest.fail("the cases share one cluster, and run side by side by themselves; leave out -n", pytrace=False)

    os.environ["PATH"] = SEARCH_PATH
