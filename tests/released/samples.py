"""A new binary opens the files that a released one has stored. They are kept in samples/VERSION.tar.gz, so this test needs no build
of that release. Never write a release's sample again. A stored log is for the new examples/rewind.sh, which needs jq.
For sessions, this script needs what tests/sessions/cases.py needs. For what would age, it needs faketime and a dynamically linked binary.

Usage: tests/released/samples.py VERSION NEW-BINARY         The last line is the verdict: "samples: N passed, N failed".
       tests/released/samples.py --write RELEASED-BINARY    Writes the sample of a new release.
"""

import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from urllib.parse import quote

import shops
from harness import ROOT, commands
from harness.report import check, eventually, suite
from harness.sidecar import NET
from harness.wait import until
from sidecar import (
    FILES,
    Sidecar,
    compare,
    records_in,
    run,
    serials_in,
    time_after_all_changes,
    version_of,
)
from traces import SMALL_MAP, check_traces, leave_traces

BINARY = str(Path(sys.argv[2]).resolve())
SETTINGS = {"DRAIN_TIMEOUT": "0s"}
NODE, PEER = 1, 2
AWAITING_PEER = {"SERVICE_DNS_NAME": f"{NET}.{NODE},{NET}.{PEER}", "READY_TIMEOUT": "1h"}

# What the samples hold, so these must not change. None deletes a key.
VALUES = {"text": b"first", "clé": b"two\nlines", "bytes": bytes(range(256)), "empty": b"", "folder/inner": b"1", "goes": b"soon"}
CHANGES = {"text": b"second", "goes": None, "folder/last": b"2"}


def on_volume(folder):
    return {"SNAPSHOT_FILE": str(folder / "map")}


@contextlib.contextmanager
def ready_node(settings=None):
    with Sidecar(BINARY, NODE, SETTINGS | (settings or {})) as node:
        node.wait_until_ready()
        yield node


def command(node, *arguments, stdin=b""):
    code, output, complaint = run(BINARY, [*arguments, "--server", f"{node.ip}:8081"], stdin=stdin)
    assert code == 0, complaint
    return output


def apply(node, changes):
    for key, value in changes.items():
        assert node.status("DELETE" if value is None else "PUT", f"/map/app/{quote(key)}", value) in (201, 204)


def check_values(name, node, expected):
    responses = {key: node.request("GET", f"/map/app/{quote(key)}") for key in expected}
    compare(name, expected, {key: None if status == 404 else body for key, (status, body) in responses.items()})


def problems_of(node):
    """Without `clock_offset`, since this machine's clock may be behind that of the sample's writer."""
    return [name for name in node.problems() if "clock_offset" not in name]


def versions_of(node):
    return {key: node.header(f"/map/app/{quote(key)}", "ETag") for key, value in (VALUES | CHANGES).items() if value is not None}


# --- each kind of file: how a release writes it, and what a new binary must make of it ---------------------------------


def write_export(folder):
    with ready_node() as node:
        apply(node, VALUES)
        (folder / "export").write_bytes(command(node, "export"))


def check_export(folder):
    with ready_node() as node:
        command(node, "import", stdin=(folder / "export").read_bytes())
        check_values("export: all values are imported", node, VALUES)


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

    compare("export: a default stays one", True, imported["greeting"].get("default"))
    for key, record in records_in(stored).items():
        if "ttl" not in record:
            continue

        if hours := hours_left(record):
            check(abs(hours_left(imported[key]) - hours) < 0.1, f"export: the {key} value keeps its time", imported[key])
        else:
            check(key not in imported, f"export: the {key} value has ended")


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
        compare(f"{folder.name}: the files are accepted", [], problems_of(node))
        check_values(f"{folder.name}: the values are back, and no deleted one", node, VALUES | CHANGES)
        compare(f"{folder.name}: so are their versions", json.loads((folder / "versions.json").read_text()), versions_of(node))
        if (folder / "lineage").exists():
            compare(f"{folder.name}: so is the lineage", (folder / "lineage").read_text(), node.header("/problems", "Lineage"))

        # Whether its time is up depends on this machine's clock.
        for key in ["expired", "expiring"]:
            is_lasting = not node.header(f"/map/app/{key}", "Ttl") and node.status("GET", f"/map/app/{key}") != 404
            compare(f"{folder.name}: the {key} value has not become a lasting one", False, is_lasting)


def write_unready(folder):
    with Sidecar(BINARY, NODE, SETTINGS | on_volume(folder) | AWAITING_PEER) as node:
        until("the key is written", lambda: node.status("PUT", "/map/early", b"value") == 201)
        until("it is saved", lambda: any(it.exists() and b"early" in it.read_bytes() for it in [folder / "map", folder / "map.journal"]))
        node.crash()


