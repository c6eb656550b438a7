"""A client for Gossip Sidecar, for Python 3.9 or later. Copy this file into your project: it needs only the standard library.

`Client` reads and writes keys, and `Client.follow` returns a `LiveCopy` of a prefix. Threads may share both. Times are in seconds.
"""

from __future__ import annotations

import base64
import enum
import json
import logging
import math
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any
from urllib.parse import quote, urlencode

DEFAULT_ADDRESS = "http://localhost:4747"

_HEARTBEAT_S = 5
# A sidecar that is silent for this long, beyond a request's `wait`, counts as dead.
_SILENCE_S = 3 * _HEARTBEAT_S
_RECONNECT_DELAY_S = 0.5


class SidecarError(Exception):
    """Any failure. `status` is that of the sidecar's response, or None if there was none."""

    def __init__(self, status: int | None, reason: str) -> None:
        super().__init__(status, reason)
        self.status = status
        self.reason = reason

    def __str__(self) -> str:
        return f"{self.status} {self.reason}" if self.status else self.reason


@dataclass(frozen=True)
class Entry:
    """A value, and the ETag that names its version for `if_match`."""

    value: bytes
    etag: str

    @property
    def text(self) -> str:
        return self.value.decode()


class Client:
    def __init__(self, address: str = DEFAULT_ADDRESS, token: str | None = None) -> None:
        if not address.startswith(("http://", "/")):
            raise ValueError(f"the address must be a URL such as {DEFAULT_ADDRESS}, or the absolute path of a Unix socket")

        self._address = address.rstrip("/")
        self._authorization = {"Authorization": f"Bearer {token.strip()}"} if token else {}

    def get(self, key: str, default: str | None = None, *, wait: float | None = None) -> str | None:
        """The value as text, or `default` if the key is absent. `wait` gives the key that long to appear."""
        entry = self.entry(key, wait=wait)
        return entry.text if entry else default

    def entry(self, key: str, *, wait: float | None = None) -> Entry | None:
        """Like `get`, but with the value's bytes and ETag."""
        with self._request("GET", _path_of(key), wait=wait, may_be_absent=True) as response:
            return None if response.status == 404 else Entry(response.read(), response.headers["ETag"])

    def entries(self, prefix: str) -> dict[str, Entry]:
        """All keys that begin with the prefix."""
        entries = {}
        query = {"prefix": prefix}
        while True:
            with self._request("GET", "/map", query, {"Accept": "application/x-ndjson"}) as response:
                for record in map(json.loads, response.read().splitlines()):
                    entries[record["key"]] = _entry_of(record)
                    query["after"] = record["key"]

                if response.headers["Has-More"] != "true":
                    return entries

    def put(self, key: str, value: str | bytes, *, ttl: float | None = None, replicas: int | str | None = None,
            wait: float | None = None, if_match: str | None = None, if_absent: bool = False) -> str:
        """Writes the key, and returns its new ETag.

        A precondition that fails raises 412. `replicas` is a number, "ready" or "all": if these pods have not confirmed the write
        within `wait`, that raises 504, but the write is kept.
        """
        if not isinstance(value, (str, bytes)):
            raise TypeError("the value must be str or bytes")

        query = {"ttl": _duration(ttl), "replicas": replicas}
        headers = {"If-Match": if_match, "If-None-Match": "*" if if_absent else None}
        body = value.encode() if isinstance(value, str) else value
        with self._request("PUT", _path_of(key), query, headers, body, wait=wait) as response:
            return response.headers["ETag"]

    def delete(self, key: str, *, replicas: int | str | None = None, wait: float | None = None, if_match: str | None = None) -> bool:
        """Returns whether the key was there. The options are those of `put`, but after a 504 the key may be left: call again."""
        query = {"replicas": replicas}
        with self._request("DELETE", _path_of(key), query, {"If-Match": if_match}, wait=wait, may_be_absent=True) as response:
            return response.status != 404

    def follow(self, prefix: str, on_change: Callable[[str, Entry | None], object] | None = None,
               on_error: Callable[[Exception], object] | None = None) -> LiveCopy:
        """Starts a live copy of the keys that begin with the prefix. The callbacks run in the copy's thread.

        `on_change` gets each key of the first copy, and then each key that is written or gone (None), also if that happened
        while the sidecar was away. `on_error` gets the reason why the copy is not current, and whatever `on_change` raises.
        Without it, these are logged.
        """
        return LiveCopy(self, prefix, on_change or (lambda key, entry: None), on_error or _log)

    def _read(self, path: str) -> bytes:
        with self._request("GET", path, headers={"Accept": "application/json"}) as response:
            return response.read()

    def _events(self, prefix: str) -> Iterator[tuple[str, Any]]:
        """Yields the name and data of each event and heartbeat of a feed. Raises when the feed ends."""
        query = {"prefix": prefix, "heartbeat": _duration(_HEARTBEAT_S)}
        with self._request("GET", "/map", query, {"Accept": "text/event-stream"}) as response:
            name = ""
            for line in response:
                field, _, text = line.partition(b": ")
                if field == b"event":
                    name = text.decode().strip()
                elif field == b"data":
                    yield name, json.loads(text)
                else:
                    yield "heartbeat", None
        raise SidecarError(None, "the sidecar has ended the feed")

    def _may_lack_keys(self, did_before: bool) -> bool:
        problems = {problem["name"] for problem in json.loads(self._read("/problems"))["problems"]}
        if "keys_missing" in problems:
            return True
        if not did_before:
            return False

        # The problem also ends after an hour, although the sidecar may still be cut off.
        peers = json.loads(self._read("/peers"))["peers"]
        if not peers:
            return "dns_failing" in problems or "not_listed" in problems
        return not any(peer["state"] and peer["failures"] == 0 for peer in peers)

    @contextmanager
    def _request(self, method: str, path: str, query: dict[str, Any] | None = None, headers: dict[str, Any] | None = None,
                 body: bytes | None = None, *, wait: float | None = None, may_be_absent: bool = False) -> Iterator[HTTPResponse]:
        """Each request has its own connection, so threads and forked processes share nothing."""
        target = f"{path}?{urlencode(_without_none({**(query or {}), 'wait': _duration(wait)}))}"
        headers = _without_none(headers or {}) | self._authorization
        try:
            with closing(self._connection(timeout=(wait or 0) + _SILENCE_S)) as connection:
                connection.request(method, target, body, headers)
                with connection.getresponse() as response:
                    if response.status >= 300 and not (may_be_absent and response.status == 404):
                        raise SidecarError(response.status, response.read().decode(errors="replace").strip())
                    yield response
        except (OSError, HTTPException) as error:
            raise SidecarError(None, f"no answer from the sidecar at {self._address}: {error}") from error

    def _connection(self, timeout: float) -> HTTPConnection:
        """Unlike urllib, http.client uses no proxy from the environment."""
        if self._address.startswith("/"):
            return _UnixConnection(self._address, timeout)
        return HTTPConnection(self._address.removeprefix("http://"), timeout=timeout)


