import pytest
from harness import IMAGE


@pytest.fixture(scope="session", autouse=True)
def prerequisites(many_descriptors):
    if not IMAGE:
        pytest.fail("TEST_IMAGE must name the image to test; `./test.sh containers` builds one", pytrace=False)
