"""The nameserver that /etc/resolv.conf names in a test's network. Each test makes names of its own."""

import collections
import itertools
import socket
import socketserver
import threading
import time

NO_ERROR, SERVER_FAILURE, NO_SUCH_NAME = 0, 2, 3
TYPE_A = 1
TRUNCATED = 2

# A record of this type that points to the question's name, up to its address.
RECORD_HEAD = bytes.fromhex("c00c000100010000001e0004")

# By a name's first label: its addresses, or the code of an error. Any other name does not exist.
zone = {}
query_times = collections.defaultdict(list)
asked_over_tcp, failing_over_tcp = set(), set()
numbers = itertools.count()


def reply(query, max_bytes):
    """Like dnsmasq, this marks a reply that does not fit as truncated, and leaves out all its addresses."""
    label = label_in(query)
    question = query[12 : query.index(0, 12) + 5]
    query_times[label].append(time.monotonic())

    entry = zone.get(label, NO_SUCH_NAME)
    code, ips = (entry, []) if isinstance(entry, int) else (NO_ERROR, entry)
    records = [RECORD_HEAD + socket.inet_aton(ip) for ip in ips if question[-3] == TYPE_A]

    flags = 0x81
    if 12 + len(question) + 16 * len(records) > max_bytes:
        flags, records = flags | TRUNCATED, []
    return query[:2] + bytes([flags, 0x80 | code, 0, 1, 0, len(records), 0, 0, 0, 0]) + question + b"".join(records)


def label_in(query):
    return query[13 : 13 + query[12]].decode()


class UdpQuery(socketserver.BaseRequestHandler):
    def handle(self):
        query, server = self.request
        server.sendto(reply(query, 512), self.client_address)


class TcpQuery(socketserver.StreamRequestHandler):
    def handle(self):
        query = self.rfile.read(int.from_bytes(self.rfile.read(2), "big"))
        asked_over_tcp.add(label_in(query))
        if label_in(query) not in failing_over_tcp:
            answer = reply(query, 65_535)
            self.wfile.write(len(answer).to_bytes(2, "big") + answer)


def serve_zone(stage):
    for kind, handler in [(socketserver.UDPServer, UdpQuery), (socketserver.ThreadingTCPServer, TcpQuery)]:
        server = stage.enter_context(kind(("127.0.0.53", 53), handler))
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        stage.callback(server.shutdown)


def new_name(entry):
    label = f"name-{next(numbers)}"
    zone[label] = entry
    return label
