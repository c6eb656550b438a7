"""Compares what an operation costs today with what it costs in other versions, and prints that as a table."""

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
    rounds: list[Round] = dataclasses.field(default_factory=list)
    # What went wrong, by version.
    errors: dict[str, str] = dataclasses.field(default_factory=dict)

    def has(self, version: str) -> bool:
        return any(version in costs for costs in self.rounds)

    def median(self, version: str, measure: str) -> float:
        return statistics.median(getattr(costs[version], measure) for costs in self.rounds if version in costs)

    def ratio(self, version: str, measure: str) -> float:
        """Ratios are taken within each round, so that a slow phase of the machine cancels out."""
        return statistics.median(
            getattr(costs[TODAY], measure) / getattr(costs[version], measure) for costs in self.rounds if version in costs)

    def is_doubtful(self, references: list[str]) -> bool:
        """Whether it exceeds the limit, but in a way that more rounds might still put right."""
        if self.errors or not self.excesses(references):
            return False

        worst = max(self.ratio(version, measure) for version in references if self.has(version) for measure in Cost._fields)
        return worst < CERTAIN_RATIO or len(self.rounds) < CERTAIN_ROUNDS

    def excesses(self, references: list[str]) -> list[str]:
        """Describes each measure that exceeds the limit in comparison with the best of these versions."""
        measured = [version for version in references if self.has(version)]
        if not measured:
            return []

        found = []
        for measure, label in zip(Cost._fields, ["time", "CPU"]):
            ratio, best = max((self.ratio(version, measure), version) for version in measured)
            if ratio > LIMIT:
                today, then = (report.number(self.median(version, measure)) for version in (TODAY, best))
                found.append(f"{ratio:.2f} × the {label} of {best} ({today} against {then} µs)")
        return found


def heading(versions: list[str]) -> str:
    upper = f"{'':{NAME_WIDTH}}{'':6}{'today, µs':>20}" + "".join(f"{'÷ ' + version:>16}" for version in versions)
    lower = f"{'':{NAME_WIDTH}}{'rounds':6}{'time':>10}{'CPU':>10}" + f"{'time':>9}{'CPU':>7}" * len(versions)
    return f"{upper}\n{lower}"


def row(comparison: Comparison, versions: list[str]) -> str:
    line = f"{comparison.name:{NAME_WIDTH}}{len(comparison.rounds):6}"
    if comparison.errors:
        return f"{line}    failed with {', '.join(comparison.errors)}"

    line += "".join(f"{report.number(comparison.median(TODAY, measure)):>10}" for measure in Cost._fields)
    for version in versions:
        if comparison.has(version):
            line += f"{comparison.ratio(version, 'time'):9.2f}{comparison.ratio(version, 'cpu'):7.2f}"
        else:
            line += f"{'absent':>16}"
    return line
