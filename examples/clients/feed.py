"""Follows a prefix, using only the standard library. Prints each change until the key PREFIX + "end" exists.

Usage: python3 feed.py [SERVER [PREFIX]]
SERVER is a URL or the absolute path of a Unix socket.
"""

import http.client
import json
import socket
import sys
import time
import urllib.parse
from contextlib import closing


def connect(server, timeout):
    if not server.startswith("/"):
        return http.client.HTTPConnection(urllib.parse.urlsplit(server).netloc, timeout=timeout)
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.settimeout(timeout)
    connection.sock.connect(server)
    return connection


def events(server, prefix):
    """Yields the name and data of each event, reconnecting as needed."""
    target = "/map?" + urllib.parse.urlencode({"prefix": prefix})
    last_id = ""
    while True:
        try:
            # Three missed heartbeats mean that the connection is dead.
            with closing(connect(server, timeout=45)) as connection:
                connection.request("GET", target, headers={"Accept": "text/event-stream", "Last-Event-ID": last_id})
                feed, fields = connection.getresponse(), {}
                if feed.status not in (200, 503):
                    raise RuntimeError(f"{feed.status} {feed.read().decode()}")
                for line in feed:
                    if line != b"\n":
                        name, _, value = line.decode(errors="replace").rstrip("\n").partition(": ")
                        fields[name] = value
                        continue
                    # An id counts only once its event is complete.
                    last_id = fields.get("id", last_id)
                    if "event" in fields:
                        yield fields["event"], json.loads(fields["data"])
                    fields = {}
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(0.2)


def report(key, values):
    print(f"{key} = {values[key]}" if key in values else f"{key} is gone", flush=True)


def main(server="http://localhost:8081", prefix="demo/"):
    # `values` stays usable while a new state arrives in `incoming`. Once synced, they are one dict.
    values, incoming = None, {}
    for name, data in events(server, prefix):
        if name == "reset":
            incoming = {}
        elif name == "synced":
            print("synced with", len(incoming), "keys", flush=True)
            if values is not None:
                for key in sorted(values.keys() | incoming.keys()):
                    if values.get(key) != incoming.get(key):
                        report(key, incoming)
            values = incoming
        else:
            if name == "put":
                incoming[data["key"]] = data["value"]  # a str, or {"base64": …} for binary data
            else:  # delete, expire
                incoming.pop(data["key"], None)
            if incoming is values:
                report(data["key"], values)
        if values and prefix + "end" in values:
            return


if __name__ == "__main__":
    main(*sys.argv[1:])
