"""Changes the encryption key and a token of a running sidecar, with the manual's steps.

Usage: tests/deploy/rotations.py BINARY    Needs kubectl, but no cluster.

The last line is the verdict: "rotations: N passed, N failed".
"""

import base64
import json
import os
import sys
import tempfile
from pathlib import Path

from harness.commands import attempt, run
from harness.pages import block
from harness.report import check, same, suite
from harness.sidecar import Sidecar, new_ip
from harness.wait import until

BINARY = Path(sys.argv[1]).resolve()
KEY = run(BINARY, "keygen").strip()

# The sidecar accepts each of these, so each may be in a user's Secret.
KEY_FILES = {
    "a line": f"{KEY}\n".encode(),
    "no final newline": KEY.encode(),
    "no padding either": KEY.rstrip("=").encode(),
    "a comment without a newline": f"{KEY}\n# Schlüssel von 2026".encode(),
    "a carriage return": f"# old\r{KEY}\r".encode(),
    "a byte order mark": KEY.encode("utf-8-sig"),
    "UTF-16": f"{KEY}\r\n".encode("utf-16"),
    "raw bytes": bytes(range(0, 256, 8)),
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


def check_key_rotation(folder, form, content):
    (folder / "first").write_bytes(content)
    paste(folder, "kubectl create secret generic my-shop-gossip --from-file=gossip.keys=first --dry-run=client -o yaml >secret")
    [old] = keys_of_new_pod(folder)

    preparation = block("docs/OPERATIONS.md", "change()")
    [function] = [line for line in preparation.splitlines() if line.startswith("change()")]
    *steps, _ = block("docs/OPERATIONS.md", "&& change").splitlines()
    paste(folder, preparation)

    found = []
    for step in steps:
        paste(folder, f"{function}\n{step}")
        found.append(keys_of_new_pod(folder))

    new = found[-1][0]
    same(f"a key file with {form}: the new key is accepted, used, and then alone", found, [[old, new], [new, old], [new]])
    check(new != old, f"a key file with {form}: the key has changed", found)


def check_token_rotation(folder):
    """A client reads each step's file before the sidecar does. In another pod, a client may still have the step before."""
    steps = block("docs/API.md", "new-token").split("\n\n")
    files = [folder / f"tokens-{number}" for number in range(len(steps) + 1)]
    for file, text in zip(files, ["old-token-0123456789abcdef\n", *steps]):
        file.write_text(text)

    mounted = folder / "tokens"
    mounted.hardlink_to(files[0])

    with Sidecar(BINARY, new_ip(), {"CLIENT_PORT": "4747", "API_TOKEN_FILE": str(mounted)}) as sidecar:

        def write_with(file):
            return attempt(BINARY, "put", "a", "1", "--server", sidecar.url, env={"API_TOKEN_FILE": file})

        for number in range(1, len(files)):
            done = write_with(files[number])
            check(done.returncode == 0, f"token step {number}: a client that is ahead of the sidecar is admitted", done.stderr)

            (folder / "next").hardlink_to(files[number])
            (folder / "next").replace(mounted)
            until("the sidecar to read the file", lambda count=number: sidecar.log().count("was reloaded") == count, sidecar.log)

            done = write_with(files[number - 1])
            check(done.returncode == 0, f"token step {number}: so is a client that is behind", done.stderr)

        done = write_with(files[0])
        check("wrong token" in done.stderr, "in the end, the old token is refused", done.stderr)


with suite("rotations"), tempfile.TemporaryDirectory() as top:
    for form, content in KEY_FILES.items():
        check_key_rotation(Path(tempfile.mkdtemp(dir=top)), form, content)

    check_token_rotation(Path(top))
