"""Django's own tests of a session backend, from its source distribution, and those of what only this adapter does.

This is a program, which test_django.py runs beside a sidecar.
"""

import asyncio
import pickle
import unittest

import django
from django.conf import settings
from harness.pages import block

settings.configure(
    SESSION_ENGINE="gossip_sidecar.django",
    SECRET_KEY="secret",
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "sessions_tests"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    USE_TZ=False,
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware"],
)
django.setup()

from django.contrib.auth import update_session_auth_hash
from django.contrib.auth.models import User
from django.contrib.sessions.backends.base import CreateError
from django.contrib.sessions.exceptions import SessionInterrupted
from django.core import management
from django.core.exceptions import ImproperlyConfigured
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpResponse
from django.test import Client as Browser
from django.test import SimpleTestCase, TestCase, override_settings
from django.urls import path
from gossip_sidecar import Client, SidecarError
from gossip_sidecar.django import SessionStore
from sessions_tests.tests import SessionTestsMixin


class DjangosTests(SessionTestsMixin, SimpleTestCase):
    backend = SessionStore


class PickleSerializer:
    dumps = staticmethod(pickle.dumps)
    loads = staticmethod(pickle.loads)


def saved(data):
    session = SessionStore()
    session.update(data)
    session.save()
    return session


async def visit(request):
    await request.session.aset("method", request.method)
    return HttpResponse()


def change_password(request):
    """Then it runs the test's lines."""
    request.user.set_unusable_password()
    request.user.save()
    exec(request.POST["lines"], {"request": request, "update_session_auth_hash": update_session_auth_hash})  # noqa: S102
    request.session["message"] = "done"
    return HttpResponse()


urlpatterns = [path("", visit), path("password", change_password), path("me", lambda request: HttpResponse(request.user.username))]


async def ask_over_asgi(method):
    received = asyncio.Queue()
    received.put_nowait({"type": "http.request"})
    await ASGIHandler()({"type": "http", "method": method, "path": "/"}, received.get, asyncio.Queue().put)


class AdaptersTests(TestCase):
    def test_any_login_comes_back_as_it_was(self):
        usual = {"_auth_user_id": "1", "_auth_user_hash": "abc", "_auth_user_backend": "django.contrib.auth.backends.ModelBackend"}
        for data in [usual | {"name": "Zoë"}, usual | {"_auth_user_backend": "shop.Backend"}, dict(list(usual.items())[1:])]:
            self.assertEqual(dict(SessionStore(saved(data).session_key).items()), data)

    def test_djangos_test_client_logs_in_and_out(self):
        browser = Browser()
        browser.force_login(User.objects.create_user("ann"))
        key = browser.session.session_key
        self.assertIn("_auth_user_id", SessionStore(key))

        browser.logout()
        self.assertFalse(SessionStore().exists(key))

    def test_a_request_goes_on_after_logging_its_user_out_everywhere(self):
        _, keep, log_out = block("clients/README.md", "# After a change of the password").strip().splitlines()
        ann = User.objects.create_user("ann")

        for lines, user in [([keep, log_out], b"ann"), ([log_out, keep], b""), ([log_out], b"")]:
            ann.refresh_from_db()
            here, there = Browser(), Browser()
            for browser in [here, there]:
                browser.force_login(ann)
            keys = [here.session.session_key, there.session.session_key]

            self.assertEqual(here.post("/password", {"lines": "\n".join(lines)}).status_code, 200)
            self.assertEqual([SessionStore().exists(key) for key in keys], [False, False])
            self.assertEqual((here.get("/me").content, here.session["message"]), (user, "done"))

    def test_logging_others_out_keeps_the_requests_session(self):
        session = saved({"cart": "hat"})
        session["cart"] = "scarf"
        session.log_out_all(lambda _: False)
        session.save()
        self.assertEqual(SessionStore(session.session_key)["cart"], "scarf")

    def test_no_value_is_a_pickle(self):
        with override_settings(SESSION_SERIALIZER="__main__.PickleSerializer"), self.assertRaises(ImproperlyConfigured):
            saved({"cart": "hat"})

    def test_a_key_is_never_created_twice(self):
        session = saved({"cart": "hat"})
        key = session.session_key
        session.flush()

        with self.assertRaises(CreateError):
            SessionStore(key).save(must_create=True)

    def test_a_renewal_keeps_what_another_request_has_saved(self):
        key = saved({"cart": "hat"}).session_key
        first, second = SessionStore(key), SessionStore(key)
        self.assertEqual(first["cart"], "hat")
        second["cart"] = "scarf"
        second.save()

        with override_settings(SESSION_COOKIE_AGE=3600):
            first.save()
        self.assertEqual(SessionStore(key)["cart"], "scarf")

        [data_key] = [name for name, entry in Client().entries("sessions/").items() if b"scarf" in entry.value]
        self.assertLessEqual(Client().entries_of([data_key])[data_key].ttl, 3600)

    def test_a_held_session_writes_what_is_assigned(self):
        held = saved({"room": "a"})
        for assign in [lambda: held.__setitem__("room", "a"), lambda: held.update({"room": "a"})]:
            page = SessionStore(held.session_key)
            page["room"] = "b"
            page.save()

            held.modified = True
            held.save()
            self.assertEqual(SessionStore(held.session_key)["room"], "b")

            assign()
            held.save()
            self.assertEqual(SessionStore(held.session_key)["room"], "a")

    def test_only_an_assignment_of_the_expiry_is_not_written(self):
        for key, room in [("_session_expiry", "b"), ("_room", "a")]:
            held = saved({"_room": "a", "_session_expiry": 3600})
            page = SessionStore(held.session_key)
            page["_room"] = "b"
            page.save()

            held[key] = held[key]
            held.save()
            self.assertEqual(SessionStore(held.session_key)["_room"], room)

    def test_under_asgi_only_a_get_begins_a_visitors_session(self):
        async def ask_all():
            await asyncio.gather(*map(ask_over_asgi, ["GET", "POST"] * 10))

        with override_settings(GOSSIP_SIDECAR_SESSIONS={"prefix": "asgi/"}):
            asyncio.run(ask_all())
        sessions = [("/new/" in key, b"GET" in entry.value) for key, entry in Client().entries("asgi/").items() if entry.value]
        self.assertEqual(sorted(sessions), [(False, False)] * 10 + [(True, True)] * 10)

    def test_a_new_key_carries_no_user_past_a_logout(self):
        session = saved({"_auth_user_id": "1"})
        SessionStore(session.session_key).flush()
        with self.assertRaises(SessionInterrupted):
            session.cycle_key()

    async def test_an_asynchronous_logout_that_fails_keeps_the_key(self):
        key = saved({"cart": "hat"}).session_key
        session = SessionStore(key)
        with override_settings(GOSSIP_SIDECAR_SESSIONS={"client": Client("/no/such/socket")}), self.assertRaises(SidecarError):
            await session.aflush()
        self.assertEqual((session.session_key, session.is_empty()), (key, False))


if __name__ == "__main__":
    management.call_command("migrate", verbosity=0)
    unittest.main()
