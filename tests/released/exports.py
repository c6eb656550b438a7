"""Moves a map by `export` and `import` from a released binary to a new one, and the other way round.

Usage: tests/released/exports.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "exports: N passed, N failed".
"""

import json
import re
import sys
from pathlib import Path

from sidecar import Sidecar, check, compare, file, finish, run, until, version_of

OLD, NEW = (str(Path(path).resolve()) for path in sys.argv[1:3])
DEFAULTS = str(Path(file("defaults/greeting", "hello")).parent)
VALUES = {"text": "é ✓\n".encode(), "bytes": bytes(range(256)), "empty": b"", 'a "key"/ %2F\\': b"=", "large": b"v" * 100000}


def export_of(binary, sidecar):
    return run(binary, ["export", "--server", f"{sidecar.ip}:8081"])[1]


def carry(name, giver, taker, place):
    """Moves a map from one binary to another by `export` and `import`."""
    settings = {"CLIENT_PORT": "8081"}
    with Sidecar(giver, place, settings) as source, Sidecar(taker, place + 1, settings) as target:
        for key, value in VALUES.items():
            target_of_key = "/map/" + "".join(f"%{byte:02x}" for byte in key.encode())
            assert source.status("PUT", target_of_key, value) == 201
        exported = export_of(giver, source)
        code, _, err = run(taker, ["import", "--server", f"{target.ip}:8081"], stdin=exported)
        check(f"{name}: it is imported", err.decode() if code else None)
        pages = [it.request("GET", "/map?prefix=", headers={"Accept": "application/x-ndjson"})[1] for it in [source, target]]
        found, taken = (re.findall(rb'"key":.*"value":.*?(?=,"version")', page) for page in pages)
        check(f"{name}: all {len(VALUES)} keys are there", None if len(found) == len(VALUES) and found == taken else str(taken)[:300])


def by_key(exported):
    """The lines of an export by their keys. A ttl is in minutes, rounded to tens, since it runs down meanwhile."""
    lines = [json.loads(line) for line in exported.splitlines()]
    for line in lines:
        if "ttl" in line:
            line["ttl"] = round(int(line["ttl"].removesuffix("ms")) / 60_000, -1)
    return {line.pop("key"): line for line in lines}


def carry_ttl_and_default(name, giver, taker, place):
    """Moves an expiring value and a default, to a sidecar that has the same default and to one that has none."""
    plain = {"CLIENT_PORT": "8081"}
    with_default = plain | {"DEFAULTS_DIR": DEFAULTS}
    expiring = {"value": "v", "ttl": 60}
    default = {"value": "hello", "default": True}

    with Sidecar(giver, place, with_default) as source:
        until(lambda: source.status("GET", "/readyz") == 200)
        assert source.status("PUT", "/map/expiring?ttl=1h", b"v") == 201
        exported = export_of(giver, source)
    compare(f"{name} has ttl and default", {"expiring": expiring, "greeting": default}, by_key(exported))

    for settings, greeting, outcome in [(with_default, default, "stays one"), (plain, {"value": "hello"}, "becomes a value")]:
        with Sidecar(taker, place + 1, settings) as target:
            until(lambda: target.status("GET", "/readyz") == 200)
            code, _, err = run(taker, ["import", "--server", f"{target.ip}:8081"], stdin=exported)
            taken = by_key(export_of(taker, target))
        is_right = code == 0 and taken == {"expiring": expiring, "greeting": greeting}
        check(f"{name}: the ttl is kept, and the default {outcome}", None if is_right else f"{taken} {err}")


carry("an export of the released version", OLD, NEW, 1)
carry("an export of the new version", NEW, OLD, 3)

if version_of(OLD) >= (0, 2, 0):
    carry_ttl_and_default("an export of the released version", OLD, NEW, 1)
    carry_ttl_and_default("an export of the new version", NEW, OLD, 3)

finish("exports")
