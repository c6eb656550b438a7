"""Runs a released binary and a new one with the same settings, commands and requests. What the released one accepts, does,
names and counts, the new one must too; what it refuses, the new one refuses with the same exit code on the same streams.

Usage: tests/released/same.py RELEASED-BINARY NEW-BINARY RELEASED-MINIMAL NEW-MINIMAL
The last line is the verdict: "same: N passed, N failed".
"""

import base64
import json
import random
import re
import select
import shutil
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import HANG_LIMIT_SECS
from harness.report import check
from harness.settings import all_settings
from harness.wait import until
from sidecar import FILES, NET, Sidecar, comes_true, compare, file, finish, lost_lines, run, serials_in

OLD, NEW, OLD_MINIMAL, NEW_MINIMAL = (str(Path(path).resolve()) for path in sys.argv[1:5])
# For addresses that are not the test's own. Two runs at the same time are likely to get different ports.
FIRST_PORT = random.randrange(10000, 30000, 500)
TOKEN = "a-token-of-a-client"
READ_TOKEN = "a-token-of-a-reader"
ABSENT_PEER = f"{NET}.255"
SAMPLES = Path(__file__).parent

KEYS = [run(OLD, ["keygen"])[1].decode() for _ in range(2)]
ONE_KEY = file("one-key", KEYS[0])
ONE_TOKEN = file("token", TOKEN)
ONE_READ_TOKEN = file("read-token", READ_TOKEN)
DEFAULTS = str(Path(file("defaults/greeting", "hello")).parent)
DURATIONS = ["250ms", "1s", "90s", "5m", "1h", "1h30m", "1h 30m", "2min", "1day", "0s", "0ms", "0", "1", "1.5s", "-1s", "soon", "367days"]
DURATIONS += ["auto", "1M"]
SIZES = ["1", "4096", "64KiB", "1MiB", "16MiB", "17MiB", "1GiB", "0", "1kB", "1K", "1 MiB", "-1", "many"]
SIZES += ["64Ki", "1Mi", "1.5Mi", "1Gi", "1M", "1m"]
TRUTHS = ["true", "false", "1", "yes", "True", "FALSE", "auto"]
TOKEN_FILES = [
    ONE_TOKEN,
    file("tokens", f"another-token-of-a-client\n\n{TOKEN}\n"),
    file("short-token", "short\n"),
    file("empty", ""),
    "/no/such/file",
]
SERVICES = ["IP", "IP , IP:46747", "a:b:c", "a b", "a,", "a:0"]
FOREIGN_SERVICES = ["gossip-sidecar", "shop-gossip.shop.svc.cluster.local.", "a_b:1,c.d", "10.0.0.7:46747 , [fd00::7]:46747", "::1"]

