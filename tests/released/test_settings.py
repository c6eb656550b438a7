"""A released binary and a new one get the same settings. What the released one accepts, does, names and counts, the new one must too;
what it refuses, the new one refuses with the same exit code on the same streams.
"""

import base64
import re
from pathlib import Path

import pytest
from harness import BINARY
from harness.settings import all_settings
from harness.wait import until

from .addresses import NET, OWN_CLIENT_PORT, OWN_PEER_PORT, service_of
from .comparison import assert_deliberate, assert_kept, differences, lost_lines
from .sidecar import Sidecar, comes_true, ready_sidecar, run

TOKEN = "a-token-of-a-client"
READ_TOKEN = "a-token-of-a-reader"
ABSENT_PEER = 255

DURATIONS = ["250ms", "1s", "90s", "5m", "1h", "1h30m", "1h 30m", "2min", "1day", "0s", "0ms", "0", "1", "1.5s", "-1s", "soon", "367days"]
DURATIONS += ["auto", "1M"]
SIZES = ["1", "4096", "64KiB", "1MiB", "16MiB", "17MiB", "1GiB", "0", "1kB", "1K", "1 MiB", "-1", "many"]
SIZES += ["64Ki", "1Mi", "1.5Mi", "1Gi", "1M", "1m"]
TRUTHS = ["true", "false", "1", "yes", "True", "FALSE", "auto"]
TOKEN_FILES = ["FILES/token", "FILES/tokens", "FILES/short-token", "FILES/empty", "/no/such/file"]
SERVICES = ["IP", "IP , IP:46747", "a:b:c", "a b", "a,", "a:0"]
FOREIGN_SERVICES = ["gossip-sidecar", "shop-gossip.shop.svc.cluster.local.", "a_b:1,c.d", "10.0.0.7:46747 , [fd00::7]:46747", "::1"]

# Each setting in the forms that people write, right and wrong; the released binary says which is which. IP stands for an address
# of the test's own, and FILES for the folder of the fixture `files`.
FORMS = {
    "CLIENT_PORT": ["80", "8080", "08080", "+8080", "65535", "0", "65536", "http", " 80", "off"],
    "CLIENT_BIND": ["127.0.0.1", "::1", "IP,127.0.0.1", " IP , 127.0.0.1 ", "[::1]", "IP,", "IP:80", "localhost"],
    "CLIENT_SOCKET": ["FILES/IP.sock", "/no/such/folder/http.sock"],
    "CLIENT_SOCKET_MODE": ["660", "0600", "777", "888", "1777", "rw"],
    "API_TOKEN_FILE": TOKEN_FILES,
    "API_READ_TOKEN_FILE": ["FILES/read-token", *TOKEN_FILES],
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
        "FILES/one-key",
        "FILES/two-keys",
        "FILES/key-in-utf-16",
        "FILES/url-safe-key",
        "FILES/raw-key",
        "FILES/no-key",
        "/no/such/file",
    ],
    "GOSSIP_KEY_MODE": ["accept", "send", "require", "Require", "off", "auto"],
    "SYNC_INTERVAL": [*DURATIONS, "10ms", "9ms"],
    "MAX_KEY_BYTES": [*SIZES, "512"],
    "MAX_VALUE_BYTES": SIZES,
    "MAX_STORE_BYTES": [*SIZES, "1024GiB", "1025GiB", "1Ti", "1T", "2Ti", "1e6", "4E6", "1e99"],
    "MAX_CONNECTIONS": ["1", "16", "100", "16384", "1000000", "0", "-1", "1k", "many", "auto"],
    "HTTP_THREADS": ["1", "2", "4", "0", "5", "many", "auto"],
    "DEFAULTS_DIR": ["FILES/defaults", "/no/such/folder"],
    "FLAGS_PREFIX": ["flags/", "features/", "/", "a b", "é", "x" * 2000],
    "SNAPSHOT_FILE": ["FILES/IP.snapshot", "/no/such/folder/map"],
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


