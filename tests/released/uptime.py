"""A node that is called says `?uptime` and for how many milliseconds it has run. Version 0.4.0 decides by that line whether its map
may lack keys. A released and a new node call each other through a tap, which records what the called one says.

Usage: tests/released/uptime.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "uptime: N passed, N failed".
"""

import sys
import time
from pathlib import Path

from sidecar import Sidecar, check, finish, require, until
from tap import Tap

OLD, NEW = (str(Path(path).resolve()) for path in sys.argv[1:3])
SETTINGS = {"CLIENT_PORT": "8081", "SYNC_INTERVAL": "100ms", "DRAIN_TIMEOUT": "0s"}

# The called node is at least this old, so that an uptime of 0, or in another unit, is noticed.
HEAD_START_SECS = 1


def check_call(name, caller_binary, called_binary, place):
    started_at = time.monotonic()

    with Sidecar(called_binary, place, SETTINGS) as called:
        until(lambda: int(called.stats()["upSecs"]) >= HEAD_START_SECS)
        tap = Tap(place + 1, called)

        with Sidecar(caller_binary, place + 2, SETTINGS | {"SERVICE_DNS_NAME": tap.ip}):
            uptime_line = rb"^\?uptime (\d+)\n"
            require("uptime", f"{name}: the line is said", until(lambda: tap.find(uptime_line)))

            uptime_secs = int(tap.find(uptime_line)[1]) / 1000
            is_true = HEAD_START_SECS <= uptime_secs <= time.monotonic() - started_at
            check(f"{name}: it has the uptime in milliseconds", None if is_true else f"it says {uptime_secs} s")

            # The first `done` ends the exchange that has the line. A caller that refused the line would then hang up.
            goes_on = until(lambda: tap.find(uptime_line + rb".*^done .*^done "))
            require("uptime", f"{name}: the caller goes on using the connection", goes_on)


check_call("a released node calls a new one", OLD, NEW, 1)
check_call("a new node calls a released one", NEW, OLD, 11)
finish("uptime")
