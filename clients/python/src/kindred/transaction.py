"""Transactions and consistent reads, which require a linearizable bucket."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import TYPE_CHECKING, Generic, Protocol, TypeVar

from kindred import _asyncio, _blocking, _requests, _wire
from kindred._checks import check, check_given, wrong_type
from kindred._data_types import int64
from kindred._lock import Holding
from kindred._operations import Operations
from kindred._steps import Steps
from kindred.errors import InvalidRequestError
from kindred.options import WriteOptions
from kindred.v1 import kv_pb2, types_pb2
from kindred.values import KeyState, ValueLike

if TYPE_CHECKING:
    from typing_extensions import Self

V = TypeVar("V")


@dataclass(frozen=True, slots=True)
class NewCount:
    """The count of a counter after a transaction."""

    key: bytes
    path: tuple[str, ...]
    count: int


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """The final outcome of a transaction. It is truthy if the transaction was applied."""

    applied: bool
    """False if a check failed or the lease has ended, in which case nothing was written."""
    failed_check: int | None
    """The index of the first check that failed, if there is one."""
    revisions: tuple[int, ...]
    """The new revision of each written key, in order. It is empty if `replayed` is true."""
    replayed: bool
    """True if this is the outcome of an earlier attempt with the same request ID."""
    counts: tuple[NewCount, ...] = ()
    """The counters that the transaction changed, in order, except for those that you may not read."""

    def __bool__(self) -> bool:
        return self.applied


@dataclass(frozen=True)
class Snapshot(Generic[V]):
    """The value of a key at the time of a read. Pass it to `Transaction.check_unchanged`."""

    key: str | bytes
    value: V | None
    """None if the key is absent."""
    revision: int | None
    """None if the key is absent."""


class _HeldLock(Protocol):
    _holding: Holding


class BaseTransaction(Generic[V]):
    """Checks and changes up to 100 keys atomically. Nothing is sent until `commit`.

    The checks see the keys as they were before any of the writes, and each key can be written once.
    """

    def __init__(self, operations: Operations, place: str, encode: Callable[[V], ValueLike]) -> None:
        self._operations = operations
        self._place = place
        self._encode = encode
        self._checks: list[kv_pb2.Check] = []
        self._mutations: list[kv_pb2.Mutation] = []
        self._holding: Holding | None = None
        # True from `attach_to` until the next commit. A later commit may use another lock.
        self._is_newly_attached = False

    def check(
        self,
        key: str | bytes,
        *,
        absent: bool = False,
        present: bool = False,
        revision: int | None = None,
        data: bytes | str | None = None,
    ) -> Self:
        """Requires that a key meets exactly one of the conditions of `Client.compare_and_set`."""
        check_given(absent=absent, present=present, revision=revision, data=data)
        message = kv_pb2.Check(key=self._key(key))
        _wire.set_condition(
            message, {"absent": absent, "present": present, "revision": revision, "data": data}
        )
        self._checks.append(message)
        return self

    def check_at_least(self, key: str | bytes, number: int, *, path: str | Sequence[str] = ()) -> Self:
        """Requires that a counter is at least `number`. A missing counter counts as zero."""
        bound = kv_pb2.CounterBound(path=_names(path), value=int64(number))
        self._checks.append(kv_pb2.Check(key=self._key(key), at_least=bound))
        return self

    def check_at_most(self, key: str | bytes, number: int, *, path: str | Sequence[str] = ()) -> Self:
        """Requires that a counter is at most `number`. A missing counter counts as zero."""
        bound = kv_pb2.CounterBound(path=_names(path), value=int64(number))
        self._checks.append(kv_pb2.Check(key=self._key(key), at_most=bound))
        return self

    def check_unchanged(self, *snapshots: Snapshot[V]) -> Self:
        """Requires that keys are still as `Bucket.get_together` read them. Each key counts as one check."""
        for snapshot in snapshots:
            self.check(snapshot.key, absent=snapshot.revision is None, revision=snapshot.revision)
        return self

    def put(self, key: str | bytes, value: V, *, ttl: timedelta | float | None = None) -> Self:
        """Stores a value. `ttl` is a timedelta or a number of seconds."""
        put = kv_pb2.PutRequest(key=self._key(key), value=_wire.value_message(self._encode(value)))
        _wire.set_put_expiry(put, ttl, None, False)
        self._mutations.append(kv_pb2.Mutation(put=put))
        return self

    def delete(self, key: str | bytes) -> Self:
        """Deletes a key."""
        self._mutations.append(kv_pb2.Mutation(delete=kv_pb2.DeleteRequest(key=self._key(key))))
        return self

    def add(
        self,
        key: str | bytes,
        amount: int,
        *,
        path: str | Sequence[str] = (),
        ttl: timedelta | float | None = None,
    ) -> Self:
        """Adds to a counter. `path` selects a field of a map. `ttl` applies only if this creates the key."""
        change = kv_pb2.Change(path=_names(path), count=int64(amount))
        lifetime = None if ttl is None else _wire.duration_message(ttl)
        update = kv_pb2.UpdateRequest(key=self._key(key), changes=[change], ttl=lifetime)
        self._mutations.append(kv_pb2.Mutation(update=update))
        return self

    def within(self, place: str) -> Self:
        """Makes the following checks and writes refer to another part of the same bucket.

        Pass ``bucket/group`` for a key group, or the bucket's name for its ungrouped keys.
        """
        self._place = place
        return self

    def attach_to(self, lock: _HeldLock) -> Self:
        """Requires that a lock in the same bucket is still held, and attaches every put to it.

        A commit has only one lock.
        """
        if not hasattr(lock, "_holding"):
            raise wrong_type("lock", "a Lock or an AsyncLock", lock)
        if self._is_newly_attached and self._holding is not lock._holding:
            raise InvalidRequestError(
                "the transaction is already attached to a lock; "
                "to require another one, check that its key's revision equals its token"
            )
        self._holding = lock._holding
        self._is_newly_attached = True
        return self

    def _key(self, key: str | bytes) -> types_pb2.Key:
        return _key_message(self._place, key)

    def _commit(self, request_id: bytes | None) -> Steps[TransactionResult]:
        self._is_newly_attached = False
        write = WriteOptions(request_id=request_id)
        request = kv_pb2.TransactRequest(
            checks=self._checks,
            mutations=self._mutations,
            options=_wire.write_options(write, _requests.request_id(write)),
            lease=self._holding.lease_for(self._mutations) if self._holding else None,
        )
        if request_id is None:
            # The prefix lets the server also recognize a generated ID when the caller passes it back.
            request.options.request_id = b"ktx\x01" + request.options.request_id[4:]
            request.options.request_id_generated = True
        place, key = "", None
        if self._mutations:
            first = self._mutations[0].ListFields()[0][1].key
            place, key = f"{first.bucket}/{first.group.decode()}" if first.group else first.bucket, first.key
        response = yield from self._operations.transact(request, place, key)
        failed_check = response.failed_check if response.HasField("failed_check") else None
        counts = tuple(
            NewCount(
                _wire.key_name(request.mutations[each.mutation].update.key), tuple(each.path), each.value
            )
            for each in response.counts
        )
        revisions = tuple(response.revisions)
        return TransactionResult(response.applied, failed_check, revisions, response.replayed, counts)


class Transaction(BaseTransaction[V]):
    __doc__ = BaseTransaction.__doc__

    def __init__(
        self,
        operations: Operations,
        place: str,
        encode: Callable[[V], ValueLike],
        connections: _blocking.Connections,
        cancellation: _blocking.Cancellation | None,
    ) -> None:
        super().__init__(operations, place, encode)
        self._connections = connections
        self._cancellation = cancellation

    def commit(self, *, request_id: bytes | None = None) -> TransactionResult:
        """Runs the transaction. A failed check doesn't raise, so test the result.

        If a `KindredError` has the outcome UNKNOWN, commit again with its `request_id` within 10 minutes.
        """
        return self._connections.run(self._commit(request_id), self._cancellation)


class AsyncTransaction(BaseTransaction[V]):
    __doc__ = BaseTransaction.__doc__

    def __init__(
        self,
        operations: Operations,
        place: str,
        encode: Callable[[V], ValueLike],
        connections: _asyncio.Connections,
    ) -> None:
        super().__init__(operations, place, encode)
        self._connections = connections

    async def commit(self, *, request_id: bytes | None = None) -> TransactionResult:
        """See `Transaction.commit`."""
        return await self._connections.run(self._commit(request_id))


def get_together(operations: Operations, bucket: str, keys: Iterable[str | bytes]) -> Steps[list[KeyState]]:
    request = kv_pb2.TransactGetRequest(keys=[_key_message(bucket, key) for key in key_list(keys)])
    response: kv_pb2.TransactGetResponse = yield from operations.read("TransactGet", request)
    return [_wire.key_state(result) for result in response.results]


def key_list(keys: Iterable[str | bytes]) -> list[str | bytes]:
    if isinstance(keys, str | bytes):
        raise wrong_type("keys", "a list of keys", keys)
    return list(keys)


def attach(lock: _HeldLock, key: str | bytes, value: ValueLike) -> Steps[None]:
    holding = lock._holding
    transaction = BaseTransaction(holding.operations, holding.bucket, _wire.value_of)
    if not (yield from transaction.attach_to(lock).put(key, value)._commit(None)):
        raise holding.ended()


def _key_message(place: str, key: str | bytes) -> types_pb2.Key:
    # A typed bucket lists the keys that aren't valid UTF-8 with surrogate escapes.
    name = key.encode(errors="surrogateescape") if isinstance(key, str) else _wire.key_bytes(key)
    return _wire.key_message(place, name)


def _names(path: str | Sequence[str]) -> Sequence[str]:
    check("path", path)
    return [path] if isinstance(path, str) else path
