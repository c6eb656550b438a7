"""Moves a map by `export` and `import` from a released binary to a new one, and the other way round."""

import json
import re
import time

from .comparison import assert_kept
from .sidecar import Sidecar, ready_sidecar, records_in, run

VALUES = {"text": "é ✓\n".encode(), "bytes": bytes(range(256)), "empty": b"", 'a "key"/ %2F\\': b"=", "large": b"v" * 100000}


def export_of(binary, sidecar):
    return run(binary, ["export", "--server", f"{sidecar.ip}:8081"])[1]


def import_into(binary, sidecar, exported):
    code, _, complaint = run(binary, ["import", "--server", f"{sidecar.ip}:8081"], stdin=exported)
    assert code == 0, complaint


def test_all_values_are_moved(binaries):
    giver, taker = binaries

    with Sidecar(giver, 1) as source, Sidecar(taker, 2) as target:
        for key, value in VALUES.items():
            target_of_key = "/map/" + "".join(f"%{byte:02x}" for byte in key.encode())
            assert source.status("PUT", target_of_key, value) == 201

        import_into(taker, target, export_of(giver, source))
        pages = [it.get("/map?prefix=", headers={"Accept": "application/x-ndjson"}) for it in [source, target]]

    given, taken = (re.findall(rb'"key":.*"value":.*?(?=,"version")', page) for page in pages)
    assert len(given) == len(VALUES)
    assert taken == given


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


def test_a_ttl_and_a_default_are_moved(stage, binaries):
    giver, taker = binaries
    with_default = {"DEFAULTS_DIR": str(stage.file("defaults/greeting", "hello").parent)}
    expiring = {"value": "v", "ttl": 60, "expiresMs": 60}
    default = {"value": "hello", "default": True}

    with ready_sidecar(giver, 1, with_default) as source:
        assert source.status("PUT", "/map/expiring?ttl=1h", b"v") == 201
        exported = export_of(giver, source)
    assert_kept("the export has ttl and default", {"expiring": expiring, "greeting": default}, by_key(exported))

    # On a sidecar without that default, it becomes a value.
    for settings, greeting in [(with_default, default), ({}, {"value": "hello"})]:
        with ready_sidecar(taker, 2, settings) as target:
            import_into(taker, target, exported)
            assert by_key(export_of(taker, target)) == {"expiring": expiring, "greeting": greeting}


def test_restore_keeps_the_times_and_notices_a_cut_off_export(binaries):
    giver, taker = binaries

    with ready_sidecar(giver, 1) as source:
        for key in ["first", "last"]:
            source.put(key, "v")
        exported = export_of(giver, source)

    with ready_sidecar(taker, 2) as target:
        restore = ["restore", "--server", f"{target.ip}:8081"]
        cut_off = exported.splitlines(keepends=True)[0]
        assert run(taker, restore, stdin=cut_off)[0] == 1
        assert run(taker, restore, stdin=exported)[0] == 0

        assert_kept("the export keeps its times and marks", records_in(exported), records_in(export_of(taker, target)))
