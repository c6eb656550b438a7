"""Clippy rejects what the core must not use: sockets, files, clocks, threads, global randomness. A copy of the core gets such code."""

import re
import shutil

import pytest
from harness import TARGET
from harness.commands import attempt_tool, run_tool

IMPURE = {
    "socket": 'std::net::TcpStream::connect("127.0.0.1:1").is_ok()',
    "dns": 'std::net::ToSocketAddrs::to_socket_addrs("localhost:1").is_ok()',
    "file": 'std::fs::read_to_string("/etc/hosts").is_ok()',
    "environment": 'std::env::var_os("HOME").is_some()',
    "monotonic_clock": "std::time::Instant::now().elapsed().is_zero()",
    "wall_clock": "std::time::SystemTime::now().elapsed().is_ok()",
    "thread": "std::thread::spawn(|| ()).join().is_ok()",
    "mutex": "*std::sync::Mutex::new(true).lock().unwrap_or_else(|held| held.into_inner())",
    "atomic": "std::sync::atomic::AtomicBool::new(true).into_inner()",
    "unseeded_generator": "fastrand::Rng::new().bool()",
    "global_generator": "fastrand::u32(..) > 0",
    "random_hasher": "{ let _ = std::hash::RandomState::new(); true }",
    "printing": "{ println!(); true }",
    "logging": '{ log::info!("here"); true }',
    "process": "std::process::id() > 0",
}

# Always at the same place, since cargo would check and keep everything once more for each new path.
COPY = TARGET / "purity"

pytestmark = pytest.mark.xdist_group("purity")


def substitute(file, pattern, replacement):
    file.write_text(re.sub(pattern, replacement, file.read_text(), flags=re.MULTILINE))


@pytest.fixture(scope="module")
def complaints():
    """What clippy says about a file of the core that has one line for each entry of IMPURE."""
    shutil.rmtree(COPY, ignore_errors=True)
    COPY.mkdir(parents=True)
    run_tool("cp", "--recursive", "Cargo.toml", "Cargo.lock", "clippy.toml", "src", COPY)

    # The copy has only the library, and the manifest must not name other targets.
    substitute(COPY / "Cargo.toml", r"^\[\[.*\n(.+\n)*", "")

    # Under another version it shares the checked dependencies with the original, but none of its own results.
    for name in ["Cargo.toml", "Cargo.lock"]:
        substitute(COPY / name, r'^(name = "gossip-sidecar"\nversion =) ".*"', r'\1 "0.0.0"')

    (COPY / "src/core/planted.rs").write_text("".join(f"pub fn {name}() -> bool {{ {code} }}\n" for name, code in IMPURE.items()))
    with (COPY / "src/core/mod.rs").open("a") as core:
        core.write("pub mod planted;\n")

    options = ["--quiet", "--locked", "--lib", "--message-format=short", "--target-dir", TARGET]
    return attempt_tool("cargo", "clippy", *options, cwd=COPY).stderr


@pytest.mark.parametrize("name", IMPURE)
def test_clippy_rejects_in_the_core(name, complaints):
    line = list(IMPURE).index(name) + 1
    assert re.search(rf"^src/core/planted.rs:{line}:.*error.*disallowed", complaints, re.MULTILINE), complaints
