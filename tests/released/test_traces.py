"""Blind tombstones and marks keep their meaning between a released binary and a new one, on the wire and in a snapshot."""

from .addresses import service_of
from .sidecar import ready_sidecar
from .traces import SMALL_MAP, check_traces, leave_traces

SETTINGS = SMALL_MAP | {"DRAIN_TIMEOUT": "0s"}


def save_traces(binary, volume):
    """Returns the settings with which a node starts from that snapshot."""
    settings = SETTINGS | {"SNAPSHOT_FILE": str(volume / "map")}
    with ready_sidecar(binary, 1, settings) as node:
        leave_traces(binary, node)
    return settings


def test_in_a_snapshot(tmp_path, binaries):
    writer, reader = binaries
    on_volume = save_traces(writer, tmp_path)

    with ready_sidecar(reader, 1, on_volume) as node:
        check_traces(reader, node)


def test_on_the_wire(tmp_path, binaries):
    writer, reader = binaries
    on_volume = save_traces(writer, tmp_path)
    awaiting_writer = SETTINGS | {"SERVICE_DNS_NAME": service_of([1, 2]), "READY_TIMEOUT": "1h"}

    with ready_sidecar(writer, 1, on_volume), ready_sidecar(reader, 2, awaiting_writer) as newcomer:
        check_traces(reader, newcomer)
