"""SESSION_ENGINE = "gossip_sidecar.django"

The optional setting GOSSIP_SIDECAR_SESSIONS is a dict with the options `client`, `prefix` and `longest` of `Sessions`.
"""

from __future__ import annotations

import enum
import functools
import threading
from collections.abc import Callable
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.sessions.backends.base import CreateError, SessionBase, UpdateError
from django.contrib.sessions.exceptions import SessionInterrupted
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import request_finished, request_started, setting_changed
from django.dispatch import receiver
from django.utils.encoding import force_bytes
from django.utils.module_loading import import_string

from .sessions import Session, SessionEnded, Sessions

_USUAL_BACKEND = "django.contrib.auth.backends.ModelBackend"
# Many applications call `set_expiry` in each request, and such a request must overwrite nothing.
_FRAMEWORKS_KEYS = {"_session_expiry"}


class _Serializer:
    """SESSION_SERIALIZER, with the three fields of a usual login as one. That saves a fifth of a login's room."""

    def __init__(self) -> None:
        self._serializer = import_string(settings.SESSION_SERIALIZER)()

    def dumps(self, data: dict[str, Any], /) -> str:
        data = dict(data)
        if data.get("_auth_user_backend") == _USUAL_BACKEND and data.keys() >= {"_auth_user_id", "_auth_user_hash"}:
            del data["_auth_user_backend"]
            data["_auth_user"] = [data.pop("_auth_user_id"), data.pop("_auth_user_hash")]

        # Whoever can write to the map could run code in an application that loads a pickle from it.
        serialized: bytes = self._serializer.dumps(data)
        if not serialized.startswith(b"{"):
            raise ImproperlyConfigured("gossip_sidecar.django needs a SESSION_SERIALIZER that writes JSON")
        return serialized.decode("latin-1")

    def loads(self, text: str, /) -> dict[str, Any]:
        data: dict[str, Any] = self._serializer.loads(text.encode("latin-1"))
        if "_auth_user" in data:
            data["_auth_user_id"], data["_auth_user_hash"] = data.pop("_auth_user")
            data["_auth_user_backend"] = _USUAL_BACKEND
        return data


@functools.cache
def _sessions() -> Sessions:
    secrets = [force_bytes(key) for key in [settings.SECRET_KEY, *settings.SECRET_KEY_FALLBACKS]]
    return Sessions(secrets, serializer=_Serializer(), **getattr(settings, "GOSSIP_SIDECAR_SESSIONS", {}))


@receiver(setting_changed)
def _follow_overridden_settings(**_: object) -> None:
    _sessions.cache_clear()


# Django shows a store no request. Under ASGI, a request's receivers and its middleware share a thread, but not always a context.
_request = threading.local()


@receiver([request_started, request_finished])
def _note_method(environ: dict[str, Any] | None = None, scope: dict[str, Any] | None = None, **_: object) -> None:
    _request.method = (environ or {}).get("REQUEST_METHOD") or (scope or {}).get("method")


class _State(enum.Enum):
    USUAL = enum.auto()
    # The key is new, and the next save creates its session.
    KEY_IS_UNWRITTEN = enum.auto()
    # The browser is to keep its cookie, and nothing is saved.
    LOGOUT_HAS_FAILED = enum.auto()


