"""The cache backend, which stores pickled values in a linearizable bucket."""

from __future__ import annotations

import hashlib
import logging
import os
import pickle
import random
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any
from weakref import WeakValueDictionary

from asgiref.sync import sync_to_async
from django.contrib.sessions.backends.base import UpdateError
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache

from kindred import (
    BYTES_CODEC,
    Bucket,
    Client,
    ConflictError,
    ConflictPolicy,
    Found,
    KindredError,
    Reason,
    Value,
    WriteManyError,
)
from kindred.django._clients import clients

# With this prefix, `clear` spares any other data in the bucket.
_PREFIX = b"django/"
_KEY_BYTES_MAX = 1024
_TTL_MIN_S, _TTL_MAX_S = 0.001, 100 * 365 * 86_400
# The client's four attempts can be spent in a tenth of a second, but replacing a leader can take two seconds.
# With this many, only the timeout ends the retries.
_ATTEMPTS = 100
# Each lost race means that another process has succeeded, so an update isn't limited by the timeout.
_RACES_MAX = 200
_LOCK_WAIT_S = 5.0
_PAUSE_MAX_S = 0.5
_NO_SPACE = (Reason.TOO_LARGE, Reason.DISK_FULL)
_SESSION_KEY = re.compile(r"django\.contrib\.sessions\.cache[a-z0-9]{32}")

_ensured_buckets: set[tuple[str, str]] = set()
_locks: WeakValueDictionary[tuple[int, str, bytes], threading.RLock] = WeakValueDictionary()


class MissingKeyError(ValueError):
    """The key to change is not in the cache."""


