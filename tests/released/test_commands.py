"""A released binary and a new one get the same commands. They must end with the same exit codes, and print the same."""

import json
import re
import select
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import BINARY, HANG_LIMIT_SECS

from .addresses import NET
from .comparison import assert_kept
from .sidecar import ready_sidecar, run, serials_in

SAMPLES = Path(__file__).parent
JOURNAL_ALONE = (SAMPLES / "journal-1/map.journal").read_bytes()
BACKUP = b"""{"key":"lasting","value":"overwritten since"}
{"key":"none","value":"deleted since"}
{"key":"restored/flag","value":"on"}
{"key":"restored/login","value":"3","ttl":"3600000ms"}
"""
CUT_OFF_EXPORT = b'{"key":"cut/off","value":"1","modifiedMs":1,"exportBegins":true}\n'
EXPORTED_LOGIN = b'{"key":"restored/login","value":"3","ttl":"3600000ms","expiresMs":4000000000000}\n'
TREE = {"tree/a/1": "one", "tree/a/2": "two\nlines", "tree/b:c": "3", "tree/gone": "4"}
MIRROR_ONCE = ["mirror", "--prefix", "tree/", "FILES/mirror-of-tree", "--once"]

# In this order, on one sidecar. Bytes at the end are standard input, and FILES stands for a folder.
COMMANDS = [
    ["put", "a", "1"],
    ["put", "a", "2", "--if-match", "*"],
    ["put", "a", "2", "--if-match", "01a20387abca0002-60f0ba4c"],
    ["put", "b", b"from standard input"],
    ["put", "b", "-", "--empty"],
    ["put", "b", "-"],
    ["put", "c", "3", "--ttl", "1h", "--replicas", "0", "--wait", "1s"],
    ["put", "c", "3", "--replicas", "1", "--wait", "10ms"],
    ["put", "c", "3", "--replicas", "many"],
    ["put"],
    ["get", "a"],
    ["get", "a", "c", "none"],
    ["get", "a", "--keys"],
    ["get", "none"],
    ["get", "--prefix", "a"],
    ["get", "--prefix", "none"],
    ["get", "a", "--json"],
    ["list"],
    ["ls", "a"],
    ["ls", "none"],
    ["list", "--values"],
    ["list", "--values", "--json"],
    ["export"],
    ["import", b'{"key":"d","value":"4"}\n{"key":"e","value":{"base64":"/w=="}}\n'],
    ["import", "--ttl", "1h", b'{"key":"d","value":"4"}\n'],
    ["import", b"d=4\n"],
    ["del", "a", "d"],
    ["del", "a", "--if-match", "*"],
    ["peers"],
    ["health"],
    ["health", "--ready"],
    ["health", "--ready=yes"],
    ["get", "b", "--changed"],
    ["fetch", "a"],
    ["get", "a", "--no-such-option"],
    ["get", "a", "-x"],
    ["put", "dir/a key", "-h"],
    ["put", "dir/b", "1"],
    ["ls", "dir/", "-0"],
    ["list", "dir/", "--null"],
    ["get", "--encoded", "dir%2Fa%20key"],
    ["get", "dir/b", "--wait"],
    ["get", "none", "--wait", "10ms"],
    ["watch", "dir/b", "--until", "1"],
    ["watch", "dir/b", "--until", "2", "--wait", "10ms"],
    ["export", "dir/"],
    ["import", b""],
    ["import", b'{"key":"f","value":"6","ttl":"3600000ms"}\n{"key":"g","value":"7","default":true}\n'],
    ["import", '{"key":"h","value":"é"}\r\n'.encode("utf-16")],
    ["import", b'{"key":"i","value":"8"}\nmalformed\n'],
    ["import", b'{"key":"%s","value":"too long a key"}\n{"key":"j","value":"9"}\n' % (b"k" * 2000)],
    ["get", "g", "h", "i", "j"],
    ["del", "--encoded", "dir%2Fa%20key"],
    ["del", "--prefix", "dir/"],
    ["del", "--prefix", "none"],
    ["del", "b", "--all"],
    ["ls", "dir/"],
    ["del", "--all"],
    ["ls"],
    ["put", "b", "for watch to print"],
    ["check"],
    ["check", "a"],
    ["import", b'[{"key":"in/array","value":"1"},\n {"key":"in/number","value":2.50}]'],
    ["import", b'{\n  "in/object": "3",\n  "in/list": [4]\n}\n'],
    ["import", "--from", "object", b'{"key":"in/not-a-record","value":"5"}'],
    ["import", b'{"apiVersion":"v1","kind":"ConfigMap","data":{"in/config":"6"},"binaryData":{"in/bytes":"/w=="}}'],
    ["import", "--from", "consul", b'[{"key":"in/consul","flags":0,"value":"Nw=="}]'],
    ["import", "--from", "etcd", b'{"header":{"revision":2},"kvs":[{"key":"aW4vZXRjZA==","create_revision":2,"value":"OA=="}]}'],
    ["import", "--from", "zookeeper", b"{}"],
    ["import", b'{"key":"in/ambiguous","value":"9","ttl":30}\n'],
    ["import", (SAMPLES / "snapshot-1").read_bytes()],
    ["export"],
    ["import", (SAMPLES / "journal-1/map").read_bytes() + (SAMPLES / "journal-1/map.journal").read_bytes()],
    ["export"],
    ["put", "once/a", "1", "--if-absent"],
    ["put", "once/a", "2", "--if-absent"],
    ["put", "once/a", "2", "--if-absent", "--if-match", "*"],
    ["put", "once/b", "3", "--replicas", "ready"],
    ["import", "--add-prefix", "once/", b'{"key":"c","value":"4"}\n'],
    ["del", "--prefix", "once/", "--dry-run"],
    ["del", "once/a", "none", "--dry-run"],
    ["export", "once/", "--no-defaults"],
    ["import", "--add-prefix", "salvaged/", JOURNAL_ALONE],
    ["import", "--add-prefix", "salvaged/", "--salvage", JOURNAL_ALONE],
    ["export", "salvaged/"],
    ["mirror", "once/", "FILES/mirror", "--once", "--settle", "10ms", "--exec", "cat FILES/mirror/*"],
    ["mirror", "once/", "FILES/mirror", "--once", "--exec", "false"],
    ["mirror", "once/", "FILES/mirror", "--once", "--settle", "soon"],
    ["mirror", "once/"],
    ["import", "FILES/tree.json"],
    ["import", "-", b'{"key":"tree/d e","value":"5"}\n'],
    ["import", "/no/such/file"],
    ["del", "tree/gone"],
    ["get", "tree/gone"],
    ["get", "tree/b:c", "tree/gone", "tree/a/2", "tree/b:c"],
    ["get", "tree/a/1", "tree/a/2", "--json"],
    ["ls", "tree/", "--separator", "/"],
    ["ls", "tree/", "--separator", "/", "--values"],
    ["ls", "--prefix", "tree/", "--separator", ":", "--json"],
    ["ls", "--separator", ""],
    ["ls", "--encoded", "tree/d%20"],
    ["export", "--prefix", "tree/", "--json"],
    ["du", "tree/"],
    ["du", "--prefix", "tree/", "--separator", ":"],
    ["du", "tree/", "--json"],
    ["du", "--encoded", "tree/d%20"],
    ["du", "none/"],
    ["peers", "--json"],
    ["check", "--json"],
    [*MIRROR_ONCE, "--check", 'cat "$STAGED/a/1"', "--time-limit", "1m"],
    [*MIRROR_ONCE, "--plain-files", "--file-mode", "0640", "--exec", "stat --format=%A FILES/mirror-of-tree/a/1"],
    [*MIRROR_ONCE, "--exec", "exec sleep 60", "--time-limit", "100ms"],
    [*MIRROR_ONCE, "--file-mode", "rw"],
    [*MIRROR_ONCE, "--reload-url", "ftp://localhost/"],
    [*MIRROR_ONCE, "--reload-process", "no-such-process", "--reload-signal", "USR1"],
    [*MIRROR_ONCE, "--reload-signal", "USR1"],
    ["import", "--from", "consul", b'[{"key":"in/without-flags","value":"Nw=="}]'],
    ["get", "in/without-flags"],
    ["del", "none", "--replicas", "1", "--wait", "10ms"],
    ["export", "tree/", "--output", "FILES/export"],
    ["export", "--output", "/no/such/folder/export"],
    ["import", "--dry-run", "FILES/export"],
    ["import", "--dry-run", b'{"key":"dry/a","value":"1"}\nmalformed\n'],
    ["import", "--add-prefix", "copy/", "FILES/export"],
    ["export", "copy/"],
    ["ls", "dry/"],
    ["del", "none", "--replicas", "ready"],
    ["import", b'{"key":"ended","value":"1","ttl":"3600000ms","expiresMs":1}\n{"key":"lasting","value":"2"}\n'],
    ["get", "ended", "lasting"],
    ["restore", "--dry-run", BACKUP],
    ["restore", BACKUP],
    ["export", "--prefix", "restored/"],
    ["restore", "--with-ttl", "--force", BACKUP],
    ["restore", "--from", "object", b'{"restored/object":"4"}'],
    ["restore", "--salvage", JOURNAL_ALONE],
    ["restore", b""],
    ["get", "lasting", "none", "restored/flag", "restored/login", "restored/object"],
    ["del", "--prefix", "restored/*", "--replicas", "ready"],
    ["get", "--prefix", "restored/*"],
    ["import", "--prefix", "once/", b'{"key":"c","value":"4"}\n'],
    ["import", "--add-prefix", "once", b'{"key":"c","value":"4"}\n'],
    ["del", "restored/login"],
    ["import", EXPORTED_LOGIN],
    ["get", "restored/login"],
    ["import", "--with-ttl", EXPORTED_LOGIN],
    ["get", "restored/login"],
    ["restore", b'{"restored/plain":"5"}'],
    ["restore", "--dry-run", CUT_OFF_EXPORT],
    ["restore", CUT_OFF_EXPORT],
    ["get", "cut/off", "restored/plain"],
    ["del", "--prefix", "restored/"],
    ["restore", "--overwrite", BACKUP],
    ["restore", "--overwrite", "--prefix", "restored/", "--dry-run", BACKUP],
    ["restore", "--overwrite", "--prefix", "restored/", BACKUP],
    ["get", "lasting", "none", "restored/flag", "restored/login"],
    ["restore", "--overwrite", "--all", BACKUP],
    ["get", "lasting", "none", "restored/flag", "restored/login"],
    ["ls", "--values", "--separator", "/" * 65],
]


