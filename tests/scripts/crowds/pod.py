"""The sidecar of k8s-deploy.yaml in a container, as its application and the kubelet see it."""

import ctypes
import http.client
import os
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HANG_LIMIT_SECS = int(os.environ.get("HANG_LIMIT", "120s").removesuffix("s"))
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
CLONE_NEWNET = 0x40000000


def docker(*arguments):
    return subprocess.check_output(["docker", *arguments], text=True).strip()


def until(condition):
    """Whether the condition comes true before a test counts as hung."""
    deadline = time.monotonic() + HANG_LIMIT_SECS
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True


class Pod:
    """Runs while the `with` block does. This thread, and whatever it starts, moves into its network, which has only loopback."""

    def __init__(self, image, *flags):
        self.name = f"gossip-crowds-{os.getpid()}"
        self.folder = tempfile.TemporaryDirectory()
        os.chmod(self.folder.name, 0o777)
        self.socket_path = f"{self.folder.name}/http.sock"

        manifest = [sys.executable, Path(__file__).parent / "../lib/pod.py", "flags", self.name, "default", "127.0.0.1"]
        from_manifest = subprocess.check_output(manifest, text=True).splitlines()
        # With the CPU that the manifest requests, the sidecar would get a hundredth of what the crowd gets.
        self.flags = [flag for flag in from_manifest if not flag.startswith("--cpu-shares")]
        self.flags += [f"--volume={self.folder.name}:/run/map", "--env=CLIENT_SOCKET=/run/map/http.sock"]
        self.flags += ["--env=SERVICE_DNS_NAME=127.0.0.1", *flags, image]

    def __enter__(self):
        docker("run", "--detach", "--no-healthcheck", "--network=none", f"--name={self.name}", *self.flags)
        try:
            self.pid = self.fact(".State.Pid")
            with open(f"/proc/{self.pid}/ns/net") as network:
                assert ctypes.CDLL(None).setns(network.fileno(), CLONE_NEWNET) == 0
            assert until(lambda: self.request("GET", "/readyz")[0] == 200), self.log()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        docker("rm", "--force", self.name)
        self.folder.cleanup()

    def fact(self, path):
        return docker("inspect", "--format={{" + path + "}}", self.name)

    def has_survived(self):
        return (self.fact(".State.Running"), self.fact(".State.OOMKilled")) == ("true", "false")

    def log(self):
        return subprocess.check_output(["docker", "logs", self.name], text=True, stderr=subprocess.STDOUT)

    def process_status(self, name):
        lines = Path(f"/proc/{self.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(name + ":"))

    def resident_mib(self):
        return self.process_status("VmRSS") / 1024

    def execute(self, *arguments, stdin=b""):
        """Runs a command of the image in the container, as `kubectl exec` and exec probes do."""
        command = ["docker", "exec", "--interactive", self.name, "/gossip-sidecar", *arguments]
        return subprocess.run(command, input=stdin, capture_output=True, check=False, timeout=HANG_LIMIT_SECS)

    def connect(self, over_tcp=True):
        connection = socket.socket(socket.AF_INET if over_tcp else socket.AF_UNIX)
        connection.settimeout(HANG_LIMIT_SECS)
        connection.connect(("127.0.0.1", 80) if over_tcp else self.socket_path)
        return connection

    def request(self, method, target, body=None, headers=None, port=80, timeout=HANG_LIMIT_SECS):
        """Status and body, over a new connection; without a response, the error in place of the status."""
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
        try:
            connection.request(method, target, body, headers or {})
            response = connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException) as error:
            return repr(error), b""
        finally:
            connection.close()

    def stat(self, name):
        lines = self.request("GET", "/stats")[1].decode().splitlines()
        return next(int(line.split("=")[1]) for line in lines if line.startswith(name + "="))

    def fill(self, key_of, value_bytes, query=""):
        """Writes values under `key_of(0)`, `key_of(1)` and so on, until the map is full."""
        per_form = max(1, min(1000, 20_000 // (value_bytes + 20)))
        value = "v" * value_bytes
        for first in range(0, sys.maxsize, per_form):
            form = "&".join(f"{key_of(number)}={value}" for number in range(first, first + per_form))
            status, _ = self.request("POST", "/map" + query, form, FORM)
            if status != 204:
                return status
