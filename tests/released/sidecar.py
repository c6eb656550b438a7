"""What the tests beside this file need beyond tests/harness."""

import contextlib
import json
import subprocess
import time
from datetime import UTC, datetime

import harness.sidecar
from harness import ROOT
from harness.commands import attempt
from harness.wait import until

from .addresses import NET


def unpack(commit, folder, *paths):
    """The source of a commit, or these paths of it."""
    archive = subprocess.check_output(["git", "archive", commit, *paths], cwd=ROOT)
    subprocess.run(["tar", "--extract", "--touch", "--directory", folder], input=archive, check=True)
    return folder


def comes_true(condition, secs):
    """For a condition that may stay false. Where it must not, use `until`."""
    deadline = time.monotonic() + secs
    until("the condition or its deadline", lambda: condition() or time.monotonic() > deadline)
    return condition()


def time_after_all_changes():
    """A TIME for rewind.sh. The log counts in milliseconds, so no change so far may share this one."""
    called_at = time.time()
    until("a later millisecond", lambda: time.time() > called_at + 0.001)
    return datetime.now(UTC).strftime("%FT%T.%f")[:-3]


def run(binary, arguments, settings=None, stdin=b""):
    """Exit code, standard output and standard error of a command that ends by itself, with these settings and no others."""
    done = attempt(binary, *arguments, env=settings or {}, input=stdin, text=False)
    return done.returncode, done.stdout, done.stderr


def records_in(export):
    return {record["key"]: record for record in map(json.loads, export.splitlines())}


def serials_in(folder, suffix="ndjson"):
    """The numbers of a folder's backups, or of those that have a marker such as "settled"."""
    return sorted(int(it.name.partition("_")[0]) for it in folder.glob(f"*.{suffix}"))


class Sidecar(harness.sidecar.Sidecar):
    """`place` is the last byte of its address, unless the settings name another."""

    def __init__(self, binary, place, settings=None, arguments=(), may_exit=False):
        super().__init__(binary, f"{NET}.{place}", {"CLIENT_PORT": "8081"} | (settings or {}), arguments)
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


@contextlib.contextmanager
def ready_sidecar(binary, place, settings=None):
    with Sidecar(binary, place, settings) as sidecar:
        sidecar.wait_until_ready()
        yield sidecar


def start_on(stage, binary, place, settings):
    """A sidecar that is killed when the test ends, unless it has stopped before."""
    sidecar = Sidecar(binary, place, settings)
    sidecar.start()
    stage.callback(sidecar.crash)
    return sidecar
