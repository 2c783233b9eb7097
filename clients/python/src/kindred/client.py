"""The blocking client, which is thread-safe."""

from __future__ import annotations

import copy
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext
from datetime import datetime, timedelta
from types import TracebackType
from typing import TYPE_CHECKING, cast

import grpc

from kindred import _batch, _lock, _update
from kindred._base import BaseClient
from kindred._batch import BatchItem, Mutation
from kindred._blocking import Cancellation, Connections
from kindred._data_types import Field
from kindred._endpoints import Endpoints
from kindred._pipeline import IN_FLIGHT
from kindred._session import SESSION_KEYS_MAX, SessionKey, SessionOperations, session_key
from kindred._settings import Token
from kindred._steps import Steps, T
from kindred._update import Change
from kindred.conditions import CompareResult
from kindred.data_types import Counter, Extremum, Flag, Register, SharedSet
from kindred.errors import KindredError, Outcome
from kindred.lock import Lock
from kindred.options import (
    Blind,
    CompareAndDeleteOptions,
    CompareAndSetOptions,
    CountOptions,
    DataTypeOptions,
    PutIfAbsentOptions,
    ReadOptions,
    ScanOptions,
    Tls,
    WatchOptions,
    WriteOptions,
)
from kindred.pipeline import Pipeline
from kindred.resolvers import Resolver
from kindred.scan import COUNT, KEYS, STATES, Scan, scan_request
from kindred.values import (
    Context,
    GetResult,
    KeyState,
    PutResult,
    TouchResult,
    UpdateResult,
    ValueLike,
    WriteOutcome,
)
from kindred.watch import Watch, watch_request

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


