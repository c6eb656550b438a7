"""A node that is called says `?uptime` and for how many milliseconds it has run. A released and a new node call each other through
a tap, which records what the called one says.

Usage: tests/released/uptime.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "uptime: N passed, N failed".
"""

import time

from harness.report import check, eventually, suite
from harness.wait import until
from pair import BRISK, call_both_ways
from sidecar import Sidecar
from tap import Tap

# The called node is at least this old, so that an uptime of 0, or in another unit, is noticed.
HEAD_START_SECS = 1


def check_call(name, caller_binary, called_binary, place):
    started_at = time.monotonic()

    with Sidecar(called_binary, place, BRISK) as called:
        until("the head start is over", lambda: called.stat("upSecs") >= HEAD_START_SECS)
        tap = Tap(place + 1, called)

        with Sidecar(caller_binary, place + 2, BRISK | {"SERVICE_DNS_NAME": tap.ip}):
            uptime_line = rb"^\?uptime (\d+)\n"
            eventually(f"{name}: the line is said", lambda: tap.find(uptime_line))

            uptime_secs = int(tap.find(uptime_line)[1]) / 1000
            is_true = HEAD_START_SECS <= uptime_secs <= time.monotonic() - started_at
            check(is_true, f"{name}: it has the uptime in milliseconds", f"it says {uptime_secs} s")

            # The first `done` ends the exchange that has the line. A caller that refused the line would then hang up.
            eventually(f"{name}: the caller goes on using the connection", lambda: tap.find(uptime_line + rb".*^done .*^done "))


with suite("uptime"):
    call_both_ways(check_call)
