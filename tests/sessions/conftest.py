import functools

import pytest
from harness import BINARY, ROOT
from harness.stage import Stage

from .actors import ShopStage
from .stores import LANGUAGES, MAKERS, id_of


@pytest.fixture(scope="session")
def stores_in(tmp_path_factory):
    """Returns the stores of a language, and makes them when a test first asks."""
    return functools.cache(lambda language: MAKERS[language](ROOT / "clients", tmp_path_factory.mktemp(language)))


@pytest.fixture(params=LANGUAGES, ids=id_of)
def store(request, stores_in):
    [store] = [it for it in stores_in(LANGUAGES[request.param]) if it.name == request.param]
    return store


@pytest.fixture
def stage(store):
    with ShopStage(BINARY, store) as stage:
        yield stage


@pytest.fixture
def sidecar(monkeypatch):
    """One without a shop. The clients find it by themselves."""
    with Stage(BINARY) as stage:
        [sidecar] = stage.sidecars(1)
        monkeypatch.setenv("GOSSIP_SIDECAR_URL", sidecar.url)
        yield sidecar
