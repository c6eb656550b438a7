"""What a scenario works with: a client that runs in the driver of its language, and the sidecars that the client meets."""

import contextlib
import json
import os
import select
import socket
import subprocess

import pytest
from harness import HANG_LIMIT_SECS, ROOT
from harness.stage import Stage
from harness.wait import until


class ClientStage(Stage):
    """One run of a scenario, in one language and over one kind of socket."""

    def __init__(self, binary, driver_command, uses_socket):
        super().__init__(binary)
        self.driver_command = driver_command
        self.uses_socket = uses_socket

    def sidecar(self, ip, **settings):
        return super().sidecar(ip, CLIENT_SOCKET=str(self.folder / f"{ip}.sock"), READY_TIMEOUT="1h", DRAIN_TIMEOUT="200ms", **settings)

    def client_and_sidecars(self, count, **settings):
        """The client is that of the first sidecar."""
        group = self.sidecars(count, **settings)
        return self.client(group[0]), *group

    def client(self, server, **options):
        return self.client_at(server.socket_path if self.uses_socket else server.url, **options)

    def client_at(self, address, token="", **options):
        driver = Driver(self)
        driver.call("connect", address=address, token=token, **options)
        return driver


class Failure(Exception):
    """An error that the client has returned. Its status is 0 if there was no response."""

    def __init__(self, status, reason):
        super().__init__(status, reason)
        self.status = status
        self.reason = reason


@contextlib.contextmanager
def fails(status, words="", without=None):
    with pytest.raises(Failure) as raised:
        yield

    assert raised.value.status == status
    assert words in raised.value.reason
    assert not without or without not in raised.value.reason


class StandIn:
    """Answers a live copy like a sidecar, but ends each feed after the keys."""

    def __init__(self, stage):
        self.keys = []
        self.answers = {"/readyz": "ready", "/problems": {"problems": []}}
        self.feeds = 0
        self.url, self.socket_path = stage.serve_text(self.answer)

    def answer(self, target):
        path, _, query = target.partition("?")
        if query.startswith("k="):
            return ""
        if path != "/map":
            return json.dumps(self.answers[path])

        self.feeds += 1
        puts = [("put", {"key": key, "value": "1", "version": "1", "modifiedMs": 1}) for key in self.keys]
        return "".join(f"event: {name}\ndata: {json.dumps(data)}\n\n" for name, data in [("reset", {}), *puts, ("synced", {})])

    def play(self, problems, peers):
        """Returns once the client has read a whole feed under these conditions."""
        self.answers = self.answers | {
            "/problems": {"problems": [{"name": name} for name in problems]},
            "/peers": {"peers": [{"state": state, "failures": failures} for state, failures in peers]},
        }
        feeds = self.feeds
        until("the client has read a feed", lambda: self.feeds >= feeds + 3)


class Driver:
    """The client in a process of its own.

    A request is a line of JSON with the name of a `call` and its arguments, and the answer a line with a `result` or an `error`.
    Times are seconds, and bytes are hex. The driver notes the callbacks of its live copy, and `copy_state` returns them.
    """

    def __init__(self, stage):
        # The client must not use this proxy, which refuses every connection.
        proxy = stage.enter_context(socket.socket())
        proxy.bind(("127.0.0.1", 0))
        environment = dict.fromkeys(["http_proxy", "HTTP_PROXY"], f"http://127.0.0.1:{proxy.getsockname()[1]}")
        environment |= {"NODE_USE_ENV_PROXY": "1", "PYTHONPATH": str(ROOT / "clients/python"), "PATH": os.environ["PATH"]}

        # A client.sh that reads this file takes headers for values.
        stage.file(".curlrc", "include\n")
        environment["HOME"] = str(stage.folder)

        self.log = stage.folder / f"driver-{id(self)}.log"
        with self.log.open("w") as log:
            self.process = stage.spawn(stage.driver_command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.changes_seen = 0

    def call(self, call, key=None, **arguments):
        self.send(call, key, **arguments)
        return self.receive(call)

    def send(self, call, key=None, **arguments):
        request = {"call": call, **arguments} | ({} if key is None else {"key": key})
        self.process.stdin.write(json.dumps(request).encode() + b"\n")
        self.process.stdin.flush()

    def receive(self, call):
        assert select.select([self.process.stdout], [], [], HANG_LIMIT_SECS)[0], f"{call} does not return"
        line = self.process.stdout.readline()
        assert line, f"the driver has died: {self.log.read_text()}"

        answer = json.loads(line)
        if "error" in answer:
            raise Failure(**answer["error"])
        return answer["result"]

    def put(self, key, value, **options):
        return self.call("put", key, hex=value.hex(), **options)

    def follow(self, prefix, **options):
        self.call("follow", prefix, **options)
        self.call("copy_wait", wait=HANG_LIMIT_SECS)

    def status(self):
        return self.call("copy_state")["status"]

    def errors(self):
        return [Failure(**error) for error in self.call("copy_state")["errors"]]

    def copy(self):
        return values_of(self.call("copy_entries"))

    def hears(self, expected):
        """The next callbacks are one for each of these keys, in any order, and no other."""

        def new_changes():
            return self.call("copy_state")["changes"][self.changes_seen:]

        until(f"callbacks for {list(expected)}", lambda: len(new_changes()) >= len(expected), new_changes)
        changes = new_changes()
        assert (values_of(dict(changes)), len(changes)) == (expected, len(expected))
        self.changes_seen += len(changes)


def values_of(entries):
    return {key: entry and bytes.fromhex(entry["hex"]) for key, entry in entries.items()}
