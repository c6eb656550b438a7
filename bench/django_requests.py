"""Times requests to a Django application in this process. sessions.py runs it with the Python that has Django.

Usage: django_requests.py ENGINE REDIS_URL    For each line "PAGE COUNT", it prints the seconds and the processor seconds of a request.
"""

import io
import sys
import time
from collections.abc import Callable
from typing import Any

import django
from django.conf import settings
from django.contrib import auth
from django.core import management
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpRequest, HttpResponse
from django.urls import path

[_, ENGINE, REDIS_URL] = sys.argv

settings.configure(
    SESSION_ENGINE=ENGINE,
    CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": REDIS_URL}},
    SECRET_KEY="secret",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware"],
)
django.setup()
management.call_command("migrate", verbosity=0)
USER = auth.get_user_model().objects.create(username="ann")


def page(request: HttpRequest, name: str) -> HttpResponse:
    """Like a real page, it loads its user from the database. A login checks no password, which would hide all else."""
    if name == "login":
        auth.login(request, USER)
    elif not request.user.is_authenticated:
        return HttpResponse(status=401)
    elif name == "save":
        request.session["count"] = request.session.get("count", 0) + 1
    return HttpResponse()


urlpatterns = [path("<name>", page)]
application = WSGIHandler()


def ask(name: str, cookie: str) -> HttpResponse:
    variables = {"REQUEST_METHOD": "GET", "PATH_INFO": f"/{name}", "HTTP_HOST": "shop", "HTTP_COOKIE": cookie, "wsgi.input": io.BytesIO()}
    ignore: Callable[..., Any] = lambda *_: None
    response = application(variables, ignore)
    response.close()

    assert isinstance(response, HttpResponse) and response.status_code == 200, response
    return response


def main() -> None:
    cookie = f"sessionid={ask('login', '').cookies['sessionid'].value}"
    for line in sys.stdin:
        name, count = line.split()
        began, cpu_before = time.perf_counter(), time.process_time()
        for _ in range(int(count)):
            ask(name, "" if name == "login" else cookie)
        print((time.perf_counter() - began) / int(count), (time.process_time() - cpu_before) / int(count), flush=True)


main()
