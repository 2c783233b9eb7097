"""A cache backend and a session engine for Django, which the extra ``django`` installs::

CACHES = {"default": {"BACKEND": "kindred.django.KindredCache", "LOCATION": "kindred://a,b,c"}}
SESSION_ENGINE = "kindred.django.sessions"
"""

from kindred.django._cache import KindredCache

__all__ = ["KindredCache"]
