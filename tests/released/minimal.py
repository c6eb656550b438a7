"""The minimal program forms a group with a released sidecar, and each takes the map over from the other.

Usage: tests/released/minimal.py RELEASED-BINARY MINIMAL-BINARY    The last line is the verdict: "minimal: N passed, N failed".
"""

import contextlib

from harness.report import eventually, same, suite
from harness.sidecar import NET
from pair import NEW, OLD
from sidecar import Sidecar

SETTINGS = {"SERVICE_DNS_NAME": f"{NET}.1,{NET}.2", "READY_TIMEOUT": "1h"}
VALUES = {"text": b"two\nlines", "large": bytes(range(256)) * 4096}


def has_values(node):
    return all(node.request("GET", f"/map/{key}") == (200, value) for key, value in VALUES.items())


def lacks(node, key):
    return node.status("GET", f"/map/{key}") == 404


with suite("minimal"), contextlib.ExitStack() as stack:
    released, minimal = (stack.enter_context(Sidecar(binary, place, SETTINGS)) for place, binary in enumerate([OLD, NEW], 1))
    eventually("both become ready", lambda: released.is_ready() and minimal.is_ready(), minimal.log)

    for key, value in VALUES.items():
        minimal.put(key, value)
    eventually("the release gets the minimal program's writes", lambda: has_values(released))

    released.put("deleted", "v")
    eventually("the minimal program gets the release's write", lambda: minimal.request("GET", "/map/deleted") == (200, b"v"))
    released.delete("deleted")
    eventually("and its deletion", lambda: lacks(minimal, "deleted"))

    for name, node in {"the release": released, "the minimal program": minimal}.items():
        VALUES["last"] = name.encode()
        node.put("last", VALUES["last"])
        same(f"{name} exits with 0", node.stop()[0], 0)

        node.start_again()
        same(f"restarted, {name} has the map, and not the deleted key", [has_values(node), lacks(node, "deleted")], [True, True])
