"""A new binary reads the snapshots of a released one, which after a roll-back reads those of the new one."""

import shutil
from pathlib import Path

import pytest
from harness import BINARY

from .stored import LoneNode

HERE = Path(__file__).parent


@pytest.fixture
def node(stage):
    return LoneNode(stage, cluster="snapshot")


def test_each_version_starts_from_the_snapshot_of_the_other(node, old):
    node.start(old)

    for direction, reader in [("forward", BINARY), ("back", old)]:
        node.write_all_kinds(direction, largest_bytes=100_000)
        written = node.contents()

        node.stop()
        node.start(reader)
        node.check_restored(direction, written)


def test_a_snapshot_of_format_1_is_read(node):
    # A file of a cluster that has lived for a while. Never regenerate it: add a sample for each new format.
    shutil.copy(HERE / "snapshot-1", node.snapshot)
    node.start(BINARY)

    assert node.sidecar.stat("nSnapshotsRejected") == 0
    assert node.value("plain") == b"value"
    assert node.value("cl%C3%A9") == b"two\nlines"
    assert node.value("empty") == b""
    assert node.value("deleted") is None
    assert node.value("expired") is None


def test_a_journal_of_format_1_is_replayed(node):
    # A snapshot and the journal of two processes that were killed. Never regenerate these either.
    shutil.copy(HERE / "journal-1/map", node.snapshot)
    shutil.copy(HERE / "journal-1/map.journal", node.journal)
    node.start(BINARY)

    assert [node.value(key) for key in ["plain", "first", "second"]] == [b"replaced", b"one", b"two"]
    assert node.value("empty") is None, "the journal has its deletion"
