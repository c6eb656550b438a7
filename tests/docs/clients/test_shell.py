"""What only client.sh has: exit codes, options of curl, and functions that are passed on to another shell."""

import os
import shlex

import pytest
from harness import ROOT
from harness.commands import attempt
from harness.sidecar import new_ip

CLIENT = ROOT / "clients/shell/client.sh"
TOKEN = "token-0123456789abcdef"

FUNCTIONS = "sidecar_get sidecar_put sidecar_delete sidecar_request"
HELPERS = "sidecar_send sidecar_check_address sidecar_fail"
CALLS = "sidecar_get; sidecar_put sea green; sidecar_get sea; sidecar_delete sea; sidecar_get sea"


def shell(script, **variables):
    """The exit code, and all that the script has printed."""
    prelude = f"exec 2>&1; set -euo pipefail; source {shlex.quote(str(CLIENT))}"
    done = attempt("bash", "-c", f"{prelude}; {script}", env=os.environ | variables, text=False)
    return done.returncode, done.stdout.decode()


def assert_fails(script, beginning, **variables):
    code, output = shell(script, **variables)
    assert code == 2, output
    assert output.startswith(beginning)


@pytest.fixture
def sidecar(stage, monkeypatch):
    [sidecar] = stage.sidecars(1, CLIENT_SOCKET=str(stage.folder / "http.sock"))
    monkeypatch.setenv("SIDECAR", sidecar.url)
    return sidecar


@pytest.mark.parametrize("transport", ["TCP", "socket"])
def test_a_key_is_written_read_and_deleted(sidecar, monkeypatch, transport):
    monkeypatch.setenv("SIDECAR", sidecar.url if transport == "TCP" else sidecar.socket_path)

    assert shell("sidecar_put a%2Fb @text 5m") == (0, "")
    assert shell("sidecar_get a%2Fb") == (0, "@text")
    assert shell("sidecar_delete a%2Fb") == (0, "")

    assert shell("sidecar_get a%2Fb") == (1, "")
    assert shell("sidecar_delete a%2Fb") == (1, "")


def test_the_default_address_is_that_of_all_clients(sidecar):
    sidecar.put("sky", "blue")
    assert shell("sidecar_get sky", SIDECAR="", GOSSIP_SIDECAR_URL=sidecar.url) == (0, "blue")


def test_a_refused_write_fails(sidecar):
    assert_fails("sidecar_put a b soon", "422")


def test_a_wrong_call_fails(sidecar):
    assert_fails("sidecar_put a", "usage")
    assert_fails("sidecar_get a off", "usage")


def test_a_key_that_curl_would_cut_short_fails(sidecar):
    assert shell("sidecar_put 'a#b' c") == (2, "a # in a key must be written as %23\n")


def test_a_value_that_bash_would_cut_fails(sidecar):
    sidecar.put("bytes", b"a\0b")

    assert shell("sidecar_get bytes")[0] == 2
    assert shell("sidecar_request GET bytes --max-time 60")[0] == 2


def test_a_sidecar_that_is_down_fails(sidecar):
    sidecar.crash()
    assert_fails("sidecar_get a", "curl")


def test_a_missing_token_and_a_starting_sidecar_fail(stage, monkeypatch):
    ip, absent_peer = new_ip(), new_ip()
    sidecar = stage.sidecar(ip, SERVICE_DNS_NAME=f"{ip},{absent_peer}", READY_TIMEOUT="1h", API_TOKEN_FILE=stage.file("tokens", TOKEN))
    monkeypatch.setenv("SIDECAR", sidecar.url)
    assert sidecar.status("GET", "/readyz") == 503

    assert_fails("sidecar_get a", "401")
    assert_fails("sidecar_get a", "503", SIDECAR_TOKEN=TOKEN)
    assert_fails("sidecar_delete a", "503", SIDECAR_TOKEN=TOKEN)


def test_curl_saves_any_value_in_a_file(sidecar, tmp_path):
    file = tmp_path / "value"
    sidecar.put("bytes", b"a\0b")

    assert shell(f"sidecar_request GET bytes -o {file}") == (0, "")
    assert file.read_bytes() == b"a\0b"
    assert shell(f"sidecar_request GET absent -o {file}") == (1, "")


def test_curl_prints_the_headers(sidecar):
    sidecar.put("sky", "blue")

    code, output = shell("sidecar_request GET sky --include")
    status_line, *_, body = output.split("\r\n")
    assert (code, status_line, body) == (0, "HTTP/1.1 200 OK", "blue")

    code, output = shell("sidecar_request HEAD sky --head")
    assert (code, output.split("\r\n")[0]) == (0, "HTTP/1.1 200 OK")


@pytest.mark.parametrize(
    "script",
    [
        pytest.param(f"export -f {FUNCTIONS}; bash -c '{CALLS}'", id="export"),
        pytest.param(f"export -f {FUNCTIONS} {HELPERS}; bash -c '{CALLS}'", id="export with the helpers"),
        pytest.param(f'bash -c "$(declare -f {FUNCTIONS}); {CALLS}"', id="declare"),
    ],
)
def test_the_functions_work_in_a_child(sidecar, script):
    assert shell(script) == (1, "usage: sidecar_get KEY\ngreen")
