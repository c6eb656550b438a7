"""Breaks rules in the current directory, which is a copy of the project, and demands that each break is noticed.

Usage: mutate.py [--no-control]       for mutations.sh: a test of the core must fail
       mutate.py --planted PROJECT    for planted.sh: a suite of that project must print a finding about the program

Standard input has the fields of each rule, each followed by a zero byte: NAME, FILE, OLD, NEW, and then the filters of
the tests, or else the finding and the suite's command.

Compiling takes far longer than testing, so most mutations share one build: a function gets a mutated copy of its body, which
runs if the program lies in the folder of that mutation. The rest, such as changed constants, are built one by one meanwhile.
"""

import contextlib
import functools
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# A broken rule may make a test run forever. This allows for a low priority on a busy machine.
HANG_LIMIT_SECS = 1800

# The programs of mutation N are in the folder N. Those in the folder 0 have no mutation.
MUTANTS = Path(os.environ["CARGO_TARGET_DIR"], "mutants").resolve()

# An environment variable would not do, since tests start the program with an empty environment.
SWITCH = """
fn mutation() -> usize {
    static NUMBER: std::sync::LazyLock<usize> = std::sync::LazyLock::new(|| {
        let program = std::env::current_exe().unwrap();
        let folder = program.parent().and_then(|it| it.file_name()?.to_str());
        folder.and_then(|it| it.parse().ok()).unwrap_or(0)
    });
    *NUMBER
}
"""

# Relies on rustfmt: a function ends with a brace at the indentation of its first line. A brace in its head is a pattern's.
FUNCTION = re.compile(r"^( *)(?:pub\S* )?fn (?P<head>(?:[^{;]|; |\{ )*)\{\n(?=(?P<body>.*?)^\1\}$)", re.MULTILINE | re.DOTALL)


class Mutation:
    """A replacement in the source."""

    def __init__(self, number, name, file, old, new):
        self.number, self.name, self.file, self.old, self.new = number, name, Path(file), old, new
        self.source = self.file.read_text()
        self.function = next((found for found in FUNCTION.finditer(self.source) if old in found["body"]), None)

    def can_share_build(self):
        # Two bodies of a function that returns `impl Trait` would have different types.
        return self.function and not re.search(r"-> .*\bimpl ", self.function["head"])

    def branch(self):
        body = self.function["body"].replace(self.old, self.new)
        return f"if crate::mutation() == {self.number} {{ return {{\n{body}}}; }}\n"

    def has_error(self, shared_source, spans):
        """Whether the compiler's errors point into this mutation's branch."""
        branch = self.branch().encode()
        start = shared_source.encode().index(branch)
        return any(Path(span["file_name"]) == self.file and 0 <= span["byte_start"] - start < len(branch) for span in spans)


class TestedMutation(Mutation):
    """One that a Rust test must catch."""

    FIELDS = 5
    AT_A_TIME = os.cpu_count()
    VERDICT = "mutations"
    BUILD_COMMAND = ("test", "--no-run", "--test=core_tests")

    finding = r"^test \S+ .*\.\.\. FAILED"

    def __init__(self, number, *fields):
        super().__init__(number, *fields[:4])
        self.filters = fields[4].split()

    def tests(self):
        return [test for test in core_tests() if any(word in test for word in self.filters)]

    def stale_filters(self):
        return [word for word in self.filters if not any(word in test for test in core_tests())]

    def start(self):
        return start_tests(self.number, self.tests())


class PlantedMutation(Mutation):
    """One that a suite must find in the running program."""

    FIELDS = 6
    # The suites mostly wait.
    AT_A_TIME = 3
    VERDICT = "planted"
    BUILD_COMMAND = ("build", "--bins", "--example=faults")

    def __init__(self, number, *fields):
        super().__init__(number, *fields[:4])
        self.finding = fields[4]
        self.suite, *self.arguments = shlex.split(fields[5])

    def start(self):
        binary = MUTANTS / str(self.number) / "gossip-sidecar"
        if self.suite == "faults":
            return start([binary.with_name("faults"), "--binary", binary, *self.arguments])

        # A broken program makes these wait for what never comes.
        return start([Path(sys.argv[2], "tests/released/run.sh"), binary, *self.arguments], HANG_LIMIT="30s")


# --- choosing the tests ---


@functools.cache
def core_tests():
    """The tests that may catch a mutation. The ignored ones are too slow."""

    def listed(*options):
        output = subprocess.check_output([MUTANTS / "0" / "core_tests", "--list", *options], text=True)
        return re.findall(r"^(\S+): test$", output, re.MULTILINE)

    ignored = listed("--ignored")
    return [test for test in listed() if test not in ignored]


def require_tests(mutations):
    stale = [f"FAILED  {it.name}: no test of the core matches {word}" for it in mutations for word in it.stale_filters()]
    if stale:
        sys.exit("\n".join([*stale, f"mutations: 0 passed, {len(stale)} failed"]))


# --- building ---


def build(mutations):
    """Returns the programs by name, and the compiler's errors."""
    command = ["cargo", *mutations[0].BUILD_COMMAND, "--profile=long-tests", "--locked", "--message-format=json"]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    binaries, errors = {}, []
    for line in map(json.loads, done.stdout.splitlines()):
        if line.get("executable"):
            binaries[line["target"]["name"]] = line["executable"]
        elif line["reason"] == "compiler-message" and line["message"]["level"] == "error":
            errors.append(line["message"])
    if done.returncode and not errors:
        sys.exit(done.stderr)
    return binaries, errors