class Status(enum.Enum):
    """How far a live copy can be trusted."""

    LOADING = "loading"  # The first copy has not arrived.
    CURRENT = "current"
    STALE = "stale"  # The sidecar is away, or the copy is closed. The last values are kept.
    KEYS_MISSING = "keys_missing"  # The sidecar has started without the map. Keys that it lacks keep their last values.


class LiveCopy:
    """The keys under a prefix, in memory. A thread follows the sidecar's feed, and reconnects until `close` is called."""

    def __init__(self, client: Client, prefix: str, on_change: Callable[[str, Entry | None], object],
                 on_error: Callable[[Exception], object]) -> None:
        self._client = client
        self._prefix = prefix
        self._on_change = on_change
        self._on_error = on_error
        self._closed = threading.Event()
        self._wait_is_over = threading.Event()

        self._status = Status.LOADING
        self._failure: SidecarError | None = None
        self._entries: dict[str, Entry] | None = None
        self._entries_lock = threading.Lock()

        # A new copy while it is arriving. It begins with all old keys as gone.
        self._incoming: dict[str, Entry | None] | None = None
        # The keys of the old copy that the sidecar has not mentioned. They stay as they are while it may lack keys.
        self._kept: dict[str, Entry] = {}
        self._may_lack_keys = False

        threading.Thread(target=self._run, name=f"follow {prefix}", daemon=True).start()

    @property
    def status(self) -> Status:
        return Status.STALE if self._closed.is_set() else self._status

    def wait(self, timeout: float | None = None) -> None:
        """Waits until the first copy has arrived and `on_change` has seen it. Raises at once if the sidecar refuses the token."""
        self._wait_is_over.wait(timeout)
        self._loaded_entries()

    def get(self, key: str, default: str | None = None) -> str | None:
        """The value as text, or `default` if the key is absent. Like `entry` and `entries`, it raises until the first copy is there."""
        entry = self.entry(key)
        return entry.text if entry else default

    def entry(self, key: str) -> Entry | None:
        with self._entries_lock:
            return self._loaded_entries().get(key)

    def entries(self) -> dict[str, Entry]:
        with self._entries_lock:
            return dict(self._loaded_entries())

    def close(self) -> None:
        """Ends the callbacks. The thread and its connection end with the next heartbeat."""
        self._closed.set()
        self._wait_is_over.set()

    def _loaded_entries(self) -> dict[str, Entry]:
        if self._entries is not None:
            return self._entries

        failure = self._failure or SidecarError(None, f"the first copy of {self._prefix} has not arrived")
        raise SidecarError(failure.status, failure.reason)

    def _run(self) -> None:
        while not self._closed.is_set():
            try:
                self._read_feed()
            except SidecarError as failure:
                self._note_failure(failure)
            except (ValueError, LookupError) as error:
                self._note_failure(SidecarError(None, f"the sidecar's answer is malformed: {error!r}"))
            self._closed.wait(_RECONNECT_DELAY_S)

    def _read_feed(self) -> None:
        """Each connection begins with all keys. Returns once a sidecar that lacked keys has the map, to get them all again."""
        # Only a sidecar that is ready knows whether it lacks keys. A starting one would accept the feed, and keep silent.
        self._client._read("/readyz")
        self._may_lack_keys = self._client._may_lack_keys(self._may_lack_keys)
        asked_at = time.monotonic()

        for name, record in self._client._events(self._prefix):
            if self._closed.is_set():
                return

            if name == "reset":
                self._begin_copy()
            elif name == "synced":
                self._finish_copy()
            elif name in ("put", "delete", "expire"):
                self._take(record)

            if self._may_lack_keys and time.monotonic() - asked_at >= _HEARTBEAT_S:
                if not self._client._may_lack_keys(did_before=True):
                    return
                asked_at = time.monotonic()

    def _begin_copy(self) -> None:
        self._incoming = dict.fromkeys(self._entries or {})
        self._kept = dict(self._entries or {})
        self._mark_stale()

    def _take(self, record: dict[str, Any]) -> None:
        key = record["key"]
        entry = _entry_of(record) if "value" in record else None

        # Only writes and deletions have a time. A default does not prove that the kept value is gone.
        if "modifiedMs" in record:
            self._kept.pop(key, None)

        if self._incoming is not None:
            self._incoming[key] = entry
        elif key not in self._kept:
            self._apply({key: entry})

    def _finish_copy(self) -> None:
        if not self._may_lack_keys:
            self._kept = {}

        self._apply({**(self._incoming or {}), **self._kept})
        self._incoming = None

        self._failure = None
        self._status = Status.KEYS_MISSING if self._may_lack_keys else Status.CURRENT
        if self._may_lack_keys:
            self._report(SidecarError(None, "the sidecar has started without the map, so keys may be missing"))
        self._wait_is_over.set()

    def _apply(self, updates: dict[str, Entry | None]) -> None:
        """Readers see all updates at once, and before the first callback."""
        with self._entries_lock:
            entries = self._entries or {}
            changes = {key: entry for key, entry in updates.items() if entry != entries.get(key)}
            for key, entry in changes.items():
                if entry:
                    entries[key] = entry
                else:
                    del entries[key]
            self._entries = entries

        for key, entry in changes.items():
            if self._closed.is_set():
                return
            try:
                self._on_change(key, entry)
            except Exception as error:  # noqa: BLE001 - the application's fault must not stop the copy
                self._report(error)

    def _note_failure(self, failure: SidecarError) -> None:
        """An outage is reported when it begins or its cause changes, and not at each attempt."""
        is_news = self._failure is None or self._failure.status != failure.status
        self._failure = failure
        self._mark_stale()
        if is_news:
            self._report(failure)
        if failure.status and failure.status < 500:
            self._wait_is_over.set()

    def _mark_stale(self) -> None:
        if self._entries is not None:
            self._status = Status.STALE

    def _report(self, error: Exception) -> None:
        if not self._closed.is_set():
            with suppress(Exception):
                self._on_error(error)


class _UnixConnection(HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def _path_of(key: str) -> str:
    return "/map/" + quote(key, safe="")


def _duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{math.ceil(seconds * 1000)}ms"


def _without_none(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _entry_of(record: dict[str, Any]) -> Entry:
    value = record["value"]
    return Entry(value.encode() if isinstance(value, str) else base64.b64decode(value["base64"]), f'"{record["version"]}"')


def _log(error: Exception) -> None:
    traceback = None if isinstance(error, SidecarError) else error
    logging.getLogger(__name__).warning("live copy: %s", error, exc_info=traceback)
