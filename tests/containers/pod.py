"""The sidecar of k8s-deploy.yaml in a container, as its application and the kubelet see it."""

import contextlib
import ctypes
import http.client
import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from checks import HANG_LIMIT_SECS, until

IMAGE = os.environ["TEST_IMAGE"]
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
CLONE_NEWNET = 0x40000000


def docker(*arguments):
    return subprocess.check_output(["docker", *arguments], text=True).strip()


def request(ip, port, method, target, body=None, headers=None, timeout=HANG_LIMIT_SECS):
    """Status and body, over a new connection; without a response, the error in place of the status."""
    connection = http.client.HTTPConnection(ip, port, timeout=timeout)
    try:
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()
    except (OSError, http.client.HTTPException) as error:
        return repr(error), b""
    finally:
        connection.close()


@contextlib.contextmanager
def network_of(pid):
    """Moves this thread, and whatever it starts, into the network of a process."""

    def enter(network):
        assert ctypes.CDLL(None).setns(network.fileno(), CLONE_NEWNET) == 0

    with open("/proc/thread-self/ns/net") as own, open(f"/proc/{pid}/ns/net") as other:
        enter(other)
        try:
            yield
        finally:
            enter(own)


@contextlib.contextmanager
def group(size, *flags):
    """Pods that are one another's peers. Each has an address of its own in the network of the first."""
    ips = [f"127.0.0.{number + 1}" for number in range(size)]
    with contextlib.ExitStack() as running:
        pods = []
        for ip in ips:
            settings = {"SERVICE_DNS_NAME": ",".join(ips), "CLIENT_BIND": ip, "PEER_BIND": ip, "METRICS_BIND": f"{ip}:46748"}
            environment = [f"--env={name}={value}" for name, value in settings.items()]
            network = f"container:{pods[0].name}" if pods else "none"

            pod = Pod(*environment, *flags, ip=ip, network=network)
            running.enter_context(pod.started())
            pods.append(pod)

        for pod in pods:
            pod.wait_until_ready()
        yield pods


class Pod:
    """Runs and is ready while the `with` block does. This thread is in its network meanwhile, which has only loopback."""

    def __init__(self, *flags, ip="127.0.0.1", network="none"):
        self.ip = ip
        self.name = f"gossip-containers-{os.getpid()}-{ip}"

        manifest = [sys.executable, Path(__file__).parent / "../scripts/lib/pod.py", self.name, "default", ip]
        self.flags = subprocess.check_output(manifest, text=True).splitlines()
        self.flags += [f"--name={self.name}", f"--network={network}", f"--env=SERVICE_DNS_NAME={ip}", *flags]

        # As in Kubernetes, the image's own health check is off, unless a case is about it.
        if not any(flag.startswith("--health") for flag in flags):
            self.flags.append("--no-healthcheck")

    def __enter__(self):
        with contextlib.ExitStack() as running:
            running.enter_context(self.started())
            self.wait_until_ready()
            self.running = running.pop_all()
        return self

    def __exit__(self, *_):
        self.running.close()

    @contextlib.contextmanager
    def started(self):
        with tempfile.TemporaryDirectory() as folder:
            os.chmod(folder, 0o777)
            self.socket_path = f"{folder}/http.sock"
            docker("create", f"--volume={folder}:/run/map", "--env=CLIENT_SOCKET=/run/map/http.sock", *self.flags, IMAGE)
            try:
                docker("start", self.name)
                self.pid = self.fact(".State.Pid")
                with network_of(self.pid):
                    yield
            finally:
                docker("rm", "--force", self.name)

    def wait_until_ready(self):
        assert until(lambda: self.request("GET", "/readyz")[0] == 200), self.log()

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
        connection.connect((self.ip, 80) if over_tcp else self.socket_path)
        return connection

    def request(self, method, target, body=None, headers=None, port=80, timeout=HANG_LIMIT_SECS):
        return request(self.ip, port, method, target, body, headers, timeout)

    def stats(self):
        lines = self.request("GET", "/stats")[1].decode().splitlines()
        return dict(line.split("=", 1) for line in lines)

    def stat(self, name):
        return int(self.stats()[name])

    def fill(self, key_of, value_bytes, query=""):
        """Writes values under `key_of(0)`, `key_of(1)` and so on, until the map is full."""
        per_form = max(1, min(1000, 20_000 // (value_bytes + 20)))
        value = "v" * value_bytes
        for first in range(0, sys.maxsize, per_form):
            form = "&".join(f"{key_of(number)}={value}" for number in range(first, first + per_form))
            status, _ = self.request("POST", "/map" + query, form, FORM)
            if status != 204:
                return status
