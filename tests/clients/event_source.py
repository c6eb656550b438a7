"""The application beside a sidecar, for test_feeds.py: a page, and the sidecar's /map on the same origin.

Usage: event_source.py SIDECAR-URL FILE

Prints its port. The page follows a feed with EventSource and reports each state of its map, which is appended to FILE.
`POST /cut` ends all feeds.
"""

import http.client
import http.server
import socket
import sys
import urllib.parse

SIDECAR, FILE = urllib.parse.urlsplit(sys.argv[1]), sys.argv[2]

PAGE = b"""<!doctype html><title>follower</title><script>
const map = new Map(), counts = {resets: 0, errors: 0};
let reports = Promise.resolve();
// One after the other, in the order of the events.
function report() {
  const body = JSON.stringify({map: Object.fromEntries([...map].sort()), ...counts});
  reports = reports.then(() => fetch("/seen", {method: "POST", body}));
}
const feed = new EventSource("/map?prefix=web/&heartbeat=1s");
const on = (name, change) => feed.addEventListener(name, (event) => (change(JSON.parse(event.data)), report()));
on("reset", () => (map.clear(), counts.resets++));
on("put", ({key, value}) => map.set(key, value));
on("delete", ({key}) => map.delete(key));
on("expire", ({key}) => map.delete(key));
on("synced", () => {});
feed.onerror = () => (counts.errors++, report());
const foreign = new EventSource("SIDECAR/map?prefix=web/");
foreign.onopen = () => (counts.foreign = "open", report());
foreign.onerror = () => (counts.foreign = foreign.readyState === EventSource.CLOSED ? "refused" : "lost", report());
</script>""".replace(b"SIDECAR", sys.argv[1].encode())

feeds = set()


class Application(http.server.BaseHTTPRequestHandler):
    """One request."""

    def do_GET(self):
        if self.path.startswith("/map"):
            return self.forward()
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(PAGE if self.path == "/" else b"")

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/seen":
            with open(FILE, "ab") as seen:
                seen.write(body + b"\n")
        for feed in list(feeds) if self.path == "/cut" else ():
            feed.shutdown(socket.SHUT_RDWR)
        self.send_response(204)
        self.end_headers()

    def forward(self):
        """Passes on whatever comes, as it comes, with what the browser says of itself."""
        sidecar = http.client.HTTPConnection(SIDECAR.hostname, SIDECAR.port)
        sidecar.request("GET", self.path, headers=dict(self.headers))
        answer = sidecar.getresponse()
        self.send_response(answer.status)
        self.send_header("Content-Type", answer.getheader("Content-Type"))
        self.end_headers()
        feeds.add(self.connection)
        try:
            while piece := answer.read1():
                self.wfile.write(piece)
        except OSError:
            pass
        feeds.discard(self.connection)

    def log_message(self, *arguments):
        pass


server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Application)
print(server.server_port, flush=True)
server.serve_forever()
