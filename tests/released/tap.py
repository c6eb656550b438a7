"""A tap on the line between two sidecars, for the tests beside this file."""

import contextlib
import re
import socket
import threading

from harness.sidecar import NET

PEER_PORT = 46747


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def forward(source, target, recording):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            recording += data
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


class Tap:
    """Passes connections on to a node. `recordings` has what that node has said on each, and `calls` what its caller has."""

    def __init__(self, place, node):
        self.ip = f"{NET}.{place}"
        self.recordings = []
        self.calls = []
        self.connections = []
        in_background(self.serve, socket.create_server((self.ip, PEER_PORT)), node.ip)

    def serve(self, listener, node_ip):
        while True:
            caller, (caller_ip, _) = listener.accept()

            # From the caller's address, since a node may call back whoever has called it.
            with contextlib.suppress(ConnectionRefusedError):
                called = socket.create_connection((node_ip, PEER_PORT), source_address=(caller_ip, 0))
                self.connections += [caller, called]
                self.calls.append(bytearray())
                self.recordings.append(bytearray())
                in_background(forward, caller, called, self.calls[-1])
                in_background(forward, called, caller, self.recordings[-1])

    def hang_up(self):
        """Ends the present connections, so that the caller has to open a new one."""
        for connection in list(self.connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def find(self, pattern):
        """The first match within one connection."""
        matches = (re.search(pattern, bytes(it), re.DOTALL | re.MULTILINE) for it in self.recordings)
        return next(filter(None, matches), None)
