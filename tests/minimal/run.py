"""Tests gossip-sidecar-minimal as processes, in a network of their own. Most faults here are those that tiny_http and ToSocketAddrs
leave to their users.

Usage: python3 tests/minimal/run.py STATIC-MINIMAL DYNAMIC-MINIMAL SIDECAR [PATTERN]    Needs root, ip and unshare.
The last line is the verdict: "minimal: N passed, N failed".
"""

import concurrent.futures
import os
import re
import resource
import sys

import discovery
import keys
import peers
from harness.commands import run
from harness.report import run_tests, suite, tests_in

import clients


def matching(module, pattern):
    return [test for test in tests_in(vars(module)) if re.search(pattern, test.__name__.removeprefix("test_"))]


def main(pattern=""):
    run("ip", "link", "set", "lo", "up")
    _, max_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_descriptors, max_descriptors))

    # All tests of discovery mostly wait. The busy tests take turns, since their drains have deadlines.
    others = matching(clients, pattern) + matching(peers, pattern) + matching(keys, pattern)
    waiting = matching(discovery, pattern) + [test for test in others if hasattr(test, "mostly_waits")]
    busy = [test for test in others if test not in waiting]

    with discovery.nameserver(), concurrent.futures.ThreadPoolExecutor(len(waiting) or 1) as pool:
        runs = [pool.submit(run_tests, [test]) for test in waiting]
        run_tests(busy)
        for it in runs:
            it.result()


if "IS_ISOLATED" not in os.environ:
    os.execvpe("unshare", ["unshare", "--net", "--mount", sys.executable, "-B", *sys.argv], os.environ | {"IS_ISOLATED": "true"})

with suite("minimal"):
    main(*sys.argv[4:])
