"""The asyncio client's sessions."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from kindred._session import SessionKey, SessionOperations, session_key
from kindred._steps import Steps, T
from kindred.options import (
    ReadOptions,
    WriteOptions,
)
from kindred.resolvers import Resolver
from kindred.values import (
    GetResult,
    PutResult,
    UpdateResult,
    ValueLike,
)

if TYPE_CHECKING:
    from kindred.async_client import AsyncChange, AsyncClient


class AsyncSession:
    """A session that tracks the context of each key. Operations on the same key run one at a time."""

    def __init__(self, client: AsyncClient, keys_max: int) -> None:
        self._connections = client._connections
        self._operations = SessionOperations(client._operations, keys_max)
        self._locks = _KeyLocks()

    async def get(self, bucket: str, key: str | bytes, *, read: ReadOptions | None = None) -> GetResult:
        """Reads a key. The result is never older than what this session has already seen."""
        return await self._run_queued(bucket, key, self._operations.get(bucket, key, read))

    async def put(
        self,
        bucket: str,
        key: str | bytes,
        value: ValueLike,
        *,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        write: WriteOptions | None = None,
    ) -> PutResult:
        """Stores a value, replacing the versions that this session has seen.

        The write is blind if the session hasn't seen the key.
        """
        steps = self._operations.put(
            bucket, key, value, ttl=ttl, expire_time=expire_time, keep_expiry=keep_expiry, write=write
        )
        return await self._run_queued(bucket, key, steps)

    async def delete(self, bucket: str, key: str | bytes, *, write: WriteOptions | None = None) -> PutResult:
        """Deletes the versions of a key that this session has seen.

        The delete is blind if the session hasn't seen the key.
        """
        return await self._run_queued(bucket, key, self._operations.delete(bucket, key, write=write))

    async def update(
        self,
        bucket: str,
        key: str | bytes,
        change: AsyncChange,
        *,
        resolver: Resolver | None = None,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        read: ReadOptions | None = None,
        write: WriteOptions | None = None,
    ) -> UpdateResult:
        """Like `AsyncClient.update`, but the read is never older than what this session has seen."""
        steps = self._operations.update(
            bucket,
            key,
            change,
            resolver=resolver,
            ttl=ttl,
            expire_time=expire_time,
            keep_expiry=keep_expiry,
            read=read,
            write=write,
        )
        return await self._run_queued(bucket, key, steps)

    async def _run_queued(self, bucket: str, key: str | bytes, steps: Steps[T]) -> T:
        """Runs `steps` after earlier operations on the key have finished.

        `steps` is a generator, so it doesn't look up the session's context for the key until it runs.
        """
        async with self._locks.take(session_key(bucket, key)):
            return await self._connections.run(steps)


class _KeyLocks:
    """A lock for each key that is in use."""

    def __init__(self) -> None:
        self._locks: dict[SessionKey, tuple[asyncio.Lock, int]] = {}

    @asynccontextmanager
    async def take(self, key: SessionKey) -> AsyncIterator[None]:
        lock, users = self._locks.get(key) or (asyncio.Lock(), 0)
        self._locks[key] = (lock, users + 1)
        try:
            async with lock:
                yield
        finally:
            lock, users = self._locks.pop(key)
            if users > 1:
                self._locks[key] = (lock, users - 1)
