"""The sidecar's HTTP API.

`Client` reads and writes keys, and `Client.follow` returns a `LiveCopy` of a prefix. Threads and forked processes may share both.
Times are in seconds.
"""

from __future__ import annotations

import base64
import encodings.idna  # noqa: F401 - else the first connection imports this, and a fork at that moment leaves the import locked
import enum
import functools
import inspect
import io
import json
import logging
import math
import os
import re
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPMessage, HTTPResponse, RemoteDisconnected
from typing import Any, NamedTuple, overload
from urllib.parse import quote, urlencode, urlsplit
from uuid import UUID

DEFAULT_ADDRESS = "http://localhost:4747"

_HEARTBEAT_S = 5
# A sidecar that is silent for this long counts as dead, and a live copy that has read nothing for this long as stale.
_SILENCE_S = 3 * _HEARTBEAT_S
_RECONNECT_DELAY_S = 0.5
# After a fork, the first read of a live copy waits this long at most for what has changed meanwhile.
_CATCH_UP_S = 3
# The sidecar closes idle connections after 75 s, and a write must not race that.
_MAX_IDLE_S = 30
_MAX_IDLE_CONNECTIONS = 64

_FORGOTTEN_DELETION = (
    "the map has no room to remember the deletion of an absent key, which can return from a backup or a node that is off"
)

_BYTE_ORDER_MARK = "\ufeff"
# Is sent in place of a token that no header can hold, since an error of http.client would quote that token. The sidecar answers 401.
_MALFORMED_TOKEN = "a malformed token"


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
    # The time that an expiring value has left. Only `Client.entries_of` sets it.
    ttl: float | None = field(default=None, compare=False)

    @property
    def text(self) -> str:
        return self.value.decode()


