"""What tests/mutations and tests/planted replace in the source is still there. This compiles nothing."""

import pytest
from mutations.rules import RULES
from planted.promises import PROMISES


@pytest.mark.parametrize("rule", RULES, ids=str)
def test_the_snippet_of_a_mutation_occurs_once(rule):
    rule.require_snippet()


@pytest.mark.parametrize("promise", PROMISES, ids=str)
def test_the_snippet_of_a_planted_fault_occurs_once(promise):
    promise.require_snippet()