# Each setting in the forms that people write, right and wrong; the released binary says which is which. IP stands for an address
# of the test's own.
FORMS = {
    "CLIENT_PORT": ["80", "8080", "08080", "+8080", "65535", "0", "65536", "http", " 80", "off"],
    "CLIENT_BIND": ["127.0.0.1", "::1", "IP,127.0.0.1", " IP , 127.0.0.1 ", "[::1]", "IP,", "IP:80", "localhost"],
    "CLIENT_SOCKET": [f"{FILES}/IP.sock", "/no/such/folder/http.sock"],
    "CLIENT_SOCKET_MODE": ["660", "0600", "777", "888", "1777", "rw"],
    "API_TOKEN_FILE": TOKEN_FILES,
    "API_READ_TOKEN_FILE": [ONE_READ_TOKEN, *TOKEN_FILES],
    "CLIENT_INSECURE": TRUTHS,
    "ALLOWED_HOSTS": ["map.example", "a.example, map.example", "a.example", "map.example:80", "a b"],
    "METRICS_BIND": ["IP:9464", "IP:9464,IP:9465", "IP", "9464", "IP:0"],
    "PEER_PORT": ["46747", "1024", "0", "70000", "gossip"],
    "PEER_BIND": ["127.0.0.1", "IP, 127.0.0.1", "IP:1", "localhost"],
    "SERVICE_DNS_NAME": SERVICES,
    "READY_DNS_NAME": SERVICES,
    "DNS_CACHE_TIME": DURATIONS,
    "MY_POD_IP": ["IP", "fd00::7", "[fd00::7]", "pod-1"],
    "MY_POD_NAME": ["pod-1", "a pod"],
    "MY_POD_NAMESPACE": ["shop", "a namespace"],
    "MY_JOB_NAME": ["report-1"],
    "CLUSTER": ["shop-eu.1", "A_b", "a b", "a/b", "é", "x" * 63, "x" * 64, "x" * 65, "x" * 300],
    "GUEST": TRUTHS,
    "GOSSIP_KEY_FILE": [
        ONE_KEY,
        file("two-keys", f"# new\n{KEYS[1]}\n{KEYS[0]}"),
        file("key-in-utf-16", KEYS[0].encode("utf-16")),
        file("url-safe-key", base64.urlsafe_b64encode(b"\xfb\xff" * 16)),
        file("raw-key", base64.b64decode(KEYS[0])),
        file("no-key", "not a key\n"),
        "/no/such/file",
    ],
    "GOSSIP_KEY_MODE": ["accept", "send", "require", "Require", "off", "auto"],
    "SYNC_INTERVAL": [*DURATIONS, "10ms", "9ms"],
    "MAX_KEY_BYTES": [*SIZES, "512"],
    "MAX_VALUE_BYTES": SIZES,
    "MAX_STORE_BYTES": [*SIZES, "1024GiB", "1025GiB", "1Ti", "1T", "2Ti", "1e6", "4E6", "1e99"],
    "MAX_CONNECTIONS": ["1", "16", "100", "16384", "1000000", "0", "-1", "1k", "many", "auto"],
    "HTTP_THREADS": ["1", "2", "4", "0", "5", "many", "auto"],
    "DEFAULTS_DIR": [DEFAULTS, "/no/such/folder"],
    "FLAGS_PREFIX": ["flags/", "features/", "/", "a b", "é", "x" * 2000],
    "SNAPSHOT_FILE": [f"{FILES}/IP.snapshot", "/no/such/folder/map"],
    "SNAPSHOT_INTERVAL": DURATIONS,
    "TOMBSTONE_TTL": DURATIONS,
    "READY_TIMEOUT": DURATIONS,
    "DRAIN_TIMEOUT": DURATIONS,
    "LOG_LEVEL": ["off", "error", "warn", "info", "debug", "trace", "INFO", "Warn", "verbose", "3"],
    "GOSSIP_LOG_FORMAT": ["logfmt", "json", "JSON", "Logfmt", " json", "text"],
    "LOG_CHANGES": ["*", "flags/", "a, flags/", "flags/*", "a,"],
}
# With these a sidecar would listen beyond loopback, ask a DNS server, or call somebody else, so they are parsed and not served.
ONLY_PARSED = {
    "CLIENT_BIND": ["0.0.0.0", "::", "::,0.0.0.0", "10.0.0.7"],
    "METRICS_BIND": ["[::1]:9464", "0.0.0.0:9464", "0.0.0.0:9464,[::]:9464"],
    "PEER_BIND": ["::", "0.0.0.0", "::,0.0.0.0"],
    "SERVICE_DNS_NAME": FOREIGN_SERVICES,
    "READY_DNS_NAME": FOREIGN_SERVICES,
    # What Kubernetes sets for a Service named "client" or "peer".
    "CLIENT_PORT": ["tcp://10.0.0.7:80"],
    "PEER_PORT": ["tcp://10.0.0.7:80"],
}


def flag(name):
    return "--" + name.lower().replace("_", "-")


# --- what they say of themselves --------------------------------------------------------------------------------------


def words_of_help(binary):
    """The commands, options and settings that the help lists on any of its pages, each at the beginning of a line."""

    def entries(*topic):
        return re.findall(r"^  (--[\w-]+|\w+)(?=[ =])", run(binary, ["help", *topic])[1].decode(), re.MULTILINE)

    commands = [word for word in entries() if word.isalpha() and word.islower()]
    on_pages = [word for topic in [*commands, "settings"] for word in entries(topic) if word.startswith("--") or word.isupper()]
    return {*entries(), *on_pages}


def texts(binary):
    """The lines of the pages of a sidecar with one key, with numbers and ids masked."""
    with Sidecar(binary, 249, {"CLIENT_PORT": "8081", "GOSSIP_KEY_FILE": ONE_KEY}) as sidecar:
        sidecar.wait_until_ready()
        sidecar.request("PUT", "/map/greeting", b"hello")
        found = {page: sidecar.request("GET", page)[1] for page in ["/stats", "/metrics", "/"]}
    # The wording of a metric's help is no interface. Its name is.
    found["/metrics"] = re.sub(rb"^(# HELP \S+) .*", rb"\1", found["/metrics"], flags=re.MULTILINE)
    # Nor are the page's markup and style. What it says is.
    found["/"] = re.sub(rb"<style>.*</style>|<[^>]*>", b" ", found["/"], flags=re.DOTALL)
    varying = r"\b[0-9a-f]{7,}\b(-dirty)?|\bunknown\b|\d[\d.]*( ?m?s\b)?"
    return {name: re.sub(varying, "N", text.decode()).splitlines() for name, text in found.items()}


# --- settings ---------------------------------------------------------------------------------------------------------


def parsed(binary, name, arguments, settings):
    """What comes of a setting where it is only parsed: the exit code, on which streams it says something, and whether it names
    the setting."""
    code, out, err = run(binary, ["sizing", *arguments], settings)
    return {"exit code": code, "says": (bool(out), bool(err)), "names it": name.encode() in err}, out


