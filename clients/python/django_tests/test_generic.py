"""Runs the generic tests of Django's source distribution, whose tests directory must be on the path."""

from unittest import skip

from cache import tests as cache_tests
from django.conf import settings
from django.test import TestCase, override_settings
from sessions_tests import tests as session_tests

from kindred.django.sessions import SessionStore


# Without these two caches, Django skips its three tests of culling, as it does for Redis and Memcached.
# Kindred removes an entry only when it expires.
@override_settings(
    CACHES=cache_tests.caches_setting_for_tests(settings.CACHES["default"], exclude={"cull", "zero_cull"})
)
class CacheTests(cache_tests.BaseCacheTests, TestCase):
    pass


class DjangoEngineTests(session_tests.CacheSessionTests):
    pass


class KindredEngineTests(session_tests.CacheSessionTests):
    backend = SessionStore

    @skip("It stores sessions in a LocMemCache, which this engine rejects. See test_uses_the_cache_alias.")
    def test_non_default_cache(self):
        pass
