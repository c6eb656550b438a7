"""The lines of GOSSIP_LOG_FORMAT=json. Collectors rely on their members, and users have copied the release's
rewind.sh. samples.py gives the release's lines to the new rewind.sh.

Usage: tests/released/json_log.py RELEASED-BINARY NEW-BINARY RELEASED-REWIND    Needs jq.
The last line is the verdict: "json-log: N passed, N failed".
"""

import json
import os
import re
import sys

from harness.report import check, same, suite
from pair import NEW, OLD
from sidecar import FILES, Sidecar, compare, file, run, time_after_all_changes

RELEASED_REWIND = sys.argv[3]
JSON_LOG = {"GOSSIP_LOG_FORMAT": "json"}
TOKEN = "a-token-of-a-client"

# Together they bring out every member of a line about a change. None deletes the key.
CHANGES = [("a", b'two "quoted"\nlines'), ("a?ttl=1h", b"\xff"), ("a", b"v" * 2000), ("a", None), ("b%20c", b"")]

# Members whose digits differ between two runs.
VARYING = {"time", "version", "previous", "new_ttl", "old_ttl"}


def log_of_changes(binary):
    """The whole log of a sidecar that has a problem to warn of, and a time at which flags/a was "on", before the changes."""
    settings = JSON_LOG | {
        "LOG_CHANGES": "flags/",
        "LOG_LEVEL": "debug",
        "MY_POD_NAME": "pod-1",
        "API_TOKEN_FILE": file("token", TOKEN),
        "DEFAULTS_DIR": "/no/such/folder",
    }
    headers = {"Authorization": f"Bearer {TOKEN}", "User-Agent": "a client"}

    with Sidecar(binary, 1, settings) as sidecar:
        sidecar.wait_until_ready()
        assert sidecar.status("PUT", "/map/flags/a", b"on", headers) == 201
        moment = time_after_all_changes()

        for target, value in CHANGES:
            assert sidecar.status("DELETE" if value is None else "PUT", f"/map/flags/{target}", value, headers) in (201, 204)
        return sidecar.stop()[2], moment


def log_of_failure(binary, *arguments, **settings):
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


def compare_logs(name, old_log, new_log):
    lines = parsed(new_log)
    check(lines and all(map(is_well_formed, lines)), f"{name}: each line is a flat object with time, severity and message", new_log)
    compare(f"{name}: the severities stay", severities_in(old_log), severities_in(new_log))


def check_changes():
    old_log, _ = log_of_changes(OLD)
    new_log, moment = log_of_changes(NEW)
    compare_logs("a sidecar", old_log, new_log)

    same("the release logs each change", len(changes_in(old_log)), 1 + len(CHANGES))
    compare("changes are logged the same", changes_in(old_log), changes_in(new_log))

    for form, prefix in {"as they are": "", "behind a prefix": "[pod/shop-1/gossip-sidecar] "}.items():
        log = "".join(f"{prefix}{line}\n" for line in new_log.splitlines()).encode()
        found = run(RELEASED_REWIND, [moment, "flags/a"], {"PATH": os.environ["PATH"]}, stdin=log)
        same(f"the released rewind.sh reads the new lines {form}", found, (0, b'{"key":"flags/a","value":"on"}\n', b""))


def check_failures():
    absent_sidecar = ["--server", f"unix:{FILES}/absent.sock"]
    failures = {
        "a wrong setting": lambda binary: log_of_failure(binary, SYNC_INTERVAL="soon"),
        "mirror": lambda binary: log_of_failure(binary, "mirror", "flags/", file("no-folder", ""), "--once", *absent_sidecar),
        "watch": lambda binary: log_of_failure(binary, "watch", "flags/a", "--until", "on", "--wait", "10ms", *absent_sidecar),
    }

    for name, log_of in failures.items():
        compare_logs(name, log_of(OLD), log_of(NEW))


with suite("json-log"):
    check_changes()
    check_failures()
