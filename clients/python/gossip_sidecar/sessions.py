"""Sessions whose logouts stick, for any framework. docs/internals/SESSIONS.md gives the reason for each step.

A session is two keys, and exists while both do:

    sessions/HASH      the marker, which is empty. Only the login writes it, so no later save can beat its deletion.
    sessions/HASH/d    the data, as JSON. Each save rewrites it, and so renews its ttl.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol, Union

from .client import Client, Entry, SidecarError

Secrets = Union[str, bytes, Sequence[Union[str, bytes]]]

_DAY = 86_400
_LONGEST_TTL = 366 * _DAY
# Beside a dead pod, each login and save takes this long.
_WRITE_WAIT_S = 1
# Unchanged data is written again only once its expiry would move by this much, or by a tenth of its age.
_RENEWAL_STEP_S = 60

# In hexadecimal digits. Together they fit the 40 characters that Django allows.
_RANDOM_DIGITS = 32
_SIGNATURE_DIGITS = 8
# In characters of base64, for 132 bits.
_HASH_LENGTH = 22


class SessionEnded(Exception):
    """The session was logged out, or has expired, since it was loaded."""


class Serializer(Protocol):
    """Turns a session's data into JSON and back."""

    def dumps(self, data: Any, /) -> str: ...

    def loads(self, text: str, /) -> Any: ...


class _CompactJson:
    def dumps(self, data: Any, /) -> str:
        return json.dumps(data, separators=(",", ":"))

    def loads(self, text: str, /) -> Any:
        return json.loads(text)


class _Stored(NamedTuple):
    text: str
    # On the monotonic clock.
    expires_at: float


@dataclass
class Session:
    """`id` is the cookie's value."""

    id: str = field(repr=False)
    data: Any
    _stored: _Stored | None = field(default=None, repr=False, compare=False)


