"""Starting, querying and filling the systems under test."""

import itertools
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import tempfile
import time

REPO = pathlib.Path(__file__).resolve().parent.parent
KEY_BYTES, VALUE_BYTES = 20, 100
SUBNETS = itertools.cycle(range(256))
START_LIMIT_S = 60
# After writes the systems go on working: they replicate, merge and collect garbage.
QUIET_LIMIT_S = 10
QUIET_SHARE = 0.05
QUIET = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}


class Processes:
    """Processes that end with the block in which they were started, and a folder for their files."""

    def __init__(self):
        self.running = []
        # In memory, or etcd would be as slow as the disk.
        self.folder = tempfile.mkdtemp(prefix="gossip-bench-", dir="/dev/shm")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in list(self.running):
            self.stop(process)
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self, arguments, **environment):
        # A group of its own: nginx has workers, which would outlive it.
        process = subprocess.Popen(
            arguments, env={**os.environ, **environment}, cwd=self.folder, start_new_session=True, **QUIET)
        self.running.append(process)
        return process

    def file(self, name, text):
        """The path of a file with this text."""
        path = pathlib.Path(self.folder, name)
        path.write_text(text)
        return str(path)

    def wait_until_quiet(self):
        """Waits until all of them together take next to no CPU time, so that none slows down the next one."""
        end = time.monotonic() + QUIET_LIMIT_S
        while time.monotonic() < end:
            before = sum(map(cpu_ns, self.running))
            time.sleep(0.1)
            if sum(map(cpu_ns, self.running)) - before < 0.1e9 * QUIET_SHARE:
                return

    def stop(self, process):
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        self.running.remove(process)


def cpu_ns(process):
    """The CPU time of the threads that it has now."""
    total = 0
    for thread in pathlib.Path(f"/proc/{process.pid}/task").glob("*/schedstat"):
        try:
            total += int(thread.read_text().split()[0])
        except OSError:
            pass  # It has just ended.
    return total


def cpu_s(process):
    """The CPU time of all its threads, former ones included. It can be read until the process has been waited for."""
    return cpu_s_of_pid(process.pid)


def cpu_s_of_pid(pid: int) -> float:
    # Linux derives the id of a process's CPU clock from its pid.
    return time.clock_gettime(~pid << 3 | 2)


