"""What only the store for Flask does: telling logins and logouts from what a request has done to its session.

Usage: tests/sessions/flask_suite.py BINARY    Needs the Python of `.ci/install python-frameworks`.

The last line is the verdict: "flask-suite: N passed, N failed".
"""

import functools
import os
import sys

import flask
import flask_login
from flask import session
from harness import ROOT
from harness.pages import inline_code
from harness.report import check, run_tests, same, suite, tests_in
from harness.stage import Stage

sys.path.append(str(ROOT / "clients/python"))

from gossip_sidecar import Client
from gossip_sidecar.flask import SessionInterface


class Ann(flask_login.UserMixin):
    id = "ann"


class Application:
    """Each request runs the function that the test gives it."""

    def __init__(self, **options):
        self.app = flask.Flask(__name__)
        self.app.config.update(SECRET_KEY="secret", TESTING=True)
        self.app.session_interface = SessionInterface(**options)
        self.app.add_url_rule("/", "page", lambda: repr(flask.request.environ["test.view"]()))

    def with_strong_flask_login(self):
        manager = flask_login.LoginManager(self.app)
        manager.user_loader(lambda _: Ann())
        manager.session_protection = "strong"
        return self

    def ask(self, cookie, view):
        """Returns the cookie that the browser has afterwards, and what the view has returned, as text."""
        headers = {"Cookie": f"session={cookie}"} if cookie else {}
        response = self.app.test_client(use_cookies=False).get("/", headers=headers, environ_base={"test.view": view})

        new = [it.split(";")[0].removeprefix("session=") for it in response.headers.getlist("Set-Cookie") if it.startswith("session=")]
        return new[0] if new else cookie, response.text

    def assign(self, cookie, **values):
        return self.ask(cookie, lambda: session.update(values))[0]

    def read(self, cookie, key):
        return self.ask(cookie, lambda: session.get(key))[1]


def error_of(function):
    try:
        function()
    except TypeError as error:
        return str(error)
    return "there is no error"


def test_no_key_is_guessed():
    error = error_of(lambda: Application().read(None, "cart"))
    check("user_keys" in error, "without Flask-Login or a key, the first request asks for the key", error)
    check(Application(user_keys=[]).assign(None, cart="hat"), "an application without logins names none")

    error = error_of(lambda: Application(user_keys=["user"]).assign(None, user={"sub": "ann"}))
    check("user.sub" in error, "a login that sets a whole dict asks for its member", error)


def test_a_member_of_a_dict():
    shop = Application(user_keys=["user.sub"])
    visitor = shop.assign(None, cart="hat")
    ann = shop.assign(visitor, user={"sub": "ann", "token": 1})
    same("a login ends the id from before it", (shop.read(visitor, "cart"), shop.read(ann, "cart")), ("None", "'hat'"))
    same("a refreshed profile keeps the id", shop.assign(ann, user={"sub": "ann", "token": 2}), ann)

    bob = shop.assign(ann, user={"sub": "bob"})
    same("another user's login does not", shop.read(ann, "user"), "None")
    shop.ask(bob, lambda: session.pop("user"))
    same("removing the dict is a logout", shop.read(bob, "cart"), "None")


def test_strong_protection():
    shop = Application().with_strong_flask_login()

    def page():
        session.setdefault("token", "token")
        return flask_login.current_user.is_authenticated

    visitor, _ = shop.ask(None, page)
    same("a visitor keeps the id", shop.ask(visitor, page), (visitor, "False"))

    ann, _ = shop.ask(visitor, lambda: flask_login.login_user(Ann()))
    same("a user stays logged in", shop.ask(ann, page), (ann, "True"))

    same("a logout sticks", (shop.ask(ann, flask_login.logout_user)[0] != ann, shop.ask(ann, page)[1]), (True, "False"))


def test_strong_protection_logs_nobody_out_where_the_session_is_missing():
    shop = Application(prefix="missing/").with_strong_flask_login()
    ann, _ = shop.ask(None, lambda: flask_login.login_user(Ann()))
    Client().delete_prefix("missing/")

    logouts = []
    shop.app.session_interface._sessions.log_out = logouts.append
    shop.ask(ann, lambda: (session.update(token="token"), flask_login.current_user.is_authenticated))
    same("a page on a pod that lacks the session is no logout", logouts, [])
    shop.ask(ann, flask_login.logout_user)
    same("logout_user is one", logouts, [ann])


def test_only_a_new_token_ends_a_remember_cookie():
    shop, user = Application(prefix="remember/"), Ann()
    flask_login.LoginManager(shop.app).user_loader(lambda token: user if token == user.id else None)
    device = shop.app.test_client()
    device.get("/", environ_base={"test.view": lambda: flask_login.login_user(user, remember=True)})

    def log_out_everywhere():
        """Returns the number of sessions, and whether the device is logged in afterwards."""
        count = shop.app.session_interface.log_out_all(lambda data: data.get("_user_id") == "ann")
        return count, device.get("/", environ_base={"test.view": lambda: flask_login.current_user.is_authenticated}).text

    same("a remember cookie logs its device in again", log_out_everywhere(), (1, "True"))
    user.id = "another token"
    same("but not once the token is replaced", log_out_everywhere(), (1, "False"))


def test_an_assignment_is_written():
    shop = Application(user_keys=[])
    cookie = shop.assign(None, room="a", _room="a")

    def overtaken(key):
        with shop.app.app_context():
            shop.assign(cookie, **{key: "b"})
        session[key] = "a"

    for key in ["room", "_room"]:
        shop.ask(cookie, functools.partial(overtaken, key))
        same(f"the later of two assignments to {key} wins, also with the value that it has loaded", shop.read(cookie, key), "'a'")


def test_a_logout_without_the_cookie_removes_none():
    response = Application(user_keys=[]).app.test_client().get("/", environ_base={"test.view": lambda: session.clear()})
    same("another site cannot remove the cookie", response.headers.get("Set-Cookie"), None)


def test_the_manuals_line_for_unit_tests():
    shop = Application(client=Client("/no/such/socket"), user_keys=["user_id"])
    exec(inline_code("clients/README.md", "SecureCookieSessionInterface"), {"app": shop.app, "flask": flask})  # noqa: S102
    same("unit tests need no sidecar", shop.read(shop.assign(None, user_id=7), "user_id"), "7")


with suite("flask-suite"), Stage(sys.argv[1]) as stage:
    [sidecar] = stage.sidecars(1)
    os.environ["GOSSIP_SIDECAR_URL"] = sidecar.url
    run_tests(tests_in(globals()))
