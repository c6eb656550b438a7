"""What only the store for Flask does: telling logins and logouts from what a request has done to its session."""

import datetime
import uuid

import flask
import flask_login
import pytest
from flask import session
from flask.json.tag import JSONTag
from flask.sessions import session_json_serializer
from harness import ROOT
from harness.pages import inline_code
from markupsafe import Markup

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(ROOT / "clients/python")
    from gossip_sidecar import Client
    from gossip_sidecar.flask import SessionInterface

pytestmark = pytest.mark.usefixtures("sidecar")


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


def test_without_flask_login_no_key_is_guessed():
    with pytest.raises(TypeError, match="user_keys"):
        Application().read(None, "cart")


def test_an_application_without_logins_names_no_key():
    assert Application(user_keys=[]).assign(None, cart="hat")


TAGGED = [(1, 2), b"\xff", Markup("<b>"), uuid.UUID(int=7), datetime.datetime(2027, 1, 1, tzinfo=datetime.UTC), {" t": [1, 2]}]
PLAIN = ['" t"', {" t": 1, "more": 2}, [1.5, True, None], {}]


@pytest.mark.parametrize("value", [*TAGGED, *PLAIN], ids=repr)
def test_a_value_keeps_its_type_at_any_depth(value):
    shop = Application(user_keys=[])
    for cart in [value, [1, {"article": [value]}]]:
        assert shop.read(shop.assign(None, cart=cart), "cart") == repr(cart)


def test_an_applications_own_tag_may_apply_to_a_plain_value(monkeypatch):
    class NumberedDict(JSONTag):
        key = "numbered"

        def check(self, value):
            return isinstance(value, dict) and 17 in value

        def to_json(self, value):
            return list(value.items())

        def to_python(self, value):
            return dict(value)

    monkeypatch.setattr(session_json_serializer, "tags", dict(session_json_serializer.tags))
    monkeypatch.setattr(session_json_serializer, "order", list(session_json_serializer.order))
    session_json_serializer.register(NumberedDict, index=0)

    shop = Application(user_keys=[])
    assert shop.read(shop.assign(None, cart={17: 2}), "cart") == "{17: 2}"


def test_a_login_that_sets_a_whole_dict_asks_for_its_member():
    with pytest.raises(TypeError, match=r"user\.sub"):
        Application(user_keys=["user"]).assign(None, user={"sub": "ann"})


def test_a_member_of_a_dict():
    shop = Application(user_keys=["user.sub"])
    visitor = shop.assign(None, cart="hat")
    ann = shop.assign(visitor, user={"sub": "ann", "token": 1})
    assert (shop.read(visitor, "cart"), shop.read(ann, "cart")) == ("None", "'hat'"), "a login ends the id from before it"
    assert shop.assign(ann, user={"sub": "ann", "token": 2}) == ann, "a refreshed profile keeps the id"

    bob = shop.assign(ann, user={"sub": "bob"})
    assert shop.read(ann, "user") == "None", "another user's login does not"
    shop.ask(bob, lambda: session.pop("user"))
    assert shop.read(bob, "cart") == "None", "removing the dict is a logout"


def test_strong_protection():
    shop = Application().with_strong_flask_login()

    def page():
        session.setdefault("token", "token")
        return flask_login.current_user.is_authenticated

    visitor, _ = shop.ask(None, page)
    assert shop.ask(visitor, page) == (visitor, "False"), "a visitor keeps the id"

    ann, _ = shop.ask(visitor, lambda: flask_login.login_user(Ann()))
    assert shop.ask(ann, page) == (ann, "True"), "a user stays logged in"

    assert (shop.ask(ann, flask_login.logout_user)[0] != ann, shop.ask(ann, page)[1]) == (True, "False"), "a logout sticks"


def test_strong_protection_logs_nobody_out_where_the_session_is_missing():
    shop = Application(prefix="missing/").with_strong_flask_login()
    ann, _ = shop.ask(None, lambda: flask_login.login_user(Ann()))
    Client().delete_prefix("missing/")

    logouts = []
    shop.app.session_interface._sessions.log_out = logouts.append
    shop.ask(ann, lambda: (session.update(token="token"), flask_login.current_user.is_authenticated))
    assert logouts == [], "a page on a pod that lacks the session is no logout"
    shop.ask(ann, flask_login.logout_user)
    assert logouts == [ann], "logout_user is one"


def test_only_a_new_token_ends_a_remember_cookie():
    shop, user = Application(prefix="remember/"), Ann()
    flask_login.LoginManager(shop.app).user_loader(lambda token: user if token == user.id else None)
    device = shop.app.test_client()
    device.get("/", environ_base={"test.view": lambda: flask_login.login_user(user, remember=True)})

    def log_out_everywhere():
        """Returns the number of sessions, and whether the device is logged in afterwards."""
        count = shop.app.session_interface.log_out_all(lambda data: data.get("_user_id") == "ann")
        return count, device.get("/", environ_base={"test.view": lambda: flask_login.current_user.is_authenticated}).text

    assert log_out_everywhere() == (1, "True"), "a remember cookie logs its device in again"
    user.id = "another token"
    assert log_out_everywhere() == (1, "False"), "but not once the token is replaced"


@pytest.mark.parametrize("key", ["room", "_room"])
def test_the_later_of_two_assignments_wins_also_with_the_value_that_it_has_loaded(key):
    shop = Application(user_keys=[])
    cookie = shop.assign(None, room="a", _room="a")

    def overtaken():
        with shop.app.app_context():
            shop.assign(cookie, **{key: "b"})
        session[key] = "a"

    shop.ask(cookie, overtaken)
    assert shop.read(cookie, key) == "'a'"


def test_a_logout_without_the_cookie_removes_none():
    response = Application(user_keys=[]).app.test_client().get("/", environ_base={"test.view": lambda: session.clear()})
    assert response.headers.get("Set-Cookie") is None, "another site cannot remove the cookie"


def test_the_manuals_line_for_unit_tests():
    shop = Application(client=Client("/no/such/socket"), user_keys=["user_id"])
    exec(inline_code("clients/README.md", "SecureCookieSessionInterface"), {"app": shop.app, "flask": flask})  # noqa: S102
    assert shop.read(shop.assign(None, user_id=7), "user_id") == "7", "unit tests need no sidecar"
