"""Runs the shops of applications/, and sends them requests. Each shop keeps its sessions in Redis if $REDIS is set, and else in the map.

    POST /login/N         starts a session with a cart of N articles
    GET  /read/N          looks at the session
    GET  /save/N          changes a number in it
    GET  /anonymous/N     is the page /read for somebody without a cookie, so it does not use the store
    POST /put/N/CALLS     writes such a cart with the bare client, so many times; /get/N/CALLS reads it
"""

import contextlib
import os
import pathlib
import re
import selectors
import shutil
import socket
import subprocess
import time
from typing import NamedTuple

from systems import REPO, START_LIMIT_S

APPLICATIONS = REPO / "bench/applications"
PYTHON = REPO / "target/tools/python/bin/python"
# For .ci/install, and for .ci/need.
TOOLS = ["python", "node", "express", "go", "gorilla", "redistore"]
PACKAGES = ["node-redis"]
MOST_AT_A_TIME = 32


def build_express(folder: pathlib.Path) -> list[str]:
    """Debian lacks express-session, so both sides run on the tests' stand-in."""
    shutil.copytree(REPO / "clients/node", folder / "clients/node")
    (folder / "node_modules").symlink_to(REPO / "tests/sessions/stand-in")
    return ["env", "NODE_PATH=/usr/share/nodejs", "node", shutil.copy(APPLICATIONS / "express-shop.mjs", str(folder))]


def build_gorilla(folder: pathlib.Path) -> list[str]:
    """Debian's packages are made for GOPATH. The program lands in target/, since the folder may forbid running it."""
    shutil.copytree(REPO / "clients/go", folder / "src/gossip-sidecar/clients/go")
    program = str(REPO / "target/bench/gorilla-shop")
    variables = os.environ | {"GO111MODULE": "off", "GOPATH": f"{folder}:/usr/share/gocode", "CGO_ENABLED": "0"}
    subprocess.run(["go", "build", "-o", program, APPLICATIONS / "gorilla/main.go"], env=variables, check=True)
    return [program]


def under_gunicorn(module: str) -> list[str]:
    """It takes its port from $PORT."""
    return ["env", f"PYTHONPATH={APPLICATIONS}:{REPO}/clients/python", str(PYTHON), "-B", "-m", "gunicorn",
            f"--threads={MOST_AT_A_TIME}", "--keep-alive=600", module]


def commands(folder: pathlib.Path) -> dict[str, list[str]]:
    return {"Django": under_gunicorn("django_shop"), "Flask": under_gunicorn("flask_shop"),
            "Express": build_express(folder), "gorilla": build_gorilla(folder)}


class Request(NamedTuple):
    method: str
    target: str
    has_cookie: bool = False


class Browser:
    """Has one connection, and at most one request on its way."""

    def __init__(self, stack: contextlib.ExitStack, port: int) -> None:
        self.socket = stack.enter_context(socket.create_connection(("127.0.0.1", port), START_LIMIT_S))
        self.cookie = ""
        self.received = b""

    def send(self, request: Request) -> None:
        cookie = f"Cookie: {self.cookie}\r\n" if request.has_cookie else ""
        self.received = b""
        self.socket.sendall(f"{request.method} {request.target} HTTP/1.1\r\nHost: shop\r\nContent-Length: 0\r\n{cookie}\r\n".encode())

    def receive(self) -> bool:
        """Returns whether the answer is complete."""
        more = self.socket.recv(65_536)
        self.received += more
        if not more or not self.received.startswith(b"HTTP/1.1 200"):
            raise ConnectionError(f"the shop has answered {self.received!r}")
        return self.received.endswith(b"\r\n\r\ndone")

    def log_in(self, articles: int) -> None:
        self.send(Request("POST", f"/login/{articles}"))
        while not self.receive():
            pass
        [self.cookie] = re.findall(r"Set-Cookie: *([^;\r]*)", self.received.decode())


def repeat(request: Request, browsers: list[Browser], seconds: float) -> int:
    """Each browser sends the request again and again. Returns the number of answers."""
    end, answers = time.monotonic() + seconds, 0
    with selectors.DefaultSelector() as waiting:
        for browser in browsers:
            waiting.register(browser.socket, selectors.EVENT_READ, browser)
            browser.send(request)

        while waiting.get_map():
            if not (events := waiting.select(START_LIMIT_S)):
                raise TimeoutError("the shop does not answer")

            for browser in [key.data for key, _ in events if key.data.receive()]:
                answers += 1
                if time.monotonic() < end:
                    browser.send(request)
                else:
                    waiting.unregister(browser.socket)
    return answers
