"""Stands in for systemd-logind on a node's D-Bus, so that the real kubelet can take part in an orderly shutdown.

A kubelet takes a lock that delays the shutdown. When logind announces one, the kubelet ends its pods, and then releases the lock.
Only what a kubelet asks is answered, in the wire format of the D-Bus specification.
"""

import contextlib
import socket
import struct
import threading

from harness import HANG_LIMIT_SECS

from .waits import until

METHOD_RETURN, SIGNAL = 2, 4
PATH, INTERFACE, MEMBER, REPLY_SERIAL, SIGNATURE, UNIX_FDS = 1, 2, 3, 5, 8, 9

# Byte order, kind, flags, version, the body's length, serial number, and the length of the header's fields.
HEAD = struct.Struct("<cBBBIII")

# If this were less than its shutdownGracePeriod, a kubelet would write to the machine's /etc/systemd.
MAX_DELAY_MICROSECS = 3600 * 10**6


def padded(data):
    return data + bytes(-len(data) % 8)


def encode(signature, value):
    """A number or boolean, a signature, or a string or path."""
    if signature in "ubh":
        return struct.pack("<I", value)

    length = struct.pack("<B" if signature == "g" else "<I", len(value))
    return length + value.encode() + b"\0"


def message(kind, fields, body=b""):
    """Each field is its code, its signature and its value."""
    header = b""
    for code, signature, value in fields:
        header = padded(header) + bytes([code]) + encode("g", signature) + encode(signature, value)

    return padded(HEAD.pack(b"l", kind, 0, 1, len(body), 1, len(header)) + header) + body


def authenticate(connection, incoming):
    answers = {b"\0AUTH": b"REJECTED EXTERNAL", b"AUTH": b"OK " + b"0" * 32, b"NEGOTIATE_UNIX_FD": b"AGREE_UNIX_FD"}
    for line in incoming:
        command = line.split()[0]
        if command == b"BEGIN":
            return
        connection.sendall(answers[command] + b"\r\n")


def calls(incoming):
    """The serial number and the header's fields of each call."""
    while head := incoming.read(HEAD.size):
        *_, body_length, serial, header_length = HEAD.unpack(head)
        header = incoming.read(header_length)
        incoming.read(-header_length % 8 + body_length)
        yield serial, header


class Logind:
    def __init__(self, path):
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(str(path))
        self.listener.listen()

        # The connection of the kubelet that waits for the announcement, and our end of its lock.
        self.subscriber = None
        self.lock = None

        threading.Thread(target=self.serve_one_kubelet_after_another, daemon=True).start()

    def serve_one_kubelet_after_another(self):
        while True:
            connection, _ = self.listener.accept()
            with contextlib.suppress(ConnectionError), connection, connection.makefile("rb") as incoming:
                authenticate(connection, incoming)
                for serial, header in calls(incoming):
                    self.answer(connection, serial, header)

            self.subscriber = None

    def answer(self, connection, serial, header):
        def reply(*fields, body=b""):
            return message(METHOD_RETURN, [(REPLY_SERIAL, "u", serial), *fields], body)

        def is_call_of(method):
            return encode("s", method) in header

        if is_call_of("Hello"):
            connection.sendall(reply((SIGNATURE, "g", "s"), body=encode("s", ":1.1")))
        elif is_call_of("Get"):
            delay = padded(encode("g", "t")) + struct.pack("<Q", MAX_DELAY_MICROSECS)
            connection.sendall(reply((SIGNATURE, "g", "v"), body=delay))
        elif is_call_of("Inhibit"):
            self.lock, kubelets_end = socket.socketpair()
            with kubelets_end:
                granted = reply((SIGNATURE, "g", "h"), (UNIX_FDS, "u", 1), body=encode("h", 0))
                socket.send_fds(connection, [granted], [kubelets_end.fileno()])
        elif is_call_of("AddMatch"):
            connection.sendall(reply())
            self.subscriber = connection

    def announce_shutdown(self):
        """Returns once the kubelet has released its lock."""
        subscriber = until("the kubelet to subscribe to shutdowns", lambda: self.subscriber)

        origin = [(PATH, "o", "/org/freedesktop/login1"), (INTERFACE, "s", "org.freedesktop.login1.Manager")]
        fields = [*origin, (MEMBER, "s", "PrepareForShutdown"), (SIGNATURE, "g", "b")]
        subscriber.sendall(message(SIGNAL, fields, encode("b", True)))

        self.lock.settimeout(HANG_LIMIT_SECS)
        self.lock.recv(1)
