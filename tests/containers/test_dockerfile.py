"""What the build stage of Dockerfile.scratch does for each `--platform`.

The tests pull nothing, so a stand-in replaces the Rust image. Its cargo compiles nothing: the "binary" is a script that records the call.
"""

import contextlib
import os
import re
import shutil
import tomllib
from pathlib import Path

import pytest
from harness import ROOT
from harness.commands import attempt, output_of, run
from harness.stage import Stage

from .pod import docker

# The builds share their cache mounts.
pytestmark = pytest.mark.xdist_group("dockerfile")

AMD64 = "x86_64-unknown-linux-musl"
ARM64 = "aarch64-unknown-linux-musl"

# No registry has this name, in case a faulty Dockerfile makes BuildKit look for another platform's image.
STAND_IN = f"stand-in.invalid/rust:{os.getpid()}"
BUILT = f"gossip-dockerfile-{os.getpid()}:built"

RUSTC = """#!/bin/sh
printf 'rustc 1.100.1\\nhost: %s\\nrelease: 1.100.1\\n' "$HOST"
"""

RUSTUP = """#!/bin/sh
echo "# rustup $*" >>/calls
"""

# As with the real cargo, `--target` moves the binary to another folder, and a binary for another processor does not run. RUSTFLAGS
# replaces the flags of the configuration, and CARGO_BUILD_RUSTFLAGS adds to them.
CARGO = """#!/bin/sh
flags=${RUSTFLAGS-$(sed -n "s/^rustflags = ..\\(.*\\)..$/\\1/p" .cargo/config.toml)${CARGO_BUILD_RUSTFLAGS:+ $CARGO_BUILD_RUSTFLAGS}}
echo "# $flags GOSSIP_SIDECAR_COMMIT=$GOSSIP_SIDECAR_COMMIT cargo $*" >>/calls
[ -z "$CARGO_FAILS" ] || { echo "error: could not compile" && exit 101; }

program=$(echo "$*" | sed -n 's/.*--bin \\([^ ]*\\).*/\\1/p')
target=$(echo "$*" | sed -n 's/.*--target //p')
[ "${target:-$HOST}" = "$HOST" ] && status=${BINARY_EXITS_WITH:-0} || status=126

rm -rf target/*
mkdir -p "target/$target/release"
printf '#!/bin/sh\\n%s\\nexit %s\\n' "$(cat /calls)" "$status" >"target/$target/release/$program"
chmod +x "target/$target/release/$program"
"""

BUILD = "GOSSIP_SIDECAR_COMMIT=1234567 cargo build --release --locked"
BUILD_SIDECAR = f"{BUILD} --bin gossip-sidecar --no-default-features --features="
[PROJECT_FLAG] = tomllib.loads((ROOT / ".cargo/config.toml").read_text())["build"]["rustflags"]
NATIVE_CALLS = [f"{PROJECT_FLAG} {BUILD_SIDECAR}"]


def cross_calls(target, flags):
    return [f"rustup target add {target}", f"{PROJECT_FLAG} {flags} {BUILD_SIDECAR} --target {target}"]


def remove_image(name):
    attempt("docker", "image", "rm", name)


