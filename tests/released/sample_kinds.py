"""Each kind of file in a sample: how a release writes it, and what a new binary must make of it. Both are BINARY here.

A stored log is for the new examples/rewind.sh, which needs jq. Sessions need what tests/sessions needs. What would age needs faketime and
a dynamically linked binary.
"""

import contextlib
import json
import os
import re
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from harness import BINARY, ROOT, commands
from harness.wait import until

from . import shops
from .addresses import service_of
from .comparison import assert_kept
from .sidecar import (
    Sidecar,
    ready_sidecar,
    records_in,
    run,
    serials_in,
    time_after_all_changes,
    unpack,
)
from .traces import SMALL_MAP, check_traces, leave_traces

SETTINGS = {"DRAIN_TIMEOUT": "0s"}
NODE, PEER = 1, 2
AWAITING_PEER = {"SERVICE_DNS_NAME": service_of([NODE, PEER]), "READY_TIMEOUT": "1h"}

# What the samples hold, so these must not change. None deletes a key.
VALUES = {"text": b"first", "clé": b"two\nlines", "bytes": bytes(range(256)), "empty": b"", "folder/inner": b"1", "goes": b"soon"}
CHANGES = {"text": b"second", "goes": None, "folder/last": b"2"}


def on_volume(folder):
    return {"SNAPSHOT_FILE": str(folder / "map")}


def ready_node(settings=None):
    return ready_sidecar(BINARY, NODE, SETTINGS | (settings or {}))


def command(node, *arguments, stdin=b""):
    code, output, complaint = run(BINARY, [*arguments, "--server", f"{node.ip}:8081"], stdin=stdin)
    assert code == 0, complaint
    return output


def apply(node, changes):
    for key, value in changes.items():
        assert node.status("DELETE" if value is None else "PUT", f"/map/app/{quote(key)}", value) in (201, 204)


def check_values(promise, node, expected):
    responses = {key: node.request("GET", f"/map/app/{quote(key)}") for key in expected}
    assert {key: None if status == 404 else body for key, (status, body) in responses.items()} == expected, promise


def problems_of(node):
    """Without `clock_offset`, since this machine's clock may be behind that of the sample's writer."""
    return [name for name in node.problems() if "clock_offset" not in name]


def versions_of(node):
    return {key: node.header(f"/map/app/{quote(key)}", "ETag") for key, value in (VALUES | CHANGES).items() if value is not None}


def write_export(folder):
    with ready_node() as node:
        apply(node, VALUES)
        (folder / "export").write_bytes(command(node, "export"))


def check_export(folder):
    with ready_node() as node:
        command(node, "import", stdin=(folder / "export").read_bytes())
        check_values("all values are imported", node, VALUES)


def write_ttl_and_default(folder):
    (folder / "defaults").mkdir()
    (folder / "defaults/greeting").write_text("hello")

    with ready_node({"DEFAULTS_DIR": str(folder / "defaults")}) as node:
        command(node, "put", "expiring", "value", "--ttl", "365d")
        command(node, "put", "brief", "value", "--ttl", "5s")
        (folder / "export").write_bytes(command(node, "export"))
        until("the brief value expires", lambda: node.status("GET", "/map/brief") == 404)


def hours_left(record):
    """None if its time is up. The `ttl` of a record without `expiresMs` begins anew at each import."""
    left_ms = int(record["ttl"].removesuffix("ms"))
    if "expiresMs" in record:
        left_ms = min(left_ms, record["expiresMs"] - time.time() * 1000)
    return left_ms / 3_600_000 if left_ms > 0 else None


def check_ttl_and_default(folder):
    stored = (folder / "export").read_bytes()

    with ready_node({"DEFAULTS_DIR": str(folder / "defaults")}) as node:
        command(node, "import", stdin=stored)
        imported = records_in(command(node, "export"))

    assert imported["greeting"].get("default") is True
    for key, record in records_in(stored).items():
        if "ttl" not in record:
            continue

        if hours := hours_left(record):
            assert abs(hours_left(imported[key]) - hours) < 0.1, f"the {key} value keeps its time"
        else:
            assert key not in imported, f"the {key} value has ended"


def write_changes(node, folder):
    """With a value that has expired, and one that expires only after it was saved."""
    command(node, "put", "app/expired", "value", "--ttl", "1s")
    until("the value expires", lambda: node.status("GET", "/map/app/expired") == 404)
    command(node, "put", "app/expiring", "value", "--ttl", "1m")

    apply(node, CHANGES)
    (folder / "versions.json").write_text(json.dumps(versions_of(node)))
    (folder / "lineage").write_text(node.header("/problems", "Lineage"))


def write_snapshot(folder):
    with ready_node(on_volume(folder)) as node:
        apply(node, VALUES)
        write_changes(node, folder)


