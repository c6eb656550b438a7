"""Clients that people already have, against real nodes: OpenFeature's providers and schema, a client that is generated from
docs/openapi.yaml, and feeds in requests and httpx.

Usage: tests/clients/stock-clients.py BINARY RUST-PROVIDER    Needs the Python of `.ci/install python-clients`.

The last line is the verdict: "stock-clients: N passed, N failed".
"""

import importlib
import io
import json
import logging
import os
import random
import sys
from pathlib import Path

import httpx
import httpx_sse
import jsonschema
import requests
import yaml
from harness import HANG_LIMIT_SECS, ROOT
from harness.commands import attempt, run
from harness.report import same, suite
from harness.sidecar import new_ip
from harness.stage import Stage
from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider

BINARY, RUST_PROVIDER = map(os.path.abspath, sys.argv[1:])
TOKEN = "0123456789abcdef"
FLAGS = {"shop": "on", "percent": "10", "ratio": "0.5", "colour": "grün", "limits": '{"rate": 5}', "bytes": b"\xff", "unset": "null"}


def provider_for(url, **options):
    domain = str(random.random())
    api.set_provider_and_wait(OFREPProvider(url, **options), domain)
    return api.get_client(domain)


def check_python_provider(reader, starting, guarded):
    flags = provider_for(reader)
    details = flags.get_boolean_details("shop", False)
    same("Python: a boolean", (details.value, details.reason, details.variant, details.error_code), (True, "STATIC", "written", None))

    found = [flags.get_integer_value("percent", 0), flags.get_float_value("ratio", 0.0), flags.get_string_value("colour", "")]
    same("Python: the other types", [*found, flags.get_object_value("limits", {})], [10, 0.5, "grün", {"rate": 5}])

    def outcome(client, name):
        details = client.get_string_details(name, "mine")
        return details.value, details.error_code and details.error_code.value

    same("Python: null is the application's default", outcome(flags, "unset"), ("mine", None))
    same("Python: an absent flag", outcome(flags, "absent"), ("mine", "FLAG_NOT_FOUND"))
    same("Python: a flag that is no text", outcome(flags, "bytes"), ("mine", "PARSE_ERROR"))
    same("Python: a starting pod", outcome(provider_for(starting), "colour"), ("mine", "GENERAL"))

    with_token = provider_for(guarded, headers_factory=lambda: {"Authorization": f"Bearer {TOKEN}"})
    same("Python: without the token", outcome(provider_for(guarded), "colour"), ("mine", "GENERAL"))
    same("Python: with it, a default", with_token.get_string_details("colour", "mine").variant, "default")


def check_rust_provider(reader, starting):
    same("Rust: all types", run(RUST_PROVIDER, reader).splitlines(), ["true", "10", "0.5", '"grün"', '{"rate": Int(5)}', "FlagNotFound"])
    same("Rust: a starting pod gives errors, and so defaults", set(run(RUST_PROVIDER, starting).splitlines()), {"ParseError"})


def check_schema(reader, starting):
    protocol = yaml.safe_load((ROOT / "tests/openfeature/protocol/openapi.yaml").read_text())

    # As published, no value can match exactly one kind: codeDefaultFlag matches all, and an integer is a float too.
    kinds = protocol["components"]["schemas"]["evaluationSuccess"]["allOf"][1]
    kinds["anyOf"] = kinds.pop("oneOf")
    protocol["components"]["schemas"]["codeDefaultFlag"]["not"] = {"required": ["value"]}
    protocol["components"]["schemas"]["evaluationSuccess"]["not"] = {"required": ["errorCode"]}

    statuses = set()
    for url in [reader, starting]:
        for name in [None, "absent", *FLAGS]:
            route = "/ofrep/v1/evaluate/flags" + ("/{key}" if name else "")
            response = requests.post(url + route.format(key=name), json={"context": {"targetingKey": "user-1"}})
            statuses.add(response.status_code)

            content = protocol["paths"][route]["post"]["responses"][str(response.status_code)]["content"]
            schema = content[response.headers["Content-Type"]]["schema"] | {"components": protocol["components"]}
            errors = [error.message for error in jsonschema.Draft202012Validator(schema).iter_errors(response.json())]
            same(f"the schema: {response.status_code} for {name or 'all flags'}", errors, [])
    same("the schema: each status was met", statuses, {200, 400, 404, 500})


