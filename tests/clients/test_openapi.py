"""The program against docs/openapi.yaml: with requests that schemathesis derives from it, and with a client that is generated from it."""

import importlib
import io
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from harness import HANG_LIMIT_SECS, ROOT
from harness.commands import run

HERE = Path(__file__).resolve().parent
DOCUMENT = ROOT / "docs/openapi.yaml"

# The seed determines the requests, apart from versions and dates that are taken from earlier responses.
SEED = 20

# Generating them takes a minute and a half of processor time, and several times as long on a busy machine.
RUN_LIMIT_SECS = 30 * 60


def run_schemathesis(sidecar, folder, *options):
    """It makes valid and invalid requests, and compares the responses with the document. It leaves files in the folder."""
    command = ["schemathesis", "--config-file", HERE / "openapi.toml", "run", DOCUMENT, "--url", sidecar.url, "--no-color"]
    command += ["--checks=all", "--mode=all", f"--seed={SEED}", "--max-examples=150", "--continue-on-failure"]
    command += [f"--request-timeout={HANG_LIMIT_SECS}", *options]
    variables = os.environ | {"SCHEMATHESIS_HOOKS": str(HERE / "openapi_hooks.py")}

    done = subprocess.run(command, cwd=folder, env=variables, stdout=subprocess.PIPE, text=True, timeout=RUN_LIMIT_SECS, check=False)
    print(done.stdout)
    assert done.returncode == 0
    assert re.search(r"^Test cases:\s+[1-9]\d* generated", done.stdout, re.MULTILINE)


def test_schemathesis_finds_no_fault(stage):
    sidecar, *_ = stage.sidecars(3)
    run_schemathesis(sidecar, stage.folder, "--phases=examples,coverage,fuzzing,stateful")

    # These read what the first run has written.
    for preferred, routes in [("application/json", "map|keys|stats|peers"), ("application/x-ndjson", "map")]:
        options = [f"--header=Accept: {preferred}, */*;q=0.1", f"--include-name-regex=^GET /({routes})$"]
        run_schemathesis(sidecar, stage.folder, "--phases=coverage,fuzzing", *options)

    assert sidecar.status("GET", "/healthz") == 200
    assert sidecar.stat("panics") == 0


@pytest.fixture
def generated(tmp_path, monkeypatch):
    """Imports a module of the generated client."""
    generator = Path(sys.executable).with_name("openapi-python-client")
    command = [generator, "generate", "--fail-on-warning", "--path", DOCUMENT, "--output-path", tmp_path / "client"]
    run(*command, env={"PATH": str(generator.parent)})

    monkeypatch.syspath_prepend(tmp_path / "client")
    yield lambda name: importlib.import_module(f"gossip_sidecar_client.{name}")

    for name in [it for it in sys.modules if it.startswith("gossip_sidecar_client")]:
        del sys.modules[name]


def test_a_generated_client_works(stage, generated):
    writer, reader = stage.sidecars(2)
    writer.put_everywhere("flags/shop", "on")
    client = generated("client").Client(reader.url, raise_on_unexpected_status=True, timeout=HANG_LIMIT_SECS)

    def call(name, *arguments, **options):
        return generated(f"api.{name}").sync_detailed(*arguments, client=client, **options)

    assert call("map_.put_value", "made/a", body=generated("types").File(io.BytesIO(b"\xff\0")), ttl="1h30m").status_code == 201
    assert call("map_.get_value", "made/a").parsed.payload.read() == b"\xff\0"

    assert call("map_.post_pairs", body=generated("models").NewValues.from_dict({"made/b": "2"})).status_code == 204
    assert call("map_.get_pairs", prefix="made/b", changed=True).content == b"made/b=2\n"
    assert call("map_.list_keys", prefix="made/").content == b"made/a\nmade/b\n"

    assert call("map_.delete_value", "made/a").status_code == 204
    assert call("map_.get_value", "made/a").status_code == 404

    assert call("flags.evaluate_flag", "shop").parsed.value is True
