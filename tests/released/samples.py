"""A new binary opens the files that a released one has stored. They are kept in samples/VERSION.tar.gz, so this test needs no build
of that release. Never write a release's sample again. A stored log is for the new examples/rewind.sh, which needs jq.

Usage: tests/released/samples.py VERSION NEW-BINARY         The last line is the verdict: "samples: N passed, N failed".
       tests/released/samples.py --write RELEASED-BINARY    Writes the sample of a new release.
"""

import contextlib
import json
import os
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import quote

from harness import ROOT
from harness.report import check, eventually, suite
from harness.sidecar import NET
from harness.wait import until
from sidecar import FILES, Sidecar, compare, run, time_after_all_changes, version_of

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


def records_in(export):
    return {record["key"]: record for record in map(json.loads, export.splitlines())}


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


def write_journal(folder):
    with ready_node(on_volume(folder)) as node:
        apply(node, VALUES)

    # A killed node writes no snapshot, so only the journal has the changes.
    with ready_node(on_volume(folder)) as node:
        write_changes(node, folder)
        journal = folder / "map.journal"
        until("the save ends", lambda: journal.exists() and b"\nrevision " in journal.read_bytes().partition(b"folder/last")[2])
        node.crash()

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


def serials_in(folder):
    return sorted(int(it.name.partition("_")[0]) for it in folder.glob("*.ndjson"))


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
        check_values("lost maps: a restore of the folder takes them", node, VALUES)
    compare("lost maps: and settles them", 3, len(list(folder.glob("*.settled"))))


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
]


def sample_of(release):
    """An archive, since git keeps neither empty folders nor the modes of files."""
    return Path(__file__).parent / "samples" / f"{'.'.join(map(str, release))}.tar.gz"


def write_sample(release):
    for name, since, write, _, *arguments in KINDS:
        if release >= since:
            (FILES / name).mkdir()
            write(FILES / name, *arguments)

    with sample_of(release).open("xb") as sample:
        subprocess.run(["tar", "--create", "--gzip", "--numeric-owner", "--directory", FILES, "."], stdout=sample, check=True)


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
