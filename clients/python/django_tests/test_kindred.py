"""Tests what the backend promises beyond Django's generic tests."""

import asyncio
import os
import pickle
import socket
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from itertools import product
from unittest import mock

import grpc
from asgiref.sync import ThreadSensitiveContext, async_to_sync
from django.conf import settings
from django.contrib.auth import SESSION_KEY
from django.contrib.sessions.backends.base import UpdateError
from django.contrib.sessions.backends.cache import SessionStore as DjangoStore
from django.contrib.sessions.exceptions import SessionInterrupted
from django.contrib.sessions.middleware import SessionMiddleware
from django.core.cache import CacheKeyWarning, cache, caches
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpResponse
from django.test import RequestFactory, SimpleTestCase, override_settings

from kindred import (
    BYTES_CODEC,
    Bucket,
    Client,
    ConflictError,
    DeletePrefixResult,
    Found,
    KindredError,
    Outcome,
)
from kindred._blocking import Connections
from kindred._failure import Failure
from kindred._steps import Call
from kindred.django.sessions import SessionStore

DAY = 86_400
DEFAULT = settings.CACHES["default"]


def connect():
    return Client(DEFAULT["LOCATION"], attempts=100, **DEFAULT["OPTIONS"])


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

    def test_the_threads_of_a_process_do_not_race_for_a_counter(self):
        cache.set("count", 0)
        original = Client.compare_and_set
        with (
            mock.patch("kindred.django._cache._LOCK_WAIT_S", 600),
            mock.patch.object(Client, "compare_and_set", autospec=True, side_effect=original) as write,
        ):
            concurrently(lambda _: cache.incr("count"), 16)
        self.assertEqual(write.call_count, 16)

    def test_a_value_that_is_too_large_is_not_cached_and_leaves_no_stale_one(self):
        # The second size also exceeds the limit on a message.
        for size in (1_200_000, 20_000_000):
            with self.subTest(size), self.assertLogs("kindred", "WARNING"):
                large = "x" * size
                cache.set_many(dict.fromkeys("abcd", "old"))
                cache.set("a", large)
                self.assertEqual(cache.set_many({"b": "new", "c": large, "d": "new"}), ["c"])
                self.assertFalse(cache.add("e", large))
                self.assertEqual(len(cache.get_or_set("e", large)), size)
                self.assertEqual(cache.get_many("abcde"), {"b": "new", "d": "new"})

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

    def test_clear_deletes_the_keys_that_the_range_deletion_skips(self):
        def skip_the_key(*_):
            yield from ()
            return DeletePrefixResult(deleted=0, skipped=1)

        cache.set("busy", 1)
        with mock.patch("kindred._admin.delete_prefix", skip_the_key):
            cache.clear()
        self.assertIsNone(cache.get("busy"))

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
    def setUp(self, store=SessionStore):
        session = store()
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

    def test_a_long_request_does_not_end_a_session_that_another_has_extended(self):
        session = self.loaded()
        session.set_expiry(timedelta(minutes=5))
        session.save()
        slow = self.loaded()
        session.set_expiry(timedelta(hours=2))
        session.save()
        slow["theme"] = "dark"
        later = slow.get_expiry_date() + timedelta(minutes=5)
        with mock.patch("django.utils.timezone.now", return_value=later):
            slow.save()
        self.assertEqual(self.loaded()["theme"], "dark")
        self.assertGreater(time_left(slow.cache_key), timedelta(hours=1))

    def test_a_request_can_end_its_session_with_a_past_expiry(self):
        session = self.loaded()
        session.set_expiry(timedelta(minutes=-1))
        session.save()
        self.assertFalse(session.exists(self.key))

    def test_a_logout_between_the_read_and_the_write_of_a_save_is_final(self):
        for store in (DjangoStore, SessionStore):
            with self.subTest(store.__module__):
                self.setUp(store)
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

    def test_a_save_outlasts_a_change_of_leader(self):
        session, execute = self.loaded(), Connections._execute
        failures = [Failure(grpc.StatusCode.UNAVAILABLE, "the leader has failed")] * 6

        def fail_first(connections, step, cancellation):
            fails = failures and isinstance(step, Call) and step.method == "Get"
            return failures.pop() if fails else execute(connections, step, cancellation)

        session["theme"] = "dark"
        with mock.patch.object(Connections, "_execute", fail_first):
            session.save()
        self.assertEqual((failures, self.loaded()["theme"]), ([], "dark"))

    def test_slow_calls_do_not_make_a_save_give_up_after_a_few_races(self):
        session = self.loaded()
        with mock.patch("kindred.django._cache.time") as clock:
            clock.monotonic.side_effect = range(0, 100_000, 100)
            with mock.patch.object(Client, "compare_and_set", side_effect=[False] * 50 + [True]):
                session.save()
            with mock.patch.object(Client, "compare_and_set", return_value=False):
                self.assertRaises(ConflictError, session.save)

    def test_a_new_key_does_not_undo_a_logout(self):
        session = self.loaded()
        self.loaded().flush()
        with self.assertRaises(SessionInterrupted):
            session.cycle_key()
        self.assertTrue(session.is_empty())

    def test_a_logout_ends_the_keys_that_a_concurrent_request_has_created(self):
        for loads_first, flush in product(
            [True, False], [SessionStore.flush, async_to_sync(SessionStore.aflush)]
        ):
            with self.subTest(loads_first=loads_first, flush=flush):
                self.setUp()
                logout, other = self.loaded() if loads_first else SessionStore(self.key), self.loaded()
                other.cycle_key()
                other.cycle_key()
                self.assertEqual(SESSION_KEY in logout, loads_first)
                flush(logout)
                self.assertFalse(other.exists(other.session_key))
                self.assertRaises(UpdateError, other.save)

    def test_a_logout_is_final_before_each_write_of_a_new_key(self):
        # The writes create the new key, list it as a successor, and delete the old key.
        for write in ("put_if_absent", "compare_and_set", "compare_and_delete"):
            with self.subTest(write):
                self.setUp()
                logout, other = self.loaded(), self.loaded()
                owner = Bucket if write == "put_if_absent" else Client
                original, pending = getattr(owner, write), [logout]

                def log_out_first(*args, original=original, pending=pending, **options):
                    if pending:
                        pending.pop().flush()
                    return original(*args, **options)

                with mock.patch.object(owner, write, log_out_first), self.assertRaises(SessionInterrupted):
                    other.cycle_key()
                self.assertTrue(other.is_empty())

    def test_without_django_auth_a_new_key_survives_another_one_but_not_a_logout(self):
        session = SessionStore()
        session["member"] = "ann"
        session.save()
        first, second = SessionStore(session.session_key), SessionStore(session.session_key)
        self.assertEqual(dict(first), dict(second))
        first.cycle_key()
        second.cycle_key()
        SessionStore(second.session_key).flush()
        self.assertRaises(SessionInterrupted, second.cycle_key)

    def test_concurrent_requests_can_both_get_a_new_key(self):
        sessions = self.loaded(), self.loaded()
        for session in sessions:
            session.cycle_key()
        for session in sessions:
            self.assertIn(SESSION_KEY, SessionStore(session.session_key))
        SessionStore(self.key).flush()
        self.assertFalse(any(session.exists(session.session_key) for session in sessions))

    def test_another_new_key_does_not_hide_a_logout(self):
        for uses_old_key in (True, False):
            with self.subTest(uses_old_key):
                self.setUp()
                first, *others = self.loaded(), self.loaded(), self.loaded()
                first.cycle_key()
                first.cycle_key()
                SessionStore(self.key if uses_old_key else first.session_key).flush()
                for other in others:
                    self.assertRaises(SessionInterrupted, other.cycle_key)

    @override_settings(SESSION_ENGINE="kindred.django.sessions")
    def test_a_request_with_the_old_key_does_not_delete_the_new_cookie(self):
        def cookies_after(view):
            request = RequestFactory().get("/", headers={"cookie": f"sessionid={self.key}"})
            return SessionMiddleware(lambda _: HttpResponse(str(view(request.session))))(request).cookies

        self.loaded().cycle_key()
        self.assertEqual(cookies_after(dict), {})
        self.assertEqual(
            cookies_after(lambda session: (dict(session), session.flush()))["sessionid"].value, ""
        )

    def test_an_expired_session_does_not_load_even_if_the_server_still_has_it(self):
        with mock.patch("kindred.django._cache.time", wraps=time) as clock:
            clock.time.return_value = time.time() + settings.SESSION_COOKIE_AGE + 60
            self.assertEqual(SessionStore(self.key).load(), {})

    def test_a_session_that_is_too_large_fails_to_save(self):
        for store in (DjangoStore, SessionStore):
            with self.subTest(store.__module__):
                self.setUp(store)
                session = self.loaded(store)
                session["cart"] = "x" * 1_200_000
                self.assertRaises(KindredError, session.save)
                self.assertRaises(KindredError, session.create)
                self.assertEqual(self.loaded()["cart"], ["tea"])

    def test_an_old_key_cannot_read_or_change_the_new_session(self):
        session = self.loaded()
        session.cycle_key()
        old = SessionStore(self.key)
        self.assertEqual(dict(old), {})
        old["theme"] = "dark"
        old.save()
        self.assertNotIn(old.session_key, (self.key, session.session_key))
        self.assertEqual(SessionStore(session.session_key).load(), dict(session))

    def test_a_logout_ends_the_key_of_a_slower_concurrent_login(self):
        first, second = self.loaded(), self.loaded()
        first.cycle_key()
        second.cycle_key()
        first.flush()
        self.assertFalse(second.exists(second.session_key))

    def test_an_old_key_can_log_out_for_as_long_as_its_successor_lives(self):
        session = self.loaded()
        first = session.cache_key
        session.cycle_key()
        session.cycle_key()
        self.assertGreater(time_left(f"links/{first}"), time_left(session.cache_key))
        session.set_expiry(400 * DAY)
        session.save()
        self.assertGreater(time_left(f"links/{first}"), timedelta(days=400))
        SessionStore(self.key).flush()
        self.assertFalse(session.exists(session.session_key))

    def test_a_new_key_remembers_that_earlier_links_expire_first(self):
        session = self.loaded()
        first = session.cache_key
        session.set_expiry(DAY)
        session.cycle_key()
        session.set_expiry(2 * DAY)
        session.cycle_key()
        session.set_expiry(4 * DAY)
        session.save()
        self.assertGreater(time_left(f"links/{first}"), timedelta(days=4))

    def test_an_ordinary_request_uses_only_its_own_key(self):
        session = self.loaded()
        session.cycle_key()
        with mock.patch.object(Client, "get", autospec=True, side_effect=Client.get) as read:
            request = SessionStore(session.session_key)
            request["theme"] = "dark"
            request.save()
        own = f"django/:1:{session.cache_key}".encode()
        self.assertEqual([call.args[2] for call in read.call_args_list], [own, own])

    def test_no_key_or_value_reveals_a_session_key(self):
        session = self.loaded()
        session.cycle_key()
        keys = [self.key, session.session_key]
        self.assertEqual(SessionStore(session.cache_key).load(), {})
        for step in (session.save, SessionStore(self.key).flush):
            step()
            with connect() as client:
                stored = repr(list(client.bucket("django", codec=BYTES_CODEC).list("django/")))
            self.assertIn("sha256/", stored)
            self.assertEqual([key for key in keys if key in stored], [])

    def test_an_unhashed_session_stays_valid_until_its_logout(self):
        self.setUp(DjangoStore)
        session = self.loaded()
        session["theme"] = "dark"
        session.save()
        self.assertEqual(self.loaded(DjangoStore)["theme"], "dark")
        session.cycle_key()
        self.assertEqual(SessionStore(session.session_key)["theme"], "dark")
        self.assertFalse(DjangoStore().exists(session.session_key))
        SessionStore(self.key).flush()
        self.assertFalse(session.exists(session.session_key))

    @override_settings(KINDRED_SESSION_HASH_IDS=False)
    def test_without_hashing_it_shares_the_keys_of_release_0_8(self):
        prefix = SessionStore.cache_key_prefix
        self.setUp()
        ours, late, theirs = self.loaded(), self.loaded(), DjangoStore()
        ours.cycle_key()
        self.assertIn(SESSION_KEY, DjangoStore(ours.session_key))
        self.assertEqual(cache.get(f"successors/{prefix}{self.key}"), {ours.session_key})

        theirs.create()
        cache.set(f"successors/{prefix}{ours.session_key}", {theirs.session_key})
        cache.set(f"logout/{prefix}{theirs.session_key}", True)
        self.assertRaises(SessionInterrupted, late.cycle_key)
        self.assertFalse(theirs.exists(theirs.session_key))
        self.assertTrue(cache.get(f"logout/{prefix}{ours.session_key}"))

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
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            location = f"kindred://127.0.0.1:{closed.getsockname()[1]}"
            unreachable = DEFAULT | {"LOCATION": location, "OPTIONS": {"timeout": 0.1}}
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
