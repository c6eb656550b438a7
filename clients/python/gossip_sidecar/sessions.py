"""Sessions whose logouts stick, for any framework.

This file has the steps, and _session_layout.py the keys. docs/internals/SESSIONS.md gives the reason for each step.
"""

from __future__ import annotations

import hmac
import json
import math
import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol, Union

from ._session_layout import LONGEST_TTL, Content, Keys, Layout, has_lease, keys_to_delete, session_in, visitor_in, visitor_value
from .client import Client, Entry, SidecarError

Secrets = Union[str, bytes, Sequence[Union[str, bytes]]]

# Beside a dead pod, each login and save takes this long.
_WRITE_WAIT_S = 1
# Unchanged data is written again only once its expiry would move by this much, or by a tenth of the idle timeout.
_RENEWAL_STEP_S = 60
# A logout usually takes two deletions, and one more each time that another pod's write crosses it.
_MAX_DELETIONS = 8
# The sidecar limits the length of a request that names several keys.
_KEYS_PER_DELETION = 200

# In hexadecimal digits. Together they fit the 40 characters that Django allows.
_RANDOM_DIGITS = 32
_SIGNATURE_DIGITS = 8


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
    # On the monotonic clock, as it was when the session was loaded.
    _lease_expires_at: float = field(default=math.inf, repr=False, compare=False)

    def has_timed_out(self) -> bool:
        """Whether time alone explains the end of this session. The second allows for the time that loading took."""
        return time.monotonic() > self._lease_expires_at - 1

    def replace_data(self, data: Any, *, was_assigned: bool) -> None:
        """After an assignment, the next save writes even unchanged data, since another request may have changed the stored one."""
        self.data = data
        if was_assigned:
            self._stored = None