def command_line(binary, files, on_socket):
    """For each command its exit code, what it prints, and whether it says something on standard error."""
    socket = f"{files}/commands.sock"
    settings = {"CLIENT_PORT": "off", "CLIENT_SOCKET": socket} if on_socket else {}
    seen = {}
    shutil.rmtree(files / "mirror-of-tree", ignore_errors=True)  # The other binary has left it.

    with ready_sidecar(binary, 1, settings) as sidecar:
        server = ["--server", f"unix:{socket}" if on_socket else f"{sidecar.ip}:8081"]
        for number, command in enumerate(COMMANDS):
            stdin = command[-1] if isinstance(command[-1], bytes) else b""
            words = [word.replace("FILES", str(files)) for word in command if isinstance(word, str)]
            code, out, err = run(binary, [*words, *server], stdin=stdin)
            out = re.sub(rb"[0-9a-f]{16}-[0-9a-f]{8}|(?<=\"origin\":\")[0-9a-f]{8}|(?<=Ms\":)\d+", b"X", out)
            out = re.sub(rb'(?<="ttl":")\d+', b"X", out)
            # The tombstones that `du` counts are those of the whole map, of which some expire.
            out = re.sub(rb' +\d+ +\d+(?=  deleted keys)|(?<="deleted":)\{"keys":\d+,"bytes":\d+\}', b"X", out)
            seen[f"{number} {command}"[:200]] = {"exit code": code, "prints": out, "complains": bool(err)}

        for words in [["watch", "b"], ["watch", "--prefix", "", "--changed"]]:
            watching = subprocess.Popen([binary, *words, *server], env={}, stdout=subprocess.PIPE)
            has_printed = select.select([watching.stdout], [], [], HANG_LIMIT_SECS)[0]
            seen[str(words)] = watching.stdout.readline() if has_printed else b"nothing"
            watching.kill()
            watching.communicate(timeout=HANG_LIMIT_SECS)
    return seen


