"""The settings for the test modules in this directory."""

import os

SECRET_KEY = "test"
USE_TZ = False
INSTALLED_APPS = ["django.contrib.sessions", "cache", "sessions_tests"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3"}}
CACHES = {
    "default": {
        "BACKEND": "kindred.django.KindredCache",
        "LOCATION": os.environ["KINDRED_URL"],
        # The test machine may be busy.
        "OPTIONS": {"timeout": 60},
    }
}
