"""What the tests in Python share. The Rust files in this folder do the same for the tests in Rust.

    sidecar    starts the program, and asks it over HTTP       report     counts checks, and prints the verdict
    stage      ends whatever a test has started                wait       waits for a condition
    demo       starts `gossip-sidecar demo`                    commands   runs a command that ends by itself
    proxy      stands between a client and a sidecar           manifests  renders with kustomize and Helm
    pages      takes code from the documents                   settings   reads names and defaults from the help

A folder of tests has a link named `harness` to this one, so its scripts can be run directly, from anywhere.
"""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# A passing test never waits as long.
HANG_LIMIT_SECS = int((os.environ.get("HANG_LIMIT") or "120s").removesuffix("s"))

# The user's proxy cannot reach our loopback, and the user's passwords are not for our sidecars.
for name in list(os.environ):
    if name.lower().endswith("_proxy"):
        del os.environ[name]
os.environ["NETRC"] = os.devnull
