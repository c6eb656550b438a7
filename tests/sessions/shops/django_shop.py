"""A shop with Django's own logins. With the argument `migrate`, it only makes its database."""

import os
import sys

import django
from django.conf import settings
from django.contrib import auth
from django.core import management, wsgi
from django.http import HttpResponse
from django.urls import path
from gossip_sidecar.django import SessionStore
from serving import AGE, FORMER_SECRETS, LONGEST, SECRET, await_gate, serve

settings.configure(
    SESSION_ENGINE="gossip_sidecar.django",
    GOSSIP_SIDECAR_SESSIONS={"longest": LONGEST},
    SESSION_COOKIE_NAME="sid",
    SECRET_KEY=SECRET,
    SECRET_KEY_FALLBACKS=FORMER_SECRETS,
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["DATABASE"]}},
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware"],
    **({"SESSION_COOKIE_AGE": AGE, "SESSION_SAVE_EVERY_REQUEST": True} if AGE else {}),
)
django.setup()

# All shops share the database, so none writes to it.
auth.signals.user_logged_in.disconnect(dispatch_uid="update_last_login")


def search(name, is_wanted):
    return HttpResponse(len(SessionStore.find(is_wanted)) if name == "count" else SessionStore().log_out_all(is_wanted))


def page(request, name):
    if name == "about":
        return HttpResponse()
    if name in ("count", "logout-all"):
        return search(name, lambda data: data.get("cart") == request.GET["cart"])

    if name == "visit":
        if "twice" in request.GET:
            request.session["cart"] = "first"
            request.session.save()
        request.session["cart"] = request.GET.get("cart", "hat")
    elif name == "cart":
        request.session.keys()  # Django loads a session only when it is used.
        await_gate(request.GET)
    elif name == "login":
        auth.login(request, auth.get_user_model().objects.get())
        if "remember" in request.GET:
            request.session.set_expiry(int(request.GET["remember"]))
    elif name == "logout":
        auth.logout(request)
    elif not request.user.is_authenticated:
        return HttpResponse(status=401)
    elif name == "save":
        await_gate(request.GET)
        request.session["cart"] = request.GET["cart"]
    return HttpResponse(request.session.get("cart", ""))


def handler500(_request):
    return HttpResponse(str(sys.exc_info()[1]), status=500)


urlpatterns = [path("<name>", page)]

if sys.argv[1:] == ["migrate"]:
    management.call_command("migrate", verbosity=0)

    # A session holds a hash of the password's field. `create_user` would fill that at random, and no stored session could open.
    auth.get_user_model().objects.create(username="ann")
else:
    serve(wsgi.get_wsgi_application())
