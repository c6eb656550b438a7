"""These take minutes each. conftest.py leaves them out of a short run."""

import pytest

from . import KERNELS


@pytest.mark.parametrize("kernel", KERNELS)
def test_habits_oversized(machine, kernel):
    machine.run_bad_habits(kernel, 1, "--max-store-bytes", "64MiB")


@pytest.mark.parametrize("kernel", KERNELS)
def test_habits_twice_the_limit(machine, kernel):
    machine.run_bad_habits(kernel, 2)


def test_forty_pods(machine):
    machine.boot("-t", 3600, "env", "HTTP_THREADS=4", "guest", "forty-pods")
