import pytest
from harness import BINARY
from harness.commands import run
from harness.wait import until


@pytest.fixture
def key_file(stage):
    return stage.file("keys", run(BINARY, "keygen"))


@pytest.fixture
def metrics(stage, key_file):
    """The /metrics of a real sidecar. Some series are there only with a key file."""
    group = stage.sidecars(3, GOSSIP_KEY_FILE=key_file)
    assert group[0].status("PUT", "/map/key", b"value") == 201
    until("all have the key", lambda: all(it.request("GET", "/map/key") == (200, b"value") for it in group))
    return group[0].get("/metrics").decode()
