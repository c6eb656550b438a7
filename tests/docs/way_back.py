"""Two pods that log their changes, and the way from that log back to earlier values."""

import json
import os
import re
import shlex
import time
from datetime import UTC, datetime

from harness import BINARY, ROOT
from harness.commands import attempt, output_of, run
from harness.pages import block
from harness.sidecar import new_ip
from harness.wait import until

EVERYWHERE = ["--replicas", "all", "--wait", "60s"]

# Values that look like fields and lines, and some that are no text.
FLAGS_OF_THE_FIRST_POD = {
    "flags/shop": "on",
    "flags/forged-2": '{"time":"2100","severity":"WARNING","message":"changes not logged","dropped":1}',
    "flags/wide": "€" * 300,
    "flags/empty": "",
}
FLAGS_OF_THE_SECOND_POD = {
    "flags/shop-2": "on",
    'flags/a "key" old=x': '" old="forged" dropped=1\nts=2100 level=info msg="key deleted" key="flags/shop" \\ é \u202e',
    "flags/forged": 'ts=2100 level=warn msg="changes not logged" dropped=1',
    "flags/forged-3": "ts=2100 level=info msg=",
}

# What the manual's commands find in the place of a cluster and a clock.
STAND_INS = """
set -uo pipefail
date() { echo "$AN_HOUR_AGO"; }
kubectl() {
    case $1 in
    logs) cat collected.log ;;
    exec) "$BINARY" --server "$SERVER" "${@:8}" ;;
    esac
}
"""


class Pods:
    """As during a rollout that changes the format, the first pod logs in logfmt and the second in JSON."""

    def __init__(self, stage):
        self.stage = stage
        self.flushes = 0
        (stage.folder / "examples").symlink_to(ROOT / "examples")

        ips = [new_ip(), new_ip()]
        settings = {
            "SERVICE_DNS_NAME": ",".join(ips),
            "LOG_CHANGES": "flags/,flags-end/,large/,preset/,gap/",
            "DEFAULTS_DIR": stage.file("defaults/preset/checkout", "on").parents[1],
        }
        self.first = stage.sidecar(ips[0], MY_POD_NAME="pod-1", **settings)
        self.second = stage.sidecar(ips[1], MY_POD_NAME="pod-2", GOSSIP_LOG_FORMAT="json", **settings)
        self.first.wait_until_ready()
        self.second.wait_until_ready()

    def write_flags(self):
        put(self.first, "flags/shop", "old")
        for key, value in FLAGS_OF_THE_FIRST_POD.items():
            put(self.first, key, value)
        for key, value in FLAGS_OF_THE_SECOND_POD.items():
            put(self.second, key, value)

        put(self.first, "flags/expiring", "soon", "--ttl", "1h")
        run(*cli(self.second), "put", "flags/binary", *EVERYWHERE, input=b"\0\xff", text=False)
        assert len(self.flags()) == 10

    def flags(self):
        """All but what a second write of the same value changes."""
        entries = map(json.loads, lines_of(run(*cli(self.first), "export", "flags/")))
        return {it["key"]: {"value": it["value"], "expires": "ttl" in it, "default": it.get("default")} for it in entries}

    def an_hour_passes(self):
        """Notes the time, which the manual's `date` then gives as an hour ago. No change shares its millisecond."""
        time.sleep(0.002)
        self.an_hour_ago = datetime.now(UTC).replace(tzinfo=None).isoformat(timespec="milliseconds")
        time.sleep(0.002)

    def logs(self):
        """Those of both pods, with all changes so far."""
        self.flushes += 1
        put(self.first, "flags-end/1", str(self.flushes))
        put(self.second, "flags-end/2", str(self.flushes))

        last_change = re.compile(rf'flags-end/\d".*new[":=]*{self.flushes}"')
        until("both logs are complete", lambda: last_change.search(self.first.log()) and last_change.search(self.second.log()))
        return self.first.log(), self.second.log()

    def go_back(self, key):
        """Runs the manual's commands, for this key or prefix."""
        self.stage.file("collected.log", "".join(self.logs()))
        commands = block("examples/README.md", "examples/rewind.sh", "sh").replace("'flags/*'", shlex.quote(key))

        variables = {"AN_HOUR_AGO": self.an_hour_ago, "BINARY": BINARY, "SERVER": cli(self.first)[-1]}
        return attempt("bash", "-c", STAND_INS + commands, cwd=self.stage.folder, env=os.environ | variables)

    def delete_as_told(self, advice):
        for arguments in re.findall(r"still needed: gossip-sidecar(.*)", advice):
            run("bash", "-c", shlex.join(cli(self.first)) + f"{arguments} {shlex.join(EVERYWHERE)}")


def cli(sidecar):
    return [BINARY, "--server", f"{sidecar.ip}:{sidecar.port}"]


def put(sidecar, *arguments):
    run(*cli(sidecar), "put", *arguments, *EVERYWHERE)


def delete(sidecar, *arguments):
    run(*cli(sidecar), "del", *arguments, *EVERYWHERE)


def lines_of(text):
    """Unlike splitlines, this ends a line at no other character."""
    return re.findall(r"(.*)\n", text)


def rewind(moment, key, log):
    """Only the script."""
    return attempt(ROOT / "examples/rewind.sh", moment, key, input=log)


def values_at(moment, key, log):
    return output_of(rewind(moment, key, log))


def assert_refused(done, reason):
    assert done.returncode != 0
    assert done.stdout == ""
    assert reason in done.stderr