def crash_once_journaled(node, folder, last_key):
    journal = folder / "map.journal"
    until("the save ends", lambda: journal.exists() and b"\nrevision " in journal.read_bytes().partition(last_key)[2])
    node.crash()


def write_journal(folder):
    with ready_node(on_volume(folder)) as node:
        apply(node, VALUES)

    # A killed node writes no snapshot, so only the journal has the changes.
    with ready_node(on_volume(folder)) as node:
        write_changes(node, folder)
        crash_once_journaled(node, folder, b"folder/last")

    assert b"folder/last" not in (folder / "map").read_bytes()


def check_restore(folder):
    with ready_node(on_volume(folder)) as node:
        assert problems_of(node) == [], "the files are accepted"
        check_values("the values are back, and no deleted one", node, VALUES | CHANGES)
        assert versions_of(node) == json.loads((folder / "versions.json").read_text())
        if (folder / "lineage").exists():
            assert node.header("/problems", "Lineage") == (folder / "lineage").read_text()

        # Whether its time is up depends on this machine's clock.
        for key in ["expired", "expiring"]:
            is_lasting = not node.header(f"/map/app/{key}", "Ttl") and node.status("GET", f"/map/app/{key}") != 404
            assert not is_lasting, f"the {key} value has not become a lasting one"


def write_unready(folder):
    with Sidecar(BINARY, NODE, SETTINGS | on_volume(folder) | AWAITING_PEER) as node:
        until("the key is written", lambda: node.status("PUT", "/map/early", b"value") == 201)
        until("it is saved", lambda: any(it.exists() and b"early" in it.read_bytes() for it in [folder / "map", folder / "map.journal"]))
        node.crash()


def check_unready(folder):
    marker = folder / "map.unready"

    with Sidecar(BINARY, NODE, SETTINGS | on_volume(folder) | AWAITING_PEER) as node:
        until("the marked files are read", lambda: node.stats()["keys"] == "1")
        assert marker.exists(), "the marker stays while the node lacks the map"

        # A peer that lists only itself has the map at once.
        with Sidecar(BINARY, PEER, SETTINGS):
            until("the node removes the marker once it has the map", lambda: not marker.exists())


def write_damage(folder):
    (folder / "map").write_text("not a snapshot")

    with ready_node(on_volume(folder)) as node:
        until("the file is set aside", (folder / "map.rejected").exists)
        node.crash()


def check_damage(folder):
    with ready_node(on_volume(folder)) as node:
        assert problems_of(node) == ["snapshot_set_aside"], "the node reports the damage"
    assert not (folder / "map.damage").exists(), "a clean stop removes the marker"


def write_mirror(folder, *options):
    with ready_node() as node:
        apply(node, VALUES)
        command(node, "mirror", "app/", folder, "--once", *options)


def mirrored_files(folder):
    return {key: (folder / key).read_bytes() if (folder / key).exists() else None for key in VALUES | CHANGES}


def check_mirror(folder, *options):
    assert VALUES.items() <= mirrored_files(folder).items(), "the sample has the old files"

    with ready_node() as node:
        apply(node, VALUES)
        apply(node, CHANGES)
        command(node, "mirror", "app/", folder, "--once", *options)

    assert mirrored_files(folder) == VALUES | CHANGES, "the mirror continues the folder"


def check_mirror_of_lost_map(folder):
    """The folder's `sources` say that its files come from another map, so the new map's lack of them is no deletion."""
    with ready_node() as node:
        apply(node, {"text": b"second"})
        command(node, "mirror", "app/", folder, "--once")

    assert (VALUES | {"text": b"second"}).items() <= mirrored_files(folder).items(), "the files outlast the map"


def write_change_log(folder, log_format):
    with ready_node({"LOG_CHANGES": "app/", "GOSSIP_LOG_FORMAT": log_format}) as node:
        apply(node, VALUES)
        (folder / "time").write_text(time_after_all_changes())

        apply(node, dict.fromkeys(VALUES, b"unwanted"))
        apply(node, CHANGES)
        (folder / "log").write_text(node.stop()[2])


def check_change_log(folder, _log_format):
    moment, log = (folder / "time").read_text(), (folder / "log").read_bytes()
    code, records, complaint = run(ROOT / "examples/rewind.sh", [moment, "app/*"], {"PATH": os.environ["PATH"]}, stdin=log)
    assert code == 0, complaint
    assert b"del app/folder/last" in complaint, "rewind.sh names the key that is younger"

    with ready_node() as node:
        command(node, "import", stdin=records)
        check_values("rewind.sh finds the old values", node, VALUES)