def memory(text):
    """The last line of `sizing` begins with the limit that a container needs."""
    return int(text.splitlines()[-1].split()[0]) if text else 0


def parse(name, value):
    spellings = {
        f"{name}={value}": ([], {name: value}),
        f"{flag(name)} {value}": ([flag(name), value], {name: "a flag wins"}),
        f"{flag(name)}={value}": ([f"{flag(name)}={value}"], {}),
    }
    for spelling, given in spellings.items():
        (old, old_text), (new, new_text) = parsed(OLD, name, *given), parsed(NEW, name, *given)
        compare(f"{spelling[:80]} is parsed alike", old, new)
        if memory(new_text) > memory(old_text):
            check(False, f"{spelling[:80]}: memory", f"needs {memory(new_text)} MiB instead of {memory(old_text)}")


REQUESTS = [
    ("GET", "/"),
    ("GET", "/healthz"),
    ("GET", "/readyz"),
    ("GET", "/peers"),
    ("GET", "/map/greeting"),
    ("GET", "/map/absent"),
    ("GET", "/map"),
    ("GET", "/nowhere"),
    ("PATCH", "/map/a"),
    ("PUT", "/map/a", b"value"),
    ("PUT", "/map/" + "k" * 600, b"value"),
    ("PUT", "/map/large", b"v" * 70000),
    ("GET", "/keys?prefix=a"),
    ("DELETE", "/map/a"),
    ("GET", "/problems"),
    # FLAGS_PREFIX decides which of the two flags is found.
    ("PUT", "/map/flags/first", b"on"),
    ("PUT", "/map/features/second", b"on"),
    ("POST", "/ofrep/v1/evaluate/flags/first"),
    ("POST", "/ofrep/v1/evaluate/flags/second"),
    ("PUT", "/map/confirmed?replicas=ready&wait=1s", b"value"),
    ("GET", "/?prefix=flags/&after=flags/a"),
]
# Counters, and what else differs between two runs of one binary or between two builds.
OF_THIS_RUN = re.compile(r"n[A-Z]\w*|up\w*|node|version|digest|lineage|connections|bodyBytes|responseBytes")


def served(binary, place, settings):
    """What a sidecar with these settings answers, tells and counts."""
    if "SNAPSHOT_FILE" in settings:
        Path(settings["SNAPSHOT_FILE"]).unlink(missing_ok=True)  # The other binary has left it.

    with Sidecar(binary, place, settings, may_exit=True) as sidecar:
        if sidecar.process.poll() is not None:
            code, out, err = sidecar.stop()
            return {"exit code": code, "says": (bool(out), bool(err)), "names": set(re.findall(r"\b[A-Z]+(?:_[A-Z]+)+\b", err))}
        seen = {"ready": comes_true(sidecar.is_ready, secs=2)}
        token = {"Authorization": f"Bearer {TOKEN}"}
        if ABSENT_PEER in settings.get("SERVICE_DNS_NAME", ""):
            # A sidecar may be ready before its first call has failed.
            until("its call fails", lambda: b"peersFailing=1" in sidecar.request("GET", "/stats")[1])
        for request in REQUESTS:
            seen[" ".join(request[:2])[:40]] = sidecar.status(*request, headers=token)
        seen["without a token"] = sidecar.status("GET", "/map/a")
        if "API_READ_TOKEN_FILE" in settings:
            read_token = {"Authorization": f"Bearer {READ_TOKEN}"}
            seen["with a token that can only read"] = [sidecar.status(method, "/map/a", headers=read_token) for method in ["GET", "PUT"]]
        seen["another Host"] = sidecar.status("GET", "/map/a", headers=token | {"Host": "map.example"})
        seen["METRICS_BIND"] = [sidecar.status("GET", "/metrics", port=port) for port in [9464, 9465]]
        stats = sidecar.stats(headers=token)
        if "TOMBSTONE_TTL" in settings:
            # On a busy machine, a short one may have run out since the deletion.
            stats |= {"tombstones": "", "storeBytes": ""}
        if settings.get("MAX_CONNECTIONS", "auto") != "auto" and int(stats["maxConnections"]) < int(settings["MAX_CONNECTIONS"]):
            # What the limit on open files leaves depends on how many descriptors a version needs for itself.
            stats["maxConnections"] = "lowered"
        seen["/stats"] = {name: "" if OF_THIS_RUN.fullmatch(name) else value for name, value in stats.items()}
        metrics = sidecar.request("GET", "/metrics", headers=token)[1].decode()
        metrics = re.sub(r'\b(version|commit)="[^"]*"', r"\1", metrics)
        # Whether a probe came before the sidecar was ready is a matter of chance.
        metrics = re.sub(r'.*endpoint="state",code="5xx".*\n', "", metrics)
        seen["/metrics"] = set(re.findall(r"^(# TYPE .*|\w+(?:\{.*\})?)(?: \S+)?$", metrics, re.MULTILINE))
        if "CLIENT_SOCKET" in settings:
            seen["mode of the socket"] = Path(settings["CLIENT_SOCKET"]).stat().st_mode
        code, out, log = sidecar.stop()
        seen["exit code"] = code
        seen["standard output"] = out
        if "SNAPSHOT_FILE" in settings:
            # A lone pod warns only of writes that it has not saved, and whether a save comes before the exit is a matter of chance.
            log = log.replace('level=warn msg="exiting without a peer', 'level=info msg="exiting without a peer')
            # Whether the file is read before or after the peers are known is a matter of chance too.
            log = re.sub(r'level=warn(?= msg="ready after \d+ ms (since READY_TIMEOUT|of waiting))', "level=info", log)
        seen["levels in the log"] = set(re.findall(r"level=(error|warn|info)", log))
        seen["log"] = set(re.findall(r"started: node \w+, (.*)\"|(gossip keys .*)\"", log))
        return seen


