"""Builds mutations in a copy of the project, and runs whatever must notice each.

Compiling takes far longer than testing, so most mutations share one build: a function gets a mutated copy of its body, which
runs if the program lies in the folder of that mutation. The rest, such as changed constants, are built one by one meanwhile.
"""

import contextlib
import functools
import json
import os
import re
import shutil
import signal
import subprocess
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import BUILD_ENVIRONMENT, ROOT

# A broken rule may make a test run forever. This allows for a low priority on a busy machine.
HANG_LIMIT_SECS = 1800

# Tests read the words and seeds in fuzz.
COPIED = ["Cargo.toml", "Cargo.lock", "src", "tests", "bench", "examples", "fuzz"]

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
    """A replacement in the source. A subclass adds `start`, which starts a process, and `finding`, which that process must print."""

    def __init__(self, name, file, old, new):
        self.name, self.file, self.old, self.new = name, Path(file), old, new

    def __str__(self):
        """The name as one word, for pytest's -k."""
        return re.sub(r"\W+", "_", self.name.replace("'", ""))

    @functools.cached_property
    def source(self):
        return (ROOT / self.file).read_text()

    @functools.cached_property
    def function(self):
        return next((found for found in FUNCTION.finditer(self.source) if self.old in found["body"]), None)

    def require_snippet(self):
        occurrences = self.source.count(self.old)
        assert occurrences == 1, f"{self.name}: {self.file} must contain this exactly once: {self.old}"

    def can_share_build(self):
        # Two bodies of a function that returns `impl Trait` would have different types.
        return self.function and not re.search(r"-> .*\bimpl ", self.function["head"])


def selected_mutations(request):
    """Those that -k and -m have left to the tests of this module. No other is built."""
    items = [item for item in request.session.items if item.path == request.path]
    return list(dict.fromkeys(item.callspec.params["mutation"] for item in items))


# --- building ---


class Copy:
    """The project with these mutations.

    It has a target folder of its own, so that nobody takes a broken program for the real one. It is always at the same place, since
    cargo would compile and keep everything once more for each new path.
    """

    def __init__(self, target, mutations, cargo_arguments, **variables):
        for mutation in mutations:
            mutation.require_snippet()

        self.folder = target / "copy"
        self.mutants = target / "mutants"
        self.mutations = mutations
        self.command = ["cargo", *cargo_arguments, "--profile=long-tests", "--locked", "--message-format=json"]
        self.environment = BUILD_ENVIRONMENT | variables | {"CARGO_TARGET_DIR": str(target)}

        # Several builds will follow each other.
        if not all(mutation.can_share_build() for mutation in mutations):
            self.environment["CARGO_INCREMENTAL"] = "1"

        shutil.rmtree(self.mutants, ignore_errors=True)
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir(parents=True)
        subprocess.run(["cp", "--recursive", *COPIED, self.folder], cwd=ROOT, check=True)
        with (self.folder / "src/lib.rs").open("a") as lib:
            lib.write(SWITCH)

    def number_of(self, mutation):
        return self.mutations.index(mutation) + 1 if mutation else 0

    def programs_of(self, mutation):
        """The folder with this mutation's programs. Those of None have no mutation."""
        return self.mutants / str(self.number_of(mutation))

    def branch_of(self, mutation):
        body = mutation.function["body"].replace(mutation.old, mutation.new)
        return f"if crate::mutation() == {self.number_of(mutation)} {{ return {{\n{body}}}; }}\n"

    def has_error(self, mutation, spans):
        """Whether the compiler's errors point into this mutation's branch."""
        branch = self.branch_of(mutation).encode()
        start = (self.folder / mutation.file).read_bytes().index(branch)
        return any(Path(span["file_name"]) == mutation.file and 0 <= span["byte_start"] - start < len(branch) for span in spans)

    def build(self):
        """Returns the programs by name, and the compiler's errors."""
        done = subprocess.run(self.command, cwd=self.folder, env=self.environment, check=False, capture_output=True, text=True)
        binaries, errors = {}, []
        for line in map(json.loads, done.stdout.splitlines()):
            if line.get("executable"):
                binaries[line["target"]["name"]] = line["executable"]
            elif line["reason"] == "compiler-message" and line["message"]["level"] == "error":
                errors.append(line["message"])

        assert done.returncode == 0 or errors, done.stderr
        return binaries, errors

    def write_branches(self, shared):
        sources = {mutation.file: mutation.source for mutation in self.mutations}
        for mutation in sorted(shared, key=lambda mutation: -mutation.function.end()):
            text, at = sources[mutation.file], mutation.function.end()
            sources[mutation.file] = text[:at] + self.branch_of(mutation) + text[at:]

        for file, text in sources.items():
            (self.folder / file).write_text(text)

    def build_shared(self):
        """Builds as many mutations as possible into one set of programs, and returns those mutations."""
        shared = [mutation for mutation in self.mutations if mutation.can_share_build()]
        while True:
            self.write_branches(shared)
            binaries, errors = self.build()
            if not errors:
                self.install(binaries, [None, *shared])
                return shared

            spans = [span for error in errors for span in error["spans"]]
            compiling = [mutation for mutation in shared if not self.has_error(mutation, spans)]
            if compiling == shared:
                pytest.fail("".join(error["rendered"] for error in errors))
            shared = compiling

    def build_alone(self, mutation):
        """Returns the compiler's errors."""
        file = self.folder / mutation.file
        before = file.read_text()
        file.write_text(mutation.source.replace(mutation.old, mutation.new))
        binaries, errors = self.build()
        file.write_text(before)

        if not errors:
            self.install(binaries, [mutation])
        return errors

    def install(self, binaries, mutations):
        """Puts the programs into the folders of these mutations, where the next build does not replace them."""
        folders = [self.programs_of(mutation) for mutation in mutations]
        for folder in folders:
            folder.mkdir(parents=True)

        for name, binary in binaries.items():
            copy = shutil.copy(binary, folders[0] / name)
            for folder in folders[1:]:
                os.link(copy, folder / name)


# --- running ---

# The processes that have been started, and not yet ended.
running = set()


def start(command, folder, **variables):
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "errors": "replace"}
    # In a group of its own, so that the nodes of a test end with it. A session of its own would escape a low priority.
    process = subprocess.Popen(command, cwd=folder, env=BUILD_ENVIRONMENT | variables, stdin=subprocess.DEVNULL, process_group=0, **output)
    running.add(process)
    return process


def end(process):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGTERM)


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


def catch(copy, mutation):
    """Returns the line with the finding."""
    process = mutation.start(copy)
    found, earlier = watch(process, mutation.finding)

    assert found, f"it survives, with exit code {process.returncode}:\n{''.join(earlier[-30:])}"
    return found


@contextlib.contextmanager
def catching(copy, shared, at_a_time):
    """Yields a future of `catch` for each mutation. The shared ones are built already, and run while the others are being built."""
    # Unwinds like Ctrl-C, so that the suites are ended and clean up.
    handler = signal.signal(signal.SIGTERM, signal.default_int_handler)
    pool = ThreadPoolExecutor(at_a_time)
    try:
        findings = {mutation: pool.submit(catch, copy, mutation) for mutation in shared}

        for mutation in [it for it in copy.mutations if it not in shared]:
            if errors := copy.build_alone(mutation):
                findings[mutation] = Future()
                findings[mutation].set_exception(AssertionError(f"it does not compile:\n{errors[0]['rendered']}"))
            else:
                findings[mutation] = pool.submit(catch, copy, mutation)

        yield findings
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        for process in list(running):
            end(process)
        signal.signal(signal.SIGTERM, handler)
