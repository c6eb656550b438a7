"""A proxy between a shop and its sidecar, with which a test forces a race."""

import http.server
import re
from urllib.parse import unquote

# These belong to one connection.
DROPPED_HEADERS = {"host", "connection", "content-length", "transfer-encoding"}


def passed_on(headers):
    return {name: value for name, value in headers.items() if name.lower() not in DROPPED_HEADERS}


def with_longest_wait(target):
    """So that a slow machine cannot end a forced race early."""
    return re.sub(r"&wait=\w+|wait=\w+&", "", target) + "&wait=60s" if "replicas=" in target else target


class Tap:
    def __init__(self, stage, sidecar):
        self.sidecar = sidecar
        self.actions = []
        self.methods = []
        self.bytes_read = 0
        tap = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                tap.relay(self)

            do_PUT = do_DELETE = do_GET

        self.url, _ = stage.serve(Handler)

    def before(self, pattern, action):
        """The next request whose method and decoded target match the pattern waits for the action. `actions` has those yet to run."""
        self.actions.append((pattern, action))

    def relay(self, handler):
        body = handler.rfile.read(int(handler.headers.get("Content-Length", 0)))
        self.methods.append(handler.command)
        if self.actions and re.match(self.actions[0][0], f"{handler.command} {unquote(handler.path)}"):
            _, action = self.actions.pop(0)
            action()

        response = self.sidecar.request(handler.command, with_longest_wait(handler.path), body, passed_on(handler.headers))
        self.bytes_read += len(response.body)
        handler.send_response_only(response.status)
        for name, value in (passed_on(response.headers) | {"Content-Length": len(response.body)}).items():
            handler.send_header(name, value)
        handler.end_headers()
        handler.wfile.write(response.body)