class Connection:
    """A connection that is kept, for raw requests with short responses."""

    def __init__(self, address):
        self.socket = socket.create_connection(address, timeout=START_LIMIT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def http(self, method, target, body=b""):
        """The status and the body of the response."""
        form = "Content-Type: application/x-www-form-urlencoded\r\n" if method == "POST" else ""
        head = f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{form}Content-Length: {len(body)}\r\n\r\n"
        self.socket.sendall(head.encode() + body)
        received = b""
        while b"\r\n\r\n" not in received:
            received += self.receive()
        head, body = received.split(b"\r\n\r\n", 1)
        lengths = [line.split(b":")[1] for line in head.split(b"\r\n") if line.lower().startswith(b"content-length:")]
        while lengths and len(body) < int(lengths[0]):
            body += self.receive()
        return int(head.split(b" ")[1]), body

    def redis(self, *words):
        """The response to one command, if it is one line or one short string."""
        parts = [f"${len(word)}\r\n{word}\r\n" for word in words]
        self.socket.sendall(f"*{len(words)}\r\n{''.join(parts)}".encode())
        received = self.receive()
        while not received.endswith(b"\r\n") or (received[:1] == b"$" and received[:3] != b"$-1" and received.count(b"\r\n") < 2):
            received += self.receive()
        return received

    def receive(self):
        received = self.socket.recv(65536)
        if not received:
            raise ConnectionError("closed")
        return received


def wait_until(what, condition, pause_s=0.02):
    """Waits; a system that is still starting refuses connections."""
    end = time.monotonic() + START_LIMIT_S
    while time.monotonic() < end:
        try:
            if condition():
                return
        except (OSError, IndexError):
            pass
        time.sleep(pause_s)
    raise TimeoutError(f"timed out waiting until {what}")


def turns(options, contenders):
    """Yields each contender once per run, in a rotating order, so that all see the same machine."""
    contenders = list(contenders)
    for run in range(options.runs):
        first = run % len(contenders)
        yield from contenders[first:] + contenders[:first]


def new_addresses(count):
    subnet = next(SUBNETS)
    return [f"127.66.{subnet}.{index + 1}" for index in range(count)]


def start_sidecar(processes, binary, ip, peers, ready_timeout="1h", under=(), **settings):
    """`under` is a command that runs the sidecar, such as a profiler."""
    settings.setdefault("MAX_STORE_BYTES", "2GiB")
    return processes.start(
        [*under, binary], SERVICE_DNS_NAME=",".join(peers), CLIENT_BIND=ip, CLIENT_PORT="8080", PEER_BIND=ip, CLUSTER="bench",
        READY_TIMEOUT=ready_timeout, LOG_LEVEL="error", **settings)


def is_ready(ip, port=8080, target="/readyz"):
    return Connection((ip, port)).http("GET", target)[0] == 200


def sidecars(processes, binary, count, **settings):
    """The processes and addresses of a new cluster, once it is ready."""
    ips = new_addresses(count)
    started = [start_sidecar(processes, binary, ip, ips, **settings) for ip in ips]
    wait_until("the sidecars are ready", lambda: all(map(is_ready, ips)))
    return started, ips


def fill(ip, numbers):
    connection = Connection((ip, 8080))
    for first in range(0, len(numbers), 1_000):
        form = "&".join(f"key-{number:016}={'x' * VALUE_BYTES}" for number in numbers[first:first + 1_000])
        status, body = connection.http("POST", "/map", form.encode())
        assert status < 300, body


def redis_command(processes, port, *more):
    # A new folder each time, or a replica would load the dump of the one before it.
    return ["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--repl-diskless-sync-delay", "0",
            "--dir", tempfile.mkdtemp(dir=processes.folder), *more]


def ask_redis(port, *words):
    return Connection(("127.0.0.1", port)).redis(*words)


def start_redis(processes, port):
    process = processes.start(redis_command(processes, port))
    wait_until("Redis responds", lambda: ask_redis(port, "PING") == b"+PONG\r\n")
    return process


def fill_redis(port, numbers):
    commands = "".join(
        f"*3\r\n$3\r\nSET\r\n${KEY_BYTES}\r\nkey-{number:016}\r\n${VALUE_BYTES}\r\n{'x' * VALUE_BYTES}\r\n" for number in numbers)
    subprocess.run(["redis-cli", "-p", str(port), "--pipe"], input=commands, text=True, check=True, capture_output=True)


def start_http(processes, command, port, probe="/"):
    """Starts a server and returns its URL."""
    processes.start(command)
    wait_until(f"{command[0]} responds", lambda: is_ready("127.0.0.1", port, probe))
    return f"http://127.0.0.1:{port}"


def start_webdis(processes):
    start_redis(processes, 7301)
    config = processes.file(
        "webdis.json",
        '{"redis_host": "127.0.0.1", "redis_port": 7301, "http_host": "127.0.0.1", "http_port": 7302, "threads": 2,'
        ' "pool_size": 20, "daemonize": false, "websockets": false, "verbosity": 0, "logfile": "/dev/null",'
        ' "http_max_request_size": 134217728}')
    return start_http(processes, ["webdis", config], 7302, "/PING.txt")


def start_etcd(processes):
    command = ["etcd", "--data-dir", processes.folder + "/etcd", "--enable-v2", "--log-level", "error",
               "--listen-client-urls", "http://127.0.0.1:7303", "--advertise-client-urls", "http://127.0.0.1:7303",
               "--listen-peer-urls", "http://127.0.0.1:7304", "--snapshot-count", "1000000"]
    return start_http(processes, command, 7303, "/health")


def nginx_command(processes, port, directives):
    config = processes.file(
        f"nginx-{port}.conf",
        f"daemon off; user root; worker_processes 2; pid {processes.folder}/pid-{port}; error_log /dev/null crit;"
        " events { worker_connections 2000; }"
        " http { access_log off; client_body_buffer_size 64k; keepalive_requests 1000000000;"
        f" server {{ listen 127.0.0.1:{port}; {directives} }} }}")
    return ["nginx", "-p", processes.folder, "-c", config]


def start_nginx(processes, port, directives):
    return start_http(processes, nginx_command(processes, port, directives), port, "/map")
