"""Runs django_suite.py in a process of its own, since Django's settings and apps cannot be unloaded."""

import os
import sys
from pathlib import Path

import pytest
from harness import ROOT
from harness.commands import attempt

from .stores import HERE

# The folder tests/ of Django's source distribution. DJANGO_TESTS names that of another Django.
DJANGO_TESTS = os.environ.get("DJANGO_TESTS") or Path(sys.prefix, "tests")


@pytest.mark.usefixtures("sidecar")
@pytest.mark.parametrize("tests", ["DjangosTests", "AdaptersTests"])
def test_the_backend_passes(tests, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", f"{ROOT}/tests:{ROOT}/clients/python:{DJANGO_TESTS}")
    done = attempt(sys.executable, HERE / "django_suite.py", "--verbose", tests)
    print(done.stderr)

    assert done.returncode == 0
    assert "skipped=" not in done.stderr
