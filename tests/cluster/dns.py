"""A CoreDNS on the hub, and what it tells pods. It is no pod, so it does not die with a node."""

import collections
import itertools
import socket
import struct

from harness import HANG_LIMIT_SECS
from harness.commands import run

from .cluster import ETC
from .daemons import Daemon

DNS_CACHE_SECS = 30

Answer = collections.namedtuple("Answer", ["addresses", "seconds_left"])

numbers = itertools.count(10)


class Dns(Daemon):
    def __init__(self, name, cached_namespaces, domain):
        self.domain = domain
        self.address = f"10.96.0.{next(numbers)}"
        run("ip", "address", "add", f"{self.address}/32", "dev", "lo")

        # Without a zone, CoreDNS would cache all.
        zones = [f"{namespace}.svc.{domain}" for namespace in ["default", *cached_namespaces]]
        corefile = ETC / f"Corefile-{name}"
        text = (ETC / "Corefile").read_text().replace("CLUSTER_DOMAIN", domain).replace("ADDRESS", self.address)
        corefile.write_text(text.replace("CACHED_ZONES", " ".join(zones)))

        super().__init__(f"coredns-{name}", "coredns", f"-conf={corefile}")

    def start(self):
        super().start()
        self.await_start(self.answers)

    def answers(self):
        try:
            self.look_up(f"kubernetes.default.svc.{self.domain}")
        except ConnectionRefusedError:
            return False
        return True

    def look_up(self, name):
        """What pods are told about a name, and for how long that will go on."""
        labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
        query = struct.pack("!6H", 1, 0x0100, 1, 0, 0, 0) + labels + struct.pack("!BHH", 0, 1, 1)

        with socket.socket(type=socket.SOCK_DGRAM) as server:
            server.settimeout(HANG_LIMIT_SECS)
            server.connect((self.address, 53))
            server.send(query)
            response = server.recv(4096)

        # Only address records follow the question. They are equally long, and end with their TTL, a length and the address.
        [count] = struct.unpack_from("!H", response, 6)
        size = (len(response) - len(query)) // max(count, 1)
        records = [struct.unpack_from("!IH4s", response, len(query) + size * (index + 1) - 10) for index in range(count)]

        addresses = {socket.inet_ntoa(address) for _, _, address in records}
        return Answer(addresses, min((ttl for ttl, _, _ in records), default=0))
