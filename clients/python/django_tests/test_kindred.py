"""Tests what the backend promises beyond Django's generic tests."""

import asyncio
import os
import pickle
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from unittest import mock

import grpc
from asgiref.sync import ThreadSensitiveContext
from django.conf import settings
from django.contrib.auth import SESSION_KEY
from django.contrib.sessions.backends.base import UpdateError
from django.contrib.sessions.backends.cache import SessionStore as DjangoStore
from django.contrib.sessions.exceptions import SessionInterrupted
from django.core.cache import CacheKeyWarning, cache, caches
from django.core.exceptions import ImproperlyConfigured
from django.test import SimpleTestCase, override_settings

from kindred import Client, Found, KindredError, Outcome
from kindred.django.sessions import SessionStore

DEFAULT = settings.CACHES["default"]


def connect():
    return Client(DEFAULT["LOCATION"], **DEFAULT["OPTIONS"])


def time_left(key):
    with connect() as client:
        return client.get("django", f"django/:1:{key}").version.expire_time - datetime.now(timezone.utc)


def concurrently(function, count):
    with ThreadPoolExecutor(count) as threads:
        return list(threads.map(function, range(count)))


class CacheTests(SimpleTestCase):
    def tearDown(self):
        cache.clear()

    def test_only_one_concurrent_add_succeeds(self):
        added = concurrently(lambda number: cache.add("winner", number), 16)
        self.assertEqual([number for number in range(16) if added[number]], [cache.get("winner")])

    def test_incr_is_atomic_and_keeps_the_expiration_time(self):
        cache.set("count", 0, 7200)
        self.assertCountEqual(concurrently(lambda _: cache.incr("count"), 16), range(1, 17))
        self.assertTrue(timedelta(hours=1) < time_left("count") <= timedelta(hours=2))

    def test_aincr_is_atomic(self):
        async def request():
            async with ThreadSensitiveContext():
                return await cache.aincr("count")

        async def requests():
            return await asyncio.gather(*(request() for _ in range(16)))

        cache.set("count", 0)
        self.assertCountEqual(asyncio.run(requests()), range(1, 17))

    async def test_asynchronous_bulk_methods(self):
        await cache.aset_many(dict.fromkeys(range(3)))
        await cache.adelete_many([0])
        self.assertEqual(await cache.aget_many(range(3)), {1: None, 2: None})
        self.assertTrue(await cache.ahas_key(1))

    def test_accepts_any_key_and_timeout(self):
        keys = ["k" * 2000 + "a", "k" * 2000 + "b", "\ud800"]
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", CacheKeyWarning)
            for key in keys:
                cache.set(key, key, 10**12)
            self.assertEqual([cache.get(key) for key in keys], keys)
        cache.set("brief", 1, 1e-9)

    def test_clear_spares_other_data(self):
        cache.set("key", 1)
        with connect() as client:
            client.put("django", "order/1", "paid")
            cache.clear()
            self.assertIsInstance(client.get("django", "order/1"), Found)

    @override_settings(CACHES={"default": DEFAULT, "eventual": DEFAULT | {"OPTIONS": {"bucket": "default"}}})
    def test_rejects_a_bucket_that_is_not_linearizable(self):
        with self.assertRaisesMessage(KindredError, "instead of linearizable"):
            caches["eventual"].incr("count")

    def test_survives_a_fork_while_another_thread_uses_it(self):
        cache.set("count", 0)
        started, stopped = threading.Event(), threading.Event()

        def count():
            calls = 0
            while not stopped.is_set():
                cache.incr("count")
                calls += 1
                started.set()
            return calls

        with ThreadPoolExecutor() as threads:
            counting = threads.submit(count)
            started.wait(60)
            if (child := os.fork()) == 0:
                code = 1
                try:
                    code = 0 if cache.add("child", True) else 1
                finally:
                    os._exit(code)
            stopped.set()
            self.assertEqual(os.waitpid(child, 0)[1], 0)
            self.assertEqual(counting.result(), cache.get("count"))


class SessionTests(SimpleTestCase):
    def setUp(self):
        session = SessionStore()
        session.update({SESSION_KEY: "1", "cart": ["tea"], "coupon": "SPRING", "theme": "light"})
        session.save()
        self.key = session.session_key

    def loaded(self, store=SessionStore):
        session = store(self.key)
        self.assertIn(SESSION_KEY, session)
        return session

    def test_concurrent_requests_keep_their_changes(self):
        first, second = self.loaded(), self.loaded()
        first["cart"].append("milk")
        del first["coupon"]
        first.set_expiry(3600)
        second["theme"] = "dark"
        first.save()
        second.save()
        expected = {SESSION_KEY: "1", "cart": ["tea", "milk"], "theme": "dark", "_session_expiry": 3600}
        self.assertEqual(self.loaded().load(), expected)
        self.assertLessEqual(time_left(first.cache_key), timedelta(hours=1))

    def test_a_logout_between_the_read_and_the_write_of_a_save_is_final(self):
        for store in (DjangoStore, SessionStore):
            with self.subTest(store.__module__):
                self.setUp()
                session, other = self.loaded(store), self.loaded(store)

                def log_out_first(data, other=other, unpickle=pickle.loads):
                    other.flush()
                    return unpickle(data)

                with mock.patch("pickle.loads", log_out_first), self.assertRaises(UpdateError):
                    session.save()
                self.assertFalse(session.exists(self.key))

    def test_a_save_with_an_unknown_outcome_is_repeated(self):
        session = self.loaded()
        session["theme"] = "dark"
        outcomes = [KindredError("no response", code=grpc.StatusCode.ABORTED, outcome=Outcome.UNKNOWN), True]
        with mock.patch.object(Client, "compare_and_set", side_effect=outcomes) as write:
            session.save()
        self.assertEqual(write.call_count, 2)

    def test_a_new_key_does_not_undo_a_logout(self):
        session = self.loaded()
        self.loaded().flush()
        with self.assertRaises(SessionInterrupted):
            session.cycle_key()
        self.assertTrue(session.is_empty())

    def test_a_new_key_keeps_the_changes_of_a_concurrent_request(self):
        login, other = self.loaded(), self.loaded()
        other["cart"].append("milk")
        del other["coupon"]
        other.save()
        login["theme"] = "dark"
        login.cycle_key()
        self.assertFalse(login.exists(self.key))
        expected = {SESSION_KEY: "1", "cart": ["tea", "milk"], "theme": "dark"}
        self.assertEqual(SessionStore(login.session_key).load(), expected)

    def test_a_failed_read_does_not_end_the_session(self):
        unreachable = DEFAULT | {"OPTIONS": {"timeout": 1e-9}}
        with override_settings(CACHES={"default": unreachable}), self.assertRaises(KindredError):
            SessionStore(self.key).load()

    def test_a_session_that_cannot_be_unpickled_ends(self):
        with connect() as client:
            client.put("django", f"django/:1:{self.loaded().cache_key}", "not a pickle")
        with self.assertLogs("kindred", "WARNING"):
            self.assertEqual(SessionStore(self.key).load(), {})

    def test_uses_the_cache_alias(self):
        both = {"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}, "sessions": DEFAULT}
        with override_settings(CACHES=both):
            self.assertRaises(ImproperlyConfigured, SessionStore)
            with override_settings(SESSION_CACHE_ALIAS="sessions"):
                self.loaded()
