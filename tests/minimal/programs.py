"""The programs that the command line names, and what the tests ask of a running one."""

import contextlib
import socket
import sys
import time
from pathlib import Path

from harness import HANG_LIMIT_SECS
from harness.sidecar import new_ip
from harness.stage import Stage

MINIMAL, MINIMAL_WITH_GLIBC, SIDECAR = (str(Path(path).resolve()) for path in sys.argv[1:4])

LARGE = bytes(range(256)) * 4096
PEER_PORT = 46747


def mostly_waits(test):
    """Marks a test that waits for the programs' timers, and needs little processor time. It runs beside the others."""
    test.mostly_waits = True
    return test


@contextlib.contextmanager
def lone_node(**settings):
    with Stage(MINIMAL) as stage:
        [node] = stage.sidecars_at([new_ip()], **settings)
        yield stage, node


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