def check_unready(folder):
    marker = folder / "map.unready"

    with Sidecar(BINARY, NODE, SETTINGS | on_volume(folder) | AWAITING_PEER) as node:
        eventually("unready: the marked files are read", lambda: node.stats()["keys"] == "1")
        compare("unready: the marker stays while the node lacks the map", True, marker.exists())

        # A peer that lists only itself has the map at once.
        with Sidecar(BINARY, PEER, SETTINGS):
            eventually("unready: the node removes the marker once it has the map", lambda: not marker.exists())


def write_damage(folder):
    (folder / "map").write_text("not a snapshot")

    with ready_node(on_volume(folder)) as node:
        until("the file is set aside", (folder / "map.rejected").exists)
        node.crash()


def check_damage(folder):
    with ready_node(on_volume(folder)) as node:
        compare("damage: the node reports it", ["snapshot_set_aside"], problems_of(node))
    compare("damage: a clean stop removes the marker", False, (folder / "map.damage").exists())


def write_mirror(folder, *options):
    with ready_node() as node:
        apply(node, VALUES)
        command(node, "mirror", "app/", folder, "--once", *options)


def mirrored_files(folder):
    return {key: (folder / key).read_bytes() if (folder / key).exists() else None for key in VALUES | CHANGES}


def check_mirror(folder, *options):
    compare(f"{folder.name}: the sample has the old files", VALUES, mirrored_files(folder))

    with ready_node() as node:
        apply(node, VALUES)
        apply(node, CHANGES)
        command(node, "mirror", "app/", folder, "--once", *options)

    compare(f"{folder.name}: the mirror continues the folder", VALUES | CHANGES, mirrored_files(folder))


def check_mirror_of_lost_map(folder):
    """The folder's `sources` say that its files come from another map, so the new map's lack of them is no deletion."""
    with ready_node() as node:
        apply(node, {"text": b"second"})
        command(node, "mirror", "app/", folder, "--once")

    compare(f"{folder.name}: the files outlast the map", VALUES | {"text": b"second"}, mirrored_files(folder))


def write_change_log(folder, log_format):
    with ready_node({"LOG_CHANGES": "app/", "GOSSIP_LOG_FORMAT": log_format}) as node:
        apply(node, VALUES)
        (folder / "time").write_text(time_after_all_changes())

        apply(node, dict.fromkeys(VALUES, b"unwanted"))
        apply(node, CHANGES)
        (folder / "log").write_text(node.stop()[2])


def check_change_log(folder, log_format):
    moment, log = (folder / "time").read_text(), (folder / "log").read_bytes()
    code, records, complaint = run(ROOT / "examples/rewind.sh", [moment, "app/*"], {"PATH": os.environ["PATH"]}, stdin=log)
    assert code == 0, complaint
    compare(f"{log_format} log: rewind.sh names the key that is younger", True, b"del app/folder/last" in complaint)

    with ready_node() as node:
        command(node, "import", stdin=records)
        check_values(f"{log_format} log: rewind.sh finds the old values", node, VALUES)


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
            check_values(f"backups: {file.name} is restored whole", node, dict.fromkeys(CHANGES) | values)

    with ready_node() as node:
        apply(node, VALUES)
        back_up(node, folder)
        compare("backups: the next run continues the numbers", [1, 2, 3], serials_in(folder))
        compare("backups: and keeps the stored files", stored, {file: file.read_bytes() for file in folder.iterdir()})

        back_up(node, folder, "--keep=1")
        compare("backups: the last stored file is held, since this is another map", [2, 4], serials_in(folder))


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
        check_values("lost maps: the settled backup is restored whole", node, VALUES)
        back_up(node, folder, "--keep=1")

    compare("lost maps: the settled backup rotates, and the others are held", [2, 3, 4], serials_in(folder))
    compare("lost maps: the site keeps its name", site, (folder / ".site").read_text())

    with ready_node() as node:
        command(node, "restore", folder)
        check_values("lost maps: a restore of the folder brings the keys back", node, VALUES)

        for serial in ["3", "2"]:
            command(node, "restore", folder, "--backup", serial)
    compare("lost maps: each restored backup is settled", [2, 3, 4], serials_in(folder, "settled"))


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
        check_values("differs: a restore of the folder takes the later backup", node, VALUES | {"text": b"factory"})

        back_up(node, folder, "--keep=1")
        compare("differs: the marked backup is held, while the later one rotates", [1, 4], serials_in(folder))

        command(node, "restore", folder, "--backup=1", "--overwrite", "--prefix=app/")
        check_values("differs: it still has its values", node, VALUES)

        back_up(node, folder, "--keep=1", "--give-up=1")
        compare("differs: given up, it rotates with its marker", ([5], []), (serials_in(folder), serials_in(folder, "differs")))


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
        check_values("marked export: all values are restored", node, VALUES)
        compare("marked export: each keeps the time of its write", records_in(stored), records_in(command(node, "export")))

        cut_off = b"".join(stored.splitlines(keepends=True)[:-1])
        code, _, _ = run(BINARY, ["restore", "--server", f"{node.ip}:8081"], stdin=cut_off)
        compare("marked export: without its last line, it counts as cut off", 1, code)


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
        compare(f"{folder.name}: the files are accepted", [], problems_of(node))
        check_traces(folder.name, BINARY, node)


