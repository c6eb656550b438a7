"""The binaries for ARM, under qemu-user."""

import datetime
import re
import shlex
import shutil
import time

import pytest
from harness import ROOT
from harness.commands import run, run_tool
from harness.sidecar import new_ip

from .building import SIDECAR

EMULATORS = {"arm64": "qemu-aarch64-static", "armv7": "qemu-arm-static"}


def as_program(stage, *command):
    """Tests run a program by its path, and send signals to the process that they start: hence exec."""
    script = stage.file("gossip-sidecar", f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
    script.chmod(0o755)
    return str(script)


@pytest.mark.parametrize("architecture", EMULATORS)
def test_smoke(release, architecture):
    run_tool(ROOT / "tests/release/emulated.sh", architecture, release / f"{SIDECAR}-{architecture}")


@pytest.mark.parametrize("architecture", EMULATORS)
def test_encrypted_exchanges_and_tokens(release, stage, architecture):
    """What the binary encrypts is decrypted by tests that run on this machine's processor, so the two agree byte for byte."""
    program = as_program(stage, EMULATORS[architecture], release / f"{SIDECAR}-{architecture}")
    cargo_test = ["cargo", "test", "--profile=long-tests", "--locked", "--test=node_tests"]

    run_tool(*cargo_test, "--", "encrypted::", "authorization::", "--test-threads=2", GOSSIP_SIDECAR_BINARY=program)


def test_armv7_works_in_2040(release, stage):
    """32 bits of seconds end in January 2038. This requires the dynamically linked qemu-arm, of Debian's qemu-user."""
    # The command `faketime` would stand between the node and its signals, so its library is loaded directly.
    library = run("faketime", "-f", "+0", "printenv", "LD_PRELOAD").strip()
    seconds_ahead = int(datetime.datetime(2040, 6, 1, tzinfo=datetime.UTC).timestamp() - time.time())
    clock = [f"LD_PRELOAD={library}", f"FAKETIME=+{seconds_ahead}", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
    stage.binary = as_program(stage, "env", *clock, shutil.which("qemu-arm"), release / f"{SIDECAR}-armv7")

    ips = [new_ip(), new_ip()]
    snapshot = stage.folder / "map"
    settings = {"READY_TIMEOUT": "3s", "DRAIN_TIMEOUT": "1s"}
    first = stage.sidecar(ips[0], SERVICE_DNS_NAME=",".join(ips), SNAPSHOT_FILE=str(snapshot), **settings)
    second = stage.sidecar(ips[1], SERVICE_DNS_NAME=",".join(ips), **settings)
    first.wait_until_ready()
    second.wait_until_ready()
    assert re.search(r"2040-0.* started", first.log())

    # The other node confirms a value with a ttl, and dates it and its response in that year.
    run(stage.binary, "put", "key", "value", "--ttl", "1h", "--replicas", "1", "--server", f"{first.ip}:{first.port}")
    headers = second.request("HEAD", "/map/key").headers
    assert " 2040 " in headers["Date"]
    assert " 2040 " in headers["Last-Modified"]

    for node in [first, second]:
        exit_code, _, log = node.stop()
        assert exit_code == 0, log

    (empty,) = stage.sidecars(1, **settings)
    with snapshot.open() as file:
        run(stage.binary, "import", "--server", f"{empty.ip}:{empty.port}", stdin=file)
    assert empty.get("/map/key") == b"value"
