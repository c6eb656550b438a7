"""app.session_interface = SessionInterface()

Flask has no call for a login or a logout, so `_Session.change` tells them from what a request has done to its session.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

import flask
from flask import Flask, Request, Response, current_app
from flask.sessions import SecureCookieSession, SessionMixin, session_json_serializer

from .client import Client, SidecarError
from .sessions import Session, SessionEnded, Sessions

# Those of Flask-Login, and of Flask's tutorials.
USER_KEYS = ("_user_id", "user_id", "user", "username", "logged_in")


class _Change(enum.Enum):
    DATA = enum.auto()
    # These two end the session's id. Whatever data is left gets a new one.
    LOGIN = enum.auto()
    LOGOUT = enum.auto()


class _Session(SecureCookieSession):
    def __init__(self, cookie: str | None, loaded: Session | None, user_keys: tuple[str, ...]) -> None:
        super().__init__(loaded.data if loaded else None)
        self.cookie = cookie
        self.loaded = loaded
        self.new = loaded is None
        self.is_settled = False

        self._user_keys = user_keys
        self.first_user = self._user()
        self._had_own_keys = self._has_own_keys()
        # A logout changes nothing in a session that this pod lacks, as when it is repeated. So the attempt itself is noted.
        self.is_logout_wanted = False
        self._was_cleared = False

    def clear(self) -> None:
        self._was_cleared = True
        super().clear()

    def pop(self, key: str, *default: Any) -> Any:
        self.is_logout_wanted |= key in self._user_keys
        return super().pop(key, *default)

    def change(self) -> _Change:
        user = self._user()
        if self._was_cleared:
            return _Change.LOGIN if user else _Change.LOGOUT
        if self.first_user.keys() - user.keys():
            return _Change.LOGOUT
        if user:
            return _Change.DATA if user == self.first_user else _Change.LOGIN

        was_emptied = self._had_own_keys and not self._has_own_keys()
        return _Change.LOGOUT if self.is_logout_wanted or was_emptied else _Change.DATA

    def has_data(self) -> bool:
        """Many applications make each visitor's session permanent, and Flask-Login then marks it as not fresh."""
        return bool(self.keys() - {"_permanent", "_fresh"})

    def _user(self) -> dict[str, Any]:
        return {key: value for key, value in self.items() if key in self._user_keys and value not in (None, "") and value is not False}

    def _has_own_keys(self) -> bool:
        """The keys of Flask and its extensions begin with an underscore, such as `_flashes`."""
        return any(not str(key).startswith("_") for key in self)


class SessionInterface(flask.sessions.SessionInterface):
    def __init__(self, client: Client | None = None, *, prefix: str = "sessions/", longest: float | None = None,
                 user_keys: Iterable[str] = USER_KEYS) -> None:
        """`user_keys` are the keys of a session that say who is logged in. The other options are those of `Sessions`."""
        self._sessions = Sessions(_secrets, client, prefix=prefix, longest=longest, serializer=session_json_serializer)
        self._user_keys = (user_keys,) if isinstance(user_keys, str) else tuple(user_keys)

        # Flask-Login removes its key only if the session has it.
        with suppress(ImportError):
            from flask_login import user_logged_out  # type: ignore[import-untyped]

            user_logged_out.connect(_note_logout)

    def open_session(self, app: Flask, request: Request) -> SessionMixin | None:
        if not app.secret_key:
            return None

        cookie = request.cookies.get(self.get_cookie_name(app))
        return _Session(cookie, self._sessions.load(cookie), self._user_keys)

    def save_session(self, app: Flask, session: SessionMixin, response: Response) -> None:
        # After a failure here or in open_session, Flask calls this again for the error page, which must leave the cookie alone.
        if not isinstance(session, _Session) or session.is_settled:
            return
        session.is_settled = True
        if session.accessed:
            response.vary.add("Cookie")

        change = session.change()
        if change is _Change.DATA and not (self.should_set_cookie(app, session) and (session.has_data() or session.loaded)):
            return

        try:
            session_id = self._store(session, change, app.permanent_session_lifetime.total_seconds())
        except SessionEnded:
            return
        self._set_cookie(app, session, response, session_id)

    def _store(self, session: _Session, change: _Change, age: float) -> str | None:
        """Returns the id that the session has now, or None if it is empty."""
        if session.loaded and session.has_data() and change is _Change.DATA:
            session.loaded.data = dict(session)
            self._sessions.save(session.loaded, age)
            return session.loaded.id

        if change is _Change.LOGOUT:
            self._sessions.log_out(session.cookie)
        elif session.loaded and not self._sessions.retire(session.loaded.id) and session.first_user:
            # A new id would carry the user past a logout in another tab.
            raise SessionEnded

        try:
            return self._sessions.create(dict(session), age).id if session.has_data() else None
        except SidecarError as error:
            # The logout has succeeded, even if a full map has no room for its farewell message.
            if change is _Change.LOGOUT and error.status == 507:
                return None
            raise

    def _set_cookie(self, app: Flask, session: _Session, response: Response, session_id: str | None) -> None:
        attributes: dict[str, Any] = {
            "domain": self.get_cookie_domain(app),
            "path": self.get_cookie_path(app),
            "secure": self.get_cookie_secure(app),
            "httponly": self.get_cookie_httponly(app),
            "samesite": self.get_cookie_samesite(app),
            "partitioned": self.get_cookie_partitioned(app),
        }
        if session_id:
            response.set_cookie(self.get_cookie_name(app), session_id, expires=self.get_expiration_time(app, session), **attributes)
        else:
            response.delete_cookie(self.get_cookie_name(app), **attributes)
        response.vary.add("Cookie")


def _secrets() -> list[Any]:
    return [current_app.secret_key, *(current_app.config["SECRET_KEY_FALLBACKS"] or [])]


def _note_logout(_app: Flask, **_: object) -> None:
    if isinstance(flask.session, _Session):
        flask.session.is_logout_wanted = True
