"""The image as it is delivered: its size, what it takes at rest, compose.yaml, and `dev`."""

import contextlib
import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest
import yaml
from harness import IMAGE, ROOT
from harness.commands import attempt, output_of
from harness.pages import block
from harness.sidecar import Endpoint
from harness.wait import until

from .pod import docker, fact, group, log_of, lone_pod, network_of
from .sizes import check_image_size

pytestmark = pytest.mark.alone

EXAMPLES = (ROOT / "examples/README.md").read_text()

MAX_RELEASED_IMAGE_BYTES = 2_810_000
MAX_IDLE_KIB = 320

# In whole pages.
MEGABYTE_KIB = 980


def test_the_size():
    check_image_size(IMAGE, MAX_RELEASED_IMAGE_BYTES)


def test_the_image():
    with lone_pod("--health-interval=1s") as pod:
        until("its own health check passes", lambda: pod.fact(".State.Health.Status") == "healthy", pod.log)

        # The core does not log, so only the location of a panic can name one of its files.
        binary = Path(f"/proc/{pod.pid}/exe").read_bytes()
        assert re.search(rb"src/core/[a-z_/]+\.rs", binary), "its binary says where a panic began"


def check_own_memory(pods, limit_kib):
    """Leaves out the pages of the binary. How many the kernel maps depends on the file system and on where the linker has put each
    function, and the image's size limits them."""
    assert max(pod.process_status("RssAnon") for pod in pods) <= limit_kib


def test_three_pods():
    with group(3) as pods:
        first, _, last = pods
        confinement = [first.process_status(name) for name in ["Uid", "CapEff", "NoNewPrivs", "Seccomp"]]
        assert confinement == [65532, 0, 1, 2], "they are confined as the manifest says"
        assert first.stats()["pod"] == first.name
        check_own_memory(pods, MAX_IDLE_KIB)

        value = b"x" * 1_000_000
        done = first.execute("put", "large", stdin=value)
        assert done.returncode == 0, done.stderr
        until("all have it", lambda: all(pod.request("GET", "/map/large") == (200, value) for pod in pods))

        # That value, and the buffer of its response.
        check_own_memory(pods, MAX_IDLE_KIB + 2 * MEGABYTE_KIB)

        for pod in pods:
            output_of(pod.execute("check"))

        # Process 1 has no default handlers. Docker kills one that does not exit by itself, and the exit code shows that.
        last.stop()
        assert last.fact(".State.ExitCode") == "0", last.log()


@contextlib.contextmanager
def compose_project(**variables):
    """Yields an empty folder, and a function that runs Compose there."""
    project = f"gossip-compose-{os.getpid()}"
    has_plugin = attempt("docker", "compose", "version").returncode == 0
    program = ["docker", "compose"] if has_plugin else ["docker-compose"]

    with tempfile.TemporaryDirectory() as folder:

        def run(*arguments):
            return attempt(*program, "--project-name", project, *arguments, cwd=folder, env=os.environ | variables)

        try:
            yield Path(folder), run
        finally:
            run("down", "--volumes", "--timeout", "10")


def test_compose():
    """Starts compose.yaml as it is, and follows a write to the client and to all three sidecars. Takes the ports 8081 to 8083."""
    built = f"gossip-compose-{os.getpid()}:built"
    try:
        with compose_project(IMAGE=built) as (folder, run):
            # The real Dockerfile would pull a compiler. This one only renames the image, which needs no BuildKit.
            shutil.copy(ROOT / "compose.yaml", folder)
            (folder / "Dockerfile.scratch").write_text(f"FROM {IMAGE}\n")
            check_compose(run)
    finally:
        attempt("docker", "image", "rm", built)


def check_compose(run):
    assert run("config").stdout.count("\n    build:") == 1, "one service builds the image"
    started = run("up", "--detach")
    assert started.returncode == 0, started.stderr

    sidecars = [Endpoint("127.0.0.1", port) for port in [8081, 8082, 8083]]
    until("all are ready", lambda: all(it.is_ready() for it in sidecars))
    assert sidecars[0].status("PUT", "/map/greeting", "hello") == 201, "one takes a key"
    until("all have it", lambda: all(it.request("GET", "/map/greeting").body == b"hello" for it in sidecars))
    until("the client prints it", lambda: "greeting=hello\n" in run("logs", "--no-color", "client").stdout)

    output_of(run("exec", "-T", "sidecar-1", "/gossip-sidecar", "check"))


def documented_services(first_line):
    """The services of the YAML block in examples/README.md that begins with this comment."""
    return yaml.safe_load(block("examples/README.md", f"# {first_line}\n"))["services"]


def test_dev_in_compose():
    """Starts the services of examples/README.md. The application writes once, by the sidecar's name."""
    services = documented_services("compose.yaml")
    is_built = f"docker build -f Dockerfile.scratch -t {services['sidecar']['image']} ." in EXAMPLES
    assert is_built, "the page builds the image that it runs"
    assert services["app"]["depends_on"] == {"sidecar": {"condition": "service_healthy"}}, "the application waits"

    services["sidecar"]["image"] = IMAGE
    del services["app"]["build"]
    services["app"] |= {"image": IMAGE, "command": ["put", "greeting", "hello", "--replicas", "all", "--server", "sidecar:4747"]}

    with compose_project() as (folder, run):
        (folder / "compose.yaml").write_text(yaml.safe_dump({"services": services}))
        output_of(run("run", "--rm", "-T", "app"))

        read = run("exec", "-T", "sidecar", "/gossip-sidecar", "get", "greeting")
        assert read.stdout == "hello", read.stderr

        container = run("ps", "--quiet", "sidecar").stdout.strip()
        ip = docker("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container)
        with network_of(fact(container, ".State.Pid")):
            statuses = [Endpoint(ip, 4747).status("GET", "/keys", headers={"Host": f"{it}:4747"}) for it in ["sidecar", "other.example"]]
        assert statuses == [200, 403], "it serves the name of its service, and no other"


def check_turns_healthy(*arguments):
    container = docker("run", "--detach", "--network=none", "--health-interval=1s", *arguments)
    try:
        until("the health check passes", lambda: fact(container, ".State.Health.Status") == "healthy", lambda: log_of(container))
    finally:
        docker("rm", "--force", container)


def test_dev_as_the_command():
    check_turns_healthy(IMAGE, "dev")


def test_dev_in_gitlab():
    """GitLab's runner gives a service the job's variables, followed by the service's own. Those of the application must not stop it."""
    of_job = {"LOG_LEVEL": "verbose", "CLIENT_PORT": "web", "ALLOWED_HOSTS": "*", "CLUSTER": "eu/1", "MAX_CONNECTIONS": "0"}
    [service] = documented_services("A job of GitLab CI.")

    options = [f"--env={name}={value}" for name, value in [*of_job.items(), *service["variables"].items()]]
    check_turns_healthy(*options, IMAGE)
