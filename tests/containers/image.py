"""The image as it is delivered: its size, what it takes at rest, compose.yaml, and `dev`."""

import contextlib
import json
import os
import re
import shutil
import tempfile
from pathlib import Path

import yaml
from harness import ROOT
from harness.commands import attempt
from harness.pages import block
from harness.report import check, eventually
from harness.sidecar import Endpoint
from pod import IMAGE, docker, fact, group, log_of, lone_pod, network_of

EXAMPLES = (ROOT / "examples/README.md").read_text()

MAX_RELEASED_IMAGE_BYTES = 2_810_000
MAX_IDLE_KIB = 320

# In whole pages.
MEGABYTE_KIB = 980


def test_the_size():
    check_size(IMAGE, MAX_RELEASED_IMAGE_BYTES)


def check_size(name, max_bytes):
    """The budget binds what .ci/release builds, with Debian's musl. The Dockerfile's own build has rustup's larger standard library."""
    [image] = json.loads(docker("image", "inspect", name))
    size = image["Size"]

    libraries = image["Config"]["Labels"].get("gossip-sidecar.libraries", "")
    if "pkg:deb/debian/musl-dev@" not in libraries:
        print(f"skipped - the size budget: .ci/image has not built this image with Debian's musl; it has {size} bytes")
        print("size: 0 passed, 0 failed, 1 skipped")
        return

    check(size <= max_bytes, f"built as in a release, the image has {size} bytes", f"at most {max_bytes}")


def test_the_image():
    with lone_pod("--health-interval=1s") as pod:
        eventually("its own health check passes", lambda: pod.fact(".State.Health.Status") == "healthy", pod.log)

        # The core does not log, so only the location of a panic can name one of its files.
        binary = Path(f"/proc/{pod.pid}/exe").read_bytes()
        check(re.search(rb"src/core/[a-z_/]+\.rs", binary), "its binary says where a panic began")


def check_own_memory(pods, limit_kib, when):
    """Leaves out the pages of the binary. How many the kernel maps depends on the file system and on where the linker has put each
    function, and the image's size limits them."""
    most_kib = max(pod.process_status("RssAnon") for pod in pods)
    check(most_kib <= limit_kib, f"three pods: {when}, each has up to {most_kib} KiB of its own", f"at most {limit_kib}")


def test_three_pods():
    with group(3) as pods:
        first, _, last = pods
        confinement = [first.process_status(name) for name in ["Uid", "CapEff", "NoNewPrivs", "Seccomp"]]
        check(confinement == [65532, 0, 1, 2], "three pods: they are confined as the manifest says", confinement)
        check(first.stats()["pod"] == first.name, "three pods: they know their names", first.stats())
        check_own_memory(pods, MAX_IDLE_KIB, "when idle")

        value = b"x" * 1_000_000
        done = first.execute("put", "large", stdin=value)
        check(done.returncode == 0, "three pods: a command in the container writes a megabyte", done.stderr)
        eventually("three pods: all have it", lambda: all(pod.request("GET", "/map/large") == (200, value) for pod in pods))
        check_own_memory(pods, MAX_IDLE_KIB + 2 * MEGABYTE_KIB, "with that value and the buffer of its response")

        results = [pod.execute("check") for pod in pods]
        check(all(done.returncode == 0 for done in results), "three pods: none has a problem", results)

        # Process 1 has no default handlers. Docker kills one that does not exit by itself, and the exit code shows that.
        last.stop()
        check(last.fact(".State.ExitCode") == "0", "three pods: one exits with 0 on SIGTERM", last.log())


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
    check(run("config").stdout.count("\n    build:") == 1, "compose: one service builds the image")
    started = run("up", "--detach")
    assert started.returncode == 0, started.stderr

    sidecars = [Endpoint("127.0.0.1", port) for port in [8081, 8082, 8083]]
    eventually("compose: all are ready", lambda: all(it.is_ready() for it in sidecars))
    check(sidecars[0].status("PUT", "/map/greeting", "hello") == 201, "compose: one takes a key")
    eventually("compose: all have it", lambda: all(it.request("GET", "/map/greeting").body == b"hello" for it in sidecars))
    eventually("compose: the client prints it", lambda: "greeting=hello\n" in run("logs", "--no-color", "client").stdout)

    done = run("exec", "-T", "sidecar-1", "/gossip-sidecar", "check")
    check(done.returncode == 0, "compose: the check finds no problem", done)


def documented_services(first_line):
    """The services of the YAML block in examples/README.md that begins with this comment."""
    return yaml.safe_load(block("examples/README.md", f"# {first_line}\n"))["services"]


def test_dev_in_compose():
    """Starts the services of examples/README.md. The application writes once, by the sidecar's name."""
    services = documented_services("compose.yaml")
    is_built = f"docker build -f Dockerfile.scratch -t {services['sidecar']['image']} ." in EXAMPLES
    check(is_built, "dev in Compose: the page builds the image that it runs")
    check(services["app"]["depends_on"] == {"sidecar": {"condition": "service_healthy"}}, "dev in Compose: the application waits")

    services["sidecar"]["image"] = IMAGE
    del services["app"]["build"]
    services["app"] |= {"image": IMAGE, "command": ["put", "greeting", "hello", "--replicas", "all", "--server", "sidecar:4747"]}

    with compose_project() as (folder, run):
        (folder / "compose.yaml").write_text(yaml.safe_dump({"services": services}))
        written = run("run", "--rm", "-T", "app")
        check(written.returncode == 0, "dev in Compose: it turns healthy, and another service writes to it", written)

        read = run("exec", "-T", "sidecar", "/gossip-sidecar", "get", "greeting")
        check(read.stdout == "hello", "dev in Compose: a command in its container finds it", read)

        container = run("ps", "--quiet", "sidecar").stdout.strip()
        ip = docker("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container)
        with network_of(fact(container, ".State.Pid")):
            statuses = [Endpoint(ip, 4747).status("GET", "/keys", headers={"Host": f"{it}:4747"}) for it in ["sidecar", "other.example"]]
        check(statuses == [200, 403], "dev in Compose: it serves the name of its service, and no other", statuses)


def check_turns_healthy(text, *arguments):
    container = docker("run", "--detach", "--network=none", "--health-interval=1s", *arguments)
    try:
        eventually(text, lambda: fact(container, ".State.Health.Status") == "healthy", lambda: log_of(container))
    finally:
        docker("rm", "--force", container)


def test_dev_as_the_command():
    check_turns_healthy("dev as the command: the health check passes", IMAGE, "dev")


def test_dev_in_gitlab():
    """GitLab's runner gives a service the job's variables, followed by the service's own."""
    of_job = {"LOG_LEVEL": "verbose", "CLIENT_PORT": "web", "ALLOWED_HOSTS": "*", "CLUSTER": "eu/1", "MAX_CONNECTIONS": "0"}
    [service] = documented_services("A job of GitLab CI.")

    options = [f"--env={name}={value}" for name, value in [*of_job.items(), *service["variables"].items()]]
    check_turns_healthy("dev in GitLab: the application's variables do not stop it", *options, IMAGE)
