"""A case of the suite, with its counted checks."""

import collections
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
    domain: str

    lines: list = dataclasses.field(default_factory=list)
    counts: collections.Counter = dataclasses.field(default_factory=collections.Counter)

    @property
    def namespaces(self):
        """Those that are the case's own."""
        return [self.name, f"{self.name}-other"]

    def check(self, holds, text, details=""):
        self.counts["passed" if holds else "failed"] += 1
        self.lines.append(f"ok - {self.name}: {text}" if holds else f"not ok - {self.name}: {text}: {details}")

    def note(self, text):
        """Reports a measurement, which cannot fail."""
        self.lines.append(f"# {self.name}: {text}")


def case(name, *arguments, ci=False, dns_cache=False, nodes=0, alone=False, domain=USUAL_DOMAIN):
    """Adds a function to the suite. It is called with a Group in a namespace of this name, and with these arguments.

    A case that breaks nodes or DNS asks for nodes, and gets a Rack of its own. One that stops the API server must run alone.
    Only such a Rack can have another cluster domain.
    """

    def add(function):
        CASES.append(Case(name, lambda group: function(group, *arguments), ci, dns_cache, nodes, alone, domain))
        return function

    return add
