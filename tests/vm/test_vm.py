import random
import re

import pytest
from harness import ROOT
from harness.commands import run

from . import KERNELS, SECONDS, SEED

# From the source, since the guest is not built yet when the tests are collected.
MEMORY_CASES = re.findall(r'^    \("([a-z-]+)", ', (ROOT / "tests/vm/guest/memory.rs").read_text(), re.MULTILINE)

POWER_CUTS = 3


def test_no_case_of_the_guest_is_left_out(guest):
    assert run(guest, "list").split() == MEMORY_CASES


@pytest.mark.parametrize("case", MEMORY_CASES, ids=lambda case: case.replace("-", "_"))
@pytest.mark.parametrize("kernel", KERNELS)
def test_memory(machine, kernel, case):
    # Each case has one worker or four, in turn.
    workers = 1 if (SEED + MEMORY_CASES.index(case)) % 2 else 4
    machine.boot("-k", kernel, "env", f"HTTP_THREADS={workers}", "guest", case)


@pytest.mark.parametrize("kernel", KERNELS)
def test_bad_habits(machine, kernel):
    machine.run_bad_habits(kernel, 1)


def test_oversized_map(machine, disk):
    machine.boot("-d", disk, "env", "HTTP_THREADS=4", "guest", "oversized-map")


def test_power_cuts(machine, disk):
    """Each boot checks what the earlier ones have saved. The first cut comes straight after a save."""
    chance = random.Random(SEED)

    for cut in range(POWER_CUTS):
        delay = chance.randrange(200) / 100 if cut else 0
        machine.boot("-d", disk, "-c", delay, "guest", "restore-and-write", cut)

    machine.boot("-d", disk, "guest", "restore", POWER_CUTS)


def test_mirror(machine, disk):
    limit_mib = re.search(r"limits: \{memory: (\d+)", (ROOT / "deploy/mirror/containers.yaml").read_text())[1]
    machine.boot("-d", disk, "guest", "mirror", limit_mib)


def test_nfs(machine):
    outages = 1 + SECONDS // 60
    machine.boot("-t", 900 + SECONDS, "guest", "nfs", outages)
