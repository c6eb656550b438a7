"""What the shops in Python share. `Shop` in ../actors.py describes their pages and variables."""

import os
import socketserver
from wsgiref import simple_server

from gossip_sidecar import Client

AGE = int(os.environ.get("AGE", "0"))
LONGEST = int(os.environ.get("LONGEST", "0")) or None
SECRET, *FORMER_SECRETS = os.environ["SECRETS"].split()


def await_gate(query):
    if "gate" in query:
        Client().get(query["gate"], wait=60)


class Server(socketserver.ThreadingMixIn, simple_server.WSGIServer):
    request_queue_size = 128

    def server_bind(self):
        """Without the lookup of the host's name."""
        socketserver.TCPServer.server_bind(self)
        self.server_name, self.server_port = self.server_address
        self.setup_environ()


def serve(application):
    simple_server.make_server(os.environ["IP"], 8000, application, Server).serve_forever()
