"""Tests the image in docker, with the security context and the limits of k8s-deploy.yaml.

Usage: TEST_IMAGE=TAG python3 tests/containers/run.py [PATTERN]    TAG-minimal is the image of the minimal program.
Needs root, a local docker engine with BuildKit, compose and containerd's ctr, PyYAML, node and go. Pulls nothing.
The last line is the verdict: "containers: N passed, N failed".
"""

import re
import resource
import sys

import archives
import crowds
import dockerfile
import image
import limits
import minimal
import restores
from harness.report import run_tests, suite, tests_in


def main(pattern=""):
    _, max_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_descriptors, max_descriptors))

    for module in [archives, dockerfile, image, limits, restores, crowds, minimal]:
        run_tests(test for test in tests_in(vars(module)) if re.search(pattern, test.__name__.removeprefix("test_")))


with suite("containers"):
    main(*sys.argv[1:])