# There are more forms than places, and a slow sidecar may still run when its place comes round again.
PLACES = {place: threading.Lock() for place in range(1, 241)}


def serve(place, name, value):
    ports = {"CLIENT_PORT": str(FIRST_PORT + place), "PEER_PORT": str(FIRST_PORT + 250 + place)}
    settings = ports | {"READY_TIMEOUT": "0s", name: value}
    if name == "GOSSIP_KEY_MODE":
        settings["GOSSIP_KEY_FILE"] = ONE_KEY
    if name == "API_READ_TOKEN_FILE":
        settings["API_TOKEN_FILE"] = ONE_TOKEN
    if name == "CLIENT_SOCKET_MODE" or (name, value) == ("CLIENT_PORT", "off"):
        settings["CLIENT_SOCKET"] = f"{FILES}/{place}.sock"
    if name == "SNAPSHOT_INTERVAL":
        settings["SNAPSHOT_FILE"] = f"{FILES}/{place}.snapshot"
    if name == "READY_TIMEOUT":
        # Only where a peer is listed there is something to wait for.
        settings |= {"SERVICE_DNS_NAME": f"{NET}.{place},{ABSENT_PEER}", "DRAIN_TIMEOUT": "0s"}
    if run(OLD, ["sizing"], settings)[0] != 0:
        return  # `parse` has compared how it is refused.
    with PLACES[place]:
        old, new = served(OLD, place, settings), served(NEW, place, settings)
    for limit in ["maxBlockedRequests", "maxFeeds"]:
        # These limits may grow.
        if limit in old.get("/stats", {}) and int(new["/stats"][limit]) > int(old["/stats"][limit]):
            new["/stats"][limit] = old["/stats"][limit]
    compare(f"{name}={value[:60]} has the same effect", old, new)


# --- the command line -------------------------------------------------------------------------------------------------

JOURNAL_ALONE = (SAMPLES / "journal-1/map.journal").read_bytes()
BACKUP = b"""{"key":"lasting","value":"overwritten since"}
{"key":"none","value":"deleted since"}
{"key":"restored/flag","value":"on"}
{"key":"restored/login","value":"3","ttl":"3600000ms"}
"""
CUT_OFF_EXPORT = b'{"key":"cut/off","value":"1","modifiedMs":1,"exportBegins":true}\n'
EXPORTED_LOGIN = b'{"key":"restored/login","value":"3","ttl":"3600000ms","expiresMs":4000000000000}\n'
MIRROR_ONCE = ["mirror", "--prefix", "tree/", f"{FILES}/mirror-of-tree", "--once"]

# In this order, on one sidecar. Bytes at the end are standard input.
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
    ["mirror", "once/", f"{FILES}/mirror", "--once", "--settle", "10ms", "--exec", f"cat {FILES}/mirror/*"],
    ["mirror", "once/", f"{FILES}/mirror", "--once", "--exec", "false"],
    ["mirror", "once/", f"{FILES}/mirror", "--once", "--settle", "soon"],
    ["mirror", "once/"],
    ["import", file("tree.json", json.dumps({"tree/a/1": "one", "tree/a/2": "two\nlines", "tree/b:c": "3", "tree/gone": "4"}))],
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
    [*MIRROR_ONCE, "--plain-files", "--file-mode", "0640", "--exec", f"stat --format=%A {FILES}/mirror-of-tree/a/1"],
    [*MIRROR_ONCE, "--exec", "exec sleep 60", "--time-limit", "100ms"],
    [*MIRROR_ONCE, "--file-mode", "rw"],
    [*MIRROR_ONCE, "--reload-url", "ftp://localhost/"],
    [*MIRROR_ONCE, "--reload-process", "no-such-process", "--reload-signal", "USR1"],
    [*MIRROR_ONCE, "--reload-signal", "USR1"],
    ["import", "--from", "consul", b'[{"key":"in/without-flags","value":"Nw=="}]'],
    ["get", "in/without-flags"],
    ["del", "none", "--replicas", "1", "--wait", "10ms"],
    ["export", "tree/", "--output", f"{FILES}/export"],
    ["export", "--output", "/no/such/folder/export"],
    ["import", "--dry-run", f"{FILES}/export"],
    ["import", "--dry-run", b'{"key":"dry/a","value":"1"}\nmalformed\n'],
    ["import", "--add-prefix", "copy/", f"{FILES}/export"],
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


