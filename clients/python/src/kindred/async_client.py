"""The asyncio client."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from datetime import datetime, timedelta
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeAlias, cast, overload

from kindred import _admin, _batch, _lock, _update, _wire
from kindred._asyncio import Connections
from kindred._base import BaseClient
from kindred._batch import BatchItem, Mutation
from kindred._channels import Transport
from kindred._checks import check
from kindred._data_types import Field
from kindred._endpoints import Endpoints
from kindred._pipeline import IN_FLIGHT
from kindred._session import SESSION_KEYS_MAX
from kindred._typed import Codec, TypedOperations, V, ValueResolver, key_bytes
from kindred._update import Verdict
from kindred.async_bucket import AsyncBucket
from kindred.async_data_types import (
    AsyncCounter,
    AsyncExtremum,
    AsyncFlag,
    AsyncRegister,
    AsyncSharedSet,
)
from kindred.async_lock import AsyncLock, _wait_for_turn
from kindred.async_pipeline import AsyncPipeline
from kindred.async_session import AsyncSession as AsyncSession
from kindred.batch_results import AsyncBatchResults
from kindred.conditions import CompareResult
from kindred.history import (
    History,
    HistoryPoint,
    RevertPrefixResult,
    RevertResult,
    history,
    revert,
    revert_prefix,
)
from kindred.options import (
    Blind,
    BucketSettings,
    CompareAndDeleteOptions,
    CompareAndSetOptions,
    CountOptions,
    DataTypeOptions,
    PutIfAbsentOptions,
    ReadOptions,
    RevertPrefixOptions,
    ScanOptions,
    WatchOptions,
    WriteOptions,
)
from kindred.resolvers import Resolver
from kindred.scan import (
    COUNT,
    KEYS,
    STATES,
    AsyncScan,
    Row,
    groups_request,
    key_of,
    pair_of,
    row_of,
    scan_request,
)
from kindred.transaction import AsyncTransaction, get_together
from kindred.values import (
    Context,
    DeletePrefixResult,
    GetResult,
    KeyState,
    PutResult,
    TouchResult,
    UpdateResult,
    Value,
    ValueLike,
    WriteOutcome,
)
from kindred.watch import AsyncWatch

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

AsyncChange: TypeAlias = Callable[[Value | None], ValueLike | Verdict | Awaitable[ValueLike | Verdict]]
"""Like `Change`, but can also be a coroutine function."""


class AsyncClient(BaseClient):
    __doc__ = BaseClient.__doc__

    _connections: Connections

    def _connect(self, endpoints: Endpoints, transport: Transport) -> None:
        self._connections = Connections(endpoints, transport)

    async def close(self) -> None:
        """Waits for any batch writes that you haven't awaited, and then closes all connections.

        Other in-flight operations fail with CANCELLED. It then raises the failure of any `batch_write` whose
        results you have dropped without reading them.
        """
        await self._connections.close()
        self._connections.unread.raise_first()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # An unread failure has been logged, and must not hide the exception that ends the block.
        await (self.close() if error is None else self._connections.close())

    # ---- Buckets --------------------------------------------------------------------------

    @overload
    def bucket(self, name: str) -> AsyncBucket[Any]: ...

    @overload
    def bucket(
        self,
        name: str,
        value_type: type[V] | None = None,
        *,
        resolver: ValueResolver[V] | None = None,
        codec: Codec[V] | None = None,
    ) -> AsyncBucket[V]: ...

    def bucket(
        self,
        name: str,
        value_type: type[V] | None = None,
        *,
        resolver: ValueResolver[V] | None = None,
        codec: Codec[V] | None = None,
    ) -> AsyncBucket[V]:
        """Returns a typed view of a bucket. See `Client.bucket`."""
        typed = TypedOperations(self._operations, name, value_type, resolver, codec)
        return AsyncBucket(typed, self._connections)

    async def ensure_bucket(self, name: str, **settings: Unpack[BucketSettings]) -> bool:
        """Creates a bucket unless it exists. Racing calls can all return True. See `Client.ensure_bucket`."""
        return await self._connections.run(_admin.ensure_bucket(self._operations, name, settings))

    # ---- One key --------------------------------------------------------------------------
    # If a task is canceled during a write, the write's outcome is unknown. To be able to check it, set your
    # own request ID and pass it to `write_outcome`.

    async def get(self, bucket: str, key: str | bytes, *, read: ReadOptions | None = None) -> GetResult:
        """Reads a key. Returns `Found`, `Conflict` or `Absent`, each with a context for the next write."""
        return await self._connections.run(self._operations.get(bucket, key, read))

    async def put(
        self,
        bucket: str,
        key: str | bytes,
        value: ValueLike,
        *,
        context: Context | str | None = None,
        blind: Blind | None = None,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        return_previous: bool = False,
        write: WriteOptions | None = None,
    ) -> PutResult:
        """Stores a value. With a `context`, replaces exactly the versions that the context covers.

        Without a context, `blind` determines what happens to the stored versions, and defaults to the
        bucket's setting. The value expires after `ttl` or at `expire_time`. With `keep_expiry`, it
        inherits the expiration time of the versions that it replaces. Otherwise, the bucket's TTL applies.
        With `return_previous`, the result's `previous` is the state that the write replaced.
        """
        steps = self._operations.put(
            bucket,
            key,
            value,
            context=context,
            blind=blind,
            ttl=ttl,
            expire_time=expire_time,
            keep_expiry=keep_expiry,
            return_previous=return_previous,
            write=write,
        )
        return await self._connections.run(steps)

    async def delete(
        self,
        bucket: str,
        key: str | bytes,
        *,
        context: Context | str | None = None,
        blind: Blind | None = None,
        return_previous: bool = False,
        purge: bool = False,
        write: WriteOptions | None = None,
    ) -> PutResult:
        """Deletes a key, and succeeds even if it is absent. A concurrently written value survives.

        With `return_previous`, the result has the key's `previous` state, and always says whether it
        `existed`. With `purge`, the deletion also erases the key's history.
        """
        return await self._connections.run(
            self._operations.delete(
                bucket,
                key,
                context=context,
                blind=blind,
                return_previous=return_previous,
                purge=purge,
                write=write,
            )
        )

    async def touch(
        self,
        bucket: str,
        key: str | bytes,
        *,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        context: Context | str | None = None,
        return_value: bool = False,
        write: WriteOptions | None = None,
    ) -> TouchResult:
        """Changes only a key's expiration time. Without `ttl` or `expire_time`, the key never expires."""
        return await self._connections.run(
            self._operations.touch(
                bucket,
                key,
                ttl=ttl,
                expire_time=expire_time,
                context=context,
                return_value=return_value,
                write=write,
            )
        )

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
        """Reads, modifies and writes a key without losing concurrent updates.

        `change` receives the current value or None, and returns the new value, `KEEP` or `DELETE`.
        Siblings are merged by `resolver`, which defaults to the client's resolver for the bucket. If the
        key has siblings and there is no resolver, this method raises `ConflictError`.

        Any number of clients can update a key concurrently. Each client retries until its `timeout`
        elapses. The timeout also limits each read and each write.

        The key keeps its expiration time, unless you pass another one. In a bucket with a default TTL, the
        update restarts that TTL instead, unless you pass `keep_expiry`. If the update merges siblings after
        its write, the merged value keeps the latest expiration time among those siblings. The `read` options
        must not omit versions or data.
        """
        return await self._connections.run(
            _update.update(
                self._operations,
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
        )

    async def write_outcome(
        self, bucket: str, key: str | bytes, request_id: bytes, *, read: ReadOptions | None = None
    ) -> WriteOutcome:
        """Checks whether a write with an unknown outcome was applied. Pass `KindredError.request_id`."""
        return await self._connections.run(self._operations.write_outcome(bucket, key, request_id, read))

    async def history(
        self,
        bucket: str,
        key: str | bytes,
        *,
        limit: int | None = None,
        at: HistoryPoint | None = None,
        read: ReadOptions | None = None,
    ) -> History[Value]:
        """Returns the writes of a key, newest first, or only those that made up its state at a point."""
        steps = history(
            self._operations, bucket, _wire.key_bytes(key), _wire.value_of, limit=limit, at=at, read=read
        )
        return await self._connections.run(steps)

    async def revert(
        self,
        bucket: str,
        key: str | bytes,
        *,
        to: HistoryPoint | None = None,
        dry_run: bool = False,
        write: WriteOptions | None = None,
    ) -> RevertResult:
        """Restores a key to a time or a version, or else to its state before the latest write.

        A revert is a new write, and never replaces a change that it hasn't read.
        """
        return await self._connections.run(
            revert(self._operations, bucket, _wire.key_bytes(key), to, dry_run, write)
        )

    async def revert_prefix(
        self, bucket: str, prefix: str | bytes, *, to: datetime, **options: Unpack[RevertPrefixOptions]
    ) -> RevertPrefixResult:
        """Restores the keys under a prefix to their state at a time. It isn't atomic.

        It restores deleted keys, deletes newer ones, and skips those that are written during the call. If it
        fails with the outcome UNKNOWN, call it again with the `written_before` that the error names.
        """
        return await self._connections.run(
            revert_prefix(self._operations, bucket, key_bytes(prefix), to, options)
        )

    async def homes(self, bucket: str, key: str | bytes) -> list[str]:
        """Returns the node IDs of a key's replicas, or an empty list if direct routing is off."""
        return await self._connections.run(self._operations.replicas(bucket, key))

    # ---- Linearizable buckets -------------------------------------------------------------

    async def put_if_absent(
        self, bucket: str, key: str | bytes, value: ValueLike, **options: Unpack[PutIfAbsentOptions]
    ) -> CompareResult:
        """Stores a value if the key is absent. The result is truthy if the value was stored.

        If several clients try at the same time, only one succeeds.
        """
        steps = self._operations.put_if_absent(bucket, key, value, options)
        return await self._connections.run(steps)

    async def compare_and_set(
        self, bucket: str, key: str | bytes, value: ValueLike, **options: Unpack[CompareAndSetOptions]
    ) -> CompareResult:
        """Stores a value if the condition in `options` holds.

        The result is truthy if the write was applied.
        """
        steps = self._operations.compare_and_set(bucket, key, value, options)
        return await self._connections.run(steps)

    async def compare_and_delete(
        self, bucket: str, key: str | bytes, **options: Unpack[CompareAndDeleteOptions]
    ) -> CompareResult:
        """Deletes a key if the condition in `options` holds.

        The result is truthy if the write was applied.
        """
        steps = self._operations.compare_and_delete(bucket, key, options)
        return await self._connections.run(steps)

    def transaction(self, bucket: str) -> AsyncTransaction[ValueLike]:
        """Starts building a transaction, which changes several keys of a linearizable bucket atomically::

        await client.transaction("bank").check_at_least("ann", 30).add("ann", -30).add("ben", 30).commit()
        """
        return AsyncTransaction(self._operations, bucket, _wire.value_of, self._connections)

    async def get_together(self, bucket: str, keys: Iterable[str | bytes]) -> list[KeyState]:
        """Reads 1 to 100 keys of a linearizable bucket at a single instant. A counter is `Merged`."""
        return await self._connections.run(get_together(self._operations, bucket, keys))

    async def lock(
        self,
        bucket: str,
        name: str,
        *,
        ttl: timedelta | float = timedelta(seconds=10),
        wait: timedelta | float | None = None,
        holder: str | None = None,
        renew: bool = True,
    ) -> AsyncLock:
        """Waits for a lock and acquires it. A lock is a key in a linearizable bucket::

            async with await client.lock("locks", "reports") as lock:
                write_reports(token=lock.token)

        If the process dies, the lock expires after `ttl`. If the lock is still taken after `wait`, this
        method raises a `KindredError` with the reason KEY_EXISTS. By default, it waits indefinitely.
        `holder` is a human-readable name for the holder, and defaults to the host name and process ID.
        With ``renew=False``, the lock is lost after `ttl`, even while this process is running.
        """
        cleanup = _lock.Cleanup()
        wait_for_turn = partial(_wait_for_turn, self._connections)
        steps = _lock.take(self._operations, bucket, name, ttl, wait, holder, renew, cleanup, wait_for_turn)
        try:
            return AsyncLock(self._connections, await self._connections.run(steps))
        except (Exception, asyncio.CancelledError):
            if release := cleanup.steps():
                self._connections.clean_up(release)
            raise

    # ---- CRDTs ----------------------------------------------------------------------------

    def counter(
        self, bucket: str, key: str | bytes, *, exact: bool = False, **options: Unpack[DataTypeOptions]
    ) -> AsyncCounter:
        """Returns a counter. Reuse the object, because it combines concurrent additions into one call.

        An `exact` counter requires a bucket with `conflict_policy: linearizable`. It counts each addition
        once, no matter how often the client retries.

        If `add` on an exact counter fails with the outcome UNKNOWN or NOT_APPLIED, the next successful
        `add` ensures that the failed one isn't counted. However, after a WRITER_EXPIRED error, earlier
        additions with the outcome UNKNOWN may remain in the total. If `add` fails with the outcome NONE,
        the addition was counted, but the new value couldn't be read.
        """
        return AsyncCounter(Field(self._operations, bucket, key, exact=exact, **options), self._connections)

    def set(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> AsyncSharedSet:
        """Returns a set of strings."""
        return AsyncSharedSet(Field(self._operations, bucket, key, **options), self._connections)

    def flag(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> AsyncFlag:
        """Returns a Boolean flag."""
        return AsyncFlag(Field(self._operations, bucket, key, **options), self._connections)

    def register(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> AsyncRegister:
        """Returns a register, which keeps the most recently assigned value."""
        return AsyncRegister(Field(self._operations, bucket, key, **options), self._connections)

    def maximum(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> AsyncExtremum:
        """Returns a max register, which keeps the largest number written by any client."""
        return AsyncExtremum(Field(self._operations, bucket, key, **options), self._connections, "at_least")

    def minimum(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> AsyncExtremum:
        """Returns a min register, which keeps the smallest number written by any client."""
        return AsyncExtremum(Field(self._operations, bucket, key, **options), self._connections, "at_most")

    # ---- Many keys ------------------------------------------------------------------------

    def batch_get(
        self, keys: Iterable[tuple[str, str | bytes]], *, read: ReadOptions | None = None
    ) -> AsyncIterator[BatchItem[GetResult]]:
        """Reads up to 1,000 keys, given as (bucket, key) pairs.

        Results are yielded in no particular order, after the RPC that fetched them has finished.
        """
        return self._connections.run_batch(_batch.batch_get(self._operations, list(keys), read))

    def batch_write(
        self, mutations: Iterable[Mutation], *, write: WriteOptions | None = None
    ) -> AsyncBatchResults:
        """Executes up to 1,000 independent `Put` and `Delete` operations. A batch isn't a transaction.

        The batch is sent immediately. Await it to get the results in the order of the mutations, which raises
        `BatchError` if any write failed. To handle each item yourself, use ``async for`` instead.
        """
        return AsyncBatchResults(
            self._connections, _batch.batch_write(self._operations, list(mutations), write)
        )

    def scan(self, bucket: str, **options: Unpack[ScanOptions]) -> AsyncScan[bytes]:
        """Scans the keys of a bucket, a group or a range."""
        request = scan_request(self._operations, KEYS, bucket, options, key_of)
        return AsyncScan(self._operations, request, self._connections)

    def scan_values(self, bucket: str, **options: Unpack[ScanOptions]) -> AsyncScan[tuple[bytes, KeyState]]:
        """Scans like `scan`, but yields (key, state) pairs."""
        request = scan_request(self._operations, STATES, bucket, options, pair_of)
        return AsyncScan(self._operations, request, self._connections)

    def scan_rows(
        self,
        bucket: str,
        *,
        values: bool = False,
        delimiter: str | bytes | None = None,
        **options: Unpack[ScanOptions],
    ) -> AsyncScan[Row]:
        """Scans like `scan`, but yields rows that name each key's group, so it can cover a whole bucket.

        With a `delimiter`, it lists one level of a tree, and yields one row for each folder.
        """
        check("values", values)
        request = scan_request(
            self._operations,
            STATES if values else KEYS,
            bucket,
            options,
            row_of,
            has_groups=True,
            delimiter=delimiter,
        )
        return AsyncScan(self._operations, request, self._connections)

    def groups(self, bucket: str) -> AsyncScan[str]:
        """Yields the names of a bucket's key groups."""
        return AsyncScan(self._operations, groups_request(self._operations, bucket), self._connections)

    async def count(self, bucket: str, **options: Unpack[CountOptions]) -> int:
        """Returns the number of keys in a bucket, a group or a range."""
        request = scan_request(self._operations, COUNT, bucket, cast("ScanOptions", options), key_of)
        return await AsyncScan(self._operations, request, self._connections)._count()

    async def delete_prefix(
        self,
        bucket: str,
        prefix: str | bytes,
        *,
        everything: bool = False,
        local: bool = False,
        ungrouped: bool = False,
    ) -> DeletePrefixResult:
        """Works like `Bucket.delete_prefix`, but also reports how many keys it skipped."""
        check("prefix", prefix)
        steps = _admin.delete_prefix(
            self._operations, bucket, key_bytes(prefix), everything, local, ungrouped
        )
        return await self._connections.run(steps)

    async def delete_range(
        self, bucket: str, *, start: str | bytes = "", end: str | bytes = "", local: bool = False
    ) -> DeletePrefixResult:
        """Works like `Bucket.delete_range`, but also reports how many keys it skipped."""
        steps = _admin.delete_range(self._operations, bucket, key_bytes(start), key_bytes(end), local)
        return await self._connections.run(steps)

    def watch(self, bucket: str, **options: Unpack[WatchOptions]) -> AsyncWatch:
        """Watches a key, a range, a group or a bucket for changes by any client."""
        return AsyncWatch(self._operations, bucket, options, self._connections)

    def pipeline(self, *, in_flight: int = IN_FLIGHT) -> AsyncPipeline:
        """Opens a pipeline, which runs up to `in_flight` operations concurrently for high throughput.

        Use it in an ``async with`` block, which waits for all results on exit.
        """
        return AsyncPipeline(self._connections, self._operations, in_flight)

    # ---- Sessions -------------------------------------------------------------------------

    def session(self, *, keys_max: int = SESSION_KEYS_MAX) -> AsyncSession:
        """Starts a session, which provides read-your-writes and monotonic reads at any consistency level.

        The session remembers the `keys_max` most recently used keys. It treats an evicted key as if it had
        never seen that key.
        """
        return AsyncSession(self, keys_max)
