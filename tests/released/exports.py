"""Moves a map by `export` and `import` from a released binary to a new one, and the other way round.

Usage: tests/released/exports.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "exports: N passed, N failed".
"""

import json
import re
import time
from pathlib import Path

from harness.report import check, suite
from pair import NEW, OLD
from sidecar import Sidecar, compare, file, records_in, run

DEFAULTS = str(Path(file("defaults/greeting", "hello")).parent)
VALUES = {"text": "é ✓\n".encode(), "bytes": bytes(range(256)), "empty": b"", 'a "key"/ %2F\\': b"=", "large": b"v" * 100000}


def export_of(binary, sidecar):
    return run(binary, ["export", "--server", f"{sidecar.ip}:8081"])[1]


def carry(name, giver, taker, place):
    """Moves a map from one binary to another by `export` and `import`."""
    with Sidecar(giver, place) as source, Sidecar(taker, place + 1) as target:
        for key, value in VALUES.items():
            target_of_key = "/map/" + "".join(f"%{byte:02x}" for byte in key.encode())
            assert source.status("PUT", target_of_key, value) == 201
        exported = export_of(giver, source)
        code, _, err = run(taker, ["import", "--server", f"{target.ip}:8081"], stdin=exported)
        check(code == 0, f"{name}: it is imported", err.decode())
        pages = [it.request("GET", "/map?prefix=", headers={"Accept": "application/x-ndjson"})[1] for it in [source, target]]
        found, taken = (re.findall(rb'"key":.*"value":.*?(?=,"version")', page) for page in pages)
        check(len(found) == len(VALUES) and found == taken, f"{name}: all {len(VALUES)} keys are there", str(taken)[:300])


def by_key(exported):
    """The lines of an export by their keys. Both forms of an expiry become the minutes that are left, rounded to tens."""
    lines = [json.loads(line) for line in exported.splitlines()]
    for line in lines:
        for member in ["modifiedMs", "exportBegins", "exportEnds"]:
            line.pop(member, None)
        if "ttl" in line:
            line["expiresMs"] = round((line["expiresMs"] / 1000 - time.time()) / 60, -1)
            line["ttl"] = round(int(line["ttl"].removesuffix("ms")) / 60_000, -1)
    return {line.pop("key"): line for line in lines}


def carry_ttl_and_default(name, giver, taker, place):
    """Moves an expiring value and a default, to a sidecar that has the same default and to one that has none."""
    with_default = {"DEFAULTS_DIR": DEFAULTS}
    expiring = {"value": "v", "ttl": 60, "expiresMs": 60}
    default = {"value": "hello", "default": True}

    with Sidecar(giver, place, with_default) as source:
        source.wait_until_ready()
        assert source.status("PUT", "/map/expiring?ttl=1h", b"v") == 201
        exported = export_of(giver, source)
    compare(f"{name} has ttl and default", {"expiring": expiring, "greeting": default}, by_key(exported))

    for settings, greeting, outcome in [(with_default, default, "stays one"), ({}, {"value": "hello"}, "becomes a value")]:
        with Sidecar(taker, place + 1, settings) as target:
            target.wait_until_ready()
            code, _, err = run(taker, ["import", "--server", f"{target.ip}:8081"], stdin=exported)
            taken = by_key(export_of(taker, target))
        is_right = code == 0 and taken == {"expiring": expiring, "greeting": greeting}
        check(is_right, f"{name}: the ttl is kept, and the default {outcome}", f"{taken} {err}")


def carry_marks(name, giver, taker, place):
    """`restore` keeps the time of each write, and tells a whole export from one that was cut off."""
    with Sidecar(giver, place) as source:
        source.wait_until_ready()
        for key in ["first", "last"]:
            source.put(key, "v")
        exported = export_of(giver, source)

    with Sidecar(taker, place + 1) as target:
        target.wait_until_ready()
        cut_off = exported.splitlines(keepends=True)[0]
        codes = [run(taker, ["restore", "--server", f"{target.ip}:8081"], stdin=it)[0] for it in [cut_off, exported]]

        compare(f"{name} fails its restore only if it was cut off", [1, 0], codes)
        compare(f"{name} keeps its times and marks", records_in(exported), records_in(export_of(taker, target)))


with suite("exports"):
    carry("an export of the released version", OLD, NEW, 1)
    carry("an export of the new version", NEW, OLD, 3)

    carry_ttl_and_default("an export of the released version", OLD, NEW, 1)
    carry_ttl_and_default("an export of the new version", NEW, OLD, 3)

    carry_marks("an export of the released version", OLD, NEW, 1)
    carry_marks("an export of the new version", NEW, OLD, 3)
