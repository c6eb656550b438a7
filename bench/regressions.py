"""Measures every operation with today's binary and with that of the last release in turn, and names what has become more costly.

operations.py lists what is measured, and ratios.py compares the results. wear.py does both for the bytes written to disk.

The run fails if a response has the wrong status, if no operation takes a route of docs/openapi.yaml, or if a ratio exceeds the limit.
The versions take turns in rounds of short runs, and a ratio is the median of the rounds' ratios. If noise might explain a ratio over
the limit, the operation gets more rounds on new pods.

The CPU time is that of all three sidecars, until they have replicated the run's writes. The time is the run's duration without the load
generator's CPU time. Both are divided by the number of operations. Everything shares one core, which steadies the figures, but hides
contention between cores.
"""

import argparse
import contextlib
import os
import pathlib
import re
import subprocess
import time
from collections.abc import Iterator

import operations
import ratios
import releases
import wear
from client import WrongResponse
from operations import Operation, Scene
from pods import Pods
from ratios import TODAY, Comparison, Cost, Round
from systems import REPO, Processes

# The most rounds and seconds of each pass. The first has every operation, the others only those that are still in doubt.
PASSES = [(5, 170), (8, 30), (8, 20)]
SMOKE_PASSES = [(1, 60)]
SMOKE_SECONDS = 0.005
# What a sidecar can cause by answering wrongly, hanging or crashing.
SIDECAR_ERRORS = (WrongResponse, OSError, AssertionError, subprocess.SubprocessError)


def contenders(options: argparse.Namespace) -> dict[str, pathlib.Path]:
    """The two binaries by name, today's first. This may build, so it needs the network."""
    today = options.binaries["sidecar"]
    if options.smoke:
        # That tries the comparison without waiting for the release to compile.
        return {TODAY: today, "other": options.binaries.get("other", today)}

    name, other = ("other", options.binaries["other"]) if options.against else releases.last()
    binaries = {TODAY: today, name: other}
    for binary in binaries.values():
        releases.require_static(binary)
    return binaries


def selected(pattern: str) -> dict[str, tuple[Scene, Operation]]:
    """The operations whose full name matches, by that name."""
    named = {f"{scene.name}: {operation.name}": (scene, operation) for scene in operations.SCENES for operation in scene.operations}
    return {name: found for name, found in named.items() if re.search(pattern, name)}


def selects_wear(pattern: str) -> bool:
    return bool(re.search(pattern, wear.NAME))


class Stage(contextlib.ExitStack):
    """Holds the pods of one scene at a time, for each contender that has needed them."""

    def __init__(self, binaries: dict[str, pathlib.Path], is_smoke: bool) -> None:
        super().__init__()
        self.binaries = binaries
        self.is_smoke = is_smoke
        self.scene: Scene | None = None
        self.groups: dict[str, Pods] = {}

    def pods(self, scene: Scene, contender: str) -> Pods:
        if scene is not self.scene:
            self.clear()
            self.scene = scene

        if contender not in self.groups:
            settings = {**scene.settings, "MAX_STORE_BYTES": scene.max_store_bytes}
            pods = Pods(self.enter_context(Processes()), self.binaries[contender], settings)
            self.callback(pods.close_clients)
            operations.set_up(pods, operations.SMALL_MAP_KEYS if self.is_smoke else scene.keys)
            self.groups[contender] = pods
        return self.groups[contender]

    def clear(self) -> None:
        self.close()
        self.groups.clear()