class KindredCache(BaseCache):
    """A cache whose `add` and `incr` are atomic. ``LOCATION`` is a URL, or empty for ``KINDRED_ENDPOINT``.

    ``OPTIONS`` can name a ``bucket``, which defaults to ``django`` and is created at the first use. The other
    options are passed to `Client.from_env`. By default, a call is retried until its timeout.

    As with Memcached, a value that doesn't fit is not cached, and its key loses any older value.
    """

    def __init__(self, location: str | Iterable[str], params: dict[str, Any]) -> None:
        super().__init__(params)
        self._location = location
        self._options = {"attempts": _ATTEMPTS, **params.get("OPTIONS", {})}
        self._bucket_name: str = self._options.pop("bucket", "django")
        # Django's Redis and Memcached backends don't cull either.
        for culling in ("MAX_ENTRIES", "CULL_FREQUENCY"):
            self._options.pop(culling, None)

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        with self._bucket() as bucket:
            data = bucket.get(self._name(key, version))
        return default if data is None else pickle.loads(data)

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        keys = list(keys)
        with self._bucket() as bucket:
            found = bucket.get_many([self._name(key, version) for key in keys])
        return {key: pickle.loads(data) for key, data in zip(keys, found, strict=True) if data is not None}

    def has_key(self, key: Any, version: int | None = None) -> bool:
        with self._bucket() as bucket:
            return bucket.has(self._name(key, version))

    def add(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        try:
            return self._add(key, value, timeout, version)
        except KindredError as error:
            if _is_session(key):
                raise
            _warn_or_raise(error)
            return False

    def set(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        name, data, ttl = self._name(key, version), _pickled(value), self.get_backend_timeout(timeout)
        with self._client() as client:
            bucket = client.bucket(self._bucket_name, codec=BYTES_CODEC)
            if ttl == 0:
                bucket.delete(name)
            elif _is_session(key):
                # Django's own engine creates a session with `add`, and saves it with `get` and `set`. A
                # logout between those two calls must not be undone.
                stored = Value(data, BYTES_CODEC.content_type)
                if not client.compare_and_set(self._bucket_name, name, stored, present=True, ttl=ttl):
                    raise UpdateError
            else:
                _put(bucket, name, data, ttl)

    def set_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        keys = {self._name(key, version): key for key in data}
        entries = {name: _pickled(data[key]) for name, key in keys.items()}
        ttl = self.get_backend_timeout(timeout)
        with self._bucket() as bucket:
            if ttl == 0:
                bucket.delete_many(entries)
                return []
            try:
                bucket.put_many(entries, ttl=ttl)
            except WriteManyError as error:
                if error.reason not in _NO_SPACE:
                    raise
                # The failed keys include those that would fit, but were never sent.
                failed = (name for name in entries if name in error.failed)
                return [keys[name] for name in failed if not _put(bucket, name, entries[name], ttl)]
        return []

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        ttl = self.get_backend_timeout(timeout)
        if ttl == 0:
            return self.delete(key, version)
        with self._bucket() as bucket:
            return bucket.touch(self._name(key, version), ttl=ttl)

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        return self._update(key, lambda number: number + delta, None, version)

    def delete(self, key: Any, version: int | None = None) -> bool:
        with self._client() as client:
            return bool(client.compare_and_delete(self._bucket_name, self._name(key, version), present=True))

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        with self._bucket() as bucket:
            bucket.delete_many([self._name(key, version) for key in keys])

    def clear(self) -> None:
        with self._client() as client:
            # A range deletion skips the keys that are written while it runs, such as sessions in use.
            if client.delete_prefix(self._bucket_name, _PREFIX).skipped:
                bucket = client.bucket(self._bucket_name, codec=BYTES_CODEC)
                bucket.delete_many(bucket.keys(_PREFIX))

    # The base class runs most asynchronous methods on a thread, but composes these of several gets and sets.

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        return await sync_to_async(self.incr)(key, delta, version)

    async def ahas_key(self, key: Any, version: int | None = None) -> Any:
        return await sync_to_async(self.has_key)(key, version)

    async def aget_many(self, keys: Iterable[Any], version: int | None = None) -> Any:
        return await sync_to_async(self.get_many)(keys, version)

    async def aset_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> Any:
        return await sync_to_async(self.set_many)(data, timeout, version)

    async def adelete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        await sync_to_async(self.delete_many)(keys, version)

    def get_backend_timeout(self, timeout: Any = DEFAULT_TIMEOUT) -> float | None:
        """Returns the TTL in seconds, 0 if the value has already expired, or None if it never expires."""
        seconds: float | None = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        if seconds is None:
            return None
        return 0 if seconds <= 0 else min(max(seconds, _TTL_MIN_S), _TTL_MAX_S)

    def _get_unexpired(self, key: str) -> Any:
        """Like `get`, but also checks the expiration time, because downtime may not count toward a TTL."""
        with self._client() as client:
            read = client.get(self._bucket_name, self._name(key, None))
        if not isinstance(read, Found):
            return None
        end = read.version.expire_time
        return None if end and end.timestamp() <= time.time() else pickle.loads(read.value.data)

    def _add(self, key: Any, value: Any, timeout: Any, version: int | None = None) -> bool:
        """Like `add`, but raises an error if the value doesn't fit."""
        name, data, ttl = self._name(key, version), _pickled(value), self.get_backend_timeout(timeout)
        with self._bucket() as bucket:
            return not bucket.has(name) if ttl == 0 else bucket.put_if_absent(name, data, ttl=ttl)

    def _update(
        self,
        key: Any,
        change: Callable[[Any], Any],
        ttl: Callable[[Any], float] | float | None,
        version: int | None = None,
        initial: Any = None,
    ) -> Any:
        """Changes a value atomically, and returns the new one. Without `ttl`, keeps its expiry.

        If `ttl` is 0, it deletes the key instead of storing the new value. The key must exist, unless there
        is an `initial` value. If `ttl` is a function, it receives the new value.
        """
        name, races = self._name(key, version), 0
        with self._client() as client, _locked(self._bucket_name, name):
            while True:
                started = time.monotonic()
                read = client.get(self._bucket_name, name)
                if not isinstance(read, Found) and initial is None:
                    raise MissingKeyError(f"Key '{key}' not found")
                value = change(pickle.loads(read.value.data) if isinstance(read, Found) else initial)
                stored = Value(_pickled(value), BYTES_CODEC.content_type)
                bucket, revision = self._bucket_name, read.revision
                if ttl == 0:
                    result = client.compare_and_delete(bucket, name, revision=revision)
                else:
                    seconds = ttl(value) if callable(ttl) else ttl
                    result = client.compare_and_set(
                        bucket, name, stored, revision=revision, ttl=seconds, keep_expiry=ttl is None
                    )
                if result:
                    return value
                now, races = time.monotonic(), races + 1
                if races == _RACES_MAX:
                    message = f"other clients wrote first {races} times"
                    versions = (read.version,) if isinstance(read, Found) else ()
                    raise ConflictError(message, versions=versions, context=read.context)
                time.sleep(random.uniform(0, min(_PAUSE_MAX_S, (now - started) * 2 ** min(races, 10))))

    def _name(self, key: Any, version: int | None) -> bytes:
        text: str = self.make_and_validate_key(key, version=version)
        name = _PREFIX + text.encode(errors="surrogatepass")
        if len(name) < _KEY_BYTES_MAX:
            return name
        # Only shortened keys have the maximum length, so no other key can equal one.
        digest = hashlib.sha256(name).hexdigest().encode()
        return name[: _KEY_BYTES_MAX - len(digest)] + digest

    @contextmanager
    def _client(self) -> Iterator[Client]:
        with clients.use(self._location, self._options) as client:
            if (place := (str(self._location), self._bucket_name)) not in _ensured_buckets:
                client.ensure_bucket(self._bucket_name, conflict_policy=ConflictPolicy.LINEARIZABLE)
                _ensured_buckets.add(place)
            yield client

    @contextmanager
    def _bucket(self) -> Iterator[Bucket[bytes]]:
        with self._client() as client:
            yield client.bucket(self._bucket_name, codec=BYTES_CODEC)


@contextmanager
def _locked(bucket: str, name: bytes) -> Iterator[None]:
    """Lets one thread at a time update a key, so that only processes race each other.

    The update is atomic without the lock. The wait is limited, so that timeouts don't add up in an outage.
    """
    lock = _locks.setdefault((os.getpid(), bucket, name), threading.RLock())
    is_held = lock.acquire(timeout=_LOCK_WAIT_S)
    try:
        yield
    finally:
        if is_held:
            lock.release()


def _put(bucket: Bucket[bytes], name: bytes, data: bytes, ttl: float | None) -> bool:
    """Returns False if the value doesn't fit, after deleting the one that it should have replaced."""
    try:
        bucket.put(name, data, ttl=ttl)
    except KindredError as error:
        _warn_or_raise(error)
        bucket.delete(name)
        return False
    return True


def _warn_or_raise(error: KindredError) -> None:
    if error.reason not in _NO_SPACE:
        raise error
    logging.getLogger("kindred").warning("A value was not cached: %s", error)


def _is_session(key: Any) -> bool:
    return isinstance(key, str) and _SESSION_KEY.fullmatch(key) is not None


def _pickled(value: object) -> bytes:
    return pickle.dumps(value, pickle.HIGHEST_PROTOCOL)
