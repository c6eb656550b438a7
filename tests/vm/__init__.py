"""The static binary on a kernel of its own: at the memory limit under cgroups of version 2, through power cuts, and on NFS.

The checks are in guest/, a program that runs inside the virtual machine. Each test gets a new machine. `pytest -s` shows what it prints.

    TEST_VM_SECONDS  how long the habits last on the guest's clock [20]; each 60 also add an outage of NFS
    TEST_KERNELS     the kernels on which the tests about memory run [linux-6.1]
    SEED             chooses the delays of the power cuts, and which tests have four workers [1]

The tests in test_long.py take minutes each, so they run only if they are picked by name, or with 600 seconds or more.
"""

import os

SECONDS = int(os.environ.get("TEST_VM_SECONDS") or 20)
KERNELS = (os.environ.get("TEST_KERNELS") or "linux-6.1").split()
SEED = int(os.environ.get("SEED") or 1)
