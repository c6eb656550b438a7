"""The ways in which clients use a group of pods: one request after another, many at once, waiting for changes, and so on.

A workload prepares the pods, which is not measured, and returns a run. A run works until a deadline, finishes what it has begun,
and returns how many operations that made. It makes at least one.
"""

import contextlib
import itertools
import selectors
import signal
import subprocess
import time
from collections.abc import Callable, Iterable

from client import PORT, RESPONSE_LIMIT_S, Client, Request, WrongResponse
from pods import Pods
from systems import VALUE_BYTES

Run = Callable[[float], int]
Workload = Callable[[Pods], Run]
# Makes a request from a number that the pods have not seen yet.
Numbered = Callable[[int], Request]

VALUE = b"x" * VALUE_BYTES
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
EVENTS = {"Accept": "text/event-stream"}
WRITTEN = (201, 204)
PIPELINED = 50
# A feed that its client has left keeps its place for a while, and there are only 256 places.
FEEDS_OPENED = 10


def form(keys: Iterable[str], query: str = "") -> Request:
    return Request("POST", f"/map{query}", 204, FORM, b"&".join(key.encode() + b"=" + VALUE for key in keys))


def repeat(step: Callable[[], object], at_most: int | None = None) -> Run:
    def run(deadline: float) -> int:
        for done in itertools.count(1):
            step()
            if done == at_most or time.monotonic() >= deadline:
                break
        return done

    return run


def asking(*requests: Request | Numbered, at_most: int | None = None) -> Workload:
    """One client. An operation is these requests, one after another."""
    def prepare(pods: Pods) -> Run:
        client = pods.connect()

        def step() -> None:
            number = next(pods.numbers)
            for request in requests:
                client.ask(request(number) if callable(request) else request)

        return repeat(step, at_most)

    return prepare


def pipelining(request: Numbered) -> Workload:
    """Many requests in one packet. That leaves out most of the kernel's share, which would dilute a change in the sidecar's."""
    def prepare(pods: Pods) -> Run:
        client = pods.connect()

        def step() -> None:
            batch = [request(next(pods.numbers)) for _ in range(PIPELINED)]
            client.send(*batch)
            for sent in batch:
                client.receive(sent)

        return lambda deadline: repeat(step)(deadline) * PIPELINED

    return prepare


def crowding(count: int, request: Numbered, pod_count: int = 1) -> Workload:
    """So many clients, on so many pods. Each sends its next request as soon as it has the response to its last."""
    def prepare(pods: Pods) -> Run:
        clients = [pods.connect(index % pod_count) for index in range(count)]
        return lambda deadline: keep_busy(clients, lambda: request(next(pods.numbers)), deadline)

    return prepare


def keep_busy(clients: list[Client], next_request: Callable[[], Request], deadline: float) -> int:
    open_requests = {client: next_request() for client in clients}
    done = 0
    with selectors.DefaultSelector() as selector:
        for client, request in open_requests.items():
            selector.register(client.socket, selectors.EVENT_READ, client)
            client.send(request)

        while open_requests:
            answered = [key.data for key, _ in selector.select(RESPONSE_LIMIT_S)]
            if not answered:
                raise TimeoutError(f"{len(open_requests)} clients got no response")

            for client in answered:
                client.receive(open_requests.pop(client))
                done += 1
                if time.monotonic() < deadline:
                    open_requests[client] = next_request()
                    client.send(open_requests[client])
                else:
                    selector.unregister(client.socket)
    return done


def reconnecting(request: Numbered) -> Workload:
    """A new connection for each request."""
    def step(pods: Pods) -> None:
        with contextlib.closing(Client(pods.ips[0], pods.sent)) as client:
            client.ask(request(next(pods.numbers)))

    return lambda pods: repeat(lambda: step(pods))


def revalidating(request: Request) -> Workload:
    """Repeats a read with the ETag that it returned."""
    def prepare(pods: Pods) -> Run:
        etag = pods.connect().ask(request).etag()
        return asking(request._replace(status=304, headers={**request.headers, "If-None-Match": etag}))(pods)

    return prepare


def swapping(pods: Pods) -> Run:
    """Each write names the version that the one before it returned."""
    client = pods.connect()
    etag = client.ask(Request("PUT", "/map/swapped", WRITTEN, body=VALUE)).etag()

    def step() -> None:
        nonlocal etag
        etag = client.ask(Request("PUT", "/map/swapped", 204, {"If-Match": etag}, VALUE)).etag()

    return repeat(step)


