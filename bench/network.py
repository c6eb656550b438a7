"""Network namespaces: one for the benchmark itself, and two sites of hosts with a link whose traffic the kernel counts."""

import contextlib
import ctypes
import json
import os
import pathlib
import shutil
import subprocess

CLONE_NEWNET = 0x40000000
ETHERNET_HEADER_BYTES = 14
# With the same address at both ends a link needs no ARP, so it carries nothing but what is measured.
MAC = "02:00:00:00:00:01"

# The sidecar only reads these files, so it behaves as under a real limit. tests/vm has a real one.
IMITATE_LIMIT = """
    mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup &&
    echo "$1" >memory.max && echo 0 >memory.current && echo anon 0 >memory.stat && exec "$2"
"""


def libc(function, *arguments):
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{function} failed; the benchmark needs root")


def isolate():
    """Gives this process and its children a loopback of their own, on which every port is free."""
    libc("unshare", CLONE_NEWNET)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class Host:
    """A namespace that lives as long as the ExitStack."""

    def __init__(self, stack, address):
        self.address, self.name = address, f"gossip-bench-{os.getpid()}-{address}"
        self.prefix = ["ip", "netns", "exec", self.name]
        subprocess.run(["ip", "netns", "add", self.name], check=True)
        stack.callback(subprocess.run, ["ip", "netns", "delete", self.name])
        self.ip("link set lo up")

    def prefix_with_limit(self, limit_mib: int | None) -> list[str]:
        """Like `prefix`, for a sidecar that is to believe in this memory limit."""
        return [*self.prefix, "sh", "-c", IMITATE_LIMIT, "sh", str(limit_mib << 20) if limit_mib else "max"]

    def ip(self, *commands):
        subprocess.run(["ip", "-n", self.name, "-batch", "-"], input="\n".join(commands), text=True, check=True)

    def connect(self, link, route, other):
        """Adds a link to another host, which calls it `uplink` and uses it as its default route."""
        self.ip(f"link add {link} type veth peer name uplink netns {other.name}")
        for host, device, peer, to in [(self, link, other, route), (other, "uplink", self, "default")]:
            host.ip(f"link set {device} address {MAC} arp off addrgenmode none", f"link set {device} up",
                    f"address add {host.address}/32 dev {device}", f"route add {to} via {peer.address} dev {device} onlink")

    def uplink_bytes(self):
        """Bytes so far in both directions, from the IP header on."""
        (link,) = json.loads(subprocess.check_output(["ip", "-n", self.name, "-json", "-stats", "link", "show", "uplink"]))
        return sum(way["bytes"] - ETHERNET_HEADER_BYTES * way["packets"] for way in link["stats64"].values())

    @contextlib.contextmanager
    def entered(self):
        """Sockets that are opened in this block belong to the host."""
        with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{self.name}") as there:
            libc("setns", there.fileno(), CLONE_NEWNET)
            try:
                yield
            finally:
                libc("setns", home.fileno(), CLONE_NEWNET)


class Site:
    """A router with a nameserver and pods behind it."""

    def __init__(self, stack, number, pods):
        self.router, self.nameserver, *self.pods = (Host(stack, f"198.19.{number}.{index + 1}") for index in range(pods + 2))
        with self.router.entered():
            pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        for index, host in enumerate([self.nameserver, *self.pods]):
            self.router.connect(f"host{index}", host.address, host)
            # `ip netns exec` shows these files in place of those in /etc.
            etc = pathlib.Path("/etc/netns", host.name)
            etc.mkdir(parents=True)
            stack.callback(shutil.rmtree, etc)
            (etc / "resolv.conf").write_text(f"nameserver {self.nameserver.address}\n")