def build_shared(mutations):
    """Builds as many mutations as possible into one set of binaries. Returns those mutations, and the binaries."""
    shared = [mutation for mutation in mutations if mutation.can_share_build()]
    while True:
        sources = {mutation.file: mutation.source for mutation in mutations}
        for mutation in sorted(shared, key=lambda mutation: -mutation.function.end()):
            text, at = sources[mutation.file], mutation.function.end()
            sources[mutation.file] = text[:at] + mutation.branch() + text[at:]
        for file, text in sources.items():
            file.write_text(text)
        binaries, errors = build(mutations)
        if not errors:
            return shared, binaries

        spans = [span for error in errors for span in error["spans"]]
        compiling = [mutation for mutation in shared if not mutation.has_error(sources[mutation.file], spans)]
        if compiling == shared:
            sys.exit("".join(error["rendered"] for error in errors))
        shared = compiling


def build_alone(mutation):
    """Returns whether the mutation compiles."""
    before = mutation.file.read_text()
    mutation.file.write_text(mutation.source.replace(mutation.old, mutation.new))
    binaries, errors = build([mutation])
    mutation.file.write_text(before)

    if errors:
        report(f"FAILED  {mutation.name}: does not compile\n{errors[0]['rendered']}")
    else:
        install(binaries, [mutation.number])
    return not errors


def install(binaries, numbers):
    """Puts the programs into the folders of these mutations, where the next build does not replace them."""
    folders = [MUTANTS / str(number) for number in numbers]
    for folder in folders:
        folder.mkdir(parents=True)

    for name, binary in binaries.items():
        copy = shutil.copy(binary, folders[0] / name)
        for folder in folders[1:]:
            os.link(copy, folder / name)


# --- running ---

# The processes that have been started, and not yet ended.
running = set()


def start(command, **environment):
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "errors": "replace"}
    # In a group of its own, so that the nodes of a test end with it. A session of its own would escape a low priority.
    process = subprocess.Popen(command, env=os.environ | environment, stdin=subprocess.DEVNULL, process_group=0, **output)
    running.add(process)
    return process


def end(process):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGTERM)


def start_tests(number, names):
    # Several threads, so that a slow test does not hold up one that fails at once.
    return start([MUTANTS / str(number) / "core_tests", "--test-threads=4", "--exact", *names])


def watch(process, finding):
    """Ends the process as soon as it prints the finding. Returns that line, if any, and the lines before it."""
    watchdog = threading.Timer(HANG_LIMIT_SECS, end, [process])
    watchdog.daemon = True
    watchdog.start()

    found, earlier = None, []
    for line in process.stdout:
        if re.search(finding, line):
            found = line.strip()
            end(process)
            break
        earlier.append(line)

    # A suite goes on printing while it cleans up.
    process.communicate()
    watchdog.cancel()
    running.remove(process)
    return found, earlier


def report(line):
    print(line + "\n", end="", flush=True)


def catch(mutation):
    """Returns the line with the finding, or None if the mutation survives."""
    began = time.monotonic()
    process = mutation.start()
    found, earlier = watch(process, mutation.finding)

    took = f"{time.monotonic() - began:.0f} s"
    if found:
        report(f"caught  {mutation.name} ({took}): {found[:200]}")
    else:
        report(f"FAILED  {mutation.name}: survives ({took}, exit code {process.returncode})\n{''.join(earlier[-10:])}")
    return found


def fails_unmutated(findings):
    """A test that always fails would catch every mutation, so those that have caught one must pass without any."""
    process = start_tests(0, {finding.split()[1] for finding in findings})
    found, earlier = watch(process, TestedMutation.finding)

    if process.returncode or found:
        report(f"FAILED  without any mutation: {found or ''.join(earlier[-10:])}")
    return bool(process.returncode or found)


def run(kind, mutations, pool):
    """Returns how many mutations were caught, and whether a test fails without any."""
    is_tested = kind is TestedMutation
    needs_shared_build = is_tested or any(mutation.can_share_build() for mutation in mutations)

    shared, binaries = build_shared(mutations) if needs_shared_build else ([], {})
    install(binaries, [0, *(mutation.number for mutation in shared)])
    report(f"{len(shared)} of {len(mutations)} mutations share one build")
    if is_tested:
        require_tests(mutations)

    runs = [pool.submit(catch, mutation) for mutation in shared]
    alone = [mutation for mutation in mutations if mutation not in shared]
    runs += [pool.submit(catch, mutation) for mutation in alone if build_alone(mutation)]

    findings = [it.result() for it in runs if it.result()]

    # The control takes longer than all mutations, since its tests run to their end.
    has_control = is_tested and len(findings) > 0 and "--no-control" not in sys.argv
    return len(findings), has_control and fails_unmutated(findings)


def main():
    kind = PlantedMutation if "--planted" in sys.argv else TestedMutation
    fields = sys.stdin.read().split("\0")[:-1]
    starts = range(0, len(fields), kind.FIELDS)
    mutations = [kind(number, *fields[at : at + kind.FIELDS]) for number, at in enumerate(starts, 1)]
    if not mutations:
        sys.exit("no mutation matches")

    # Several builds will follow each other.
    if not all(mutation.can_share_build() for mutation in mutations):
        os.environ["CARGO_INCREMENTAL"] = "1"

    shutil.rmtree(MUTANTS, ignore_errors=True)
    with open("src/lib.rs", "a") as lib:
        lib.write(SWITCH)

    # Unwinds like Ctrl-C, so that the suites are ended and clean up.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    pool = ThreadPoolExecutor(kind.AT_A_TIME)
    try:
        caught, broken = run(kind, mutations, pool)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        for process in list(running):
            end(process)

    failed = len(mutations) - caught + broken
    report(f"{kind.VERDICT}: {caught} passed, {failed} failed")
    sys.exit(failed > 0)


main()
