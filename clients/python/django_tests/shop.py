"""A Django application for gunicorn. The test copies `documented_settings` from the documentation."""

import os
import secrets
import time

import documented_settings
from django.conf import settings
from django.core.wsgi import get_wsgi_application

settings.configure(
    SECRET_KEY=secrets.token_hex(),
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.sqlite3"}},
    LOGGING={
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {"stderr": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["stderr"]},
    },
    CACHES=documented_settings.CACHES,
    SESSION_ENGINE=documented_settings.SESSION_ENGINE,
)
application = get_wsgi_application()

from django import db  # noqa: E402
from django.contrib import auth  # noqa: E402
from django.core.cache import cache  # noqa: E402
from django.core.management import call_command  # noqa: E402
from django.http import HttpResponse  # noqa: E402
from django.urls import path  # noqa: E402

call_command("migrate", verbosity=0)
ann = auth.get_user_model().objects.create(username="ann")
db.connections.close_all()
# With --preload, this connects to Kindred before the workers are forked.
cache.set("visits", 0, None)


def login(request):
    auth.login(request, ann)
    return HttpResponse()


def logout(request):
    auth.logout(request)
    return HttpResponse()


def user(request):
    request.session["seen"] = time.time()
    return HttpResponse(request.user.username, headers={"Worker": os.getpid()})


async def async_user(request):
    await request.session.aset("seen", time.time())
    return HttpResponse((await request.auser()).username)


async def visit(request):
    return HttpResponse(await cache.aincr("visits"))


def slow(request):
    """Loads the session, and saves it only after /resume."""
    request.session["cart"] = request.user.username
    cache.set("paused", True)
    while cache.get("paused"):
        time.sleep(0.02)
    return HttpResponse()


def renew(request):
    request.session.cycle_key()
    return slow(request)


def paused(request):
    return HttpResponse(cache.has_key("paused"))


def resume(request):
    return HttpResponse(cache.delete("paused"))


urlpatterns = [
    path(view.__name__, view)
    for view in (login, logout, user, async_user, visit, slow, renew, paused, resume)
]