def deleting(keys_each: int, request: Callable[[str, list[str]], Request]) -> Workload:
    """Writes up to a thousand keys beforehand. `request` deletes a group of them, given their common prefix and their names."""
    def prepare(pods: Pods) -> Run:
        prefixes = [f"doomed/{next(pods.numbers)}/" for _ in range(1_000 // keys_each)]
        groups = {prefix: [f"{prefix}{index}" for index in range(keys_each)] for prefix in prefixes}
        client = pods.connect()
        client.ask(form(itertools.chain(*groups.values())))

        return repeat(lambda: client.ask(request(*groups.popitem())), at_most=len(groups))

    return prepare


def polling(target: str, pod: int, count: int = 1) -> Workload:
    """Clients of that pod block on the target. An operation is a write to the first pod, until all of them have seen it."""
    def prepare(pods: Pods) -> Run:
        writer = pods.connect()
        readers = [pods.connect(pod) for _ in range(count)]
        writer.ask(Request("PUT", "/map/polled/key", WRITTEN, body=VALUE))
        pods.settle()

        separator = "&" if "?" in target else "?"
        etags = {reader: reader.ask(Request("GET", target)).etag() for reader in readers}

        def step() -> None:
            queries = {reader: Request("GET", f"{target}{separator}wait=15s", 200, {"If-None-Match": etag})
                       for reader, etag in etags.items()}
            for reader, query in queries.items():
                reader.send(query)

            # The ETag of /keys follows the names and not the values, so a list needs a new key.
            number = next(pods.numbers)
            key = f"polled/{number}" if target.startswith("/keys") else "polled/key"
            writer.ask(Request("PUT", f"/map/{key}", WRITTEN, body=str(number).encode()))

            for reader, query in queries.items():
                etags[reader] = reader.receive(query).etag()

        return repeat(step)

    return prepare


def open_feed(client: Client, prefix: str) -> Client:
    client.ask(Request("GET", f"/map?prefix={prefix}", 200, EVENTS))
    client.read_through(b"event: synced")
    return client


def opening_feeds(prefix: str) -> Workload:
    """An operation is a feed, from its request until it has sent the keys that exist."""
    def prepare(pods: Pods) -> Run:
        clients = [pods.connect() for _ in range(FEEDS_OPENED)]
        return repeat(lambda: open_feed(clients.pop(), prefix), at_most=FEEDS_OPENED)

    return prepare


def following(pod: int, count: int = 1, keys: int = 1) -> Workload:
    """Feeds on that pod. An operation is a write of so many keys to the first pod, until all feeds have sent the last of them."""
    def prepare(pods: Pods) -> Run:
        prefix = f"followed/{next(pods.numbers)}/"
        writer = pods.connect()
        feeds = [open_feed(pods.connect(pod), prefix) for _ in range(count)]

        def step() -> None:
            writer.ask(form(f"{prefix}{index}" for index in range(keys)))
            for feed, _ in itertools.product(feeds, range(keys)):
                feed.read_through(b"event: put")

        return repeat(step)

    return prepare


def run_command(command: list[str], text: bytes) -> subprocess.CompletedProcess[bytes]:
    """An alarm ends a command that hangs. With a `timeout`, Python would poll for the exit, and add 1 ms to many measurements."""
    def give_up(*_: object) -> None:
        raise TimeoutError(f"{command} still runs after {RESPONSE_LIMIT_S} s")

    signal.signal(signal.SIGALRM, give_up)
    signal.alarm(RESPONSE_LIMIT_S)
    try:
        return subprocess.run(command, input=text, capture_output=True, check=False)
    finally:
        signal.alarm(0)


def commanding(*words: str, lines: int, text: bytes = b"") -> Workload:
    """The binary's own command line, which has to print at least so many lines. `text` is its input."""
    def step(pods: Pods) -> None:
        command = [str(pods.binary), *words, "--server", f"{pods.ips[0]}:{PORT}"]
        result = run_command(command, text)
        if result.returncode != 0 or result.stdout.count(b"\n") < lines:
            raise WrongResponse(f"`{words[0]}` printed too little, or failed with {result.returncode}: {result.stderr!r}")

    return lambda pods: repeat(lambda: step(pods))


def joining(pods: Pods) -> Run:
    """From the start of a pod until it is ready."""
    pods.drain_last()
    return repeat(pods.start_missing, at_most=1)


def draining(pods: Pods) -> Run:
    """From the last write to a pod, which it still has to hand over, until it has exited."""
    client = pods.connect(len(pods.ips) - 1)

    def step() -> None:
        client.ask(form(f"last/{index}" for index in range(100)))
        pods.drain_last()

    return repeat(step, at_most=1)