def back_up(node, folder, *options):
    """As in the pod of deploy/backup."""
    pod = {"MY_NODE_NAME": "node", "MY_POD_NAMESPACE": "shop", "CLUSTER": "my-shop"}
    code, _, complaint = run(BINARY, ["backup", folder, *options, "--server", f"{node.ip}:8081"], pod)
    assert code == 0, complaint


def write_backups(folder):
    with ready_node() as node:
        for changes in [VALUES, CHANGES]:
            apply(node, changes)
            back_up(node, folder)


def check_backups(folder):
    stored = {file: file.read_bytes() for file in sorted(folder.glob("*.ndjson"))}

    for file, values in zip(stored, [VALUES, VALUES | CHANGES], strict=True):
        with ready_node() as node:
            command(node, "restore", file)
            check_values(f"{file.name} is restored whole", node, dict.fromkeys(CHANGES) | values)

    with ready_node() as node:
        apply(node, VALUES)
        back_up(node, folder)
        assert serials_in(folder) == [1, 2, 3], "the next run continues the numbers"
        assert {file: file.read_bytes() for file in stored} == stored, "it keeps the stored files"

        back_up(node, folder, "--keep=1")
        assert serials_in(folder) == [2, 4], "the last stored file is held, since this is another map"


def write_backups_of_lost_maps(folder):
    """Three maps leave one backup each. The first is given up, so it is settled."""
    for options in [[], ["--give-up=1"], []]:
        with ready_node() as node:
            apply(node, VALUES)
            back_up(node, folder, *options)

    assert len(list(folder.glob("*.settled"))) == 1 and (folder / ".site").exists()


def check_backups_of_lost_maps(folder):
    site = (folder / ".site").read_text()

    with ready_node() as node:
        command(node, "restore", min(folder.glob("*.ndjson")))
        check_values("the settled backup is restored whole", node, VALUES)
        back_up(node, folder, "--keep=1")

    assert serials_in(folder) == [2, 3, 4], "the settled backup rotates, and the others are held"
    assert (folder / ".site").read_text() == site, "the site keeps its name"

    with ready_node() as node:
        command(node, "restore", folder)
        check_values("a restore of the folder brings the keys back", node, VALUES)

        for serial in ["3", "2"]:
            command(node, "restore", folder, "--backup", serial)
    assert serials_in(folder, "settled") == [2, 3, 4], "each restored backup is settled"


def write_backup_that_differs(folder):
    """The restore leaves a value that was written since the loss."""
    with ready_node() as node:
        apply(node, VALUES)
        back_up(node, folder)

    with ready_node() as node:
        apply(node, {"text": b"factory"})
        command(node, "restore", folder)

    assert serials_in(folder, "differs") == [1]


def check_backup_that_differs(folder):
    with ready_node() as node:
        command(node, "restore", folder)
        check_values("a restore of the folder takes the later backup", node, VALUES | {"text": b"factory"})

        back_up(node, folder, "--keep=1")
        assert serials_in(folder) == [1, 4], "the marked backup is held, while the later one rotates"

        command(node, "restore", folder, "--backup=1", "--overwrite", "--prefix=app/")
        check_values("it still has its values", node, VALUES)

        back_up(node, folder, "--keep=1", "--give-up=1")
        assert (serials_in(folder), serials_in(folder, "differs")) == ([5], []), "given up, it rotates with its marker"


def record_time(folder):
    (folder / "time").write_text(str(int(time.time())))


