"""Compares what an operation costs today with what it costs in another version, and prints that as a table."""

import dataclasses
import statistics
from typing import NamedTuple

import report

TODAY = "today"
LIMIT = 1.5
# Noise does not explain such a ratio in the median of so many rounds.
CERTAIN_RATIO, CERTAIN_ROUNDS = 5, 3
NAME_WIDTH = 50


class Cost(NamedTuple):
    """Of one operation, in microseconds."""

    time: float
    cpu: float


# The cost in each version, measured one right after the other.
Round = dict[str, Cost]


@dataclasses.dataclass
class Comparison:
    name: str
    # The version with which today's is compared.
    other: str
    rounds: list[Round] = dataclasses.field(default_factory=list)
    # What went wrong, by version.
    errors: dict[str, str] = dataclasses.field(default_factory=dict)

    def median(self, version: str, measure: str) -> float:
        return statistics.median(getattr(costs[version], measure) for costs in self.rounds)

    def ratio(self, measure: str) -> float:
        """Ratios are taken within each round, so that a slow phase of the machine cancels out."""
        return statistics.median(getattr(costs[TODAY], measure) / getattr(costs[self.other], measure) for costs in self.rounds)

    def is_doubtful(self) -> bool:
        """Whether it exceeds the limit, but in a way that more rounds might still put right."""
        if self.errors or not self.excesses():
            return False

        worst = max(self.ratio(measure) for measure in Cost._fields)
        return worst < CERTAIN_RATIO or len(self.rounds) < CERTAIN_ROUNDS

    def excesses(self) -> list[str]:
        """Describes each measure that exceeds the limit."""
        if not self.rounds:
            return []

        found = []
        for measure, label in zip(Cost._fields, ["time", "CPU"]):
            ratio = self.ratio(measure)
            if ratio > LIMIT:
                today, then = (report.number(self.median(version, measure)) for version in (TODAY, self.other))
                found.append(f"{ratio:.2f} × the {label} of {self.other} ({today} against {then} µs)")
        return found


def heading(other: str) -> str:
    upper = f"{'':{NAME_WIDTH}}{'':6}{'today, µs':>20}{'÷ ' + other:>16}"
    lower = f"{'':{NAME_WIDTH}}{'rounds':6}{'time':>10}{'CPU':>10}{'time':>9}{'CPU':>7}"
    return f"{upper}\n{lower}"


def row(comparison: Comparison) -> str:
    line = f"{comparison.name:{NAME_WIDTH}}{len(comparison.rounds):6}"
    if comparison.errors:
        return f"{line}    failed with {', '.join(comparison.errors)}"

    line += "".join(f"{report.number(comparison.median(TODAY, measure)):>10}" for measure in Cost._fields)
    return f"{line}{comparison.ratio('time'):9.2f}{comparison.ratio('cpu'):7.2f}"
