"""The asyncio client's typed buckets."""

from __future__ import annotations

import builtins
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import aclosing
from datetime import timedelta
from typing import Generic

from kindred._asyncio import Connections
from kindred._typed import BucketEvent, TypedOperations, V, key_bytes
from kindred.errors import KindredError
from kindred.options import Consistency
from kindred.scan import STATES, AsyncScan, scan_request
from kindred.transaction import AsyncTransaction, Snapshot
from kindred.values import KeyState
from kindred.watch import AsyncWatch, watch_request


class AsyncBucket(Generic[V]):
    """The asyncio version of `Bucket`. Create it with `AsyncClient.bucket`."""

    def __init__(self, typed: TypedOperations[V], connections: Connections) -> None:
        self.name = typed.name
        self._typed = typed
        self._connections = connections

    async def get(self, key: str | bytes) -> V | None:
        """See `Bucket.get`."""
        return await self._connections.run(self._typed.get(key))

    async def get_many(self, keys: Iterable[str | bytes]) -> builtins.list[V | None]:
        """See `Bucket.get_many`."""
        values: list[V | None] = []
        for part, batch in self._typed.get_many(keys):
            values += self._typed.in_order(part, [item async for item in self._connections.run_batch(batch)])
        return values

    async def get_together(self, keys: Iterable[str | bytes]) -> builtins.list[Snapshot[V]]:
        """Reads 1 to 100 keys of a linearizable bucket as they were at a single instant."""
        return await self._connections.run(self._typed.get_together(keys))

    def transaction(self) -> AsyncTransaction[V]:
        """Starts building a transaction that encodes its values with the bucket's codec."""
        return AsyncTransaction(self._typed.operations, self.name, self._typed.encode, self._connections)

    async def put(self, key: str | bytes, value: V, *, ttl: timedelta | float | None = None) -> None:
        """See `Bucket.put`."""
        await self._connections.run(self._typed.put(key, value, ttl))

    async def update(
        self,
        key: str | bytes,
        change: Callable[[V | None], V | Awaitable[V]],
        *,
        ttl: timedelta | float | None = None,
    ) -> V:
        """See `Bucket.update`. `change` can also be a coroutine function."""
        return await self._connections.run(self._typed.update(key, change, ttl))

    async def delete(self, key: str | bytes) -> None:
        """See `Bucket.delete`."""
        await self._connections.run(self._typed.delete(key))

    async def delete_prefix(
        self, prefix: str | bytes, *, everything: bool = False, local: bool = False
    ) -> int:
        """See `Bucket.delete_prefix`. Canceling the task doesn't stop the deletion on the server."""
        return await self._connections.run(self._typed.delete_prefix(prefix, everything, local))

    async def list(self, prefix: str | bytes = "") -> AsyncGenerator[tuple[str, V], None]:
        """See `Bucket.list`."""
        operations = self._typed.operations
        unreadable: list[KindredError] = []
        request = scan_request(operations, STATES, self.name, {"prefix": key_bytes(prefix)})
        scan = AsyncScan[tuple[bytes, KeyState]](operations, request, self._connections)
        async with aclosing(self._connections.run_stream(scan)) as rows:
            async for key, state in rows:
                for entry in self._typed.entries(key, state, unreadable):
                    yield entry
        if unreadable:
            raise unreadable[0]

    async def watch(
        self,
        prefix: str | bytes = "",
        *,
        include_current: bool = False,
        report_expiry: bool = False,
        consistency: Consistency | None = None,
    ) -> AsyncGenerator[BucketEvent[V], None]:
        """See `Bucket.watch`."""
        request = watch_request(
            self.name,
            {
                "prefix": key_bytes(prefix),
                "include_current": include_current,
                "report_expiry": report_expiry,
                "consistency": consistency,
            },
        )
        watch = AsyncWatch(self._typed.operations, request, self._connections)
        async with aclosing(self._connections.run_stream(watch)) as events:
            async for event in events:
                yield self._typed.event(event)
