"""Runs the mutations of tests/scripts/mutations.sh in the current directory, which is a copy of the project.

Compiling takes far longer than testing, so most mutations share one build: a function gets a mutated copy of its body, which
runs if the environment variable MUTATION holds that mutation's number. The rest, such as changed constants, are built one by one.

Standard input has NAME, FILE, OLD, NEW and the arguments for `cargo test` of each mutation, each followed by a zero byte.
"""

import json
import os
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# A broken rule may make a test run forever.
HANG_LIMIT_SECS = 600

SWITCH = """
fn mutation() -> usize {
    static NUMBER: std::sync::LazyLock<usize> =
        std::sync::LazyLock::new(|| std::env::var("MUTATION").map_or(0, |it| it.parse().unwrap()));
    *NUMBER
}
"""

# Relies on rustfmt: a function ends with a brace at the indentation of its first line.
FUNCTION = re.compile(r"^( *)(?:pub\S* )?fn (?P<head>(?:[^{;]|; )*)\{\n(?=(?P<body>.*?)^\1\}$)", re.MULTILINE | re.DOTALL)


class Mutation:
    def __init__(self, number, name, file, old, new, arguments):
        self.number, self.name, self.file, self.old, self.new = number, name, Path(file), old, new
        self.source = self.file.read_text()
        self.target, filters = re.fullmatch(r"(--lib|--test \S+)(.*)", arguments).groups()
        self.filters = [word for word in filters.split() if word != "--"]
        self.function = next((found for found in FUNCTION.finditer(self.source) if old in found["body"]), None)

    def can_share_build(self):
        # Two bodies of a function that returns `impl Trait` would have different types.
        return self.function and not re.search(r"-> .*\bimpl ", self.function["head"])

    def branch(self):
        body = self.function["body"].replace(self.old, self.new)
        return f"if crate::mutation() == {self.number} {{ return {{\n{body}}}; }}\n"


def build(mutations):
    """Returns the test binary of each target, and the compiler's errors."""
    targets = " ".join({mutation.target for mutation in mutations}).split()
    done = subprocess.run(["cargo", "test", "--locked", "--no-run", "--message-format=json", *targets], capture_output=True, text=True)
    binaries, errors = {}, []
    for line in map(json.loads, done.stdout.splitlines()):
        if line.get("executable") and line["profile"]["test"]:
            binaries["--lib" if line["target"]["kind"] == ["lib"] else f"--test {line['target']['name']}"] = line["executable"]
        elif line["reason"] == "compiler-message" and line["message"]["level"] == "error":
            errors.append(line["message"])
    if done.returncode and not errors:
        sys.exit(done.stderr)
    return binaries, errors


def build_shared(mutations):
    """Builds as many mutations as possible into one set of binaries. Returns those mutations, and the binaries."""
    # Node tests start the program with an empty environment, so the switch would not reach it.
    shared = [mutation for mutation in mutations if mutation.can_share_build() and "node_tests" not in mutation.target]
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

        def has_error(mutation):
            branch = mutation.branch().encode()
            start = sources[mutation.file].encode().index(branch)
            return any(Path(span["file_name"]) == mutation.file and 0 <= span["byte_start"] - start < len(branch) for span in spans)

        if not any(map(has_error, shared)):
            sys.exit("".join(error["rendered"] for error in errors))
        shared = [mutation for mutation in shared if not has_error(mutation)]


def run_tests(binary, filters, number):
    """Stops at the first failure. Returns the name of that test, if any, the exit code and the last line of the output."""
    # Several threads, so that a slow test does not hold up one that fails at once.
    command, environment = [binary, "--test-threads=4", *filters], os.environ | {"MUTATION": str(number)}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace") as tests:
        watchdog = threading.Timer(HANG_LIMIT_SECS, tests.kill)
        watchdog.daemon = True
        watchdog.start()
        failure, last = None, ""
        for line in tests.stdout:
            last = line.strip() or last
            if failure := re.match(r"test (\S+) .*\.\.\. FAILED", line):
                tests.kill()
                break
        watchdog.cancel()
        return failure and failure[1], tests.wait(), last


def report(line):
    print(line + "\n", end="", flush=True)


def is_caught(mutation, binaries):
    began = time.monotonic()
    test, code, last = run_tests(binaries[mutation.target], mutation.filters, mutation.number)
    if test:
        report(f"caught  {mutation.name}, by {test} ({time.monotonic() - began:.0f} s)")
    else:
        report(f"FAILED  {mutation.name}: {f'exit code {code}, but no test failed' if code else 'survives'} ({last})")
    return bool(test)


def is_caught_alone(mutation):
    before = mutation.file.read_text()
    mutation.file.write_text(mutation.source.replace(mutation.old, mutation.new))
    binaries, errors = build([mutation])
    mutation.file.write_text(before)
    if errors:
        report(f"FAILED  {mutation.name}: does not compile\n{errors[0]['rendered']}")
    return not errors and is_caught(mutation, binaries)


def main():
    fields = sys.stdin.read().split("\0")[:-1]
    mutations = [Mutation(at // 5 + 1, *fields[at : at + 5]) for at in range(0, len(fields), 5)]
    if not mutations:
        sys.exit("no mutation matches")
    with open("src/lib.rs", "a") as lib:
        lib.write(SWITCH)
    shared, binaries = build_shared(mutations)
    report(f"{len(shared)} of {len(mutations)} mutations share one build")

    # A test that always fails would catch every mutation.
    for target, binary in binaries.items():
        filters = {word for mutation in mutations if mutation.target == target for word in mutation.filters or [""]}
        test, code, last = run_tests(binary, filters, 0)
        if test or code:
            sys.exit(f"FAILED  without any mutation: {last}")

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        caught = sum(pool.map(lambda mutation: is_caught(mutation, binaries), shared))
    caught += sum(is_caught_alone(mutation) for mutation in mutations if mutation not in shared)
    report(f"mutations: {caught} passed, {len(mutations) - caught} failed")
    sys.exit(caught < len(mutations))


main()