@pytest.mark.parametrize("on_socket", [False, True], ids=["port", "socket"])
def test_commands_do_the_same(stage, old, on_socket):
    stage.file("tree.json", json.dumps(TREE))

    before, after = command_line(old, stage.folder, on_socket), command_line(BINARY, stage.folder, on_socket)
    assert_kept("the commands do the same", before, after)


# For each map in turn, its commands on one folder of backups. A dictionary at the end has variables.
BACKUP_COMMANDS = [
    [
        ["backup", "FOLDER"],
        ["restore", "FOLDER"],
        ["put", "flags/a", "on"],
        ["put", "price", "1"],
        ["put", "bans/a", "yes", "--ttl", "1h"],
        ["backup"],
        ["backup", "/no/such/folder"],
        ["backup", "FOLDER"],
        ["backup", "FOLDER", "--keep", "0"],
        ["backup", "FOLDER", "--keep", "many"],
        ["backup", "FOLDER", {"KEEP": "3"}],
        ["backup", "FOLDER", "--keep", "2", {"KEEP": "1"}],
        ["restore", "FOLDER"],
    ],
    [
        ["put", "price", "factory"],
        ["restore", "FOLDER", "--dry-run"],
        ["restore", "FOLDER", "--prefix", "flags/"],
        ["restore", "FOLDER"],
        ["restore", "FOLDER"],
        ["restore", "FOLDER", "--with-ttl", "--prefix", "bans/", {"BACKUP": "5"}],
        ["restore", "FOLDER", "--backup", "99"],
        ["del", "flags/a"],
        ["restore", "FOLDER", "--overwrite", "--prefix", "flags/", "--dry-run"],
        ["restore", "FOLDER", "--overwrite", "--prefix", "flags/"],
        ["restore", "FOLDER", "--overwrite", "--backup", "5"],
        ["restore", "FOLDER", "--overwrite", "--prefix", "flags/", "--backup", "5"],
        ["backup", "FOLDER", "--keep", "1"],
        ["restore", "FOLDER", "--overwrite", "--all", "--backup", "5"],
        ["backup", "FOLDER", "--keep", "1", "--give-up", "5"],
    ],
    [
        ["put", "price", "2"],
        ["backup", "FOLDER", "--keep", "1"],
        ["backup", "FOLDER", "--keep", "1", {"GIVE_UP": "all"}],
    ],
]


