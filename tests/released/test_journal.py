"""A released binary and a new one take turns on one journal. Each is killed, so it writes no last snapshot. The other one must replay
the journal, and append to it.
"""

import signal

from harness.wait import until

from .stored import LoneNode

# A journal of 64 KiB would be replaced by a new snapshot.
VALUE_BYTES = 2000


def write_until_killed(node, turn):
    """Returns the contents that the node had."""
    node.write_all_kinds(turn, VALUE_BYTES)
    node.ask("put", f"{turn}-to-replace", "replaced")
    node.ask("del", f"{turn}-to-delete")
    node.ask("put", f"{turn}-last", "v")
    written = node.contents()

    def is_saved():
        """The journal has the key, and after it the line that ends a save."""
        return node.journal.exists() and b"\nrevision " in node.journal.read_bytes().partition(f"\n{turn}-last".encode())[2]

    until(f"{turn}: the last write reaches the journal", is_saved)

    code, _, log = node.sidecar.stop(signal.SIGKILL)
    assert code == -signal.SIGKILL, log
    return written


def test_each_version_replays_what_the_other_has_appended(stage, binaries):
    first, second = binaries
    readers = {"turn-1": second, "turn-2": first, "turn-3": second}

    node = LoneNode(stage, cluster="journal")
    node.start(first)
    for turn in readers:
        node.ask("put", f"{turn}-to-replace", "saved")
        node.ask("put", f"{turn}-to-delete", "saved")
    saved = node.contents()

    # A clean stop leaves a snapshot, and no journal.
    node.stop()
    snapshot, journal = node.snapshot.read_bytes(), b""
    node.start(first)

    for turn, reader in readers.items():
        written = write_until_killed(node, turn)
        assert node.snapshot.read_bytes() == snapshot, f"{turn}: the snapshot is still the first one"
        assert node.journal.read_bytes().startswith(journal), f"{turn}: the journal still begins with what the writer found"
        journal = node.journal.read_bytes()

        node.start(reader)
        assert node.value(f"{turn}-to-replace") == b"replaced", f"{turn}: the journal overrides the snapshot"
        assert node.value(f"{turn}-to-delete") is None, f"{turn}: the journal overrides the snapshot"
        node.check_restored(turn, written)

    node.sidecar.crash()
    node.journal.unlink()
    node.start(second)
    assert node.contents() == saved, "without the journal, all these writes and deletions are gone"