class Benchmark:
    def __init__(self, options: argparse.Namespace) -> None:
        self.is_smoke: bool = options.smoke
        self.binaries: dict[str, pathlib.Path] = options.contenders
        [self.other] = self.binaries.keys() - {TODAY}
        self.selection = selected(options.only)
        self.comparisons = {name: Comparison(name, self.other) for name in self.selection}
        # The method and the path of each request that was measured.
        self.measured: set[tuple[str, str]] = set()

    def measure_all(self) -> None:
        first, *later = SMOKE_PASSES if self.is_smoke else PASSES
        print(ratios.heading(self.other))
        self.make_pass(list(self.comparisons), *first)

        for rounds, seconds in later:
            suspects = [name for name, comparison in self.comparisons.items() if comparison.is_doubtful()]
            if suspects:
                print("over the limit, so measured again on new pods; the figures include all rounds so far:")
                self.make_pass(suspects, rounds, seconds)

    def make_pass(self, names: list[str], rounds: int, seconds: float) -> None:
        """Each operation gets an equal share of the time that is left, so a slow one has fewer rounds."""
        end = time.monotonic() + seconds
        with Stage(self.binaries, self.is_smoke) as stage:
            for index, name in enumerate(names):
                share_s = (end - time.monotonic()) / (len(names) - index)
                self.add_rounds(stage, name, rounds, share_s)
                print(ratios.row(self.comparisons[name]), flush=True)

                # A sidecar that hangs would otherwise cost a timeout for each operation that is left.
                if self.errors() and time.monotonic() > end:
                    print("out of time after a failure, so the remaining operations are left out")
                    return

    def add_rounds(self, stage: Stage, name: str, rounds: int, seconds: float) -> None:
        scene, operation = self.selection[name]
        comparison = self.comparisons[name]
        order = list(self.binaries)
        run_s = SMOKE_SECONDS if self.is_smoke else operation.seconds

        # The time for starting pods is not this operation's doing, so it does not count against its share.
        spent_s = 0.0
        for _ in range(rounds):
            costs: Round = {}
            for contender in order:
                try:
                    pods = stage.pods(scene, contender)
                    began = time.monotonic()
                    costs[contender] = self.cost(pods, operation, run_s)
                    spent_s += time.monotonic() - began
                except SIDECAR_ERRORS as error:
                    comparison.errors[contender] = f"{type(error).__name__}: {error}"
                    # The next operation must not inherit broken pods.
                    stage.clear()
                    return

            comparison.rounds.append(costs)
            order.reverse()
            if spent_s >= seconds:
                return

    def cost(self, pods: Pods, operation: Operation, seconds: float) -> Cost:
        pods.start_missing()
        run = operation.workload(pods)
        pods.settle()
        pods.sent.clear()

        cpu_before = pods.cpu_s()
        began = clock_without_clients()
        count = run(time.monotonic() + seconds)
        elapsed_s = clock_without_clients() - began
        self.measured |= pods.sent

        # What the pods do after the last response is part of the cost.
        pods.settle()
        cpu_s = pods.cpu_s() - cpu_before

        pods.close_clients()
        return Cost(time=elapsed_s / count * 1e6, cpu=cpu_s / count * 1e6)

    def excesses(self) -> dict[str, list[str]]:
        found = {name: comparison.excesses() for name, comparison in self.comparisons.items()}
        return {name: excesses for name, excesses in found.items() if excesses}

    def errors(self) -> list[str]:
        return [f"{name}: failed with {contender}: {error}"
                for name, comparison in self.comparisons.items() for contender, error in comparison.errors.items()]


def clock_without_clients() -> float:
    """Stands still while this program computes. On one core no sidecar runs meanwhile, so Python's slowness does not count."""
    return time.monotonic() - time.thread_time()


@contextlib.contextmanager
def one_core() -> Iterator[None]:
    """For this process and its children. Otherwise a request's time depends on whether the scheduler makes it cross cores."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


def unmeasured_routes(measured: set[tuple[str, str]]) -> list[str]:
    """The routes in openapi.yaml that none of these requests took."""
    description = (REPO / "docs/openapi.yaml").read_text()

    missing = []
    for path, definition in re.findall(r"^  (/\S*):\n((?:    .*\n|\n)*)", description, re.MULTILINE):
        pattern = re.sub(r"\{\w+\}", ".+", path)
        for method in re.findall(r"^    (get|head|put|post|patch|delete):", definition, re.MULTILINE):
            if not any(sent == method.upper() and re.fullmatch(pattern, target) for sent, target in measured):
                missing.append(f"{method.upper()} {path}")
    return missing


def regressions(options: argparse.Namespace) -> bool:
    """Prints the table and the verdict, and returns whether all is well."""
    began = time.monotonic()
    benchmark = Benchmark(options)
    with one_core():
        benchmark.measure_all()
    excesses = benchmark.excesses()
    compared = sum(bool(comparison.rounds) for comparison in benchmark.comparisons.values())

    if selects_wear(options.only):
        if found := wear.compare(benchmark.binaries, options.smoke):
            excesses[wear.NAME] = found
        compared += 1
    print(f"took {time.monotonic() - began:.0f} s\n")

    faults = benchmark.errors()
    if not options.only and not faults:
        faults += [f"no operation measures {route}" for route in unmeasured_routes(benchmark.measured)]
    for fault in faults:
        print(fault)
    if options.smoke:
        return not faults

    limit = f"more than {ratios.LIMIT} times as much as in {benchmark.other}"
    print(f"{len(excesses)} of {compared} compared operations cost {limit}")
    for name, found in excesses.items():
        print(f"  {name}: {'; '.join(found)}")
    return not faults and not excesses