def check_feeds(writer, reader):
    text = "Größe Åre a\x85b\u2028c\x1cd\x0be"
    writer.put_everywhere("text", text)
    url, headers = f"{reader}/map?prefix=text&heartbeat=1s", {"Accept": "text/event-stream"}

    def value(lines):
        return json.loads(next(line for line in lines if line.startswith('data: {"key"')).removeprefix("data: "))["value"]

    with requests.get(url, headers=headers, stream=True) as feed:
        same("requests reads a feed's text", value(feed.iter_lines(decode_unicode=True)), text)
    with httpx.stream("GET", url, headers=headers, timeout=HANG_LIMIT_SECS) as feed:
        same("httpx reads it", value(feed.iter_lines()), text)

    with httpx.stream("GET", url, headers=headers, timeout=HANG_LIMIT_SECS) as feed:
        received = b""
        for chunk in feed.iter_raw():
            received += chunk
            if received.count(b"\n:") >= 2:
                break
    events = httpx_sse.EventSource(httpx.Response(200, headers=feed.headers, content=received)).iter_sse()
    same("heartbeats are no events", [event.event for event in events], ["reset", "put", "synced"])


def check_generated_client(url, folder):
    generator = Path(sys.executable).with_name("openapi-python-client")
    command = [generator, "generate", "--fail-on-warning", "--path", ROOT / "docs/openapi.yaml", "--output-path", folder / "client"]
    done = attempt(*command, env={"PATH": str(generator.parent)})
    same("a client is generated without a warning", done.returncode and done.stdout + done.stderr, 0)

    sys.path.insert(0, str(folder / "client"))
    package = importlib.import_module("gossip_sidecar_client")
    types, models = (importlib.import_module(f"gossip_sidecar_client.{name}") for name in ["types", "models"])
    client = package.Client(url, raise_on_unexpected_status=True, timeout=HANG_LIMIT_SECS)

    def call(name, *arguments, **options):
        return importlib.import_module(f"gossip_sidecar_client.api.{name}").sync_detailed(*arguments, client=client, **options)

    written = call("map_.put_value", "made/a", body=types.File(io.BytesIO(b"\xff\0")), ttl="1h30m")
    same("generated: it writes", written.status_code, 201)
    same("generated: it reads", call("map_.get_value", "made/a").parsed.payload.read(), b"\xff\0")
    same("generated: it writes several", call("map_.post_pairs", body=models.NewValues.from_dict({"made/b": "2"})).status_code, 204)
    same("generated: it reads a prefix", call("map_.get_pairs", prefix="made/b", changed=True).content, b"made/b=2\n")
    same("generated: it lists", call("map_.list_keys", prefix="made/").content, b"made/a\nmade/b\n")
    same("generated: it deletes", call("map_.delete_value", "made/a").status_code, 204)
    same("generated: it is told of an absent key", call("map_.get_value", "made/a").status_code, 404)
    same("generated: it evaluates a flag", call("flags.evaluate_flag", "shop").parsed.value, True)


logging.disable()
with suite("stock-clients"), Stage(BINARY) as stage:
    writer, reader = stage.sidecars(2)
    for name, value in FLAGS.items():
        writer.put_everywhere(f"flags/{name}", value)

    starting = stage.sidecar(new_ip(), SERVICE_DNS_NAME=new_ip(), READY_TIMEOUT="1h")
    stage.file("defaults/flags/colour", "blue")
    [guarded] = stage.sidecars(1, API_TOKEN_FILE=stage.file("tokens", TOKEN), DEFAULTS_DIR=stage.folder / "defaults")

    check_python_provider(reader.url, starting.url, guarded.url)
    check_rust_provider(reader.url, starting.url)
    check_schema(reader.url, starting.url)
    check_feeds(writer, reader.url)
    check_generated_client(reader.url, stage.folder)