class Sessions:
    """Times are in seconds. A session's `age` is its idle timeout: how long it lasts without a save. Any failure raises SidecarError."""

    def __init__(self, secret: Secrets | Callable[[], Secrets], client: Client | None = None, *, prefix: str = "sessions/",
                 longest: float | None = None, serializer: Serializer | None = None) -> None:
        """`secret` signs the ids. Of a list, the first one signs, and all are accepted.

        `longest` is the absolute timeout: how long a session lasts with any number of saves. By default there is none.
        """
        if not secret:
            raise ValueError("the secret is empty")
        if longest is not None and not 0 < longest <= LONGEST_TTL:
            raise ValueError("longest must be a positive number of seconds, of up to 366 days")

        self._secret = secret
        self._client = client or Client()
        self._layout = Layout(prefix, longest)
        self._serializer = serializer or _CompactJson()

    def new_id(self) -> str:
        return _signed(secrets.token_hex(_RANDOM_DIGITS // 2), self._secrets()[0])

    def create(self, data: Any, age: float, new_id: str | None = None, *, is_visitor: bool = False) -> Session:
        """Logs in. Never pass an id that a client has had: that would undo its logout.

        `is_visitor` is for somebody who is not logged in, and may be a crawler. That session ends unless it is loaded within 30 minutes.
        """
        session = Session(new_id or self.new_id(), data)
        content = Content(self._serializer.dumps(data), min(age, LONGEST_TTL))
        if age <= 0:
            return session

        keys = self._layout.keys_of_id(session.id)
        if is_visitor:
            self._write_visitor(keys, content)
        else:
            self._write_login(keys, content)

        session._stored = _stored_now(content)
        return session

    def load(self, session_id: str | None) -> Session | None:
        """Returns None if the id is unknown, logged out or expired. A new visitor's session becomes an ordinary one."""
        if not session_id or not self._is_signed(session_id):
            return None

        keys = self._layout.keys_of_id(session_id)
        found = self._client.entries_of(keys)
        if visitor := visitor_in(found, keys):
            # In a full map the visitor stays new.
            with _tolerating(507):
                self._make_ordinary(keys, visitor)
            found = self._client.entries_of(keys)

        content = session_in(found, keys)
        if not content:
            return None

        lease_ttl = (found[keys.lease].ttl or 0) if keys.lease in found else math.inf
        return Session(session_id, self._serializer.loads(content.text), _stored_now(content), time.monotonic() + lease_ttl)

    def save(self, session: Session, age: float) -> None:
        """Writes the session's data if it has changed, and restarts its idle timeout. Raises SessionEnded if the session is gone."""
        if age <= 0:
            self.retire(session.id)
            return

        content = Content(self._serializer.dumps(session.data), min(age, LONGEST_TTL))
        before, wanted = session._stored, _stored_now(content)
        is_changed = before is None or before.text != wanted.text
        keys = self._layout.keys_of_id(session.id)
        if before and not is_changed and abs(wanted.expires_at - before.expires_at) < min(_RENEWAL_STEP_S, age / 10):
            # The caller may send the cookie again, which would replace that of a login since.
            if not session_in(self._client.entries_of(keys), keys):
                raise SessionEnded
            return

        is_written = self._write_data(keys, content, is_changed=is_changed)
        found = self._client.entries_of(keys.without_data() if is_written else keys)
        if has_lease(found, keys) and (is_written or keys.data in found):
            self._renew_lease_if_due(keys, found[keys.lease], content.age)
        elif not visitor_in(found, keys):
            # The write may have beaten the deletion of the data by a logout on another pod.
            with _tolerating(412):
                self._client.delete(keys.data, if_match="*")
            raise SessionEnded
        elif is_changed:
            with _tolerating(412):
                self._write_visitor(keys, content, if_match=found[keys.visitor].etag)
        session._stored = wanted

    def log_out(self, session_id: str | None) -> None:
        """Returns once no ready pod accepts the id, also if this pod does not know it. If it raises, keep the cookie, and repeat it."""
        if not session_id:
            return

        keys = self._layout.keys_of_id(session_id)
        found = self._client.entries_of(keys.without_data())
        if found:
            self._delete_until_gone(keys_to_delete(found, keys))
        elif self._is_signed(session_id):
            # A pod that is cut off may have the session, and a busy map forgets the deletion of an absent key.
            with _tolerating(507):
                self._client.put(keys.lease, "ended", ttl=LONGEST_TTL)
            self._delete_until_gone(keys)

    def retire(self, session_id: str) -> bool:
        """Ends a loaded session without waiting for other pods, as when a login replaces it. Returns whether it was still there."""
        keys = self._layout.keys_of_id(session_id)
        found = self._client.entries_of(keys)
        return self._client.delete_many(found) > 0 and session_in(found, keys) is not None

    def find(self, is_wanted: Callable[[Any], object]) -> list[Any]:
        """The data of each wanted session that this pod has. It reads all sessions under the prefix, of any application."""
        return list(self._wanted_in(self._client.entries(self._layout.prefix), is_wanted).values())

    def log_out_all(self, is_wanted: Callable[[Any], object]) -> int:
        """Logs out each wanted session that any ready pod has, and returns their number. If it raises, repeat it."""
        try:
            self._catch_up("ready")
        finally:
            # Beside a dead pod, the sessions still end on the pods that answer.
            count = self._log_out_known(is_wanted)
        return count

    def _log_out_known(self, is_wanted: Callable[[Any], object]) -> int:
        found = self._client.entries(self._layout.prefix)
        wanted = self._wanted_in(found, is_wanted)

        names = [name for keys in wanted for name in keys_to_delete(found, keys)]
        for start in range(0, len(names), _KEYS_PER_DELETION):
            self._delete_until_gone(names[start : start + _KEYS_PER_DELETION])
        return len(wanted)

    def _wanted_in(self, found: dict[str, Entry], is_wanted: Callable[[Any], object]) -> dict[Keys, Any]:
        sessions = {keys: self._serializer.loads(content.text) for keys, content in self._layout.sessions_in(found).items()}
        return {keys: data for keys, data in sessions.items() if is_wanted(data)}

    def _write_login(self, keys: Keys, content: Content) -> None:
        with _explaining_full_map():
            self._client.put(keys.lease, "", ttl=self._layout.lease_ttl(content.age))

        # A pod that confirms the data also has the lease, since that is an earlier write of this pod.
        try:
            self._write(keys.data, content.text, content.age)
        except SidecarError as error:
            if error.status:
                self._client.delete(keys.lease)
            raise

    def _write_data(self, keys: Keys, content: Content, *, is_changed: bool) -> bool:
        """Returns False if the data is gone, or another request has crossed a renewal."""
        with _tolerating(412):
            if is_changed:
                self._write(keys.data, content.text, content.age, if_match="*")
                return True
            if present := self._client.entry(keys.data):
                # A mere renewal keeps what another request has saved.
                self._write(keys.data, present.text, content.age, if_match=present.etag)
                return True
        return False

    def _write_visitor(self, keys: Keys, content: Content, if_match: str | None = None) -> None:
        self._write(keys.visitor, visitor_value(content), self._layout.visitor_ttl(content.age), if_match=if_match)

    def _make_ordinary(self, keys: Keys, visitor: Content) -> None:
        """Several requests may do this at once, on several pods, while another one saves or logs out."""
        # The lease comes first. If only the data fitted into a full map, it would later hide what the visitor has saved since.
        lease_ttl = self._layout.lease_ttl(visitor.age)
        self._client.put(keys.lease, "", ttl=lease_ttl)
        with _tolerating(412):
            self._client.put(keys.data, visitor.text, ttl=visitor.age, if_absent=True)

        # This request must not save before all pods have the data, or one of them could copy the first data over that save.
        self._write(keys.lease, "", lease_ttl)

        # The key is emptied and not deleted, so its absence means that the session has ended. The writes above have then undone that.
        try:
            self._client.put(keys.visitor, "", ttl=self._layout.visitor_ttl(visitor.age), if_match="*")
        except SidecarError as error:
            if error.status != 412:
                raise
            self._client.delete_many([keys.lease, keys.data])

    def _renew_lease_if_due(self, keys: Keys, lease: Entry, age: float) -> None:
        if self._layout.longest or (lease.ttl or 0) >= age:
            return

        # A logout that any pod knows of arrives first, and fails the precondition. After a failure, a later save tries again.
        with _tolerating(412, 504, 507):
            self._catch_up("all", wait=_WRITE_WAIT_S)
            self._client.put(keys.lease, "", ttl=self._layout.lease_ttl(age), if_match=lease.etag)

    def _delete_until_gone(self, names: Sequence[str]) -> None:
        """A write on another pod can cross a deletion, and win. The next deletion fetches that write, and counts it."""
        for _ in range(_MAX_DELETIONS):
            if self._client.delete_many(names, replicas="ready") == 0:
                return
        raise SidecarError(504, f"the session was still being written after {_MAX_DELETIONS} deletions, so repeat the logout")

    def _catch_up(self, replicas: str, wait: float | None = None) -> None:
        """Returns once this pod has all that the others had, and they all that it has. Only deleting an absent key waits for both."""
        self._client.delete(self._layout.absent_key, replicas=replicas, wait=wait)

    def _write(self, key: str, value: str, ttl: float, if_match: str | None = None) -> None:
        """After a 504 the write is kept, and a pod that is out of reach is no reason to fail the request."""
        with _explaining_full_map(), _tolerating(504):
            self._client.put(key, value, ttl=ttl, if_match=if_match, replicas="ready", wait=_WRITE_WAIT_S)

    def _is_signed(self, session_id: str) -> bool:
        random_part = session_id[:_RANDOM_DIGITS]
        return session_id.isascii() and any(hmac.compare_digest(session_id, _signed(random_part, it)) for it in self._secrets())

    def _secrets(self) -> list[bytes]:
        given = self._secret() if callable(self._secret) else self._secret
        listed = [given] if isinstance(given, (str, bytes)) else given
        return [secret.encode() if isinstance(secret, str) else secret for secret in listed]


def _stored_now(content: Content) -> _Stored:
    return _Stored(content.text, time.monotonic() + content.age)


def _signed(random_part: str, secret: bytes) -> str:
    return random_part + hmac.digest(secret, f"session id {random_part}".encode(), "sha256").hex()[:_SIGNATURE_DIGITS]


@contextmanager
def _tolerating(*statuses: int) -> Iterator[None]:
    try:
        yield
    except SidecarError as error:
        if error.status not in statuses:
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