class Client(BaseClient):
    __doc__ = BaseClient.__doc__

    _connections: Connections
    _cancellation: Cancellation | None = None

    def _connect(self, endpoints: Endpoints, tls: Tls | None, token: Token | None) -> None:
        self._connections = Connections(endpoints, tls, token)

    def with_cancellation(self, cancellation: Cancellation) -> Self:
        """Returns a client that shares this client's connections and can be canceled by `cancellation`."""
        other = copy.copy(self)
        other._cancellation = cancellation
        return other

    def close(self) -> None:
        """Closes all connections. In-flight operations fail with CANCELLED."""
        self._connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # ---- One key --------------------------------------------------------------------------

    def get(self, bucket: str, key: str | bytes, *, read: ReadOptions | None = None) -> GetResult:
        """Reads a key. Returns `Found`, `Conflict` or `Absent`, each with a context for the next write."""
        return self._connections.run(self._operations.get(bucket, key, read), self._cancellation)

    def put(
        self,
        bucket: str,
        key: str | bytes,
        value: ValueLike,
        *,
        context: Context | None = None,
        blind: Blind | None = None,
        ttl: timedelta | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        write: WriteOptions | None = None,
    ) -> PutResult:
        """Stores a value. With a `context`, replaces exactly the versions that the context covers.

        Without a context, `blind` determines what happens to the stored versions, and defaults to the
        bucket's setting. The value expires after `ttl` or at `expire_time`. With `keep_expiry`, it
        inherits the expiration time of the versions that it replaces. Otherwise, the bucket's TTL applies.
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
            write=write,
        )
        return self._connections.run(steps, self._cancellation)

    def delete(
        self,
        bucket: str,
        key: str | bytes,
        *,
        context: Context | None = None,
        blind: Blind | None = None,
        write: WriteOptions | None = None,
    ) -> PutResult:
        """Deletes a key, and succeeds even if it is absent. A concurrently written value survives."""
        steps = self._operations.delete(bucket, key, context=context, blind=blind, write=write)
        return self._connections.run(steps, self._cancellation)

    def touch(
        self,
        bucket: str,
        key: str | bytes,
        *,
        ttl: timedelta | None = None,
        expire_time: datetime | None = None,
        context: Context | None = None,
        write: WriteOptions | None = None,
    ) -> TouchResult:
        """Changes only a key's expiration time. Without `ttl` or `expire_time`, the key never expires."""
        steps = self._operations.touch(
            bucket, key, ttl=ttl, expire_time=expire_time, context=context, write=write
        )
        return self._connections.run(steps, self._cancellation)

    def update(
        self,
        bucket: str,
        key: str | bytes,
        change: Change,
        *,
        resolver: Resolver | None = None,
        ttl: timedelta | None = None,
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

        The expiration options work as in `put`. If the update merges siblings after its write, the merged
        value keeps the latest expiration time among those siblings. The `read` options must not omit
        versions or data.
        """
        steps = _update.update(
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
        return self._connections.run(steps, self._cancellation)

    def write_outcome(
        self, bucket: str, key: str | bytes, request_id: bytes, *, read: ReadOptions | None = None
    ) -> WriteOutcome:
        """Checks whether a write with an unknown outcome was applied. Pass `KindredError.request_id`."""
        steps = self._operations.write_outcome(bucket, key, request_id, read)
        return self._connections.run(steps, self._cancellation)

    def homes(self, bucket: str, key: str | bytes) -> list[str]:
        """Returns the node IDs of a key's replicas, or an empty list if direct routing is off."""
        return self._connections.run(self._operations.replicas(bucket, key), self._cancellation)

    # ---- Linearizable buckets -------------------------------------------------------------

    def put_if_absent(
        self, bucket: str, key: str | bytes, value: ValueLike, **options: Unpack[PutIfAbsentOptions]
    ) -> CompareResult:
        """Stores a value if the key is absent. The result is truthy if the value was stored.

        If several clients try at the same time, only one succeeds.
        """
        steps = self._operations.put_if_absent(bucket, key, value, options)
        return self._connections.run(steps, self._cancellation)

    def compare_and_set(
        self, bucket: str, key: str | bytes, value: ValueLike, **options: Unpack[CompareAndSetOptions]
    ) -> CompareResult:
        """Stores a value if the condition in `options` holds.

        The result is truthy if the write was applied.
        """
        steps = self._operations.compare_and_set(bucket, key, value, options)
        return self._connections.run(steps, self._cancellation)

    def compare_and_delete(
        self, bucket: str, key: str | bytes, **options: Unpack[CompareAndDeleteOptions]
    ) -> CompareResult:
        """Deletes a key if the condition in `options` holds.

        The result is truthy if the write was applied.
        """
        steps = self._operations.compare_and_delete(bucket, key, options)
        return self._connections.run(steps, self._cancellation)

    def lock(
        self,
        bucket: str,
        name: str,
        *,
        ttl: timedelta = timedelta(seconds=10),
        wait: timedelta | None = None,
        holder: str | None = None,
    ) -> Lock:
        """Waits for a lock and acquires it. A lock is a key in a linearizable bucket::

            with client.lock("locks", "reports") as lock:
                write_reports(token=lock.token)

        If the process dies, the lock expires after `ttl`. If the lock is still taken after `wait`, this
        method raises a `KindredError` with the reason KEY_EXISTS. By default, it waits indefinitely.
        `holder` is a human-readable name for the holder, and defaults to the host name and process ID.
        """
        steps = _lock.take(self._operations, bucket, name, ttl, wait, holder)
        return Lock(self._connections, self._connections.run(steps, self._cancellation))

    # ---- CRDTs ----------------------------------------------------------------------------

    def counter(
        self, bucket: str, key: str | bytes, *, exact: bool = False, **options: Unpack[DataTypeOptions]
    ) -> Counter:
        """Returns a counter. Reuse the object, because it combines concurrent additions into one call.

        An `exact` counter requires a bucket with `conflict_policy: linearizable`. It counts each addition
        once, no matter how often the client retries.

        If `add` on an exact counter fails with the outcome UNKNOWN or NOT_APPLIED, the next successful
        `add` ensures that the failed one isn't counted. However, after a WRITER_EXPIRED error, earlier
        additions with the outcome UNKNOWN may remain in the total. If `add` fails with the outcome NONE,
        the addition was counted, but the new value couldn't be read.
        """
        return Counter(
            Field(self._operations, bucket, key, exact=exact, **options),
            self._connections,
            self._cancellation,
        )

    def set(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> SharedSet:
        """Returns a set of strings."""
        return SharedSet(
            Field(self._operations, bucket, key, **options), self._connections, self._cancellation
        )

    def flag(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> Flag:
        """Returns a Boolean flag."""
        return Flag(Field(self._operations, bucket, key, **options), self._connections, self._cancellation)

    def register(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> Register:
        """Returns a register, which keeps the most recently assigned value."""
        return Register(
            Field(self._operations, bucket, key, **options), self._connections, self._cancellation
        )

    def maximum(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> Extremum:
        """Returns a max register, which keeps the largest number written by any client."""
        return Extremum(
            Field(self._operations, bucket, key, **options), self._connections, self._cancellation, "at_least"
        )

    def minimum(self, bucket: str, key: str | bytes, **options: Unpack[DataTypeOptions]) -> Extremum:
        """Returns a min register, which keeps the smallest number written by any client."""
        return Extremum(
            Field(self._operations, bucket, key, **options), self._connections, self._cancellation, "at_most"
        )

    # ---- Many keys ------------------------------------------------------------------------

    def batch_get(
        self, keys: Iterable[tuple[str, str | bytes]], *, read: ReadOptions | None = None
    ) -> Iterator[BatchItem[GetResult]]:
        """Reads up to 1,000 keys, given as (bucket, key) pairs.

        Results are yielded in no particular order, after the RPC that fetched them has finished.
        """
        batch = _batch.batch_get(self._operations, list(keys), read)
        return self._connections.run_batch(batch, self._cancellation)

    def batch_write(
        self, mutations: Iterable[Mutation], *, write: WriteOptions | None = None
    ) -> Iterator[BatchItem[PutResult]]:
        """Executes up to 1,000 independent `Put` and `Delete` operations. A batch isn't a transaction.

        Nothing is sent until you iterate over the result. Results are yielded in no particular order,
        after the RPC that returned them has finished.
        """
        batch = _batch.batch_write(self._operations, list(mutations), write)
        return self._connections.run_batch(batch, self._cancellation)

    def scan(self, bucket: str, **options: Unpack[ScanOptions]) -> Scan[bytes]:
        """Scans the keys of a bucket, a group or a range."""
        request = scan_request(self._operations, KEYS, bucket, options)
        return Scan(self._operations, request, self._connections, self._cancellation)

    def scan_values(self, bucket: str, **options: Unpack[ScanOptions]) -> Scan[tuple[bytes, KeyState]]:
        """Scans like `scan`, but yields (key, state) pairs."""
        request = scan_request(self._operations, STATES, bucket, options)
        return Scan(self._operations, request, self._connections, self._cancellation)

    def count(self, bucket: str, **options: Unpack[CountOptions]) -> int:
        """Returns the number of keys in a bucket, a group or a range."""
        request = scan_request(self._operations, COUNT, bucket, cast("ScanOptions", options))
        return Scan[None](self._operations, request, self._connections, self._cancellation)._count()

    def watch(self, bucket: str, **options: Unpack[WatchOptions]) -> Watch:
        """Watches a key, a range, a group or a bucket for changes by any client."""
        return Watch(self._operations, watch_request(bucket, options), self._connections, self._cancellation)

    def pipeline(self, *, in_flight: int = IN_FLIGHT) -> Pipeline:
        """Opens a pipeline, which runs up to `in_flight` operations concurrently for high throughput.

        Use it in a ``with`` block, which waits for all results on exit.
        """
        return Pipeline(self._connections, self._operations, in_flight)

    # ---- Sessions -------------------------------------------------------------------------

    def session(self, *, keys_max: int = SESSION_KEYS_MAX) -> Session:
        """Starts a session, which provides read-your-writes and monotonic reads at any consistency level.

        The session remembers the `keys_max` most recently used keys. It treats an evicted key as if it had
        never seen that key.
        """
        return Session(self, keys_max)


class Session:
    """A session that tracks the context of each key. Operations on the same key run one at a time.

    An operation that can't start within the client's `timeout` fails without being sent.
    """

    def __init__(self, client: Client, keys_max: int) -> None:
        self._client = client
        self._operations = SessionOperations(client._operations, keys_max)
        self._queues = _KeyQueues()

    def with_cancellation(self, cancellation: Cancellation) -> Self:
        """Returns a view of this session that can be canceled by `cancellation`."""
        other = copy.copy(self)
        other._client = self._client.with_cancellation(cancellation)
        return other

    def get(self, bucket: str, key: str | bytes, *, read: ReadOptions | None = None) -> GetResult:
        """Reads a key. The result is never older than what this session has already seen."""
        return self._run_queued(bucket, key, self._operations.get(bucket, key, read), Outcome.NONE)

    def put(
        self,
        bucket: str,
        key: str | bytes,
        value: ValueLike,
        *,
        ttl: timedelta | None = None,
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
        return self._run_queued(bucket, key, steps)

    def delete(self, bucket: str, key: str | bytes, *, write: WriteOptions | None = None) -> PutResult:
        """Deletes the versions of a key that this session has seen.

        The delete is blind if the session hasn't seen the key.
        """
        return self._run_queued(bucket, key, self._operations.delete(bucket, key, write=write))

    def update(
        self,
        bucket: str,
        key: str | bytes,
        change: Change,
        *,
        resolver: Resolver | None = None,
        ttl: timedelta | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        read: ReadOptions | None = None,
        write: WriteOptions | None = None,
    ) -> UpdateResult:
        """Like `Client.update`, but the read is never older than what this session has seen."""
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
        return self._run_queued(bucket, key, steps)

    def _run_queued(
        self, bucket: str, key: str | bytes, steps: Steps[T], unsent: Outcome = Outcome.NOT_APPLIED
    ) -> T:
        """Runs `steps` after earlier operations on the key have finished.

        `steps` is a generator, so it doesn't look up the session's context for the key until it runs.
        """
        client = self._client
        with self._queues.take(session_key(bucket, key)) as ticket:
            with client._cancellation._covers(ticket) if client._cancellation else nullcontext():
                if not ticket.wait(client._operations.settings.timeout):
                    raise KindredError(
                        "timed out waiting for the session's earlier operations on this key",
                        code=grpc.StatusCode.DEADLINE_EXCEEDED,
                        outcome=unsent,
                    )
            # A canceled operation can get here before it reaches the front of the queue. That is safe,
            # because it sends no request.
            return client._connections.run(steps, client._cancellation)


class _Ticket(threading.Event):
    """A position in a key's queue. The event is set when the ticket reaches the front or is canceled."""

    def cancel(self) -> None:
        self.set()


class _KeyQueues:
    """A FIFO queue for each key that is in use. Only the operation at the front can run."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._queues: dict[SessionKey, list[_Ticket]] = {}

    @contextmanager
    def take(self, key: SessionKey) -> Iterator[_Ticket]:
        """Joins a key's queue and yields a ticket to wait on. Leaves the queue on exit."""
        ticket = _Ticket()
        with self._guard:
            queue = self._queues.setdefault(key, [])
            queue.append(ticket)
            queue[0].set()
        try:
            yield ticket
        finally:
            with self._guard:
                queue.remove(ticket)
                if queue:
                    queue[0].set()
                else:
                    del self._queues[key]