def released_clients():
    """Those of the commit that the binary names."""
    [commit] = re.findall(r"commit (\w+)", commands.run(BINARY, "--version"))
    archive = subprocess.check_output(["git", "archive", commit, "clients", "tests/sessions/shops"], cwd=ROOT)

    source = Path(tempfile.mkdtemp(dir=FILES))
    subprocess.run(["tar", "--extract", "--directory", source], input=archive, check=True)
    return source / "clients"


def write_sessions(folder):
    """For each store, a browser's cookie and an export of its session."""
    for name, store in shops.stores_in(released_clients()).items():
        with ready_node() as node, shops.shop_beside(node, store) as shop:
            (folder / name).mkdir()
            (folder / name / "cookie").write_text(shops.log_in_with_cart(shop))
            (folder / name / "export").write_bytes(command(node, "export"))


def without_end(export):
    """Without `expiresMs`, each `ttl` begins anew at the import."""
    records = [{name: value for name, value in it.items() if name != "expiresMs"} for it in records_in(export).values()]
    return "\n".join(map(json.dumps, records)).encode()


def check_sessions(folder):
    stores = shops.stores_in(ROOT / "clients")

    for stored in sorted(folder.iterdir()):
        name, cookie = f"sessions: {stored.name}", (stored / "cookie").read_text()

        with ready_node() as node, shops.shop_beside(node, stores[stored.name]) as shop:
            compare(f"{name}: the cookie alone logs nobody in", shops.LOGGED_OUT, shops.visit(shop, cookie))

            command(node, "import", stdin=without_end((stored / "export").read_bytes()))
            compare(f"{name}: with its keys, the user is logged in", shops.LOGGED_IN, shops.visit(shop, cookie))

            shops.log_out(shop, cookie)
            compare(f"{name}: a logout ends the session", shops.LOGGED_OUT, shops.visit(shop, cookie))


# The folder in a sample, the first release that has it, its two functions, and their further arguments.
KINDS = [
    ("export", (0, 1, 0), write_export, check_export),
    ("export-with-ttl-and-default", (0, 2, 0), write_ttl_and_default, check_ttl_and_default),
    ("snapshot", (0, 2, 0), write_snapshot, check_restore),
    ("journal", (0, 3, 0), write_journal, check_restore),
    ("unready", (0, 4, 0), write_unready, check_unready),
    ("damage", (0, 4, 0), write_damage, check_damage),
    ("mirror", (0, 4, 0), write_mirror, check_mirror),
    ("plain-mirror", (0, 5, 0), write_mirror, check_mirror, "--plain-files"),
    ("json-log", (0, 8, 0), write_change_log, check_change_log, "json"),
    ("logfmt-log", (0, 8, 0), write_change_log, check_change_log, "logfmt"),
    ("backups", (0, 10, 0), write_backups, check_backups),
    ("backups-of-lost-maps", (0, 11, 0), write_backups_of_lost_maps, check_backups_of_lost_maps),
    ("mirror-of-a-lost-map", (0, 11, 0), write_mirror, check_mirror_of_lost_map),
    ("backup-that-differs", (0, 12, 0), write_backup_that_differs, check_backup_that_differs),
    ("export-with-marks", (0, 12, 0), write_export_with_marks, check_export_with_marks),
    ("traces-in-a-snapshot", (0, 12, 0), write_traces_in_snapshot, check_stored_traces),
    ("traces-in-a-journal", (0, 12, 0), write_traces_in_journal, check_stored_traces),
    ("sessions", (0, 12, 0), write_sessions, check_sessions),
]


def sample_of(release):
    """An archive, since git keeps neither empty folders nor the modes of files."""
    return Path(__file__).parent / "samples" / f"{'.'.join(map(str, release))}.tar.gz"


def write_sample(release):
    kinds = [kind for kind in KINDS if release >= kind[1]]
    for name, _, write, _, *arguments in kinds:
        (FILES / name).mkdir()
        write(FILES / name, *arguments)

    with sample_of(release).open("xb") as sample:
        names = [name for name, *_ in kinds]
        subprocess.run(["tar", "--create", "--gzip", "--numeric-owner", "--directory", FILES, *names], stdout=sample, check=True)


def check_sample(release):
    subprocess.run(["tar", "--extract", "--touch", "--no-same-owner", "--file", sample_of(release), "--directory", FILES], check=True)

    for name, since, _, check_files, *arguments in KINDS:
        if release >= since:
            check_files(FILES / name, *arguments)


if sys.argv[1] == "--write":
    write_sample(version_of(BINARY))
else:
    with suite("samples"):
        check_sample(tuple(map(int, sys.argv[1].split("."))))
