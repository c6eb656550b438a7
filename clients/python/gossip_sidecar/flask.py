"""app.session_interface = SessionInterface(), with `user_keys` unless the application has Flask-Login.

Flask has no call for a login or a logout, so `_Session.change` tells them from what a request has done to its session.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

import flask
from flask import Flask, Request, Response, current_app
from flask.sessions import SecureCookieSession, SessionMixin, session_json_serializer

from .client import Client, SidecarError
from .sessions import Session, SessionEnded, Sessions

_FLASK_LOGINS_KEY = "_user_id"
# Flask and Flask-Login may assign these in each request, and such a request must overwrite nothing.
_FRAMEWORKS_KEYS = {"_permanent", _FLASK_LOGINS_KEY, "_fresh", "_id", "_remember", "_remember_seconds"}
_JSON_SCALARS = {str, int, float, bool, type(None)}
_NAME_THE_KEY = 'name what the login sets, as in SessionInterface(user_keys=["user_id"]), or ["user.sub"] for a member of a dict'


class _Serializer:
    """Flask's own tags tuples, dates and the like. Its search for those takes far longer than the JSON, and few sessions have any."""

    def dumps(self, data: Any, /) -> str:
        # A tag that the application has registered may apply to anything.
        has_own_tags = len(session_json_serializer.order) != len(session_json_serializer.default_tags)
        if has_own_tags or not _needs_no_tag(data):
            return session_json_serializer.dumps(data)
        return flask.json.dumps(data, separators=(",", ":"))

    def loads(self, text: str, /) -> Any:
        may_have_tag = any(f'"{tag}"' in text for tag in session_json_serializer.tags)
        return session_json_serializer.loads(text) if may_have_tag else flask.json.loads(text)


def _needs_no_tag(value: Any) -> bool:
    """Subclasses do not count, since Markup is one of str."""
    if type(value) is dict:
        looks_like_tag = len(value) == 1 and next(iter(value)) in session_json_serializer.tags
        return not looks_like_tag and _needs_no_tag(list(value.values()))
    if type(value) is list:
        return _JSON_SCALARS.issuperset(map(type, value)) or all(map(_needs_no_tag, value))
    return type(value) in _JSON_SCALARS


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
        self.assigned_keys: set[str] = set()

        self._user_keys = user_keys
        self.first_user = self.user()
        # A logout changes nothing in a session that this pod lacks, as when it is repeated. So the attempt itself is noted.
        self.is_logout_wanted = False
        self._was_cleared = False

    def __setitem__(self, key: str, value: Any) -> None:
        super().__setitem__(key, value)
        self.assigned_keys.add(key)

    def update(self, *others: Any, **values: Any) -> None:
        for key, value in dict(*others, **values).items():
            self[key] = value

    def clear(self) -> None:
        self._was_cleared = True
        super().clear()

    def pop(self, key: str, *default: Any) -> Any:
        # Flask-Login's key does not count. With strong protection, it pops that in each request of a visitor.
        self.is_logout_wanted |= any(key in (name, name.partition(".")[0]) for name in self._user_keys)
        return super().pop(key, *default)

    def change(self) -> _Change:
        user = self.user()
        if self._was_cleared:
            return _Change.LOGIN if user else _Change.LOGOUT
        if self.first_user.keys() - user.keys():
            return _Change.LOGOUT
        if user:
            return _Change.DATA if user == self.first_user else _Change.LOGIN

        is_unknown_here = self.cookie and not self.loaded
        return _Change.LOGOUT if self.is_logout_wanted and is_unknown_here else _Change.DATA

    def has_data(self) -> bool:
        """Many applications make each visitor's session permanent, and Flask-Login then marks it as not fresh."""
        return bool(self.keys() - {"_permanent", "_fresh"})

    def user(self) -> dict[str, Any]:
        """The values that say who is logged in, by name."""
        values = {name: self._value_of(name) for name in (_FLASK_LOGINS_KEY, *self._user_keys)}
        return {name: value for name, value in values.items() if value not in (None, "", {}) and value is not False}

    def _value_of(self, name: str) -> Any:
        """A dict that lacks the named member is returned whole, so that the login fails."""
        key, *members = [name] if dict.__contains__(self, name) else name.split(".")
        value = dict.get(self, key)
        for member in members:
            if isinstance(value, dict):
                value = value.get(member, value)
        return value


class SessionInterface(flask.sessions.SessionInterface):
    def __init__(self, client: Client | None = None, *, prefix: str = "sessions/", longest: float | None = None,
                 user_keys: Iterable[str] | None = None) -> None:
        """`user_keys` name what a login sets in the session, such as "user_id", or "user.sub" for a member of a dict.

        Flask-Login needs none, and an application without logins passes an empty list. The other options are those of `Sessions`.
        """
        self._sessions = Sessions(_secrets, client, prefix=prefix, longest=longest, serializer=_Serializer())
        self._needs_flask_login = user_keys is None
        self._user_keys = (user_keys,) if isinstance(user_keys, str) else tuple(user_keys or [])

        # Flask-Login removes its key only if the session has it.
        with suppress(ImportError):
            from flask_login import user_logged_out  # type: ignore[import-untyped]

            user_logged_out.connect(_note_logout)

    def find(self, is_wanted: Callable[[dict[str, Any]], object]) -> list[dict[str, Any]]:
        """See `Sessions.find`."""
        return self._sessions.find(is_wanted)

    def log_out_all(self, is_wanted: Callable[[dict[str, Any]], object]) -> int:
        """See `Sessions.log_out_all`."""
        return self._sessions.log_out_all(is_wanted)

    def open_session(self, app: Flask, request: Request) -> SessionMixin | None:
        if not app.secret_key:
            return None
        if self._needs_flask_login and not hasattr(app, "login_manager"):
            raise TypeError(f"the application has no Flask-Login, so {_NAME_THE_KEY}")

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
        if change is _Change.LOGIN and any(isinstance(value, dict) for value in session.user().values()):
            # Each refreshed profile would look like the login of another user.
            raise TypeError(f"user_keys lead to a whole dict, so {_NAME_THE_KEY}")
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
            session.loaded.replace_data(dict(session), was_assigned=bool(session.assigned_keys - _FRAMEWORKS_KEYS))
            self._sessions.save(session.loaded, age)
            return session.loaded.id

        if change is _Change.LOGOUT:
            self._sessions.log_out(session.cookie)
        elif session.loaded and not self._sessions.retire(session.loaded.id) and session.first_user:
            # A new id would carry the user past a logout in another tab.
            raise SessionEnded

        is_visitor = flask.request.method in ("GET", "HEAD") and not session.user()
        try:
            return self._sessions.create(dict(session), age, is_visitor=is_visitor).id if session.has_data() else None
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
        elif session.cookie:
            # A request without the cookie may come from another site, which must not be able to remove it.
            response.delete_cookie(self.get_cookie_name(app), **attributes)
        response.vary.add("Cookie")


def _secrets() -> list[Any]:
    return [current_app.secret_key, *(current_app.config["SECRET_KEY_FALLBACKS"] or [])]


def _note_logout(_app: Flask, **_: object) -> None:
    if isinstance(flask.session, _Session):
        flask.session.is_logout_wanted = True
