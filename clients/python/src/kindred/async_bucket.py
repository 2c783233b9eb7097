"""The asyncio client's typed buckets."""

from __future__ import annotations

import builtins
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping
from contextlib import aclosing
from datetime import datetime, timedelta
from typing import Any, Generic, overload

from kindred._asyncio import Connections
from kindred._typed import BucketEvent, D, TypedOperations, V, key_bytes, key_text
from kindred._write_many import WriteMany
from kindred.errors import KindredError
from kindred.options import Consistency
from kindred.scan import KEYS, STATES, AsyncScan, scan_request
from kindred.transaction import AsyncTransaction, Snapshot
from kindred.values import KeyState
from kindred.watch import AsyncWatch, watch_request


class AsyncBucket(Generic[V]):
    """The asyncio version of `Bucket`. Create it with `AsyncClient.bucket`."""

    def __init__(self, typed: TypedOperations[V], connections: Connections) -> None:
        self.name = typed.name
        self._typed = typed
        self._connections = connections

    @overload
    async def get(self, key: str | bytes) -> V | None: ...

    @overload
    async def get(self, key: str | bytes, default: D) -> V | D: ...

    async def get(self, key: str | bytes, default: Any = None) -> Any:
        """Returns the value of a key, or `default` if the key is absent. It never writes."""
        return await self._connections.run(self._typed.get(key, default))

    async def has(self, key: str | bytes) -> bool:
        """Returns True if a key exists, without fetching or decoding its value."""
        return await self._connections.run(self._typed.has(key))

    @overload
    async def get_many(self, keys: Iterable[str | bytes]) -> builtins.list[V | None]: ...

    @overload
    async def get_many(self, keys: Iterable[str | bytes], default: D) -> builtins.list[V | D]: ...

    async def get_many(self, keys: Iterable[str | bytes], default: Any = None) -> builtins.list[Any]:
        """Returns the values of any number of keys in the same order, with `default` for absent keys."""
        values: list[Any] = []
        for part, batch in self._typed.get_many(keys):
            items = [item async for item in self._connections.run_batch(batch)]
            values += self._typed.in_order(part, items, default)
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

    async def put_if_absent(
        self, key: str | bytes, value: V, *, ttl: timedelta | float | None = None
    ) -> bool:
        """Stores a value and returns True, unless the key exists. The bucket must be linearizable."""
        return await self._connections.run(self._typed.put_if_absent(key, value, ttl))

    async def put_many(
        self,
        entries: Mapping[str, V] | Mapping[bytes, V] | Iterable[tuple[str | bytes, V]],
        *,
        ttl: timedelta | float | None = None,
    ) -> None:
        """Overwrites any number of keys, in batches that each have the client's timeout. It isn't atomic.

        It stops after the first batch that has a failure, and raises `WriteManyError`.
        """
        pairs: Iterable[Any] = entries.items() if isinstance(entries, Mapping) else entries
        await self._write_many(self._typed.put_many(pairs, ttl))

    async def touch(
        self, key: str | bytes, *, ttl: timedelta | float | None = None, expire_time: datetime | None = None
    ) -> bool:
        """Changes when a key expires, after merging any siblings. Returns False if the key is absent.

        Without `ttl` or `expire_time`, the key never expires.
        """
        return await self._connections.run(self._typed.touch(key, ttl, expire_time))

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

    async def delete_many(self, keys: Iterable[str | bytes]) -> None:
        """Deletes any number of keys. It sends batches and reports failures as `put_many` does."""
        await self._write_many(self._typed.delete_many(keys))

    async def delete_prefix(
        self, prefix: str | bytes, *, everything: bool = False, local: bool = False
    ) -> int:
        """See `Bucket.delete_prefix`. Canceling the task doesn't stop the deletion on the server."""
        return await self._connections.run(self._typed.delete_prefix(prefix, everything, local))

    async def keys(self, prefix: str | bytes = "") -> AsyncGenerator[str, None]:
        """See `Bucket.keys`."""
        operations = self._typed.operations
        request = scan_request(operations, KEYS, self.name, {"prefix": key_bytes(prefix)})
        scan = AsyncScan[bytes](operations, request, self._connections)
        async with aclosing(self._connections.run_stream(scan)) as keys:
            async for key in keys:
                yield key_text(key)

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

    async def _write_many(self, writes: WriteMany) -> None:
        for batch in writes.batches():
            try:
                async for item in self._connections.run_batch(batch):
                    writes.item_ended(item)
            except KindredError as error:
                writes.batch_failed(error)
