"""A case of the suite, with its checks."""

import dataclasses
from collections.abc import Callable

USUAL_DOMAIN = "cluster.local"

CASES = []


@dataclasses.dataclass
class Case:
    name: str
    function: Callable
    is_in_ci: bool
    has_dns_cache: bool
    own_nodes: int
    runs_alone: bool
    needs_release: bool
    domain: str

    failures: list[str] = dataclasses.field(default_factory=list)

    # Cases run side by side, so what one printed would be shown with another's test.
    output: list[str] = dataclasses.field(default_factory=list)

    @property
    def namespaces(self):
        """Those that are the case's own."""
        return [self.name, f"{self.name}-other"]

    def check(self, holds, text, details=""):
        """Unlike an assert, this lets the case go on, since it takes minutes. Its test fails in the end."""
        self.output.append(f"ok - {text}" if holds else f"not ok - {text}: {details}")
        if not holds:
            self.failures.append(f"{text}: {details}")

    def note(self, text):
        """Reports a measurement, which cannot fail."""
        self.output.append(f"# {text}")


def case(name, *arguments, ci=False, dns_cache=False, nodes=0, alone=False, release=False, domain=USUAL_DOMAIN):
    """Adds a function to the suite. It is called with a Group in a namespace of this name, and with these arguments.

    A case that breaks nodes or DNS asks for nodes, and gets a Rack of its own. Only such a Rack can have another cluster domain.
    One that stops the API server must run alone. One that asks for the last release is skipped in a clone that lacks it.
    """

    def add(function):
        CASES.append(Case(name, lambda group: function(group, *arguments), ci, dns_cache, nodes, alone, release, domain))
        return function

    return add
