"""Tests the image in docker, with the security context and the limits of k8s-deploy.yaml.

Usage: TEST_IMAGE=TAG python3 tests/containers/run.py [PATTERN]    TAG-minimal is the image of the minimal program.
Needs root, a local docker engine with BuildKit, compose and containerd's ctr, PyYAML, node and go. Pulls nothing.
`tests/released/run.sh --build` provides the last release.
The last line is the verdict: "containers: N passed, N failed".
"""

import concurrent.futures
import re
import resource
import sys

import archives
import crowds
import dockerfile
import guests
import image
import large_snapshots
import last_release
import limits
import minimal
import resizes
import restores
import sizes
from harness.report import run_tests, suite, tests_in

# For the tests that mostly wait, to see that a pod stays unready, and that measure neither time nor memory.
TESTS_AT_A_TIME = 5


def chosen_in(modules, pattern):
    """The pattern may match the name of a test, or that of its file."""
    tests = [test for module in modules for test in tests_in(vars(module))]
    return [test for test in tests if re.search(pattern, f"{test.__module__}.{test.__name__.removeprefix('test_')}")]


def run_side_by_side(tests):
    with concurrent.futures.ThreadPoolExecutor(TESTS_AT_A_TIME) as pool:
        list(pool.map(lambda test: run_tests([test]), tests))


def main(pattern=""):
    _, max_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_descriptors, max_descriptors))

    run_tests(chosen_in([archives, dockerfile, image, limits, restores, crowds, minimal], pattern))

    with_release = chosen_in([last_release], pattern)
    if with_release and not last_release.is_in_history():
        print("skipped - the tests beside the last release: the history of this clone does not reach back to it")
        print(f"last release: 0 passed, 0 failed, {len(with_release)} skipped")
        with_release = []
    if with_release:
        # Builds it once, before several tests ask for it at the same time.
        last_release.binary()

    run_side_by_side(with_release + chosen_in([resizes, large_snapshots, guests, sizes], pattern))


with suite("containers"):
    main(*sys.argv[1:])
