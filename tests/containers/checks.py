"""Counted checks, and waiting for a condition."""

import collections
import os
import time

HANG_LIMIT_SECS = int(os.environ.get("HANG_LIMIT", "120s").removesuffix("s"))

counts = collections.Counter()


def check(holds, text, details=""):
    counts["passed" if holds else "failed"] += 1
    print(f"ok - {text}" if holds else f"not ok - {text}: {details}", flush=True)


def until(condition):
    """Whether the condition comes true before a test counts as hung."""
    deadline = time.monotonic() + HANG_LIMIT_SECS
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True