def command_line(binary, place, on_socket=False):
    """For each command its exit code, what it prints, and whether it says something on standard error."""
    socket = f"{FILES}/commands.sock"
    settings = {"CLIENT_PORT": "off", "CLIENT_SOCKET": socket} if on_socket else {"CLIENT_PORT": "8081"}
    seen = {}
    shutil.rmtree(FILES / "mirror-of-tree", ignore_errors=True)  # The other binary has left it.

    with Sidecar(binary, place, settings) as sidecar:
        sidecar.wait_until_ready()
        server = ["--server", f"unix:{socket}" if on_socket else f"{sidecar.ip}:8081"]
        for number, command in enumerate(COMMANDS):
            stdin = command[-1] if isinstance(command[-1], bytes) else b""
            words = [word for word in command if isinstance(word, str)]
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


def backups(binary, place):
    """For each command its exit code, and what the folder and the map hold afterwards. Most of what it says is for people."""
    folder = FILES / "backups"
    shutil.rmtree(folder, ignore_errors=True)  # The other binary has left it.
    folder.mkdir()
    seen = {}

    for commands in BACKUP_COMMANDS:
        with Sidecar(binary, place) as sidecar:
            sidecar.wait_until_ready()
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


# --- routes -----------------------------------------------------------------------------------------------------------

JSON = {"Content-Type": "application/json"}
FLAGS = "/ofrep/v1/evaluate/flags"
FLAG_VALUES = {"on": "on", "off": "off", "integer": "7", "float": "1.0", "text": "blue", "object": '{"a":1}', "null": "null"}

# In this order, on one sidecar.
ROUTES = [
    ("POST", "/map", json.dumps({f"flags/{name}": value for name, value in FLAG_VALUES.items()}), JSON),
    ("POST", "/map", '{"flags/bytes": {"base64": "/w=="}, "json/number": 1.50, "json/list": [1, true]}', JSON),
    ("POST", "/map", '{"json/none": null}', JSON),
    ("POST", "/map", '{"json/form": "a=b"}', {"Content-Type": "application/x-www-form-urlencoded"}),
    ("GET", "/map?prefix=json/"),
    ("GET", "/map?prefix=json/list", None, {"Accept": "application/x-ndjson; values=false"}),
    *(("POST", f"{FLAGS}/{name}", '{"context": {}}', JSON) for name in [*FLAG_VALUES, "bytes", "absent"]),
    ("POST", FLAGS),
    ("GET", FLAGS),
    ("PUT", "/map/flags/capitals", "OFF"),
    ("POST", f"{FLAGS}/capitals"),
    ("PUT", "/map/json/number", "2", {"If-Unmodified-Since": "Sat, 01 Jan 2000 00:00:00 GMT"}),
    ("PUT", "/map/json/number", "2", {"If-Unmodified-Since": "Fri, 01 Jan 2100 00:00:00 GMT"}),
]


def content(status, body):
    """What a program may rely on in a body. JSON may gain members, the words of an error may change, and a version differs
    between two runs."""
    if not body.startswith(b"{"):
        return body if status < 400 else bool(body)

    def without_details(members):
        return {name: value for name, value in members.items() if name not in ["errorDetails", "version", "origin", "modifiedMs"]}

    # As bytes, since Python takes true, 1 and 1.0 for equal.
    document = json.loads(body, object_hook=without_details, parse_int=str.encode, parse_float=str.encode)
    if "flags" in document:
        document["flags"] = {it["key"]: it for it in document["flags"]}
    return document


def routes(binary, place):
    """The responses of a sidecar that has a problem, and what `check` says of it."""
    metrics_bind = f"{NET}.{place}:9464"
    settings = {"CLIENT_PORT": "8081", "METRICS_BIND": metrics_bind, "DEFAULTS_DIR": "/no/such/folder"}
    seen = {}

    with Sidecar(binary, place, settings) as sidecar:
        sidecar.wait_until_ready()
        for request in ROUTES:
            status, body = sidecar.request(*request)
            seen[str(request)] = {"status": status, "body": content(status, body)}

        for path in ["/metrics", "/problems", "/healthz", "/readyz"]:
            seen[f"HEAD {path} on METRICS_BIND"] = sidecar.status("HEAD", path, port=9464)

        # The name of a problem stays. The text after its colon may change.
        for port in [8081, 9464]:
            status, body = sidecar.request("GET", "/problems", port=port)
            seen[f"/problems on port {port}"] = (status, body.partition(b":")[0])

        problems = sidecar.request("GET", "/problems", headers={"Accept": "application/json"})[1]
        seen["the members of /problems in JSON"] = set(re.findall(rb'"(\w+)":', problems))

        # After an upgrade or a roll-back, one version checks pods of the other.
        for age, asker in [("released", OLD), ("same", binary)]:
            for option, address in [("--server", f"{sidecar.ip}:8081"), ("--service", metrics_bind)]:
                code, out, _ = run(asker, ["check", option, address])
                seen[f"check {option} of the {age} version"] = (code, out.partition(b":")[0])
    return seen


