"""The join, which came with 0.7.0. A pod takes a caller that asks for addresses for a new pod, and makes that caller its peer although
DNS does not list it. A guest must not pass for such a pod.

Usage: tests/released/join.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "join: N passed, N failed".
"""

import re
import socket
import sys
from pathlib import Path

from sidecar import NET, Sidecar, compare, finish, require, until

OLD, NEW = (str(Path(path).resolve()) for path in sys.argv[1:3])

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
    group = {"CLIENT_PORT": "8081", "PEER_PORT": str(free_port()), "SERVICE_DNS_NAME": names, "READY_TIMEOUT": "0s", "DRAIN_TIMEOUT": "0s"}
    caller = group | {"PEER_BIND": CALLER_IP, "MY_POD_IP": CALLER_IP}

    # A pod without any listed peer would call every caller back. This peer has no MY_POD_IP, so it does not join.
    with Sidecar(called_binary, place + 1, group), Sidecar(called_binary, place, group | {"MY_POD_IP": ips[0]}) as pod:
        require("join", f"{name}: the group has met", pod.status("PUT", "/map/met?replicas=1&wait=1m", b"") == 201)

        with Sidecar(caller_binary, place + 2, caller | {"GUEST": "true"}) as guest:
            require("join", f"{name}: a guest calls", guest.status("PUT", "/map/visit?replicas=2&wait=1m", b"") == 201)
            compare(f"{name}: the guest is no peer", [], re.findall(r".* listed=false", peers(pod)))

        with Sidecar(caller_binary, place + 3, caller):
            require("join", f"{name}: a new pod is called back", until(lambda: re.search(r"state=agree .* listed=false", peers(pod))))


check_join("a released node calls a new one", OLD, NEW, 1)
check_join("a new node calls a released one", NEW, OLD, 11)
finish("join")
