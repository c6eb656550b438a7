"""Runs `gossip-sidecar demo` as a reader of the manual does, and takes from its output what the reader would."""

import contextlib
import os
import re
import socket
import subprocess
import threading
from typing import NamedTuple

from . import HANG_LIMIT_SECS

USUAL_PORTS = [8081, 8082, 8083]
MAX_ATTEMPTS = 20


class Demo(NamedTuple):
    addresses: list[str]
    export_line: str


@contextlib.contextmanager
def running_demo(binary):
    """The demo chooses its ports before it starts the sidecars. If another test takes one in between, this starts another demo."""
    for _ in range(MAX_ATTEMPTS):
        with contextlib.ExitStack() as stack:
            with usual_ports_taken():
                process = subprocess.Popen([binary, "demo"], env={"PATH": os.environ["PATH"]}, stdout=subprocess.PIPE, text=True)
                stack.enter_context(process)
                stack.callback(process.terminate)
                introduction = read_until(process, "Ctrl-C stops")

            addresses = re.findall(r"\d: http://(\S+)", introduction)
            has_usual_port = any(address.endswith(f":{port}") for address in addresses for port in USUAL_PORTS)
            if has_usual_port or "is gone" in read_until(process, "found each other|is gone"):
                continue

            # The demo would stop at a full pipe.
            threading.Thread(target=process.stdout.read, daemon=True).start()
            yield Demo(addresses, re.search(r"^ *(export .*)", introduction, re.MULTILINE)[1])
            return
    raise RuntimeError(f"{MAX_ATTEMPTS} demos have failed to start")


@contextlib.contextmanager
def usual_ports_taken():
    """Makes the demo choose other ports. Two demos that race for the same port might take each other's sidecar for their own."""
    with contextlib.ExitStack() as stack:
        for port in USUAL_PORTS:
            with contextlib.suppress(OSError):
                stack.enter_context(socket.create_server(("127.0.0.1", port)))
        yield


def read_until(process, pattern):
    watchdog = threading.Timer(HANG_LIMIT_SECS, process.terminate)
    watchdog.daemon = True
    watchdog.start()

    text = ""
    for line in process.stdout:
        text += line
        if re.search(pattern, line):
            watchdog.cancel()
            return text
    raise RuntimeError(f"the demo has not printed '{pattern}':\n{text}")
