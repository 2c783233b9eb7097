"""The asyncio client's typed buckets."""

from __future__ import annotations

import builtins
from collections.abc import Awaitable, Callable, Iterable, Mapping
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Generic, overload

from kindred._asyncio import Connections
from kindred._typed import BucketEvent, Child, D, TypedOperations, V, key_bytes
from kindred._write_many import WriteMany
from kindred.errors import KindredError
from kindred.history import History, HistoryPoint, RevertPrefixResult, RevertResult, revert, revert_prefix
from kindred.listing import AsyncBucketWatch, AsyncListing
from kindred.mirror import AsyncMirror
from kindred.options import Consistency, ListOptions, RevertPrefixOptions, WatchOptions
from kindred.transaction import AsyncTransaction, Snapshot

if TYPE_CHECKING:
    from typing_extensions import Unpack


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

    async def delete(self, key: str | bytes, *, purge: bool = False) -> None:
        """Deletes a key, and succeeds even if it is absent. With `purge`, it also erases its history."""
        await self._connections.run(self._typed.delete(key, purge))

    async def delete_many(self, keys: Iterable[str | bytes]) -> None:
        """Deletes any number of keys. It sends batches and reports failures as `put_many` does."""
        await self._write_many(self._typed.delete_many(keys))

    async def take(self, key: str | bytes, default: D | None = None) -> V | D | None:
        """Deletes a key, and returns the value that it had, or `default`.

        In a linearizable bucket, exactly one of several concurrent callers gets the value.
        """
        return await self._connections.run(self._typed.take(key, default))

    async def get_and_touch(
        self,
        key: str | bytes,
        default: D | None = None,
        *,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
    ) -> V | D | None:
        """Works like `touch`, but returns the key's value, or `default` if the key is absent."""
        return await self._connections.run(self._typed.get_and_touch(key, default, ttl, expire_time))

    async def delete_prefix(
        self, prefix: str | bytes, *, everything: bool = False, local: bool = False, ungrouped: bool = False
    ) -> int:
        """See `Bucket.delete_prefix`. Canceling the task doesn't stop the deletion on the server."""
        return await self._connections.run(self._typed.delete_prefix(prefix, everything, local, ungrouped))

    async def delete_range(
        self, *, start: str | bytes = "", end: str | bytes = "", local: bool = False
    ) -> int:
        """Works like `delete_prefix` for the keys from `start` up to, but not including, `end`."""
        return await self._connections.run(self._typed.delete_range(start, end, local))

    def keys(self, prefix: str | bytes = "", **options: Unpack[ListOptions]) -> AsyncListing[str]:
        """Yields the keys under a prefix as `list` does, without fetching their values."""
        return AsyncListing(self._typed.keys(prefix, options), self._connections)

    def list(self, prefix: str | bytes = "", **options: Unpack[ListOptions]) -> AsyncListing[tuple[str, V]]:
        """Yields the (key, value) pairs under a prefix, in the byte order of their keys.

        If some values can't be decoded or resolved, it yields all the others and then raises the first error.
        Without a prefix or a bound, it raises if the bucket has groups, unless you pass `ungrouped`.
        """
        return AsyncListing(self._typed.entries(prefix, options), self._connections)

    def children(
        self, prefix: str | bytes = "", *, delimiter: str | bytes = "/", **options: Unpack[ListOptions]
    ) -> AsyncListing[Child]:
        """Yields one level of a tree: the keys and folders directly under a prefix, such as ``"prod/"``."""
        return AsyncListing(self._typed.children(prefix, delimiter, options), self._connections)

    def groups(self) -> AsyncListing[str]:
        """Yields the names of the bucket's key groups."""
        return AsyncListing(self._typed.groups(), self._connections)

    def watch(
        self,
        prefix: str | bytes = "",
        *,
        include_current: bool = False,
        report_expiry: bool = False,
        consistency: Consistency | None = None,
        ungrouped: bool = False,
        resume_token: str | None = None,
        on_connection_change: Callable[[KindredError | None], object] | None = None,
    ) -> AsyncBucketWatch[BucketEvent[V]]:
        """Yields a `ValueChanged` for each change under a prefix, as well as `Gap` and `Synced` notices.

        If a value can't be decoded or resolved, the watch yields `ValueUnreadable` and continues. See
        `WatchOptions` for the options. To keep a copy of the keys, use `mirror` instead.
        """
        options: WatchOptions = {
            "prefix": key_bytes(prefix),
            "include_current": include_current,
            "report_expiry": report_expiry,
            "consistency": consistency,
            "ungrouped": ungrouped,
            "resume_token": resume_token,
            "on_connection_change": on_connection_change,
        }
        return AsyncBucketWatch(self._typed.watch(options), self._connections)

    async def mirror(self, prefix: str | bytes = "", *, ungrouped: bool = False) -> AsyncMirror[V]:
        """See `Bucket.mirror`."""
        return await AsyncMirror(self._typed, prefix, ungrouped, self._connections)._load()

    async def history(
        self, key: str | bytes, *, limit: int | None = None, at: HistoryPoint | None = None
    ) -> History[V]:
        """Returns the writes of a key, newest first, or only those that made up its state at a point."""
        return await self._connections.run(self._typed.history(key, limit, at))

    async def get_at(self, key: str | bytes, point: HistoryPoint, default: D | None = None) -> V | D | None:
        """Returns the value that a key had at a time or a version, or `default` if it had none."""
        return await self._connections.run(self._typed.get_at(key, point, default))

    async def revert(
        self, key: str | bytes, *, to: HistoryPoint | None = None, dry_run: bool = False
    ) -> RevertResult:
        """Restores a key to a time or a version, or else to its state before the latest write."""
        return await self._connections.run(
            revert(self._typed.operations, self.name, key_bytes(key), to, dry_run)
        )

    async def revert_prefix(
        self, prefix: str | bytes, *, to: datetime, **options: Unpack[RevertPrefixOptions]
    ) -> RevertPrefixResult:
        """Works like `Client.revert_prefix`."""
        steps = revert_prefix(self._typed.operations, self.name, key_bytes(prefix), to, options)
        return await self._connections.run(steps)

    async def _write_many(self, writes: WriteMany) -> None:
        for batch in writes.batches():
            try:
                async for item in self._connections.run_batch(batch):
                    writes.item_ended(item)
            except KindredError as error:
                writes.batch_failed(error)