def pod_names_and_defaults(binary, place):
    """What shows only on a sidecar that has a name and a default."""
    settings = {"CLIENT_PORT": "8081", "MY_POD_NAME": "pod-1", "DEFAULTS_DIR": DEFAULTS}

    with Sidecar(binary, place, settings) as sidecar:
        sidecar.wait_until_ready()
        for key in ["shop/first", "shop/second", "other/third"]:
            sidecar.request("PUT", f"/map/{key}", b"value")

        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{sidecar.ip}:8081/map/shop/first") as response:
            seen = {"Written-By-Pod": response.headers["Written-By-Pod"]}

        record = sidecar.request("GET", "/map?prefix=other/", headers={"Accept": "application/x-ndjson"})[1]
        seen["pod"] = json.loads(record).get("pod")

        page = sidecar.request("GET", "/?prefix=shop/&after=shop/first", headers={"Accept": "text/html"})[1]
        seen["the status page's search"] = [key in page for key in [b"shop/second", b"other/third"]]

        code, export, _ = run(binary, ["export", "--no-defaults", "--server", f"{sidecar.ip}:8081"])
        seen["export --no-defaults"] = code, re.sub(rb'(?<=Ms":)\d+', b"X", export)

    seen["help mirror"] = run(binary, ["help", "mirror"])[0]
    return seen


def folders_and_deletions(binary, place):
    """Listings by folder, and what is told of a deleted key."""
    with Sidecar(binary, place, {"CLIENT_PORT": "8081", "MY_POD_NAME": "pod-1"}) as sidecar:
        sidecar.wait_until_ready()
        for key in ["shop/a/1", "shop/a/2", "shop/b", "shop/gone"]:
            sidecar.request("PUT", f"/map/{key}", b"the-whole-value")
        sidecar.request("DELETE", "/map/shop/gone")

        seen = {}
        for query in ["separator=/", "prefix=shop/&separator=/", "prefix=shop/&separator=/&after=shop/a/", "separator="]:
            for media_type in ["text/plain", "application/json"]:
                status, body = sidecar.request("GET", f"/keys?{query}", headers={"Accept": media_type})
                seen[f"/keys?{query} as {media_type}"] = (status, content(status, body))

        try:
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{sidecar.ip}:8081/map/shop/gone")
        except urllib.error.HTTPError as absence:
            seen["Deleted-At"] = re.sub(r"\d", "N", absence.headers["Deleted-At"] or "")
            seen["Deleted-By"] = absence.headers["Deleted-By"] == sidecar.stats()["node"]
            seen["Deleted-By-Pod"] = absence.headers["Deleted-By-Pod"]

        for key in ["shop/b", "shop/gone"]:
            status, page = sidecar.request("GET", f"/?key={key}", headers={"Accept": "text/html"})
            seen[f"the page of {key}"] = (status, b"the-whole-value" in page)

        stats = run(binary, ["stats", "--json", "--server", f"{sidecar.ip}:8081"])[1]
        seen["stats --json"] = {name: type(value) for name, value in json.loads(stats).items()}
    return seen