@pytest.fixture
def files(stage, old):
    key, newer_key = (run(old, ["keygen"])[1].decode() for _ in range(2))

    stage.file("one-key", key)
    stage.file("two-keys", f"# new\n{newer_key}\n{key}")
    stage.file("no-key", "not a key\n")
    (stage.folder / "key-in-utf-16").write_text(key, "utf-16")
    (stage.folder / "url-safe-key").write_bytes(base64.urlsafe_b64encode(b"\xfb\xff" * 16))
    (stage.folder / "raw-key").write_bytes(base64.b64decode(key))

    stage.file("token", TOKEN)
    stage.file("tokens", f"another-token-of-a-client\n\n{TOKEN}\n")
    stage.file("read-token", READ_TOKEN)
    stage.file("short-token", "short\n")
    stage.file("empty", "")

    stage.file("defaults/greeting", "hello")
    return stage.folder


def filled_in(form, place, files):
    return form.replace("IP", f"{NET}.{place}").replace("FILES", str(files))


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


def test_help_lists_every_command_option_and_setting(old):
    assert_kept("--help lists every command, option and setting", words_of_help(old), words_of_help(BINARY))


def test_help_shows_the_same_defaults(old):
    assert all_settings(old)
    assert_kept("--help shows the same defaults", all_settings(old), all_settings(BINARY))


def texts(binary, key_file):
    """The lines of the pages of a sidecar with one key, with numbers and ids masked."""
    with ready_sidecar(binary, 1, {"GOSSIP_KEY_FILE": key_file}) as sidecar:
        sidecar.request("PUT", "/map/greeting", b"hello")
        found = {page: sidecar.request("GET", page)[1] for page in ["/stats", "/metrics", "/"]}

    # The wording of a metric's help is no interface. Its name is.
    found["/metrics"] = re.sub(rb"^(# HELP \S+) .*", rb"\1", found["/metrics"], flags=re.MULTILINE)
    # Nor are the page's markup and style. What it says is.
    found["/"] = re.sub(rb"<style>.*</style>|<[^>]*>", b" ", found["/"], flags=re.DOTALL)

    varying = r"\b[0-9a-f]{7,}\b(-dirty)?|\bunknown\b|\d[\d.]*( ?m?s\b)?"
    return {name: re.sub(varying, "N", text.decode()).splitlines() for name, text in found.items()}


def test_a_changed_line_is_noticed_and_an_addition_is_not():
    assert lost_lines(["a b", "c d"], ["new", "a x b", "d c"]) == ["c d"]


def test_the_pages_have_the_same_text_apart_from_additions(old, key_file):
    old_texts, new_texts = texts(old, key_file), texts(BINARY, key_file)
    assert all(old_texts.values())

    assert_deliberate([f"{page} has the same text: no {it}" for page in old_texts for it in lost_lines(old_texts[page], new_texts[page])])


# --- settings ---------------------------------------------------------------------------------------------------------


def test_each_setting_is_tried(old):
    assert sorted(all_settings(old)) == sorted(FORMS)


def parsed(binary, name, arguments, settings):
    """What comes of a setting where it is only parsed: the exit code, on which streams it says something, and whether it names
    the setting."""
    code, out, err = run(binary, ["sizing", *arguments], settings)
    return {"exit code": code, "says": (bool(out), bool(err)), "names it": name.encode() in err}, out


def memory(text):
    """The last line of `sizing` begins with the limit that a container needs."""
    return int(text.splitlines()[-1].split()[0]) if text else 0


def differences_in_parsing(old, name, value):
    spellings = {
        f"{name}={value}": ([], {name: value}),
        f"{flag(name)} {value}": ([flag(name), value], {name: "a flag wins"}),
        f"{flag(name)}={value}": ([f"{flag(name)}={value}"], {}),
    }
    for spelling, given in spellings.items():
        (before, old_text), (after, new_text) = parsed(old, name, *given), parsed(BINARY, name, *given)
        yield from differences(f"{spelling[:80]} is parsed alike", before, after)

        if memory(new_text) > memory(old_text):
            yield f"{spelling[:80]}: memory: needs {memory(new_text)} MiB instead of {memory(old_text)}"


