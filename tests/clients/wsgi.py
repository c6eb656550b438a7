"""The application of test_forks.py. It starts its live copy on import, before the server forks its workers."""

import json
import os

from gossip_sidecar import Client

from .idle import await_idle_threads

sidecar = Client(os.environ["SIDECAR"])
sidecar.get("flags/shop")  # The workers inherit this connection.
flags = sidecar.follow("flags/")
flags.wait()
await_idle_threads()
importer = os.getpid()


def application(_, start_response):
    start_response("200 OK", [])
    answer = {"copy": flags.get("flags/shop"), "status": flags.status.value, "read": sidecar.get("flags/shop")}
    return [json.dumps([os.getpid(), os.getpid() != importer, answer]).encode()]
