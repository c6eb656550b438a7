"""A released binary and a new one get the same requests. They must answer, and log, the same."""

import json
import re

from harness import BINARY

from .addresses import NET, service_of
from .comparison import assert_kept
from .sidecar import ready_sidecar, run

TOKEN = "a-token-of-a-client"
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


def routes(binary, old):
    """The responses of a sidecar that has a problem, and what `check` says of it."""
    metrics_bind = f"{NET}.1:9464"
    settings = {"METRICS_BIND": metrics_bind, "DEFAULTS_DIR": "/no/such/folder"}
    seen = {}

    with ready_sidecar(binary, 1, settings) as sidecar:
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
        for age, asker in [("released", old), ("same", binary)]:
            for option, address in [("--server", f"{sidecar.ip}:8081"), ("--service", metrics_bind)]:
                code, out, _ = run(asker, ["check", option, address])
                seen[f"check {option} of the {age} version"] = (code, out.partition(b":")[0])
    return seen


def test_routes_answer_the_same(old):
    assert_kept("the routes answer the same", routes(old, old), routes(BINARY, old))


def pod_names_and_defaults(binary, defaults):
    """What shows only on a sidecar that has a name and a default."""
    settings = {"MY_POD_NAME": "pod-1", "DEFAULTS_DIR": str(defaults)}

    with ready_sidecar(binary, 1, settings) as sidecar:
        for key in ["shop/first", "shop/second", "other/third"]:
            sidecar.request("PUT", f"/map/{key}", b"value")

        seen = {"Written-By-Pod": sidecar.header("/map/shop/first", "Written-By-Pod")}

        record = sidecar.request("GET", "/map?prefix=other/", headers={"Accept": "application/x-ndjson"})[1]
        seen["pod"] = json.loads(record).get("pod")

        page = sidecar.request("GET", "/?prefix=shop/&after=shop/first", headers={"Accept": "text/html"})[1]
        seen["the status page's search"] = [key in page for key in [b"shop/second", b"other/third"]]

        code, export, _ = run(binary, ["export", "--no-defaults", "--server", f"{sidecar.ip}:8081"])
        seen["export --no-defaults"] = code, re.sub(rb'(?<=Ms":)\d+', b"X", export)

    seen["help mirror"] = run(binary, ["help", "mirror"])[0]
    return seen


def test_pod_names_and_defaults_show_the_same(stage, old):
    defaults = stage.file("defaults/greeting", "hello").parent
    assert_kept("pod names and defaults show the same", pod_names_and_defaults(old, defaults), pod_names_and_defaults(BINARY, defaults))


def folders_and_deletions(binary):
    """Listings by folder, and what is told of a deleted key."""
    with ready_sidecar(binary, 1, {"MY_POD_NAME": "pod-1"}) as sidecar:
        for key in ["shop/a/1", "shop/a/2", "shop/b", "shop/gone"]:
            sidecar.request("PUT", f"/map/{key}", b"the-whole-value")
        sidecar.request("DELETE", "/map/shop/gone")

        seen = {}
        for query in ["separator=/", "prefix=shop/&separator=/", "prefix=shop/&separator=/&after=shop/a/", "separator="]:
            for media_type in ["text/plain", "application/json"]:
                status, body = sidecar.request("GET", f"/keys?{query}", headers={"Accept": media_type})
                seen[f"/keys?{query} as {media_type}"] = (status, content(status, body))

        absence = sidecar.request("GET", "/map/shop/gone")
        assert absence.status == 404
        seen["Deleted-At"] = re.sub(r"\d", "N", absence.headers["Deleted-At"] or "")
        seen["Deleted-By"] = absence.headers["Deleted-By"] == sidecar.stats()["node"]
        seen["Deleted-By-Pod"] = absence.headers["Deleted-By-Pod"]

        for key in ["shop/b", "shop/gone"]:
            status, page = sidecar.request("GET", f"/?key={key}", headers={"Accept": "text/html"})
            seen[f"the page of {key}"] = (status, b"the-whole-value" in page)

        stats = run(binary, ["stats", "--json", "--server", f"{sidecar.ip}:8081"])[1]
        seen["stats --json"] = {name: type(value) for name, value in json.loads(stats).items()}
    return seen


