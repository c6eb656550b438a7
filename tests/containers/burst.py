"""Sends COUNT requests at once, each on a connection of its own, and prints those that fail.

Usage: burst.py COUNT METHOD URL BYTES    BYTES is the length of the value.
"""

import sys
import threading
import urllib.request

count, method, url, length = int(sys.argv[1]), sys.argv[2], sys.argv[3], int(sys.argv[4])
value = b"v" * length
start = threading.Barrier(count)
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def ask():
    # An iterator is sent in chunks.
    request = urllib.request.Request(url, iter([value]) if method == "PUT" else None, method=method)
    start.wait()
    with direct.open(request) as response:
        body = response.read()
    if len(body) != (0 if method == "PUT" else length):
        print(f"{response.status}, {len(body)} bytes")


threading.excepthook = lambda failure: print(repr(failure.exc_value))
for _ in range(count):
    threading.Thread(target=ask).start()
