import os

import pytest
from harness import TARGET
from harness.commands import run

from .mutants import Copy, catching, selected_mutations, watch
from .rule import Rule, start_tests
from .rules import RULES

# All share one copy of the project, so workers must not divide them.
pytestmark = [pytest.mark.parametrize("mutation", RULES, ids=str), pytest.mark.xdist_group("mutations")]


@pytest.fixture(scope="module")
def copy(request):
    target = TARGET / "mutations"
    copy = Copy(target, selected_mutations(request), ["test", "--no-run", "--test=core_tests"])

    # The dependencies need not be compiled again. The sidecar will be, since the copied source is newer.
    if (TARGET / "long-tests").is_dir() and not (target / "long-tests").is_dir():
        run("cp", "--archive", "--parents", "long-tests/build", target, cwd=TARGET)
    return copy


@pytest.fixture(scope="module")
def findings(copy):
    with catching(copy, copy.build_shared(), at_a_time=os.cpu_count()) as findings:
        yield findings


def failed_test(finding):
    return finding.result().split()[1]


@pytest.fixture(scope="module")
def passing_unmutated(copy, findings):
    """Of the tests that have caught a mutation, those that pass without any."""
    names = {failed_test(finding) for finding in findings.values() if not finding.exception()}
    assert names, "no mutation was caught"

    process = start_tests(copy, None, names)
    found, earlier = watch(process, Rule.finding)
    assert not found
    assert process.returncode == 0, "".join(earlier[-10:])
    return names


@pytest.mark.ci
def test_caught(mutation, findings):
    print(findings[mutation].result())


def test_control(mutation, findings, passing_unmutated):
    """A test that always fails would catch every mutation.

    This takes longer than all mutations, since the tests run to their end. CI leaves it to the step `rust`.
    """
    assert failed_test(findings[mutation]) in passing_unmutated
