"""The entries that are neither values nor usual tombstones: blind tombstones, and the marks of a forgotten deletion and of a restore.

Samples hold what `leave_traces` writes, so its keys must not change.
"""

from sidecar import compare, run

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


def check_traces(name, binary, node):
    """The checks that write come last, since they leave the marks anew."""
    compare(f"{name}: the map counts as restored", None, node.header("/problems", "Started-Empty"))
    compare(f"{name}: a deletion was forgotten", "true", node.header("/problems", "Forgotten-Deletions"))

    deletion = node.request("DELETE", "/map/one-more-key")
    compare(f"{name}: the blind tombstones still fill their share", "false", deletion.headers["Remembered"])

    restore(binary, node, BACKUP_WITH_REVOKED_KEY)
    statuses = {key: node.status("GET", f"/map/{key}") for key in ["revoked", "lost"]}
    compare(f"{name}: a blind tombstone keeps its key from returning", {"revoked": 404, "lost": 200}, statuses)
