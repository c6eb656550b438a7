"""Changes the encryption key and a token of a running sidecar, with the manual's steps."""

import base64
import json
import os

import pytest
from harness import BINARY
from harness.commands import attempt, run
from harness.pages import block
from harness.sidecar import Sidecar, new_ip
from harness.wait import until

# The sidecar accepts each of these, so each may be in a user's Secret.
KEY_FILES = {
    "a line": lambda key: f"{key}\n".encode(),
    "no final newline": lambda key: key.encode(),
    "no padding either": lambda key: key.rstrip("=").encode(),
    "a comment without a newline": lambda key: f"{key}\n# Schlüssel von 2026".encode(),
    "a carriage return": lambda key: f"# old\r{key}\r".encode(),
    "a byte order mark": lambda key: key.encode("utf-8-sig"),
    "UTF-16": lambda key: f"{key}\r\n".encode("utf-16"),
    "raw bytes": lambda _: bytes(range(0, 256, 8)),
}

# The Secret is a file here. The real client still renders the manual's template, and makes the new Secret.
KUBECTL = """kubectl() {
    case $1 in
    get) command kubectl label --local --filename secret read=yes "${@:4}" ;;
    apply) cat >next && mv next secret ;;
    *) command kubectl "$@" ;;
    esac
}
"""


def paste(folder, steps):
    return run("bash", "-e", "-o", "pipefail", "-c", KUBECTL + steps, cwd=folder, env=os.environ | {"KUBECONFIG": os.devnull})


def keys_of_new_pod(folder):
    """The fingerprints of the keys with which a sidecar starts from the Secret, or why it does not start."""
    secret = json.loads(paste(folder, "kubectl get secret my-shop-gossip -o json"))
    (folder / "mounted").write_bytes(base64.b64decode(secret["data"]["gossip.keys"]))

    sidecar = Sidecar(BINARY, new_ip(), {"CLIENT_PORT": "4747", "GOSSIP_KEY_FILE": str(folder / "mounted")})
    sidecar.try_to_start()
    try:
        return sidecar.stats()["gossipKeys"].split(",") if sidecar.process.poll() is None else [sidecar.log()]
    finally:
        sidecar.crash()


@pytest.mark.parametrize("form", KEY_FILES)
def test_key_rotation(tmp_path, form):
    (tmp_path / "first").write_bytes(KEY_FILES[form](run(BINARY, "keygen").strip()))
    paste(tmp_path, "kubectl create secret generic my-shop-gossip --from-file=gossip.keys=first --dry-run=client -o yaml >secret")
    [old] = keys_of_new_pod(tmp_path)

    preparation = block("docs/OPERATIONS.md", "change()")
    [function] = [line for line in preparation.splitlines() if line.startswith("change()")]
    *steps, _ = block("docs/OPERATIONS.md", "&& change").splitlines()
    paste(tmp_path, preparation)

    found = []
    for step in steps:
        paste(tmp_path, f"{function}\n{step}")
        found.append(keys_of_new_pod(tmp_path))

    new = found[-1][0]
    assert found == [[old, new], [new, old], [new]], "the new key is accepted, used, and then alone"
    assert new != old, "the key has changed"


def test_token_rotation(stage):
    """A client reads each step's file before the sidecar does. In another pod, a client may still have the step before."""
    steps = ["old-token-0123456789abcdef\n", *block("docs/API.md", "new-token").split("\n\n")]
    files = [stage.file(f"tokens-{number}", text) for number, text in enumerate(steps)]

    mounted = stage.folder / "tokens"
    mounted.hardlink_to(files[0])
    sidecar = stage.sidecar(new_ip(), API_TOKEN_FILE=str(mounted))

    def write_with(file):
        return attempt(BINARY, "put", "a", "1", "--server", sidecar.url, env={"API_TOKEN_FILE": file})

    for number in range(1, len(files)):
        assert write_with(files[number]).returncode == 0, f"in step {number}, a client that is ahead of the sidecar is admitted"

        (stage.folder / "next").hardlink_to(files[number])
        (stage.folder / "next").replace(mounted)
        until("the sidecar to read the file", lambda count=number: sidecar.log().count("was reloaded") == count, sidecar.log)

        assert write_with(files[number - 1]).returncode == 0, f"in step {number}, a client that is behind is admitted"

    assert "wrong token" in write_with(files[0]).stderr, "in the end, the old token is refused"