def headers_of_state(binary, place):
    """The headers of state, where they apply and where they do not. The text of `Room` is for people, and may change."""
    settings = {"CLIENT_PORT": "8081", "MAX_STORE_BYTES": "16384", "DRAIN_TIMEOUT": "0s"}
    seen = {}

    with Sidecar(binary, place, settings) as sidecar:
        sidecar.wait_until_ready()
        seen["Has-Map with the map"] = sidecar.header("/problems", "Has-Map")
        seen["Started-Empty"] = re.sub(r"\d+", "N", sidecar.header("/problems", "Started-Empty") or "")

        sidecar.request("PUT", "/map/deleted", b"value")
        sidecar.request("DELETE", "/map/deleted")
        seen["Tombstone"] = [sidecar.header(f"/map/{key}", "Tombstone") for key in ["deleted", "absent"]]

        for name in ["Lineage", "Absent-Deletions", "Cluster-Time", "Tombstone-Ttl", "Free-Bytes", "Free-Lasting-Bytes", "No-Defaults"]:
            seen[name] = re.sub(r"\b[0-9a-f]{12}\b|\d+", "N", sidecar.header("/problems", name) or "")

        seen["Room with room"] = [bool(sidecar.header(path, "Room")) for path in ["/stats", "/problems"]]
        sidecar.fill()
        seen["Room when nearly full"] = [bool(sidecar.header(path, "Room")) for path in ["/stats", "/problems"]]

    with Sidecar(binary, place, settings) as sidecar:
        sidecar.wait_until_ready()
        seen["Forgotten-Deletions at first"] = sidecar.header("/problems", "Forgotten-Deletions")

        # Of these keys, the share for absent ones holds the first, but not all.
        remembered = [sidecar.request("DELETE", f"/map/absent-{number}").headers["Remembered"] for number in range(50)]
        seen["Remembered"] = [remembered[0], remembered[-1]]
        seen["Forgotten-Deletions"] = sidecar.header("/problems", "Forgotten-Deletions")

    with Sidecar(binary, place, settings | {"SERVICE_DNS_NAME": f"{NET}.{place},{ABSENT_PEER}", "READY_TIMEOUT": "0s"}) as sidecar:
        sidecar.wait_until_ready()
        seen["Has-Map without the map"] = sidecar.header("/problems", "Has-Map")

    has_each = seen["Tombstone"][0] and all(seen["Room when nearly full"]) and seen["Has-Map without the map"] and seen["Started-Empty"]
    has_each = has_each and seen["Remembered"][-1] and seen["Forgotten-Deletions"]
    check(has_each, f"{Path(binary).name} sends each header", seen)
    return seen


def text_on_request(binary, place):
    """The routes on which `Accept: text/plain` gives UTF-8 text. The words of a refusal may change."""
    values = {"text/name": "Zoë", "text/lines": "9,99 €\n100 %", "bytes/one": b"\xff"}
    targets = ["/map/text/name", "/map?k=text/name", "/map?k=text/name&k=text/lines", "/map?prefix=text/", "/map?prefix=text/&limit=1"]
    targets += ["/map/bytes/one", "/map?k=text/name&k=bytes/one", "/map?prefix=bytes/"]
    seen = {}

    with Sidecar(binary, place) as sidecar:
        sidecar.wait_until_ready()
        for key, value in values.items():
            sidecar.put(key, value)

        for target in targets:
            for accept in ["text/plain", "text/plain; charset=utf-8", "text/plain, */*", "*/*"]:
                response = sidecar.request("GET", target, headers={"Accept": accept})
                seen[f"{target} as {accept}"] = (response.status, response.headers["Content-Type"], content(*response))

    expected = (200, "text/plain; charset=UTF-8", "text/name=Zoë\n".encode())
    check(seen["/map?k=text/name as text/plain"] == expected, f"{Path(binary).name} sends text", seen)
    return seen


def logged_changes(binary, place):
    """The fields of each line that LOG_CHANGES logs, with times masked."""
    settings = {"CLIENT_PORT": "8081", "MY_POD_NAME": "pod-1", "LOG_CHANGES": "flags/", "LOG_LEVEL": "off", "API_TOKEN_FILE": ONE_TOKEN}
    headers = {"Authorization": f"Bearer {TOKEN}", "User-Agent": "a client"}
    changes = [("a", b"on"), ("a", b'two "quoted"\nlines'), ("a?ttl=1h", b"\xff"), ("a", b"v" * 2000), ("a", None), ("b%20c", b"")]

    with Sidecar(binary, place, settings) as sidecar:
        sidecar.wait_until_ready()
        for target, value in changes:
            sidecar.request("DELETE" if value is None else "PUT", f"/map/flags/{target}", value, headers)
        lines = sidecar.stop()[2].splitlines()

    check(len(lines) == len(changes), f"{Path(binary).name} logs each change", f"it logs {lines}")
    seen = {}
    line_of_version = {}
    for number, line in enumerate(lines):
        fields = dict(re.findall(r'(\w+)=("(?:[^"\\]|\\.)*"|\S*)', line))
        line_of_version[fields.get("version")] = number
        if "previous" in fields:
            fields["previous"] = f"the version in line {line_of_version.get(fields['previous'])}"

        varying = fields.keys() & {"time", "ts", "version", "new_ttl", "old_ttl"}
        seen[number] = fields | {name: re.sub(r"[0-9a-f]+", "N", fields[name]) for name in varying}
    return seen


