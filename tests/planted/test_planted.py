import subprocess

import pytest
from harness import BUILD_ENVIRONMENT, ROOT, TARGET
from mutations.mutants import Copy, catching, selected_mutations

from .promises import PROMISES

# All share one copy of the project, so workers must not divide them.
pytestmark = pytest.mark.xdist_group("planted")


@pytest.fixture(scope="module")
def findings(request):
    # Before the runs begin, since they run side by side.
    subprocess.run([ROOT / "tests/released/last-release.sh", "--build"], env=BUILD_ENVIRONMENT, check=True)

    # As in a release. Otherwise an assertion of the broken program may end the run before the suite has had its chance.
    without_assertions = {"CARGO_PROFILE_LONG_TESTS_DEBUG_ASSERTIONS": "false"}
    copy = Copy(TARGET / "planted", selected_mutations(request), ["build", "--bins", "--example=faults"], **without_assertions)
    shared = copy.build_shared() if any(mutation.can_share_build() for mutation in copy.mutations) else []

    # The suites mostly wait.
    with catching(copy, shared, at_a_time=3) as findings:
        yield findings


@pytest.mark.parametrize("mutation", PROMISES, ids=str)
def test_found(mutation, findings):
    print(findings[mutation].result())
