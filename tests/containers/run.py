"""Tests the image in docker, with the security context and the limits of k8s-deploy.yaml.

Usage: TEST_IMAGE=TAG python3 tests/containers/run.py [PATTERN]
Needs root, a local docker engine with compose, PyYAML, node and go. Pulls nothing.
The last line is the verdict: "containers: N passed, N failed".
"""

import re
import resource
import sys
import traceback

import crowds
import image
import limits
from checks import check, counts


def main(pattern=""):
    _, max_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_descriptors, max_descriptors))

    for case in image.CASES + limits.CASES + crowds.CASES:
        if not re.search(pattern, case.__name__):
            continue
        try:
            case()
        except Exception:  # noqa: BLE001, since one case must not hide the results of the others
            check(False, f"{case.__name__} comes to its end", traceback.format_exc())

    print(f"containers: {counts['passed']} passed, {counts['failed']} failed")
    sys.exit(counts["failed"] > 0 or counts["passed"] == 0)


main(*sys.argv[1:])
