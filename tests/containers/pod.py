"""The sidecar of k8s-deploy.yaml in a container, as its application and the kubelet see it."""

import base64
import contextlib
import itertools
import os
import re
import socket
import sys
import tempfile
from pathlib import Path

from harness import HANG_LIMIT_SECS, IMAGE, ROOT
from harness.commands import attempt, run
from harness.sidecar import Endpoint
from harness.wait import until

from .options import environment, memory

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
MIB = 1 << 20

# What the manifest's Secret holds.
KEY = base64.b64encode(os.urandom(32))

serial_numbers = itertools.count()


def docker(*arguments):
    return run("docker", *arguments).strip()


def fact(container, path):
    return docker("inspect", "--format={{" + path + "}}", container)


def log_of(container):
    return attempt("docker", "logs", container).stderr


@contextlib.contextmanager
def network_of(pid):
    """Moves this thread, and whatever it starts, into the network of a process."""
    with open("/proc/thread-self/ns/net") as own, open(f"/proc/{pid}/ns/net") as other:
        os.setns(other, os.CLONE_NEWNET)
        try:
            yield
        finally:
            os.setns(own, os.CLONE_NEWNET)


@contextlib.contextmanager
def group(size, *flags, image=IMAGE):
    """Pods that are one another's peers. Each has an address of its own in the network of the first."""
    ips = [f"127.0.0.{number + 1}" for number in range(size)]
    with contextlib.ExitStack() as running:
        pods = []
        for ip in ips:
            pod = pod_at(ip, ips, pods[0] if pods else None, *flags, image=image)
            running.enter_context(pod.started())
            pods.append(pod)

        for pod in pods:
            pod.wait_until_ready()
        yield pods


def newcomer_beside(pod, *flags, ip="127.0.0.2"):
    """Starts a pod as a rollout does, while the ready Service lists this one. Does not wait until it is ready."""
    return pod_at(ip, [pod.ip, ip], pod, f"--env=READY_DNS_NAME={pod.ip}", *flags).started()


def job_beside(pods, *flags):
    """Starts the sidecar of deploy/job.yaml. Does not wait until it is ready."""
    of_job = environment(GUEST="true", MY_POD_IP="", READY_TIMEOUT="10m")
    return pod_at("127.0.1.1", [pod.ip for pod in pods], pods[0], *of_job, *flags).started()


@contextlib.contextmanager
def guest_of(pods, *flags):
    with job_beside(pods, *flags) as guest:
        guest.wait_until_ready()
        yield guest


def pod_at(ip, listed_ips, owner_of_network, *flags, image=IMAGE):
    settings = {"SERVICE_DNS_NAME": ",".join(listed_ips), "CLIENT_BIND": ip, "PEER_BIND": ip, "METRICS_BIND": f"{ip}:46748"}
    network = f"container:{owner_of_network.name}" if owner_of_network else "none"
    return Pod(*environment(**settings), *flags, ip=ip, network=network, image=image)


@contextlib.contextmanager
def first_pod(*flags):
    """A pod that leaves the other addresses of its network to newcomers and guests."""
    with group(1, *flags) as [pod]:
        yield pod


@contextlib.contextmanager
def lone_pod(*flags):
    pod = Pod(*flags)
    with pod.started():
        pod.wait_until_ready()
        yield pod


class Pod(Endpoint):
    """While a pod is started, this thread is in the pod's network, which has only loopback."""

    def __init__(self, *flags, ip="127.0.0.1", network="none", image=IMAGE):
        super().__init__(ip, 80)
        self.image = image
        self.name = f"gossip-containers-{os.getpid()}-{next(serial_numbers)}-{ip}"

        self.flags = run(sys.executable, ROOT / "tests/harness/pod_flags.py", self.name, "default", ip).splitlines()
        self.flags += [f"--name={self.name}", f"--network={network}", f"--env=SERVICE_DNS_NAME={ip}", *flags]

        # As in Kubernetes, the image's own health check is off, unless a test is about it.
        if not any(flag.startswith("--health") for flag in flags):
            self.flags.append("--no-healthcheck")

    @contextlib.contextmanager
    def started(self):
        with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryDirectory() as secret:
            os.chmod(folder, 0o777)
            self.unix_socket = f"{folder}/http.sock"

            os.chmod(secret, 0o755)
            self.key_file = Path(secret, "gossip.keys")
            self.key_file.write_bytes(KEY)
            self.key_file.chmod(0o644)

            volumes = [f"--volume={folder}:/run/map", f"--volume={secret}:/etc/gossip:ro"]
            docker("create", *volumes, "--env=CLIENT_SOCKET=/run/map/http.sock", *self.flags, self.image)
            try:
                docker("start", self.name)
                self.pid = self.fact(".State.Pid")
                with network_of(self.pid):
                    yield self
            finally:
                docker("rm", "--force", self.name)

    def stop(self):
        docker("stop", "--time", str(HANG_LIMIT_SECS), self.name)

    def resize(self, limit_mib):
        """Changes the memory limit in place."""
        docker("update", *memory(limit_mib), self.name)

    def fact(self, path):
        return fact(self.name, path)

    def has_survived(self):
        return (self.fact(".State.Running"), self.fact(".State.OOMKilled")) == ("true", "false")

    def log(self):
        return log_of(self.name)

    def size_mib(self):
        """How large the map may grow."""
        return self.stat("maxStoreBytes") / MIB

    def used_mib(self):
        return self.stat("storeBytes") / MIB

    def problems(self):
        """What /problems says, by the name of the problem."""
        return dict(re.findall(r"^(\w+): (.*)", self.get("/problems").decode(), re.MULTILINE))

    def resident_mib(self):
        return self.process_status("VmRSS") / 1024

    def execute(self, *arguments, stdin=b""):
        """Runs a command of the image in the container, as `kubectl exec` and exec probes do."""
        return attempt("docker", "exec", "--interactive", self.name, "/gossip-sidecar", *arguments, input=stdin, text=False)

    def connect(self, over_tcp=True):
        connection = socket.socket(socket.AF_INET if over_tcp else socket.AF_UNIX)
        connection.settimeout(HANG_LIMIT_SECS)
        connection.connect((self.ip, 80) if over_tcp else self.unix_socket)
        return connection

    def fill(self, key_of, value_bytes, query=""):
        """Writes values under `key_of(0)`, `key_of(1)` and so on, until the map is full. Returns the status of the refusal."""
        per_form = max(1, min(1000, 20_000 // (value_bytes + 20)))
        value = "v" * value_bytes
        numbers = itertools.count()

        def write_form():
            form = "&".join(f"{key_of(number)}={value}" for number in itertools.islice(numbers, per_form))
            status, _ = self.request("POST", "/map" + query, form, FORM)
            return None if status == 204 else status

        # On a starved machine, keys with a TTL may expire as fast as they are written.
        return until("a write is refused", write_form, poll_secs=0)
