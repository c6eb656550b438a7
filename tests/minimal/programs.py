"""The programs under test, and what the tests ask of a running one."""

import socket
import time

import pytest
from harness import BINARY, HANG_LIMIT_SECS, STATIC_BINARY

MINIMAL = f"{STATIC_BINARY}-minimal"
MINIMAL_WITH_GLIBC = f"{BINARY}-minimal"
SIDECAR = BINARY

LARGE = bytes(range(256)) * 4096
PEER_PORT = 46747

# The tests with this mark take turns, since their drains have deadlines. The others mostly wait for timers, and run beside them.
busy = pytest.mark.xdist_group("busy")


def connect(stage, node, sent=b"", port=None):
    """A connection on which these bytes have been sent. It lasts as long as the stage."""
    connection = stage.enter_context(socket.create_connection((node.ip, int(port or node.port)), HANG_LIMIT_SECS))
    connection.sendall(sent)
    return connection


def read_to_end(connection):
    with connection.makefile("rb") as stream:
        return stream.read()


def first_turn():
    """That of a ready peer without a key, which asks for all entries."""
    return b"hello 2 default a11ce001 %012x 0 0000000000000000\nlist -\n\n" % (time.time_ns() // 1_000_000)
