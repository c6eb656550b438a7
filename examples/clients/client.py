"""The sidecar from Python, with the standard library only.

Usage: python3 client.py [SERVER [WAIT_SECONDS]]
SERVER is a URL or the absolute path of a Unix socket.
"""

import http.client
import socket
import sys
import time
import urllib.parse
from contextlib import closing

SERVER = "http://localhost:8081"
WAIT_S = 30
NO_ANSWER = (OSError, http.client.HTTPException)


def connect(server, timeout):
    if not server.startswith("/"):
        return http.client.HTTPConnection(urllib.parse.urlsplit(server).netloc, timeout=timeout)
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.settimeout(timeout)
    connection.sock.connect(server)
    return connection


def ask(method, path, body=None, headers={}):
    """Status, headers and body."""
    with closing(connect(SERVER, timeout=WAIT_S + 10)) as connection:
        connection.request(method, path, body, headers)
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read()


def path_of(key):
    return "/map/" + urllib.parse.quote(key, safe="")


def put(key, value, ttl=None):
    path = path_of(key) + (f"?ttl={ttl}" if ttl else "")
    status, _, reason = ask("PUT", path, value.encode())
    if status not in (201, 204):
        raise RuntimeError(f"{status} {reason.decode()}")


def get(key):
    """The value, or None."""
    status, _, value = ask("GET", path_of(key))
    return value.decode() if status == 200 else None


def delete(key):
    """Whether it was there."""
    return ask("DELETE", path_of(key))[0] == 204


def watch(key):
    """Yields the value now and after each change, None while the key is not there."""
    tag, wait = None, 0
    while True:
        known = {"If-None-Match": tag} if tag else {}
        try:
            status, headers, value = ask("GET", f"{path_of(key)}?wait={wait}s", headers=known)
        except NO_ANSWER:
            print("no answer, trying again", flush=True)
            wait_until_ready()
            continue
        if status == 200:
            tag = headers["ETag"]
            yield value.decode()
        elif status == 404:
            if tag or wait == 0:
                yield None
            tag = None
        elif status != 304:  # 503: too many blocked requests, or still starting
            time.sleep(1)
        wait = WAIT_S


def wait_until_ready():
    """A restarted sidecar is empty until it has synced with a peer."""
    while True:
        try:
            if ask("GET", "/readyz")[0] == 200:
                return
        except NO_ANSWER:
            pass
        time.sleep(0.2)


if __name__ == "__main__":
    SERVER = sys.argv[1] if len(sys.argv) > 1 else SERVER
    WAIT_S = int(sys.argv[2]) if len(sys.argv) > 2 else WAIT_S

    put("demo/python", "blue")
    print("demo/python =", get("demo/python"))
    put("demo/python", "red", ttl="60s")
    print("demo/python =", get("demo/python"))
    delete("demo/python")
    print("demo/python =", get("demo/python"))

    for flag in watch("flag"):
        print("flag =", flag, flush=True)
        if flag == "end":
            break