def backups(binary, folder):
    """For each command its exit code, and what the folder and the map hold afterwards. Most of what it says is for people."""
    folder.mkdir()
    seen = {}

    for commands in BACKUP_COMMANDS:
        with ready_sidecar(binary, 1) as sidecar:
            for command in commands:
                variables = command[-1] if isinstance(command[-1], dict) else {}
                words = [folder if word == "FOLDER" else word for word in command if isinstance(word, str)]
                code, out, _ = run(binary, [*words, "--server", f"{sidecar.ip}:8081"], variables)

                seen[f"{len(seen)} {command}"] = {
                    "exit code": code,
                    "keys of a dry run": out if "--dry-run" in words else None,
                    "lost maps": len(re.findall(rb"^the map was lost", out, re.MULTILINE)) if words[0] == "backup" else None,
                    "files": {suffix: serials_in(folder, suffix) for suffix in ["ndjson", "settled", "differs"]},
                    "map": sidecar.get("/map?prefix="),
                }
    return seen


def test_backup_and_restore_do_the_same_with_a_folder(tmp_path, old):
    assert_kept("backup and restore do the same with a folder", backups(old, tmp_path / "old"), backups(BINARY, tmp_path / "new"))


def development(binary, *options):
    """What `dev` prints, and what its sidecar answers."""
    command = [binary, "dev", "--client-port", "0", *options]
    seen = {}

    with subprocess.Popen(command, env={"CLIENT_BIND": f"{NET}.1"}, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as dev:
        try:
            url, export = (dev.stdout.readline().decode() for _ in range(2))
            server = url.strip().removeprefix("http://")
            export = re.sub(r" PATH=.*", "", export)  # That depends on the program's name and folder.
            seen["prints"] = (url + export).replace(NET, "NET").replace(server.rpartition(":")[2], "PORT")
            seen["size"] = json.loads(run(binary, ["stats", "--json", "--server", server])[1])["maxStoreBytes"]

            for replicas in ["ready", "all", "1"]:
                put = ["put", "a", "1", "--replicas", replicas, "--wait", "10ms", "--server", server]
                seen[f"replicas={replicas}"] = run(binary, put)[0]
        finally:
            dev.terminate()
    return seen | {"exit code": dev.returncode}


def test_dev_does_the_same(old):
    assert_kept("dev does the same", development(old), development(BINARY))


def test_dev_does_the_same_with_a_file(tmp_path, old):
    with_file = ["--snapshot-file", tmp_path / "dev.snapshot"]
    assert_kept("dev does the same with a file", development(old, *with_file), development(BINARY, *with_file))
