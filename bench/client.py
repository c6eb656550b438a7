"""An HTTP client that checks the status of every response, and does little else."""

import re
import socket
from collections.abc import Mapping
from typing import NamedTuple

from systems import Connection

PORT = 8080
RESPONSE_LIMIT_S = 20
CONTENT_LENGTH = re.compile(rb"\r\nContent-Length: (\d+)")
ETAG = re.compile(rb"\r\nETag: ([^\r]+)")


class WrongResponse(Exception):
    pass


class Request(NamedTuple):
    method: str
    target: str
    # The status that the response must have, or a choice of them.
    status: int | tuple[int, ...] = 200
    headers: Mapping[str, str] = {}
    body: bytes = b""

    def encode(self) -> bytes:
        lines = [f"{self.method} {self.target} HTTP/1.1", "Host: localhost"]
        lines += [f"{name}: {value}" for name, value in self.headers.items()]
        if self.method in ("PUT", "POST"):
            lines.append(f"Content-Length: {len(self.body)}")
        return "\r\n".join(lines).encode() + b"\r\n\r\n" + self.body

    def accepts(self, status: int) -> bool:
        return status in self.status if isinstance(self.status, tuple) else status == self.status


class Response(NamedTuple):
    head: bytes
    body: bytes

    def etag(self) -> str:
        found = ETAG.search(self.head)
        if not found:
            raise WrongResponse(f"no ETag in {self.head!r}")
        return found[1].decode()


class Client:
    """One connection. Sending and receiving are separate steps, so that one thread can drive many clients."""

    def __init__(self, ip: str, sent: set[tuple[str, str]]) -> None:
        """`sent` collects the method and the path of each request."""
        self.socket: socket.socket = Connection((ip, PORT)).socket
        self.socket.settimeout(RESPONSE_LIMIT_S)
        self.unread = bytearray()
        self.sent = sent

    def close(self) -> None:
        self.socket.close()

    def ask(self, request: Request) -> Response:
        self.send(request)
        return self.receive(request)

    def send(self, *requests: Request) -> None:
        self.sent.update((request.method, request.target.partition("?")[0]) for request in requests)
        self.socket.sendall(b"".join(request.encode() for request in requests))

    def receive(self, request: Request) -> Response:
        """The response to a request that has been sent. The events of a feed remain to be read."""
        head = self.read_through(b"\r\n\r\n")
        status = int(head.split(b" ", 2)[1])

        length = CONTENT_LENGTH.search(head)
        has_body = request.method != "HEAD" and status != 304
        body = self.read(int(length[1])) if length and has_body else b""

        if not request.accepts(status):
            raise WrongResponse(f"{request.method} {request.target[:80]} got {status} instead of {request.status}: {body[:200]!r}")
        return Response(head, body)

    def read_through(self, end: bytes) -> bytes:
        searched = 0
        while (position := self.unread.find(end, searched)) < 0:
            searched = max(0, len(self.unread) - len(end))
            self.wait_for_more()
        return self.read(position + len(end))

    def read(self, count: int) -> bytes:
        while len(self.unread) < count:
            self.wait_for_more()

        taken = bytes(self.unread[:count])
        del self.unread[:count]
        return taken

    def wait_for_more(self) -> None:
        received = self.socket.recv(65536)
        if not received:
            raise ConnectionError("the sidecar closed the connection")
        self.unread += received
