"""A shop in Django, with the sessions in the map, or in Django's own backend for Redis. ../shops.py describes its pages."""

import os

import django
from carts import cart
from django.conf import settings
from django.contrib import auth
from django.core import management
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpRequest, HttpResponse
from django.urls import path

REDIS = os.environ.get("REDIS")

settings.configure(
    SESSION_ENGINE="django.contrib.sessions.backends.cache" if REDIS else "gossip_sidecar.django",
    CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://{REDIS}"}},
    SECRET_KEY="secret",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "users.sqlite", "CONN_MAX_AGE": None}},
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware"],
)
django.setup()
management.call_command("migrate", verbosity=0)
USERS = auth.get_user_model().objects
ANN = USERS.create(username="ann")

# Otherwise the logins would take turns at SQLite's lock, to note their time.
auth.user_logged_in.disconnect(dispatch_uid="update_last_login")


def page(request: HttpRequest, name: str, articles: int) -> HttpResponse:
    """Like a real page, it loads a user from the database. A login checks no password, which would hide all else."""
    if name in ("anonymous", "login"):
        user = USERS.get(pk=ANN.pk)
    elif not request.user.is_authenticated:
        return HttpResponse(status=401)

    if name == "login":
        auth.login(request, user)
        request.session.update({"views": 0, "cart": cart(articles)})
    elif name == "save":
        request.session["views"] += 1
    return HttpResponse("done", headers={"Content-Length": "4"})


urlpatterns = [path("<name>/<int:articles>", page)]
application = WSGIHandler()
