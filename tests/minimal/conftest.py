import contextlib
import os

import pytest
from harness.commands import run
from harness.stage import Stage

from .programs import MINIMAL


@contextlib.contextmanager
def new_namespaces():
    """Gives this thread, and the threads and processes that it starts, a network and mounts of their own."""
    with open("/proc/thread-self/ns/net") as network, open("/proc/thread-self/ns/mnt") as mounts, contextlib.chdir("."):
        os.unshare(os.CLONE_NEWNET | os.CLONE_NEWNS)
        try:
            # Otherwise a new mount could propagate to the machine.
            run("mount", "--make-rprivate", "/")
            yield
        finally:
            os.setns(network, os.CLONE_NEWNET)

            # Going back resets the working directory, so the kernel refuses while a thread of the test still shares that.
            os.unshare(os.CLONE_FS)
            os.setns(mounts, os.CLONE_NEWNS)


@pytest.fixture(autouse=True)
def own_network(tmp_path, many_descriptors):
    """It has only loopback, and its own files for the resolver."""
    with new_namespaces():
        run("ip", "link", "set", "lo", "up")

        for name, text in {"resolv.conf": "nameserver 127.0.0.53\n", "hosts": "127.0.0.1 localhost\n"}.items():
            (tmp_path / name).write_text(text)
            run("mount", "--bind", tmp_path / name, f"/etc/{name}")
        yield


@pytest.fixture
def stage(own_network):
    """Starts the minimal program, unless a test changes its `binary`."""
    with Stage(MINIMAL) as stage:
        yield stage


@pytest.fixture
def node(stage):
    """It is ready, and has no peers."""
    return stage.sidecars(1)[0]