class SessionStore(SessionBase):
    _session_key: str | None

    def __init__(self, session_key: str | None = None) -> None:
        super().__init__(session_key)
        # Django forgets a key that it cannot load, but a logout needs it.
        self._cookie = self.session_key
        self._state = _State.USUAL
        self._last_stored: Session | None = None
        self._may_be_crawler = getattr(_request, "method", None) in ("GET", "HEAD")
        # Since the last save. Django never resets `modified`, and applications set that merely to renew a session.
        self._assigned_keys: set[str] = set()

    @classmethod
    def find(cls, is_wanted: Callable[[dict[str, Any]], object]) -> list[dict[str, Any]]:
        """See `Sessions.find`."""
        return _sessions().find(is_wanted)

    def log_out_all(self, is_wanted: Callable[[dict[str, Any]], object]) -> int:
        """See `Sessions.log_out_all`. If that ends this session too, it is empty afterwards, and new data gets a new key."""
        try:
            return _sessions().log_out_all(is_wanted)
        finally:
            if self._state is _State.USUAL and self.session_key and not self.exists(self.session_key):
                self._session_key = self._last_stored = None
                self._session_cache: dict[str, Any] = {}

    def __setitem__(self, key: str, value: Any) -> None:
        super().__setitem__(key, value)
        self._assigned_keys.add(key)

    def update(self, *others: Any, **values: Any) -> None:
        for key, value in dict(*others, **values).items():
            self[key] = value

    async def aset(self, key: str, value: Any) -> None:
        await super().aset(key, value)
        self._assigned_keys.add(key)

    async def aupdate(self, dict_: Any) -> None:
        for key, value in dict(dict_).items():
            await self.aset(key, value)

    def exists(self, session_key: str | None) -> bool:
        return _sessions().load(session_key) is not None

    def load(self) -> dict[str, Any]:
        self._last_stored = _sessions().load(self.session_key)
        if self._last_stored is None:
            self._session_key = None
            return {}
        return dict(self._last_stored.data)

    def is_empty(self) -> bool:
        """The middleware deletes the cookie of an empty session, and may save any other."""
        if settings.SESSION_SAVE_EVERY_REQUEST:
            self.keys()  # Drops a key that has no session. Otherwise each junk cookie would get one.
        elif self._cookie and not self.modified:
            return False  # Another pod may have a session that this one lacks.
        return super().is_empty()

    def create(self) -> None:
        self._take_new_key()
        self.save()

    def cycle_key(self) -> None:
        """Leaves the writing to `save`. So a login waits only once."""
        self._may_be_crawler = False
        has_user = "_auth_user_id" in self  # This loads the data while the old key has it.
        if self.session_key and self._state is _State.USUAL:
            was_there = _sessions().retire(self.session_key)
            if has_user and not was_there:
                raise SessionInterrupted("another request has logged this session out")
        self._take_new_key()

    def _take_new_key(self) -> None:
        self._session_key = _sessions().new_id()
        self._state = _State.KEY_IS_UNWRITTEN
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        if self._state is _State.LOGOUT_HAS_FAILED:
            return
        if must_create and self.session_key and self._state is _State.USUAL:
            raise CreateError

        data = dict(self.items())
        if self.session_key is None:
            self._take_new_key()

        if self._state is _State.KEY_IS_UNWRITTEN:
            is_visitor = self._may_be_crawler and "_auth_user_id" not in data
            self._last_stored = _sessions().create(data, self.get_expiry_age(), self.session_key, is_visitor=is_visitor)
            self._state = _State.USUAL
        else:
            self._last_stored = self._save_existing(data)
        self._assigned_keys.clear()

    def _save_existing(self, data: dict[str, Any]) -> Session:
        # After `clear`, Django has not loaded the session.
        session = self._last_stored or _sessions().load(self.session_key)
        if session is None:
            raise UpdateError

        session.replace_data(data, was_assigned=bool(self._assigned_keys - _FRAMEWORKS_KEYS))
        try:
            _sessions().save(session, self.get_expiry_age())
        except SessionEnded:
            # Only an error keeps Django from sending the cookie. A request that loses nothing by a timeout does not deserve one.
            if self.modified or not session.has_timed_out():
                raise UpdateError from None
        return session

    def delete(self, session_key: str | None = None) -> None:
        if session_key not in (None, self.session_key):
            _sessions().log_out(session_key)
            return

        written_key = None if self._state is _State.KEY_IS_UNWRITTEN else self.session_key
        try:
            for key in {written_key, self._cookie}:
                _sessions().log_out(key)
        except Exception:
            # Without a key, the middleware would delete the cookie even with an error page, and a repeated logout would do nothing.
            self._session_key = self._cookie or written_key
            self._state = _State.LOGOUT_HAS_FAILED
            raise

        self._cookie = self._last_stored = None
        self._state = _State.USUAL

    async def acycle_key(self) -> None:
        await sync_to_async(self.cycle_key)()

    @classmethod
    def clear_expired(cls) -> None:
        """The sidecar does that."""