class Client:
    def __init__(self, address: str | None = None, token: str | None = None, *, timeout: float = _SILENCE_S) -> None:
        """`address` is a URL, or the absolute path of a Unix socket: by default $GOSSIP_SIDECAR_URL, or else DEFAULT_ADDRESS.

        `token` may be the whole text of a token file, whose first token is then used.

        A call fails if the sidecar is silent for `timeout`, beyond the call's `wait`. That does not affect live copies.
        """
        if address is None:
            address = os.environ.get("GOSSIP_SIDECAR_URL") or DEFAULT_ADDRESS
        if not address.startswith(("http://", "/")):
            raise ValueError(f"the address must be a URL such as {DEFAULT_ADDRESS}, or the absolute path of a Unix socket")
        if not timeout > 0:
            raise ValueError("the timeout must be a positive number of seconds")

        self._transport = _Transport(address, _first_token(token or ""), timeout)

    @overload
    def get(self, key: str | int, default: str, *, wait: float | None = None) -> str: ...

    @overload
    def get(self, key: str | int, default: str | None = None, *, wait: float | None = None) -> str | None: ...

    def get(self, key: str | int, default: str | None = None, *, wait: float | None = None) -> str | None:
        """The value as text, or `default` if the key is absent. `wait` gives the key that long to appear."""
        entry = self.entry(key, wait=wait)
        return entry.text if entry else default

    def entry(self, key: str | int, *, wait: float | None = None) -> Entry | None:
        """Like `get`, but with the value's bytes and ETag."""
        response = self._transport.request_or_absence("GET", _path_of(key), wait=wait)
        return None if response.status == 404 else Entry(response.body, response.headers["ETag"])

    def get_many(self, keys: Iterable[str | int]) -> dict[str, str]:
        """The values of those keys that are present, as text, and all from one instant."""
        return {key: entry.text for key, entry in self.entries_of(keys).items()}

    def entries_of(self, keys: Iterable[str | int]) -> dict[str, Entry]:
        """Like `get_many`, but with each value's bytes, ETag and ttl."""
        names = _key_texts(keys)
        if not names:
            return {}

        query = {"k": names, "meta": "true"}
        response = self._transport.request_or_absence("GET", "/map", query=query, headers={"Accept": "application/json"})
        records = {} if response.status == 404 else json.loads(response.body)
        return {key: _entry_of(record, record.get("ttlMs")) for key, record in records.items()}

    def entries(self, prefix: str) -> dict[str, Entry]:
        """All keys that begin with the prefix."""
        entries = {}
        query = {"prefix": _key_text(prefix)}
        while True:
            page = self._transport.request("GET", "/map", query=query, headers={"Accept": "application/x-ndjson"})
            for record in map(json.loads, page.body.splitlines()):
                entries[record["key"]] = _entry_of(record)
                query["after"] = record["key"]

            if page.headers["Has-More"] != "true":
                return entries

    def put(self, key: str | int, value: str | bytes, *, ttl: float | None = None, replicas: int | str | None = None,
            wait: float | None = None, if_match: str | None = None, if_absent: bool = False) -> str:
        """Writes the key, and returns its new ETag.

        A precondition that fails raises 412. `replicas` is a number, "ready" or "all": if these pods have not confirmed the write
        within `wait`, that raises 504, but the write is kept.
        """
        query = {"ttl": _duration(ttl), "replicas": replicas}
        headers = {"If-Match": if_match, "If-None-Match": "*" if if_absent else None}
        response = self._transport.request("PUT", _path_of(key), query=query, headers=headers, body=_value_bytes(value), wait=wait)
        return response.headers["ETag"]

    def put_many(self, values: Mapping[Any, str | bytes], *, ttl: float | None = None, replicas: int | str | None = None,
                 wait: float | None = None) -> None:
        """Writes all of up to 1000 keys, or none. Other pods may receive them one by one. The options are those of `put`."""
        form = urlencode([(_key_text(key), _value_bytes(value)) for key, value in values.items()])
        if form:
            query = {"ttl": _duration(ttl), "replicas": replicas}
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
            self._transport.request("POST", "/map", query=query, headers=headers, body=form.encode(), wait=wait)

    def delete(self, key: str | int, *, replicas: int | str | None = None, wait: float | None = None, if_match: str | None = None) -> bool:
        """Returns whether the key was there. The options are those of `put`, but after a 504 the key may be left: call again."""
        return self._delete(_path_of(key), query={"replicas": replicas}, headers={"If-Match": if_match}, wait=wait) > 0

    def delete_many(self, keys: Iterable[str | int], *, replicas: int | str | None = None, wait: float | None = None) -> int:
        """Like `delete`, but returns how many of the keys were there."""
        names = _key_texts(keys)
        return self._delete("/map", query={"k": names, "replicas": replicas}, wait=wait) if names else 0

    def delete_prefix(self, prefix: str, *, replicas: int | str | None = None, wait: float | None = None) -> int:
        """Deletes the keys under the prefix that this pod has, and returns their number. An empty prefix is refused."""
        return self._delete("/map", query={"prefix": _key_text(prefix), "replicas": replicas}, wait=wait)

    def _delete(self, path: str, **options: Any) -> int:
        response = self._transport.request_or_absence("DELETE", path, **options)
        if response.headers["Remembered"] == "false":
            _warn_of_forgotten_deletion(minute=int(time.monotonic() // 60))
        return 0 if response.status == 404 else int(response.headers.get("Deleted", 1))

    def follow(self, prefix: str, on_change: Callable[[str, Entry | None], object] | None = None,
               on_error: Callable[[Exception], object] | None = None) -> LiveCopy:
        """Starts a live copy of the keys that begin with the prefix. The callbacks run in the copy's thread, and cannot be async.

        `on_change` gets each key of the first copy, and then each key that is written or gone (None), also if that happened
        while the sidecar was away. `on_error` gets the reason why the copy is not current, and whatever `on_change` raises.
        Without it, these are logged.
        """
        for callback in filter(None, [on_change, on_error]):
            if not callable(callback) or inspect.iscoroutinefunction(callback):
                raise TypeError(f"a callback must be a function that is not async, but is {callback!r}")

        transport = _Transport(self._transport.address, self._transport.token, _SILENCE_S)
        return LiveCopy(transport, _key_text(prefix), on_change or (lambda key, entry: None), on_error or _log)


class Status(enum.Enum):
    """How far a live copy can be trusted."""

    LOADING = "loading"  # The first copy has not arrived.
    CURRENT = "current"
    STALE = "stale"  # The sidecar is away, a callback hangs, or the copy is closed. The last values are kept.
    KEYS_MISSING = "keys_missing"  # The sidecar has started without the map. Keys that it lacks keep their last values.


class _Doubt(enum.Enum):
    """Why the sidecar may lack keys."""

    KEYS_MISSING = enum.auto()  # It reports this problem.
    UNCONFIRMED = enum.auto()  # It only does not claim to have the map, like any sidecar that runs without a Service.


class LiveCopy:
    """The keys under a prefix, in memory. A thread follows the sidecar's feed, and reconnects until `close` is called.

    A forked process starts a thread of its own when it first uses the copy, and the callbacks then run in that process too.
    """

    def __init__(self, transport: _Transport, prefix: str, on_change: Callable[[str, Entry | None], object],
                 on_error: Callable[[Exception], object]) -> None:
        self._transport = transport
        self._prefix = prefix
        self._on_change = on_change
        self._on_error = on_error
        self._is_closed = False

        self._status = Status.LOADING
        self._last_read_at = time.monotonic()
        self._entries: dict[str, Entry] | None = None
        # The changed keys that `on_change` has yet to see, in order. A process that is forked meanwhile inherits them.
        self._unannounced: dict[str, None] = {}

        # A new copy while it is arriving. It begins with all old keys as gone.
        self._incoming: dict[str, Entry | None] | None = None
        # The written keys of the old copy that the sidecar has not mentioned. They stay as they are while it may lack keys.
        self._kept: set[str] = set()
        self._default_etags: set[str] = set()
        self._doubt: _Doubt | None = None
        # The ids of the feed's sidecar, and of the sidecar from which the whole copy has come. An id changes at each start.
        self._sidecar_id = ""
        self._source_id: str | None = None

        self._restart_locks: dict[int, threading.Lock] = {}
        self._start(catch_up_s=0)

    @property
    def status(self) -> Status:
        self._catch_up()
        is_stuck = self._entries is not None and time.monotonic() - self._last_read_at > _SILENCE_S
        return Status.STALE if self._is_closed or is_stuck else self._status

    def wait(self, timeout: float | None = None) -> None:
        """Waits until the first copy has arrived and `on_change` has seen it. Raises at once if the sidecar refuses the token."""
        self._restart_if_forked()
        self._wait_is_over.wait(timeout)
        self._loaded_entries()

    @overload
    def get(self, key: str | int, default: str) -> str: ...

    @overload
    def get(self, key: str | int, default: str | None = None) -> str | None: ...

    def get(self, key: str | int, default: str | None = None) -> str | None:
        """The value as text, or `default` if the key is absent. Like `entry` and `entries`, it raises until the first copy is there."""
        entry = self.entry(key)
        return entry.text if entry else default

    def entry(self, key: str | int) -> Entry | None:
        key = _key_text(key)
        if not key.startswith(self._prefix):
            raise ValueError(f"the key {key!r} does not begin with the copy's prefix {self._prefix!r}")

        self._catch_up()
        with self._entries_lock:
            return self._loaded_entries().get(key)

    def entries(self) -> dict[str, Entry]:
        self._catch_up()
        with self._entries_lock:
            return dict(self._loaded_entries())

    def close(self) -> None:
        """Ends the callbacks. The thread and its connection end with the next heartbeat."""
        self._is_closed = True
        if self._pid == os.getpid():
            self._wait_is_over.set()

    def _loaded_entries(self) -> dict[str, Entry]:
        if self._entries is not None:
            return self._entries

        failure = self._failure or SidecarError(None, f"the first copy of {self._prefix} has not arrived")
        raise SidecarError(failure.status, failure.reason)

    def _start(self, catch_up_s: float) -> None:
        """Makes what processes cannot share: a fork copies no other thread, and leaves that thread's locks held for ever."""
        self._entries_lock = threading.Lock()
        self._wait_is_over = threading.Event()
        self._first_attempt_is_over = threading.Event()
        self._catch_up_until = time.monotonic() + catch_up_s
        self._failure: SidecarError | None = None

        self._thread = threading.Thread(target=self._run, args=[os.getpid()], name=f"follow {self._prefix}", daemon=True)
        self._pid = os.getpid()
        self._thread.start()

    def _restart_if_forked(self) -> None:
        """Compares process ids, since uWSGI runs no hook of os.register_at_fork."""
        pid = os.getpid()
        if pid == self._pid:
            return

        with self._restart_locks.setdefault(pid, threading.Lock()):
            if pid == self._pid:
                return

            # A callback that has forked would otherwise run again in its child, and fork again.
            if threading.current_thread() is self._thread:
                self._unannounced = {}

            had_first_copy = self._wait_is_over.is_set() and self._entries is not None
            self._mark_stale()
            self._start(catch_up_s=0 if self._is_closed else _CATCH_UP_S)
            if had_first_copy or self._is_closed:
                self._wait_is_over.set()

    def _catch_up(self) -> None:
        """A worker's first read may come hours after the fork, and must not get the values of that time."""
        self._restart_if_forked()
        time_left = self._catch_up_until - time.monotonic()
        if time_left > 0 and threading.current_thread() is not self._thread:
            self._first_attempt_is_over.wait(time_left)

    def _run(self, pid: int) -> None:
        while not self._is_closed:
            _stop_if_forked(pid)
            try:
                self._read_feed(pid)
            except (SidecarError, ValueError, LookupError) as error:
                _stop_if_forked(pid)
                malformed = SidecarError(None, f"the sidecar's answer is malformed: {error!r}")
                self._note_failure(error if isinstance(error, SidecarError) else malformed)
            time.sleep(_RECONNECT_DELAY_S)

    def _read_feed(self, pid: int) -> None:
        """Each connection begins with all keys. Returns once a sidecar that lacked keys has the map, to get them all again."""
        # Only a sidecar that is ready knows whether it lacks keys. A starting one would accept the feed, and keep silent.
        self._read("/readyz")
        self._doubt = self._ask_for_doubt()
        asked_at = time.monotonic()

        for name, record in self._transport.events(self._prefix):
            _stop_if_forked(pid)
            if self._is_closed:
                return
            self._last_read_at = time.monotonic()

            if name == "id":
                self._sidecar_id = record.partition("-")[0]
            elif name == "reset":
                self._begin_copy()
            elif name == "synced":
                self._finish_copy()
            elif name in ("put", "delete", "expire"):
                self._take(record)

            if self._is_keeping() and time.monotonic() - asked_at >= _HEARTBEAT_S:
                self._doubt = self._ask_for_doubt()
                if not self._doubt:
                    return
                asked_at = time.monotonic()

            if self._status is Status.KEYS_MISSING and not self._is_keeping():
                self._status = Status.CURRENT

    def _is_keeping(self) -> bool:
        return self._doubt is _Doubt.KEYS_MISSING or (self._doubt is _Doubt.UNCONFIRMED and bool(self._kept))

    def _ask_for_doubt(self) -> _Doubt | None:
        response = self._read("/problems")
        problems = {problem["name"] for problem in json.loads(response.body)["problems"]}
        if "keys_missing" in problems:
            return _Doubt.KEYS_MISSING
        if response.headers["Has-Map"] == "false":
            return _Doubt.UNCONFIRMED
        if not self._is_keeping():
            return None

        # Both signs also end after an hour, although the sidecar may still be cut off.
        peers = json.loads(self._read("/peers").body)["peers"]
        reaches_a_peer = any(peer["state"] and peer["failures"] == 0 for peer in peers)
        is_alone = not peers and not problems & {"dns_failing", "not_listed"}
        return None if reaches_a_peer or is_alone else self._doubt

    def _was_deleted(self, key: str) -> bool:
        """A new feed does not mention the keys that were deleted or have expired before it began."""
        return self._read("/map", query={"k": key}, may_be_absent=True).headers["Tombstone"] == "true"

    def _read(self, path: str, **options: Any) -> _Response:
        return self._transport.request("GET", path, headers={"Accept": "application/json"}, **options)

    def _begin_copy(self) -> None:
        entries = self._entries or {}
        self._incoming = dict.fromkeys(entries)
        self._kept = {key for key, entry in entries.items() if entry.etag not in self._default_etags}
        self._mark_stale()

    def _take(self, record: dict[str, Any]) -> None:
        key = record["key"]
        entry = _entry_of(record) if "value" in record else None

        # Only writes and deletions have a time. A default does not prove that the kept value is gone.
        if "modifiedMs" in record:
            self._kept.discard(key)
        elif entry:
            self._default_etags.add(entry.etag)

        if self._incoming is not None:
            self._incoming[key] = entry
        elif key not in self._kept:
            self._apply({key: entry})

    def _finish_copy(self) -> None:
        is_believed = not self._doubt or self._sidecar_id == self._source_id
        self._kept = set() if is_believed else {key for key in self._kept if not self._was_deleted(key)}
        self._source_id = self._sidecar_id if self._sidecar_id and not self._kept else None

        self._apply({key: entry for key, entry in (self._incoming or {}).items() if key not in self._kept})
        self._incoming = None

        self._failure = None
        self._status = Status.KEYS_MISSING if self._is_keeping() else Status.CURRENT
        if self._is_keeping():
            self._report(SidecarError(None, "the sidecar has started without the map, so keys may be missing"))
        self._wait_is_over.set()
        self._first_attempt_is_over.set()

    def _apply(self, updates: dict[str, Entry | None]) -> None:
        """Readers see all updates at once, and before the first callback."""
        with self._entries_lock:
            entries = self._entries or {}
            changes = {key: entry for key, entry in updates.items() if entry != entries.get(key)}
            self._unannounced |= dict.fromkeys(changes)
            for key, entry in changes.items():
                if entry:
                    entries[key] = entry
                else:
                    del entries[key]
            self._entries = entries

        for key in list(self._unannounced):
            self._call_back(self._on_change, key, entries.get(key), on_failure=self._report)
            self._unannounced.pop(key, None)

    def _note_failure(self, failure: SidecarError) -> None:
        """An outage is reported when it begins or its cause changes, and not at each attempt."""
        is_news = self._failure is None or self._failure.status != failure.status
        self._failure = failure
        self._mark_stale()
        if is_news:
            self._report(failure)
        if failure.status and failure.status < 500:
            self._wait_is_over.set()
        self._first_attempt_is_over.set()

    def _mark_stale(self) -> None:
        if self._entries is not None:
            self._status = Status.STALE

    def _report(self, error: Exception) -> None:
        self._call_back(self._on_error, error, on_failure=_log)

    def _call_back(self, callback: Callable[..., object], *arguments: object, on_failure: Callable[[Exception], None]) -> None:
        if self._is_closed:
            return

        try:
            if inspect.iscoroutine(result := callback(*arguments)):
                result.close()
                raise TypeError(f"a callback cannot be async, but has returned {result!r}")
        except Exception as error:  # noqa: BLE001 - the application's fault must not stop the copy
            on_failure(error)
        except BaseException as error:  # noqa: BLE001 - sys.exit() would end only this thread, without a word
            on_failure(RuntimeError(f"a callback cannot end the process, but has raised {error!r}"))


class _Response(NamedTuple):
    status: int
    headers: HTTPMessage
    body: bytes


class _Transport:
    """HTTP to one sidecar, over connections that are kept between requests."""

    def __init__(self, address: str, token: str | None, timeout: float) -> None:
        self.address = address
        self.token = token
        self._timeout = timeout
        self._base_path = "" if address.startswith("/") else urlsplit(address).path.rstrip("/")

        # By process id, so that no forked process uses a connection of its parent. A deque needs no lock, which a fork could copy.
        self._idle: dict[int, deque[_Connection]] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        """Connections cannot be pickled, as multiprocessing does with a client."""
        return _Transport, (self.address, self.token, self._timeout)

    def request_or_absence(self, method: str, path: str, **options: Any) -> _Response:
        response = self.request(method, path, may_be_absent=True, **options)

        # A wrong path gives 404 too, and so may any other server.
        if response.status == 404 and not response.body.startswith(b"none of these keys is present"):
            self._check_address()
        return response

    def request(self, method: str, path: str, **options: Any) -> _Response:
        # Unless a proxy removes this part of the address, the sidecar takes it for the beginning of a key.
        if "/map/" in self._base_path + "/":
            self._check_address()
        return self._request_unchecked(method, path, **options)

    def _request_unchecked(self, method: str, path: str, **options: Any) -> _Response:
        idle = self._idle.setdefault(os.getpid(), deque(maxlen=_MAX_IDLE_CONNECTIONS))
        with self._explaining_failures():
            while connection := _take_usable(idle):
                try:
                    return self._exchange(connection, idle, method, path, **options)
                except ConnectionError:
                    # The sidecar may have closed the connection at this very moment. But a write may also have arrived.
                    if method != "GET":
                        raise
            return self._exchange(_Connection(self.address), idle, method, path, **options)

    def events(self, prefix: str) -> Iterator[tuple[str, Any]]:
        """Yields the name and data of each event, id and heartbeat of a feed. Raises when the feed ends."""
        query = {"prefix": prefix, "heartbeat": _duration(_HEARTBEAT_S)}
        headers = {"Accept": "text/event-stream"}
        with self._explaining_failures(), closing(_FeedConnection(self.address)) as connection, \
                self._send(connection, "GET", "/map", query=query, headers=headers) as response:
            if response.status >= 300:
                raise _refusal(response.status, response.read())

            name = ""
            for line in response:
                label, _, text = line.partition(b": ")
                if label == b"event":
                    name = text.decode().strip()
                elif label == b"data":
                    yield name, json.loads(text)
                elif label == b"id":
                    yield "id", text.decode()
                else:
                    yield "heartbeat", None
        raise SidecarError(None, "the sidecar has ended the feed")

    def _check_address(self) -> None:
        """Only the sidecar's API answers a request without a key with 422."""
        try:
            self._request_unchecked("GET", "/map/")
        except SidecarError as error:
            if error.status == 422:
                return
            if error.status != 404:
                raise
        raise SidecarError(None, f"{self.address} is not the address of a sidecar, such as {DEFAULT_ADDRESS}")

    def _exchange(self, connection: _Connection, idle: deque[_Connection], method: str, path: str, *, may_be_absent: bool = False,
                  **options: Any) -> _Response:
        try:
            response = self._send(connection, method, path, **options)
            body = _body_of(response)
        except BaseException:
            connection.close()
            raise

        if connection.sock:
            connection.idle_since = time.monotonic()
            idle.append(connection)

        if response.status >= 300 and not (may_be_absent and response.status == 404):
            raise _refusal(response.status, body)
        return _Response(response.status, response.headers, body)

    def _send(self, connection: _Connection, method: str, path: str, *, query: dict[str, Any] | None = None,
              headers: dict[str, Any] | None = None, body: bytes | None = None, wait: float | None = None) -> HTTPResponse:
        parameters = _without_none({**(query or {}), "wait": _duration(wait)})
        authorization = f"Bearer {self.token}" if self.token else None

        connection.set_timeout((wait or 0) + self._timeout)
        target = f"{self._base_path}{path}?{urlencode(parameters, doseq=True, safe='/', quote_via=quote)}"
        connection.request(method, target, body, _without_none({**(headers or {}), "Authorization": authorization}))
        return connection.getresponse()

    @contextmanager
    def _explaining_failures(self) -> Iterator[None]:
        try:
            yield
        except (OSError, HTTPException) as error:
            raise SidecarError(None, f"no answer from the sidecar at {self.address}: {error}") from error


class _Connection(HTTPConnection):
    """Unlike urllib, http.client uses no proxy from the environment."""

    sock: Any = None
    idle_since = 0.0

    def __init__(self, address: str) -> None:
        self._socket_path = address.rstrip("/") if address.startswith("/") else None
        super().__init__("localhost" if self._socket_path else urlsplit(address).netloc)

    def __del__(self) -> None:
        """A client needs no closing, so its idle connections must go without a ResourceWarning."""
        if self.sock:
            self.sock.close()

    def connect(self) -> None:
        if self._socket_path:
            self.sock = socket.socket(socket.AF_UNIX)
            self.sock.settimeout(self.timeout)
            self.sock.connect(self._socket_path)
        else:
            super().connect()

    def set_timeout(self, seconds: float) -> None:
        self.timeout = seconds
        if self.sock:
            self.sock.settimeout(seconds)

    def is_usable(self) -> bool:
        """An idle connection has nothing to read, unless the sidecar has closed it."""
        self.set_timeout(0)
        try:
            self.sock.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError) and time.monotonic() - self.idle_since < _MAX_IDLE_S
        return False


class _UnsharedReader(io.RawIOBase):
    """Takes bytes from a socket only in the process that has opened it. Under gevent, a read that waits goes on in each forked process."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._file = sock.makefile("rb", buffering=0)
        self._pid = os.getpid()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int | None:
        self._sock.recv(1, socket.MSG_PEEK)
        return self._file.readinto(buffer) if os.getpid() == self._pid else 0

    def close(self) -> None:
        self._file.close()
        super().close()


class _FeedResponse(HTTPResponse):
    def __init__(self, sock: socket.socket, **options: Any) -> None:
        super().__init__(sock, **options)
        self.fp.close()
        self.fp = io.BufferedReader(_UnsharedReader(sock))


class _FeedConnection(_Connection):
    response_class = _FeedResponse


def _stop_if_forked(pid: int) -> None:
    """Under gevent a thread lives on in a forked process, beside the one that this process starts for itself.

    It waits for ever, since `threading` has forgotten it in the fork, and would log a KeyError if it ended.
    """
    if os.getpid() != pid:
        threading.Event().wait()


def _take_usable(idle: deque[_Connection]) -> _Connection | None:
    with suppress(IndexError):
        while not (connection := idle.pop()).is_usable():
            connection.close()
        return connection
    return None


def _body_of(response: HTTPResponse) -> bytes:
    """http.client takes an answer that ends amid its headers for an empty one that ends with its connection."""
    body = response.read()
    is_framed = response.headers.get("Content-Length", "").isdecimal() or "Transfer-Encoding" in response.headers
    if response.status == 200 and not body and not is_framed:
        raise RemoteDisconnected("the answer has ended early")
    return body


def _refusal(status: int, body: bytes) -> SidecarError:
    return SidecarError(status, body.decode(errors="replace").strip())


def _first_token(text: str | bytes) -> str | None:
    """Reads the text of a token file as the sidecar does: one token on each line, among blank lines and comments."""
    if isinstance(text, bytes):
        text = text.decode(errors="replace")

    for line in re.split(r"[\r\n]", text):
        token = line.removeprefix(_BYTE_ORDER_MARK).strip()
        if token and not token.startswith("#"):
            return token if token.isascii() and token.isprintable() else _MALFORMED_TOKEN
    return None


def _key_text(key: object) -> str:
    if isinstance(key, str):
        return key
    if isinstance(key, (bytes, bytearray)):
        return key.decode()
    if isinstance(key, UUID):
        return str(key)
    if isinstance(key, int) and not isinstance(key, bool):
        return f"{key:d}"
    raise TypeError(f"a key or a prefix must be text or a whole number, but is {key!r}")


def _key_texts(keys: Iterable[object]) -> list[str]:
    if isinstance(keys, (str, bytes, bytearray)):
        raise TypeError(f"this call takes a list of keys, but got {keys!r}")
    return [_key_text(key) for key in keys]


def _path_of(key: object) -> str:
    return "/map/" + quote(_key_text(key), safe="")


def _value_bytes(value: object) -> bytes:
    if not isinstance(value, (str, bytes)):
        raise TypeError("the value must be str or bytes")
    return value.encode() if isinstance(value, str) else value


def _duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{math.ceil(seconds * 1000)}ms"


def _without_none(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _entry_of(record: dict[str, Any], ttl_ms: int | None = None) -> Entry:
    value = record["value"]
    value_bytes = value.encode() if isinstance(value, str) else base64.b64decode(value["base64"])
    return Entry(value_bytes, f'"{record["version"]}"', None if ttl_ms is None else ttl_ms / 1000)


@functools.lru_cache(maxsize=1)
def _warn_of_forgotten_deletion(minute: int) -> None:
    """The cache skips all but the first call in each minute, since junk logouts must not flood the log."""
    logging.getLogger(__name__).warning(_FORGOTTEN_DELETION)


def _log(error: Exception) -> None:
    traceback = None if isinstance(error, SidecarError) else error
    logging.getLogger(__name__).warning("live copy: %s", error, exc_info=traceback)
