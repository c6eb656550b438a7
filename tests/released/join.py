"""The join: a pod takes a caller that asks for addresses for a new pod, and makes that caller its peer although
DNS does not list it. A guest must not pass for such a pod.

Usage: tests/released/join.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "join: N passed, N failed".
"""

import re
import socket

from harness.report import check, eventually, suite
from harness.sidecar import NET
from pair import call_both_ways
from sidecar import Sidecar, compare

# On loopback all calls come from this address, so a caller has to listen there.
CALLER_IP = "127.0.0.1"


def free_port():
    with socket.create_server((CALLER_IP, 0)) as listener:
        return listener.getsockname()[1]


def peers(pod):
    return pod.request("GET", "/peers")[1].decode()


def check_join(name, caller_binary, called_binary, place):
    ips = [f"{NET}.{place}", f"{NET}.{place + 1}"]

    # Only pods that look up a name join. Nobody listens at this one's port.
    names = ",".join([*ips, f"localhost:{free_port()}"])
    group = {"PEER_PORT": str(free_port()), "SERVICE_DNS_NAME": names, "READY_TIMEOUT": "0s", "DRAIN_TIMEOUT": "0s"}
    caller = group | {"PEER_BIND": CALLER_IP, "MY_POD_IP": CALLER_IP}

    # A pod without any listed peer would call every caller back. This peer has no MY_POD_IP, so it does not join.
    with Sidecar(called_binary, place + 1, group), Sidecar(called_binary, place, group | {"MY_POD_IP": ips[0]}) as pod:
        check(pod.status("PUT", "/map/met?replicas=1&wait=1m", b"") == 201, f"{name}: the group has met")

        with Sidecar(caller_binary, place + 2, caller | {"GUEST": "true"}) as guest:
            check(guest.status("PUT", "/map/visit?replicas=2&wait=1m", b"") == 201, f"{name}: a guest calls")
            compare(f"{name}: the guest is no peer", [], re.findall(r".* listed=false", peers(pod)))

        with Sidecar(caller_binary, place + 3, caller):
            eventually(f"{name}: a new pod is called back", lambda: re.search(r"state=agree .* listed=false", peers(pod)))


with suite("join"):
    call_both_ways(check_join)
