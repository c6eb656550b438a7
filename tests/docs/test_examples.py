"""Runs the examples of each page, and compares their output with what the page shows.

An example is a line "$ COMMAND" in a block of ```console, perhaps continued in lines "> MORE", and its output follows. One shell runs all
of a page's examples in order, as a reader would: against `demo`, after the `export` line that it prints, in a folder that has the project's
examples/. A block of ```python that starts with "# NAME.py" is saved under that name first.

In the output, … matches anything. So do the parts that differ from run to run, which `normalized` replaces.
"""

import math
import os
import re
import select
import signal
import subprocess
from dataclasses import dataclass

import pytest
from harness import BINARY, ROOT
from harness.demo import USUAL_PORTS, running_demo
from harness.pages import blocks
from harness.sidecar import Endpoint
from harness.wait import until

# These take the demo's usual ports for a moment, which the picture's demo must not lose.
pytestmark = pytest.mark.xdist_group("demo")

PAGES = sorted(
    str(page.relative_to(ROOT))
    for page in [*ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md")]
    if re.search(r"(?m)^```console", page.read_text())
)

COMMAND_LIMIT_SECS = 90

PLACEHOLDERS = {
    r"\r": "",
    r"^(Date|X-Content-Type-Options): .*\n?": "",
    r"^Ttl: (\d+)ms$": lambda ttl: f"Ttl: {5 * math.ceil(int(ttl[1]) / 5000)}s or up to 5 s less",
    r"[0-9a-f]{16}-[0-9a-f]{8}\b": "VERSION",
    r'"[0-9a-f]{16}-([0-9a-f]+)"': r'"TAG-\1"',
    r'("|^id: )[0-9a-f]{8}-\d+("?)$': r"\1POSITION\2",
    r"(Mon|Tue|Wed|Thu|Fri|Sat|Sun), \d{2} [A-Z][a-z]{2} \d{4} [0-9:]{8} GMT": "DATE",
    r"\d{4}-\d{2}-\d{2}T[0-9:.]+": "TIME",
    r'^(Written-By: |.*"origin":")[0-9a-f]{8}\b': r"\1NODE",
    r"127(\.\d+){3}:\d+": "ADDRESS",
    r'(\bnode=|"node":")[0-9a-f]{8}\b': r"\1NODE",
    r'\b((lastExchangeMs|clockOffsetMs)"?[=:])-?\d+': r"\1MS",
    r'\b(state"?[=:]"?)(agree|differ)\b': r"\1STATE",
}

# Curl shows no progress on a terminal either.
READERS_SHELL = """
set -uo pipefail
curl() { command curl --silent --show-error --max-time 75 "$@"; }
while read -r example_file; do
    source "$example_file" >"$example_file.output" 2>&1 </dev/null
    echo ended
done
"""


@dataclass
class Example:
    line_number: int
    command: str
    shown: str = ""


def examples_in(text):
    examples = []
    is_inside = False

    for number, line in enumerate(text.split("\n"), 1):
        if not is_inside:
            is_inside = line == "```console"
        elif line == "```":
            is_inside = False
        elif line.startswith("$ "):
            examples.append(Example(number, line.removeprefix("$ ")))
        elif line.startswith("> "):
            examples[-1].command += "\n" + line.removeprefix("> ")
        else:
            examples[-1].shown += line + "\n"

    assert not is_inside, "the last block is closed"
    return examples


def normalized(output):
    for pattern, placeholder in PLACEHOLDERS.items():
        output = re.sub(pattern, placeholder, output, flags=re.MULTILINE | re.ASCII)
    return output.rstrip("\n")


class Reader:
    """A shell beside the demo. Commands and output have the demo's usual addresses, as on the page, whichever it really has."""

    def __init__(self, stage, demo):
        self.stage = stage
        self.addresses = {f"localhost:{port}": address for port, address in zip(USUAL_PORTS, demo.addresses)}

        self.folder = stage.folder / "work"
        self.folder.mkdir()
        (self.folder / "examples").symlink_to(ROOT / "examples")

        self.shell = stage.spawn(
            ["bash", "-c", demo.export_line + READERS_SHELL],
            cwd=self.folder,
            env=os.environ | {"PYTHONPATH": str(ROOT / "clients/python")},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            process_group=0,
        )

        # This also ends what the examples have left in the background.
        stage.callback(os.killpg, self.shell.pid, signal.SIGKILL)

    def save(self, name, text):
        for shown, real in self.addresses.items():
            text = text.replace(shown, real)
        (self.folder / name).write_text(text)

    def run(self, example):
        # Each command has an output file of its own, because background jobs of earlier ones may still write.
        file = self.stage.folder / f"line-{example.line_number}"
        self.save(file, example.command + "\n")
        print(file, file=self.shell.stdin, flush=True)

        assert select.select([self.shell.stdout], [], [], COMMAND_LIMIT_SECS)[0], f"line {example.line_number} does not end"
        assert self.shell.stdout.readline() == "ended\n", f"line {example.line_number} has ended the shell"

        output = file.with_suffix(".output").read_bytes().decode(errors="replace")
        for shown, real in self.addresses.items():
            output = re.sub(rf"{re.escape(real)}\b", shown, output)
        return output


def knows_the_others(sidecar):
    peers = sidecar.get("/peers").decode().splitlines()
    return sum("unknown" not in peer for peer in peers) == 2


@pytest.mark.parametrize("page", PAGES)
def test_the_examples_print_what_is_shown(stage, page):
    examples = examples_in((ROOT / page).read_text())
    assert examples

    demo = stage.enter_context(running_demo(BINARY))
    sidecars = [Endpoint(*address.split(":")) for address in demo.addresses]
    until("the first sidecar knows the others", lambda: knows_the_others(sidecars[0]))

    reader = Reader(stage, demo)
    for program in blocks(page, "python"):
        if name := re.match(r"# ([a-z]+\.py)\n", program):
            reader.save(name[1], program)

    for example in examples:
        printed, shown = normalized(reader.run(example)), normalized(example.shown)
        is_match = re.fullmatch(re.escape(shown).replace("…", ".*"), printed, re.DOTALL)
        assert is_match, f"{page}:{example.line_number}: {example.command}\n--- shown\n{shown}\n--- printed\n{printed}"

    assert [sidecar.stat("panics") for sidecar in sidecars] == [0, 0, 0]
