"""What the tests in Python beside this file need beyond tests/harness."""

import json
import re
import tempfile
import time
from datetime import datetime, timezone
from pathlib import Path

import harness.sidecar
from harness.commands import attempt
from harness.report import check, suite
from harness.sidecar import NET
from harness.wait import until

# For files; it is gone when the test ends.
folder = tempfile.TemporaryDirectory()
FILES = Path(folder.name)


def file(name, contents):
    path = FILES / name
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(contents.encode() if isinstance(contents, str) else contents)
    return str(path)


def missing(old, new):
    """What the old one has and the new one lacks, or has otherwise."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [f"{key}: {found}" for key in old for found in missing(old[key], new.get(key, "nothing"))]
    if isinstance(old, set) and isinstance(new, set):
        return [f"no {item}" for item in sorted(old - new)]
    return [] if old == new else [f"{new!r} instead of {old!r}"]


def compare(name, old, new):
    """Each difference fails by itself, so that run.sh can excuse one without hiding the others."""
    differences = missing(old, new)
    for difference in differences:
        check(False, name, difference)
    if not differences:
        check(True, name)


def lost_lines(old, new):
    """The old lines that no new line contains, word for word and in order. Lines and words may have been added."""

    def words(line):
        return re.findall(r"\w+", line)

    def contains(line, wanted):
        rest = iter(line)
        return all(word in rest for word in wanted)

    new = [words(line) for line in new]
    return [line for line in old if not any(contains(other, words(line)) for other in new)]


def finish(name):
    """The verdict, for a script whose checks are not in a `suite`."""
    with suite(name):
        pass


def comes_true(condition, secs):
    """For a condition that may stay false. Where it must not, use `until`."""
    deadline = time.monotonic() + secs
    until("the condition or its deadline", lambda: condition() or time.monotonic() > deadline)
    return condition()


def time_after_all_changes():
    """A TIME for rewind.sh. The log counts in milliseconds, so no change so far may share this one."""
    called_at = time.time()
    until("a later millisecond", lambda: time.time() > called_at + 0.001)
    return datetime.now(timezone.utc).strftime("%FT%T.%f")[:-3]


def run(binary, arguments, settings={}, stdin=b""):
    """Exit code, standard output and standard error of a command that ends by itself, with these settings and no others."""
    done = attempt(binary, *arguments, env=settings, input=stdin, text=False)
    return done.returncode, done.stdout, done.stderr


def records_in(export):
    return {record["key"]: record for record in map(json.loads, export.splitlines())}


def serials_in(folder, suffix="ndjson"):
    """The numbers of a folder's backups, or of those that have a marker such as "settled"."""
    return sorted(int(it.name.partition("_")[0]) for it in folder.glob(f"*.{suffix}"))


def version_of(binary):
    """Such as (0, 2, 0)."""
    return tuple(int(number) for number in run(binary, ["--version"])[1].split()[1].split(b"."))


class Sidecar(harness.sidecar.Sidecar):
    """`place` is the last byte of its address, unless the settings name another."""

    def __init__(self, binary, place, settings={}, arguments=(), may_exit=False):
        super().__init__(binary, f"{NET}.{place}", {"CLIENT_PORT": "8081"} | settings, arguments)
        if may_exit:
            self.start = self.try_to_start

    def header(self, target, name):
        """One header of the response to a GET, or None."""
        response = self.request("GET", target)
        assert response.status, response
        return response.headers[name]

    def problems(self):
        """Their names."""
        response = self.request("GET", "/problems")
        assert response.status, response
        return [line.partition(":")[0] for line in response.body.decode().splitlines()]

    def fill(self):
        """Writes until the map is nearly full. The values are empty, so it stays so if they are deleted."""
        while (used := int(self.stats()["storeBytes"])) < 0.95 * int(self.settings["MAX_STORE_BYTES"]):
            assert self.status("PUT", f"/map/{used:0200}", b"") == 201