@contextlib.contextmanager
def node_soon_after(folder, settings=None):
    """Its clock is a minute past the folder's recorded time, whatever the calendar says. Otherwise its tombstones would end."""
    start = int((folder / "time").read_text()) + 60

    # The command `faketime` would stand between the node and its signals, so its library is loaded directly.
    library = commands.run("faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD").strip()
    clock = {"LD_PRELOAD": library, "FAKETIME": f"{start - int(time.time()):+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}

    with ready_node(clock | (settings or {})) as node:
        secs_since_start = int(node.header("/problems", "Cluster-Time")) / 1000 - start
        assert abs(secs_since_start) < 3600, f"faketime cannot set the clock of {BINARY}: use a dynamically linked build"
        yield node


def write_export_with_marks(folder):
    write_export(folder)
    record_time(folder)

    first, *_, last = records_in((folder / "export").read_bytes()).values()
    assert first["exportBegins"] and last["exportEnds"] and first["modifiedMs"]


def check_export_with_marks(folder):
    stored = (folder / "export").read_bytes()

    with node_soon_after(folder) as node:
        command(node, "restore", stdin=stored)
        check_values("all values are restored", node, VALUES)
        assert_kept("each keeps the time of its write", records_in(stored), records_in(command(node, "export")))

        cut_off = b"".join(stored.splitlines(keepends=True)[:-1])
        code, _, _ = run(BINARY, ["restore", "--server", f"{node.ip}:8081"], stdin=cut_off)
        assert code == 1, "without its last line, it counts as cut off"


def write_traces_in_snapshot(folder):
    with ready_node(SMALL_MAP | on_volume(folder)) as node:
        leave_traces(BINARY, node)
    record_time(folder)


def write_traces_in_journal(folder):
    with ready_node(SMALL_MAP | on_volume(folder)) as node:
        apply(node, VALUES)

    with ready_node(SMALL_MAP | on_volume(folder)) as node:
        leave_traces(BINARY, node)
        crash_once_journaled(node, folder, b"forgotten")
    record_time(folder)

    assert b"restored" not in (folder / "map").read_bytes()


def check_stored_traces(folder):
    with node_soon_after(folder, SMALL_MAP | on_volume(folder)) as node:
        assert problems_of(node) == [], "the files are accepted"
        check_traces(BINARY, node)


def write_sessions(folder):
    """For each store of the commit that the binary names, a browser's cookie and an export of its session."""
    [commit] = re.findall(r"commit (\w+)", commands.run(BINARY, "--version"))

    with tempfile.TemporaryDirectory() as scratch:
        source = unpack(commit, Path(scratch), "clients", "tests/sessions/shops")

        for name, store in shops.stores_in(source / "clients", scratch).items():
            with ready_node() as node, shops.shop_beside(node, store) as shop:
                (folder / name).mkdir()
                (folder / name / "cookie").write_text(shops.log_in_with_cart(shop))
                (folder / name / "export").write_bytes(command(node, "export"))


def without_end(export):
    """Without `expiresMs`, each `ttl` begins anew at the import."""
    records = [{name: value for name, value in it.items() if name != "expiresMs"} for it in records_in(export).values()]
    return "\n".join(map(json.dumps, records)).encode()


def check_sessions(folder):
    stores = shops.stores_in(ROOT / "clients", folder.parent)

    for stored in sorted(folder.iterdir()):
        name, cookie = stored.name, (stored / "cookie").read_text()

        with ready_node() as node, shops.shop_beside(node, stores[stored.name]) as shop:
            assert shops.visit(shop, cookie) == shops.LOGGED_OUT, f"{name}: the cookie alone logs nobody in"

            command(node, "import", stdin=without_end((stored / "export").read_bytes()))
            assert shops.visit(shop, cookie) == shops.LOGGED_IN, f"{name}: with its keys, the user is logged in"

            shops.log_out(shop, cookie)
            assert shops.visit(shop, cookie) == shops.LOGGED_OUT, f"{name}: a logout ends the session"


class Kind(NamedTuple):
    folder: str
    since: tuple  # The first release that has it.
    write: Callable
    check: Callable
    arguments: tuple = ()  # Both functions get these after the folder.


KINDS = [
    Kind("export", (0, 1, 0), write_export, check_export),
    Kind("export-with-ttl-and-default", (0, 2, 0), write_ttl_and_default, check_ttl_and_default),
    Kind("snapshot", (0, 2, 0), write_snapshot, check_restore),
    Kind("journal", (0, 3, 0), write_journal, check_restore),
    Kind("unready", (0, 4, 0), write_unready, check_unready),
    Kind("damage", (0, 4, 0), write_damage, check_damage),
    Kind("mirror", (0, 4, 0), write_mirror, check_mirror),
    Kind("plain-mirror", (0, 5, 0), write_mirror, check_mirror, ("--plain-files",)),
    Kind("json-log", (0, 8, 0), write_change_log, check_change_log, ("json",)),
    Kind("logfmt-log", (0, 8, 0), write_change_log, check_change_log, ("logfmt",)),
    Kind("backups", (0, 10, 0), write_backups, check_backups),
    Kind("backups-of-lost-maps", (0, 11, 0), write_backups_of_lost_maps, check_backups_of_lost_maps),
    Kind("mirror-of-a-lost-map", (0, 11, 0), write_mirror, check_mirror_of_lost_map),
    Kind("backup-that-differs", (0, 12, 0), write_backup_that_differs, check_backup_that_differs),
    Kind("export-with-marks", (0, 12, 0), write_export_with_marks, check_export_with_marks),
    Kind("traces-in-a-snapshot", (0, 12, 0), write_traces_in_snapshot, check_stored_traces),
    Kind("traces-in-a-journal", (0, 12, 0), write_traces_in_journal, check_stored_traces),
    Kind("sessions", (0, 12, 0), write_sessions, check_sessions),
]

# Archives, since git keeps neither empty folders nor the modes of files. Never write a release's sample again.
SAMPLES = Path(__file__).parent / "samples"


def kinds_of(version):
    """Those in the sample of a version such as "0.2.0"."""
    release = tuple(map(int, version.split(".")))
    return [kind for kind in KINDS if release >= kind.since]
