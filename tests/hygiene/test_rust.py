"""Clippy for the Rust that `./test.sh lint` leaves out, and rustdoc."""

import re

from harness import ROOT, TARGET
from harness.commands import run_tool

# In the project's target folder, the other packages share its dependencies.
CLIPPY = ["cargo", "clippy", "--locked", "--all-targets", "--target-dir", TARGET]
DOCUMENT = ["cargo", "doc", "--quiet", "--lib", "--no-deps", "--locked"]


def test_clippy_accepts_the_fuzzers():
    # Clippy links nothing, so libFuzzer's C++ need not be compiled.
    run_tool(*CLIPPY, "--manifest-path=fuzz/Cargo.toml", "--", "-D", "warnings", CUSTOM_LIBFUZZER_PATH=str(ROOT / "fuzz/run.sh"))


def test_clippy_accepts_the_constant_server():
    run_tool(*CLIPPY, "--manifest-path=bench/constant/Cargo.toml", "--", "-D", "warnings")


def test_clippy_accepts_the_guest_of_the_virtual_machine(tmp_path):
    """It is built by rustc alone. What clippy.toml disallows is meant for the core."""
    allowed = [f"--allow=clippy::disallowed_{kind}" for kind in ["macros", "methods", "types"]]
    options = ["--edition=2024", "--emit=metadata", "--out-dir", tmp_path]
    run_tool("clippy-driver", *options, "-D", "warnings", *allowed, "tests/vm/guest/main.rs")


def test_rustdoc_has_no_warnings_and_shows_only_the_stable_interface():
    run_tool(*DOCUMENT, "--document-private-items", RUSTDOCFLAGS="-D warnings")
    run_tool(*DOCUMENT, RUSTDOCFLAGS="-D warnings")

    front_page = (TARGET / "doc/gossip_sidecar/index.html").read_text()
    assert set(re.findall(r'title="[a-z]+ gossip_sidecar::(\w+)"', front_page)) == {"run"}
