"""OpenFeature's providers for Python and Rust, and the schema of its protocol."""

import jsonschema
import pytest
import requests
import yaml
from harness import BINARY, ROOT, TARGET
from harness.commands import run
from harness.sidecar import new_ip
from harness.stage import Stage
from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider

# ./test.sh builds it from tests/openfeature/rust.
RUST_PROVIDER = TARGET / "debug/examples/rust-provider"

TOKEN = "0123456789abcdef"
FLAGS = {"shop": "on", "percent": "10", "ratio": "0.5", "colour": "grün", "limits": '{"rate": 5}', "bytes": b"\xff", "unset": "null"}

pytestmark = [pytest.mark.usefixtures("own_providers"), pytest.mark.xdist_group("openfeature")]


@pytest.fixture(scope="module")
def reader():
    """A sidecar whose peer has written the flags."""
    with Stage(BINARY) as stage:
        writer, reader = stage.sidecars(2)
        for name, value in FLAGS.items():
            writer.put_everywhere(f"flags/{name}", value)
        yield reader


@pytest.fixture
def starting(stage):
    return stage.sidecar(new_ip(), SERVICE_DNS_NAME=new_ip(), READY_TIMEOUT="1h")


def flags_of(sidecar, **options):
    api.set_provider_and_wait(OFREPProvider(sidecar.url, **options))
    return api.get_client()


def outcome(flags, name):
    details = flags.get_string_details(name, "mine")
    return details.value, details.error_code and details.error_code.value


def test_python_reads_all_types(reader):
    flags = flags_of(reader)
    details = flags.get_boolean_details("shop", False)
    assert (details.value, details.reason, details.variant, details.error_code) == (True, "STATIC", "written", None)

    assert flags.get_integer_value("percent", 0) == 10
    assert flags.get_float_value("ratio", 0.0) == 0.5
    assert flags.get_string_value("colour", "") == "grün"
    assert flags.get_object_value("limits", {}) == {"rate": 5}


@pytest.mark.parametrize(("name", "error"), [("unset", None), ("absent", "FLAG_NOT_FOUND"), ("bytes", "PARSE_ERROR")])
def test_python_falls_back_to_the_applications_default(reader, name, error):
    assert outcome(flags_of(reader), name) == ("mine", error)


def test_python_falls_back_beside_a_starting_sidecar(starting):
    assert outcome(flags_of(starting), "colour") == ("mine", "GENERAL")


def test_python_reads_a_default_only_with_the_token(stage):
    stage.file("defaults/flags/colour", "blue")
    [guarded] = stage.sidecars(1, API_TOKEN_FILE=stage.file("tokens", TOKEN), DEFAULTS_DIR=stage.folder / "defaults")
    assert outcome(flags_of(guarded), "colour") == ("mine", "GENERAL")

    flags = flags_of(guarded, headers_factory=lambda: {"Authorization": f"Bearer {TOKEN}"})
    assert flags.get_string_details("colour", "mine").variant == "default"


def test_rust_reads_all_types(reader):
    assert run(RUST_PROVIDER, reader.url).splitlines() == ["true", "10", "0.5", '"grün"', '{"rate": Int(5)}', "FlagNotFound"]


def test_rust_gets_errors_and_so_defaults_from_a_starting_sidecar(starting):
    assert set(run(RUST_PROVIDER, starting.url).splitlines()) == {"ParseError"}


@pytest.fixture(scope="module")
def protocol():
    protocol = yaml.safe_load((ROOT / "tests/openfeature/protocol/openapi.yaml").read_text())
    schemas = protocol["components"]["schemas"]

    # As published, no value can match exactly one kind: codeDefaultFlag matches all, and an integer is a float too.
    kinds = schemas["evaluationSuccess"]["allOf"][1]
    kinds["anyOf"] = kinds.pop("oneOf")
    schemas["codeDefaultFlag"]["not"] = {"required": ["value"]}
    schemas["evaluationSuccess"]["not"] = {"required": ["errorCode"]}
    return protocol


@pytest.mark.parametrize("name", [pytest.param(None, id="all"), "absent", *FLAGS])
def test_the_responses_fit_the_schema(protocol, reader, starting, name):
    route = "/ofrep/v1/evaluate/flags" + ("/{key}" if name else "")

    for sidecar, status in [(reader, {"absent": 404, "bytes": 400}.get(name, 200)), (starting, 500)]:
        response = requests.post(sidecar.url + route.format(key=name), json={"context": {"targetingKey": "user-1"}})
        assert response.status_code == status

        content = protocol["paths"][route]["post"]["responses"][str(status)]["content"]
        schema = content[response.headers["Content-Type"]]["schema"] | {"components": protocol["components"]}
        assert [error.message for error in jsonschema.Draft202012Validator(schema).iter_errors(response.json())] == []