def copy_program(name, root):
    """Copies a program of this machine, with its libraries."""
    program = shutil.which(name)
    shutil.copy(program, root / "bin" / name)

    for library in re.findall(r"/\S+", run("ldd", program)):
        copy = root / Path(library).relative_to("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, copy)


def import_stand_in(stage, variables):
    for name, script in {"rustc": RUSTC, "rustup": RUSTUP, "cargo": CARGO}.items():
        stage.file(f"root/bin/{name}", script).chmod(0o755)
    for name in ["sh", "cat", "chmod", "cp", "mkdir", "rm", "sed"]:
        copy_program(name, stage.folder / "root")

    archive = stage.folder / "root.tar"
    run("tar", "--create", "--file", archive, "--directory", stage.folder / "root", ".")

    docker("import", *[f"--change=ENV {name}={value}" for name, value in variables.items()], archive, STAND_IN)
    stage.callback(remove_image, STAND_IN)


@contextlib.contextmanager
def builder(host, **variables):
    """Yields a function that builds the image with a rustc that runs on `host`."""
    with Stage() as stage:
        import_stand_in(stage, {"HOST": host, **variables})

        # The stand-in's binaries must stay out of the caches of real builds.
        dockerfile = (ROOT / "Dockerfile.scratch").read_text().replace(",id=", ",id=stand-in-")
        context = stage.file("context/Dockerfile", dockerfile).parent
        for name in [".dockerignore", ".cargo/config.toml"]:
            stage.file(f"context/{name}", (ROOT / name).read_text())

        stage.callback(remove_image, BUILT)

        def build(*options):
            # An image that only loses its tag to the next one would stay behind.
            remove_image(BUILT)

            arguments = [f"--build-arg=RUST_IMAGE={STAND_IN}", "--build-arg=COMMIT=1234567", "--progress=plain", f"--tag={BUILT}"]
            return attempt(ROOT / ".ci/docker-with-buildkit", "build", *arguments, *options, context)

        yield build


def calls_in_built_image():
    container = docker("create", "--pull=never", BUILT)
    try:
        archive = run("docker", "cp", f"{container}:/gossip-sidecar", "-", errors="replace")
    finally:
        docker("rm", container)

    return re.findall(r"^# (.*)$", archive, re.MULTILINE)


def check_builds(build, platform, calls):
    output_of(build(f"--platform={platform}"))

    assert docker("image", "inspect", "--format={{.Architecture}}", BUILT) == platform.split("/")[1]
    assert calls_in_built_image() == calls


def check_fails(done, words):
    """BuildKit repeats the whole command in its log, so only a line of the command's output counts."""
    assert done.returncode != 0, done.stderr
    assert re.search(rf"^#\d+ [\d.]+ {words}", done.stderr, re.MULTILINE), done.stderr


def test_dockerfile_on_amd64():
    with builder(AMD64) as build:
        check_builds(build, "linux/amd64", NATIVE_CALLS)
        check_builds(build, "linux/arm64", cross_calls(ARM64, "-C linker=rust-lld -C link-arg=--fix-cortex-a53-843419"))

        check_fails(build("--platform=linux/arm/v7"), r"cannot build for linux/arm/v7.*\.ci/release")


def test_dockerfile_on_arm64():
    """As on a Mac with Apple silicon."""
    with builder(ARM64) as build:
        check_builds(build, "linux/arm64/v8", NATIVE_CALLS)
        check_builds(build, "linux/amd64", cross_calls(AMD64, "-C linker=rust-lld"))


def test_dockerfile_without_a_platform():
    host = {"amd64": AMD64, "arm64": ARM64}[docker("version", "--format={{.Server.Arch}}")]

    with builder(host) as build:
        output_of(build())
        assert calls_in_built_image() == NATIVE_CALLS


def test_dockerfile_builds_the_minimal_program():
    cargo = f"{BUILD} --bin gossip-sidecar-minimal --no-default-features --features=minimal"

    with builder(AMD64) as build:
        for platform, ending in {"linux/amd64": cargo, "linux/arm64": f"{cargo} --target {ARM64}"}.items():
            output_of(build(f"--platform={platform}", "--build-arg=PROGRAM=gossip-sidecar-minimal"))
            assert calls_in_built_image()[-1].endswith(ending)

        check_fails(build("--build-arg=PROGRAM=minimal"), "PROGRAM is minimal; use gossip-sidecar or")


def test_dockerfile_refuses_glibc():
    with builder("x86_64-unknown-linux-gnu") as build:
        check_fails(build(), "RUST_IMAGE builds for x86_64-unknown-linux-gnu")


def test_dockerfile_stops_when_cargo_fails():
    """The cache still has the binary of the build before, which must not get into the image."""
    with builder(AMD64) as build:
        output_of(build("--platform=linux/arm64"))

    with builder(AMD64, CARGO_FAILS="true") as build:
        check_fails(build("--platform=linux/arm64"), "error: could not compile")


def test_dockerfile_tries_a_native_binary():
    with builder(AMD64, BINARY_EXITS_WITH="3") as build:
        done = build("--platform=linux/amd64")
        assert done.returncode != 0
        assert "exit code: 3" in done.stderr
