import pytest
from openfeature import api

from .browser import Browser


@pytest.fixture
def browser(stage):
    return Browser(stage)


@pytest.fixture
def own_providers():
    """OpenFeature's providers belong to the process, and some have threads."""
    yield
    api.clear_providers()