def development(binary, place, *options):
    """What `dev` prints, and what its sidecar answers."""
    command = [binary, "dev", "--client-port", "0", *options]
    seen = {}

    with subprocess.Popen(command, env={"CLIENT_BIND": f"{NET}.{place}"}, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as dev:
        try:
            url, export = (dev.stdout.readline().decode() for _ in range(2))
            server = url.strip().removeprefix("http://")
            export = re.sub(r" PATH=.*", "", export)  # That depends on the program's name and folder.
            seen["prints"] = (url + export).replace(NET, "NET").replace(server.rpartition(":")[2], "PORT")
            seen["size"] = json.loads(run(binary, ["stats", "--json", "--server", server])[1])["maxStoreBytes"]

            for replicas in ["ready", "all", "1"]:
                seen[f"replicas={replicas}"] = run(binary, ["put", "a", "1", "--replicas", replicas, "--wait", "10ms", "--server", server])[0]
        finally:
            dev.terminate()
    return seen | {"exit code": dev.returncode}


def minimal_program(binary, place):
    """What the minimal program answers with the settings that it honours, and how `health` ends."""
    settings = {"PEER_PORT": "46747", "MY_POD_IP": f"{NET}.{place}", "CLUSTER": "shop", "DNS_CACHE_TIME": "30s", "LOG_LEVEL": "warn"}
    settings |= {"MAX_KEY_BYTES": "512", "MAX_VALUE_BYTES": "64KiB", "MAX_STORE_BYTES": "4MiB", "SYNC_INTERVAL": "1s"}
    settings |= {"TOMBSTONE_TTL": "1h", "READY_TIMEOUT": "0s", "DRAIN_TIMEOUT": "0s", "METRICS_BIND": f"{NET}.{place}:9464"}
    settings |= {"GOSSIP_KEY_FILE": ONE_KEY, "GOSSIP_KEY_MODE": "require", "ALLOWED_HOSTS": "map.example"}
    seen = {}

    with Sidecar(binary, place, settings) as node:
        node.wait_until_ready()
        for number, request in enumerate([("PUT", "/map?k=a%20b", b"v"), ("GET", "/map?k=a%20b"), ("GET", "/map/a%20b"), *REQUESTS]):
            status, body = node.request(*request)
            seen[f"{number} {request[:2]}"[:40]] = (status, body if status == 200 else None)

        seen["Host"] = [node.status("GET", "/map/a%20b", headers={"Host": host}) for host in ["map.example", "other.example"]]
        seen["probes"] = [node.status("GET", path, port=9464) for path in ["/healthz", "/readyz"]]
        seen["health"] = [run(binary, arguments, node.settings)[0] for arguments in [["health"], ["health", "--ready"]]]
        return seen | {"exit code": node.stop()[0]}


# --- all of it --------------------------------------------------------------------------------------------------------

compare("--help lists every command, option and setting", words_of_help(OLD), words_of_help(NEW))
check(all_settings(OLD), "the release shows defaults")
compare("--help shows the same defaults", all_settings(OLD), all_settings(NEW))
compare("a changed line is noticed, and an addition is not", ["c d"], lost_lines(["a b", "c d"], ["new", "a x b", "d c"]))
new_texts = texts(NEW)
for name, lines in texts(OLD).items():
    check(lines, f"{name} has a text")
    compare(f"{name} has the same text, apart from additions", set(lost_lines(lines, new_texts[name])), set())
compare("each setting is tried", sorted(all_settings(OLD)), sorted(FORMS))

with ThreadPoolExecutor(4) as pool:
    jobs = []
    for name, forms in FORMS.items():
        own = [value.replace("IP", f"{NET}.{len(jobs) % 200 + 1}") for value in ["", *forms]]
        jobs += [pool.submit(parse, name, value) for value in [*own, *ONLY_PARSED.get(name, [])]]
    for name, forms in FORMS.items():
        for value in forms:
            place = len(jobs) % len(PLACES) + 1
            jobs.append(pool.submit(serve, place, name, value.replace("IP", f"{NET}.{place}")))
    for job in jobs:
        if job.exception():
            pool.shutdown(cancel_futures=True)
        job.result()
compare("the commands do the same", command_line(OLD, 250), command_line(NEW, 250))
compare("the commands do the same on a socket", command_line(OLD, 250, on_socket=True), command_line(NEW, 250, on_socket=True))
compare("backup and restore do the same with a folder", backups(OLD, 250), backups(NEW, 250))
compare("the routes answer the same", routes(OLD, 251), routes(NEW, 251))
compare("pod names and defaults show the same", pod_names_and_defaults(OLD, 252), pod_names_and_defaults(NEW, 252))
compare("folders and deletions show the same", folders_and_deletions(OLD, 253), folders_and_deletions(NEW, 253))
compare("changes are logged the same", logged_changes(OLD, 253), logged_changes(NEW, 253))
compare("dev does the same", development(OLD, 254), development(NEW, 254))
DEV_WITH_FILE = ["--snapshot-file", FILES / "dev.snapshot"]
compare("dev does the same with a file", development(OLD, 254, *DEV_WITH_FILE), development(NEW, 254, *DEV_WITH_FILE))
compare("the headers say the same", headers_of_state(OLD, 253), headers_of_state(NEW, 253))
compare("text is served the same", text_on_request(OLD, 253), text_on_request(NEW, 253))
compare("the minimal program does the same", minimal_program(OLD_MINIMAL, 254), minimal_program(NEW_MINIMAL, 254))
finish("same")