@pytest.mark.parametrize("name", FORMS)
def test_a_setting_is_parsed_alike(old, files, name):
    values = [filled_in(form, 1, files) for form in ["", *FORMS[name]]] + ONLY_PARSED.get(name, [])

    assert_deliberate([it for value in values for it in differences_in_parsing(old, name, value)])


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
        if f"{NET}.{ABSENT_PEER}" in settings.get("SERVICE_DNS_NAME", ""):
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


def settings_around(name, value, place, files):
    """With those that the setting needs to have an effect."""
    settings = {"CLIENT_PORT": str(OWN_CLIENT_PORT), "PEER_PORT": str(OWN_PEER_PORT), "READY_TIMEOUT": "0s", name: value}
    if name == "GOSSIP_KEY_MODE":
        settings["GOSSIP_KEY_FILE"] = f"{files}/one-key"
    if name == "API_READ_TOKEN_FILE":
        settings["API_TOKEN_FILE"] = f"{files}/token"
    if name == "CLIENT_SOCKET_MODE" or (name, value) == ("CLIENT_PORT", "off"):
        settings["CLIENT_SOCKET"] = f"{files}/{place}.sock"
    if name == "SNAPSHOT_INTERVAL":
        settings["SNAPSHOT_FILE"] = f"{files}/{place}.snapshot"
    if name == "READY_TIMEOUT":
        # Only where a peer is listed there is something to wait for.
        settings |= {"SERVICE_DNS_NAME": service_of([place, ABSENT_PEER]), "DRAIN_TIMEOUT": "0s"}
    return settings


@pytest.mark.parametrize("name", FORMS)
def test_a_setting_has_the_same_effect(old, files, name):
    found = []

    for place, form in enumerate(FORMS[name], 1):
        settings = settings_around(name, filled_in(form, place, files), place, files)
        if run(old, ["sizing"], settings)[0] != 0:
            continue  # The test above compares how it is refused.

        before, after = served(old, place, settings), served(BINARY, place, settings)
        for limit in ["maxBlockedRequests", "maxFeeds"]:
            # These limits may grow.
            if limit in before.get("/stats", {}) and int(after["/stats"][limit]) > int(before["/stats"][limit]):
                after["/stats"][limit] = before["/stats"][limit]
        found += differences(f"{name}={form[:60]} has the same effect", before, after)

    assert_deliberate(found)


# --- the minimal program ----------------------------------------------------------------------------------------------


def minimal_program(binary, key_file):
    """What the minimal program answers with the settings that it honours, and how `health` ends."""
    settings = {"PEER_PORT": "46747", "MY_POD_IP": f"{NET}.1", "CLUSTER": "shop", "DNS_CACHE_TIME": "30s", "LOG_LEVEL": "warn"}
    settings |= {"MAX_KEY_BYTES": "512", "MAX_VALUE_BYTES": "64KiB", "MAX_STORE_BYTES": "4MiB", "SYNC_INTERVAL": "1s"}
    settings |= {"TOMBSTONE_TTL": "1h", "READY_TIMEOUT": "0s", "DRAIN_TIMEOUT": "0s", "METRICS_BIND": f"{NET}.1:9464"}
    settings |= {"GOSSIP_KEY_FILE": key_file, "GOSSIP_KEY_MODE": "require", "ALLOWED_HOSTS": "map.example"}
    seen = {}

    with ready_sidecar(binary, 1, settings) as node:
        for number, request in enumerate([("PUT", "/map?k=a%20b", b"v"), ("GET", "/map?k=a%20b"), ("GET", "/map/a%20b"), *REQUESTS]):
            status, body = node.request(*request)
            seen[f"{number} {request[:2]}"[:40]] = (status, body if status == 200 else None)

        seen["Host"] = [node.status("GET", "/map/a%20b", headers={"Host": host}) for host in ["map.example", "other.example"]]
        seen["probes"] = [node.status("GET", path, port=9464) for path in ["/healthz", "/readyz"]]
        seen["health"] = [run(binary, arguments, node.settings)[0] for arguments in [["health"], ["health", "--ready"]]]
        return seen | {"exit code": node.stop()[0]}


def test_the_minimal_program_does_the_same(release, key_file):
    before, after = minimal_program(release.minimal, key_file), minimal_program(f"{BINARY}-minimal", key_file)
    assert_kept("the minimal program does the same", before, after)
