"""The entries that are neither values nor usual tombstones: blind tombstones, and the marks of a forgotten deletion and of a restore.

Samples hold what `leave_traces` writes, so its keys must not change.
"""

from .sidecar import run

# A few deletions fill this map's share for absent keys.
SMALL_MAP = {"MAX_STORE_BYTES": "64KiB"}
JUNK_KEYS = 50

BACKUP = b'{"key":"restored","value":"1"}\n'
BACKUP_WITH_REVOKED_KEY = b'{"key":"revoked","value":"1"}\n{"key":"lost","value":"1"}\n'


def restore(binary, node, backup):
    code, _, complaint = run(binary, ["restore", "--server", f"{node.ip}:8081"], stdin=backup)
    assert code == 0, complaint


def leave_traces(binary, node):
    restore(binary, node, BACKUP)

    for key in ["revoked", *(f"junk/{number}" for number in range(JUNK_KEYS))]:
        assert node.status("DELETE", f"/map/{key}") == 404
    assert node.header("/problems", "Forgotten-Deletions")


def check_traces(binary, node):
    """The checks that write come last, since they leave the marks anew."""
    assert node.header("/problems", "Started-Empty") is None, "the map counts as restored"
    assert node.header("/problems", "Forgotten-Deletions") == "true"

    deletion = node.request("DELETE", "/map/one-more-key")
    assert deletion.headers["Remembered"] == "false", "the blind tombstones still fill their share"

    restore(binary, node, BACKUP_WITH_REVOKED_KEY)
    assert node.status("GET", "/map/revoked") == 404, "a blind tombstone keeps its key from returning"
    assert node.status("GET", "/map/lost") == 200
