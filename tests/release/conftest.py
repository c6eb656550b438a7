import pytest

from .building import build_release


@pytest.fixture(scope="session")
def release(tmp_path_factory):
    """The folder with the files of a release. It has all architectures, although none is named."""
    return build_release(tmp_path_factory.mktemp("release"))
