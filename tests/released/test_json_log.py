"""The lines of GOSSIP_LOG_FORMAT=json. Collectors rely on their members, and users have copied the release's
rewind.sh. test_samples.py gives the release's lines to the new rewind.sh.
"""

import json
import os
import re

import pytest
from harness import BINARY

from .comparison import assert_kept
from .sidecar import ready_sidecar, run, time_after_all_changes

JSON_LOG = {"GOSSIP_LOG_FORMAT": "json"}
TOKEN = "a-token-of-a-client"

# Together they bring out every member of a line about a change. None deletes the key.
CHANGES = [("a", b'two "quoted"\nlines'), ("a?ttl=1h", b"\xff"), ("a", b"v" * 2000), ("a", None), ("b%20c", b"")]

# Members whose digits differ between two runs.
VARYING = {"time", "version", "previous", "new_ttl", "old_ttl"}


def log_of_changes(binary, stage):
    """The whole log of a sidecar that has a problem to warn of, and a time at which flags/a was "on", before the changes."""
    settings = JSON_LOG | {
        "LOG_CHANGES": "flags/",
        "LOG_LEVEL": "debug",
        "MY_POD_NAME": "pod-1",
        "API_TOKEN_FILE": str(stage.file("token", TOKEN)),
        "DEFAULTS_DIR": "/no/such/folder",
    }
    headers = {"Authorization": f"Bearer {TOKEN}", "User-Agent": "a client"}

    with ready_sidecar(binary, 1, settings) as sidecar:
        assert sidecar.status("PUT", "/map/flags/a", b"on", headers) == 201
        moment = time_after_all_changes()

        for target, value in CHANGES:
            assert sidecar.status("DELETE" if value is None else "PUT", f"/map/flags/{target}", value, headers) in (201, 204)
        return sidecar.stop()[2], moment


def log_of_failure(binary, arguments, settings):
    code, _, log = run(binary, arguments, JSON_LOG | settings)
    assert code != 0, log
    return log.decode()


def parsed(log):
    return [json.loads(line) for line in log.splitlines()]


def masked(line):
    return line | {name: re.sub(r"[0-9a-f]+", "N", line[name]) for name in VARYING & line.keys()}


def changes_in(log):
    return dict(enumerate(masked(line) for line in parsed(log) if "key" in line))


def severities_in(log):
    return {line["severity"] for line in parsed(log)}


def is_well_formed(line):
    """The released rewind.sh finds a line behind a prefix by its first members, and expects only strings and whole numbers."""
    is_flat = all(type(value) in (str, int) for value in line.values())
    has_time = re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", line["time"])
    return list(line)[:3] == ["time", "severity", "message"] and is_flat and has_time


def compare_logs(old_log, new_log):
    assert parsed(new_log)
    assert [line for line in parsed(new_log) if not is_well_formed(line)] == []
    assert_kept("the severities stay", severities_in(old_log), severities_in(new_log))


def test_changes_are_logged_the_same_in_json(stage, old):
    old_log, _ = log_of_changes(old, stage)
    new_log, _ = log_of_changes(BINARY, stage)
    compare_logs(old_log, new_log)

    assert len(changes_in(old_log)) == 1 + len(CHANGES)
    assert_kept("changes are logged the same in JSON", changes_in(old_log), changes_in(new_log))


@pytest.mark.parametrize("prefix", ["", "[pod/shop-1/gossip-sidecar] "], ids=["bare", "prefixed"])
def test_the_released_rewind_reads_the_new_lines(stage, old_source, prefix):
    log, moment = log_of_changes(BINARY, stage)
    lines = "".join(f"{prefix}{line}\n" for line in log.splitlines()).encode()

    found = run(old_source / "examples/rewind.sh", [moment, "flags/a"], {"PATH": os.environ["PATH"]}, stdin=lines)
    assert found == (0, b'{"key":"flags/a","value":"on"}\n', b"")


@pytest.mark.parametrize("failure", ["wrong-setting", "mirror", "watch"])
def test_a_failure_is_logged_the_same(stage, old, failure):
    absent_sidecar = ["--server", f"unix:{stage.folder}/absent.sock"]
    arguments, settings = {
        "wrong-setting": ([], {"SYNC_INTERVAL": "soon"}),
        "mirror": (["mirror", "flags/", stage.file("no-folder", ""), "--once", *absent_sidecar], {}),
        "watch": (["watch", "flags/a", "--until", "on", "--wait", "10ms", *absent_sidecar], {}),
    }[failure]

    compare_logs(log_of_failure(old, arguments, settings), log_of_failure(BINARY, arguments, settings))
