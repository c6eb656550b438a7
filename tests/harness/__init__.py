"""What the tests in Python share. The Rust files in this folder do the same for the tests in Rust.

    sidecar    starts the program, and asks it over HTTP       wait       waits for a condition
    stage      ends whatever a test has started                commands   runs a command that ends by itself
    demo       starts `gossip-sidecar demo`                    manifests  renders with kustomize and Helm
    proxy      stands between a client and a sidecar           settings   reads names and defaults from the help
    pages      takes code from the documents
"""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")

# What is tested. ./test.sh builds all of it, and each has a twin whose name ends in "-minimal".
BINARY = str(ROOT / os.environ.get("TEST_BINARY", TARGET / "long-tests/gossip-sidecar"))
STATIC_BINARY = str(ROOT / os.environ.get("TEST_STATIC_BINARY", TARGET / "gossip-sidecar-static"))
IMAGE = os.environ.get("TEST_IMAGE")

# Our tools come last, so `python3` is the system's, which is as old as that of many users. `sys.executable` is ours.
SEARCH_PATH = f"{os.environ['PATH']}:{ROOT}/target/tools/bin:{ROOT}/target/tools/python/bin"

# Tests run without the user's home and proxy. Cargo and the installers need both.
BUILD_ENVIRONMENT = os.environ | {"PATH": SEARCH_PATH}

# A passing test never waits as long.
HANG_LIMIT_SECS = int((os.environ.get("HANG_LIMIT") or "120s").removesuffix("s"))