def test_folders_and_deletions_show_the_same(old):
    assert_kept("folders and deletions show the same", folders_and_deletions(old), folders_and_deletions(BINARY))


def headers_of_state(binary):
    """The headers of state, where they apply and where they do not. The text of `Room` is for people, and may change."""
    settings = {"MAX_STORE_BYTES": "16384", "DRAIN_TIMEOUT": "0s"}
    seen = {}

    with ready_sidecar(binary, 1, settings) as sidecar:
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

    with ready_sidecar(binary, 1, settings) as sidecar:
        seen["Forgotten-Deletions at first"] = sidecar.header("/problems", "Forgotten-Deletions")

        # Of these keys, the share for absent ones holds the first, but not all.
        remembered = [sidecar.request("DELETE", f"/map/absent-{number}").headers["Remembered"] for number in range(50)]
        seen["Remembered"] = [remembered[0], remembered[-1]]
        seen["Forgotten-Deletions"] = sidecar.header("/problems", "Forgotten-Deletions")

    with ready_sidecar(binary, 1, settings | {"SERVICE_DNS_NAME": service_of([1, 2]), "READY_TIMEOUT": "0s"}) as sidecar:
        seen["Has-Map without the map"] = sidecar.header("/problems", "Has-Map")

    # Otherwise two binaries that lack a header would pass for the same.
    assert seen["Tombstone"][0]
    assert all(seen["Room when nearly full"])
    assert seen["Has-Map without the map"]
    assert seen["Started-Empty"]
    assert seen["Remembered"][-1]
    assert seen["Forgotten-Deletions"]
    return seen


def test_headers_say_the_same(old):
    assert_kept("the headers say the same", headers_of_state(old), headers_of_state(BINARY))


def text_on_request(binary):
    """The routes on which `Accept: text/plain` gives UTF-8 text. The words of a refusal may change."""
    values = {"text/name": "Zoë", "text/lines": "9,99 €\n100 %", "bytes/one": b"\xff"}
    targets = ["/map/text/name", "/map?k=text/name", "/map?k=text/name&k=text/lines", "/map?prefix=text/", "/map?prefix=text/&limit=1"]
    targets += ["/map/bytes/one", "/map?k=text/name&k=bytes/one", "/map?prefix=bytes/"]
    seen = {}

    with ready_sidecar(binary, 1) as sidecar:
        for key, value in values.items():
            sidecar.put(key, value)

        for target in targets:
            for accept in ["text/plain", "text/plain; charset=utf-8", "text/plain, */*", "*/*"]:
                response = sidecar.request("GET", target, headers={"Accept": accept})
                seen[f"{target} as {accept}"] = (response.status, response.headers["Content-Type"], content(*response))

    assert seen["/map?k=text/name as text/plain"] == (200, "text/plain; charset=UTF-8", "text/name=Zoë\n".encode())
    return seen


def test_text_is_served_the_same(old):
    assert_kept("text is served the same", text_on_request(old), text_on_request(BINARY))


def logged_changes(binary, token_file):
    """The fields of each line that LOG_CHANGES logs, with times masked."""
    settings = {"MY_POD_NAME": "pod-1", "LOG_CHANGES": "flags/", "LOG_LEVEL": "off", "API_TOKEN_FILE": str(token_file)}
    headers = {"Authorization": f"Bearer {TOKEN}", "User-Agent": "a client"}
    changes = [("a", b"on"), ("a", b'two "quoted"\nlines'), ("a?ttl=1h", b"\xff"), ("a", b"v" * 2000), ("a", None), ("b%20c", b"")]

    with ready_sidecar(binary, 1, settings) as sidecar:
        for target, value in changes:
            sidecar.request("DELETE" if value is None else "PUT", f"/map/flags/{target}", value, headers)
        lines = sidecar.stop()[2].splitlines()

    assert len(lines) == len(changes)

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


def test_changes_are_logged_the_same(stage, old):
    token_file = stage.file("token", TOKEN)
    assert_kept("changes are logged the same", logged_changes(old, token_file), logged_changes(BINARY, token_file))