class Sessions:
    """Times are in seconds. A session's `age` is how long it lasts without a save. Any failure raises SidecarError."""

    def __init__(self, secret: Secrets | Callable[[], Secrets], client: Client | None = None, *, prefix: str = "sessions/",
                 longest: float | None = None, serializer: Serializer | None = None) -> None:
        """`secret` signs the ids. Of a list, the first one signs, and all are accepted.

        `longest` is how long a session lasts with any number of saves: by default twice its first age, and at least a day.
        """
        if not secret:
            raise ValueError("the secret is empty")
        if longest is not None and not 0 < longest <= _LONGEST_TTL:
            raise ValueError("longest must be a positive number of seconds, of up to 366 days")

        self._secret = secret
        self._client = client or Client()
        self._prefix = prefix
        self._longest = longest
        self._serializer = serializer or _CompactJson()

    def new_id(self) -> str:
        return _signed(secrets.token_hex(_RANDOM_DIGITS // 2), self._secrets()[0])

    def create(self, data: Any, age: float, new_id: str | None = None) -> Session:
        """Logs in. Never pass an id that a client has had: that would undo its logout."""
        session = Session(new_id or self.new_id(), data)
        text = self._serializer.dumps(data)
        if age <= 0:
            return session

        marker, _ = self._keys(session.id)
        life = self._longest or max(2 * age, _DAY)
        with _explaining_full_map():
            self._client.put(marker, "", ttl=min(life, _LONGEST_TTL))

        # A pod that confirms the data also has the marker, since that is an earlier write of this pod.
        try:
            self._write_data(session.id, text, age)
        except SidecarError as error:
            if error.status:
                self._client.delete(marker)
            raise

        session._stored = _Stored(text, time.monotonic() + age)
        return session

    def load(self, session_id: str | None) -> Session | None:
        """Returns None if the id is unknown, logged out or expired."""
        if not session_id or not self._is_signed(session_id):
            return None

        entry = self._data_entry(session_id)
        if entry is None:
            return None

        stored = _Stored(entry.text, time.monotonic() + (entry.ttl or 0))
        return Session(session_id, self._serializer.loads(stored.text), stored)

    def save(self, session: Session, age: float) -> None:
        """Writes the session's data, and renews its age. Raises SessionEnded if the session is gone."""
        if age <= 0:
            self.retire(session.id)
            return

        wanted = _Stored(self._serializer.dumps(session.data), time.monotonic() + age)
        stored = session._stored
        with _bearing(412):
            if not stored or stored.text != wanted.text:
                self._write_data(session.id, wanted.text, age, if_match="*")
            elif abs(wanted.expires_at - stored.expires_at) < min(_RENEWAL_STEP_S, age / 10):
                return
            elif present := self._data_entry(session.id):
                # A mere renewal keeps what another request has saved.
                self._write_data(session.id, present.text, age, if_match=present.etag)

        # The write may have beaten the deletion of the data by a logout on another pod.
        if self._data_entry(session.id) is None:
            _, data_key = self._keys(session.id)
            with _bearing(412):
                self._client.delete(data_key, if_match="*")
            raise SessionEnded
        session._stored = wanted

    def log_out(self, session_id: str | None) -> None:
        """Returns once no ready pod accepts the id, also if this pod does not know it. If it raises, keep the cookie, and repeat it."""
        if not session_id:
            return

        marker, data_key = self._keys(session_id)
        if self._client.entry(marker) is None:
            if not self._is_signed(session_id):
                return

            # A pod that is cut off may have the session, and a busy map forgets the deletion of an absent key.
            with _bearing(507):
                self._client.put(marker, "ended", ttl=_LONGEST_TTL)
        self._client.delete_many([marker, data_key], replicas="ready")

    def retire(self, session_id: str) -> bool:
        """Ends a loaded session without waiting for other pods, as when a login replaces it. Returns whether it was still there."""
        return self._client.delete_many(self._keys(session_id)) > 0

    def _data_entry(self, session_id: str) -> Entry | None:
        marker, data_key = self._keys(session_id)
        found = self._client.entries_of([marker, data_key])
        has_marker = marker in found and not found[marker].value
        return found.get(data_key) if has_marker else None

    def _write_data(self, session_id: str, text: str, age: float, if_match: str | None = None) -> None:
        """After a 504 the write is kept, and a pod that is out of reach is no reason to fail the request."""
        _, data_key = self._keys(session_id)
        with _explaining_full_map(), _bearing(504):
            self._client.put(data_key, text, ttl=min(age, _LONGEST_TTL), if_match=if_match, replicas="ready", wait=_WRITE_WAIT_S)

    def _keys(self, session_id: str) -> tuple[str, str]:
        """With a hash, since the status page and the logs show keys."""
        digest = hashlib.sha256(session_id.encode(errors="replace")).digest()
        marker = self._prefix + base64.urlsafe_b64encode(digest).decode()[:_HASH_LENGTH]
        return marker, marker + "/d"

    def _is_signed(self, session_id: str) -> bool:
        random_part = session_id[:_RANDOM_DIGITS]
        return session_id.isascii() and any(hmac.compare_digest(session_id, _signed(random_part, it)) for it in self._secrets())

    def _secrets(self) -> list[bytes]:
        given = self._secret() if callable(self._secret) else self._secret
        listed = [given] if isinstance(given, (str, bytes)) else given
        return [secret.encode() if isinstance(secret, str) else secret for secret in listed]


def _signed(random_part: str, secret: bytes) -> str:
    return random_part + hmac.digest(secret, f"session id {random_part}".encode(), "sha256").hex()[:_SIGNATURE_DIGITS]


@contextmanager
def _bearing(status: int) -> Iterator[None]:
    try:
        yield
    except SidecarError as error:
        if error.status != status:
            raise


@contextmanager
def _explaining_full_map() -> Iterator[None]:
    try:
        yield
    except SidecarError as error:
        if error.status != 507:
            raise
        advice = "there is no room for this session, so let sessions end sooner or enlarge the map"
        raise SidecarError(507, f"{advice}: {error.reason}") from None
