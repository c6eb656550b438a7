"""A mutation of the core, and the Rust tests that must catch it."""

import functools
import re

from harness.commands import run

from .mutants import Mutation, start


class Rule(Mutation):
    """Replaces `old` with `new` in a file of src/core. Then a test in tests/core must fail whose name contains one of the filters."""

    finding = r"^test \S+ .*\.\.\. FAILED"

    def __init__(self, name, file, old, new, *filters):
        assert filters, f"{name}: nothing is named that must notice it"
        super().__init__(name, f"src/core/{file}", old, new)
        self.filters = filters

    def start(self, copy):
        tests = core_tests(copy)
        for word in self.filters:
            assert any(word in test for test in tests), f"no test of the core matches {word}"

        return start_tests(copy, self, [test for test in tests if any(word in test for word in self.filters)])


@functools.cache
def core_tests(copy):
    """The tests that may catch a mutation. The ignored ones are too slow."""

    def listed(*options):
        return re.findall(r"^(\S+): test$", run(copy.programs_of(None) / "core_tests", "--list", *options), re.MULTILINE)

    ignored = listed("--ignored")
    return [test for test in listed() if test not in ignored]


def start_tests(copy, rule, names):
    # Several threads, so that a slow test does not hold up one that fails at once.
    command = [copy.programs_of(rule) / "core_tests", "--test-threads=4", "--exact", *names]
    return start(command, copy.folder, ALL_SEEDS="1", FULL_SIZE="true", PROPTEST_MAX_SHRINK_ITERS="0")
