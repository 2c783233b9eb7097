"""Tracks which items of a batch are complete and which need a retry."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Generic, Literal, TypeAlias, TypeVar, cast

import grpc

from kindred import _wire
from kindred._attempts import Attempts, after_earlier_call, resending
from kindred._checks import wrong_type
from kindred._default_levels import clear_levels, rejects_levels
from kindred._failure import Failure, from_item_status
from kindred._operations import Operations
from kindred._requests import Requests, request_id
from kindred._steps import Steps
from kindred.errors import KindredError, Outcome
from kindred.options import Blind, ReadOptions, WriteOptions
from kindred.v1 import kv_pb2, types_pb2
from kindred.values import Context, GetResult, PutResult, ValueLike

R = TypeVar("R")

BatchMethod: TypeAlias = Literal["BatchGet", "BatchWrite"]


@dataclass(frozen=True, slots=True)
class BatchItem(Generic[R]):
    """The result of one batch item. A failure is returned as a value and doesn't affect other items."""

    index: int
    """The zero-based position of the item in the request."""
    result: R | KindredError


@dataclass(frozen=True, slots=True)
class Put:
    """A put operation for `batch_write`."""

    bucket: str
    key: str | bytes
    value: ValueLike
    context: Context | str | None = None
    blind: Blind | None = None
    ttl: timedelta | float | None = None
    expire_time: datetime | None = None
    keep_expiry: bool = False
    write: WriteOptions | None = None


@dataclass(frozen=True, slots=True)
class Delete:
    """A delete operation for `batch_write`."""

    bucket: str
    key: str | bytes
    context: Context | str | None = None
    blind: Blind | None = None
    write: WriteOptions | None = None


Mutation: TypeAlias = Put | Delete


class Batch(Generic[R]):
    """The state of one batch, which can span several calls.

    While `pending` is true, send the message that `request` returns and pass each response to
    `on_response`. When the call ends, call `ended`, which returns the delay before the next call.
    """

    def __init__(
        self,
        operations: Operations,
        method: BatchMethod,
        items: Sequence[Any],
        request_ids: Sequence[bytes],
        request_of: Callable[[Sequence[Any]], Any],
        result_of: Callable[[Any], R],
        inherited: Container[int],
    ) -> None:
        self.method: BatchMethod = method
        self._operations = operations
        self._settings = operations.settings
        self._items = items
        self._request_ids = request_ids
        writes = items if method == "BatchWrite" else ()
        self._resent = {index for index, item in enumerate(writes) if _options_of(item).retry}
        """The items whose request IDs came from the caller."""
        self._request_of = request_of
        self._result_of = result_of
        self._inherited = inherited
        """The items that have the client's default options."""
        self._linearizable: set[int] = set()
        """The items whose linearizable bucket has rejected those options."""
        self._sent_options: list[Any] = []
        self._started_at: float | None = None
        self._stopped_for = 0.0
        self._whole = self._attempts(b"")
        self._attempts_of: dict[int, Attempts] = {}
        self._pending = list(range(len(items)))
        self._awaiting_response: set[int] = set()
        self._again: list[int] = []
        self._any_response = False
        self._delay = 0.0
        self._tried: list[int] = []
        self.endpoint = 0

    @property
    def pending(self) -> bool:
        """True if another call is needed. Even an empty batch is sent once, so the server validates it."""
        return bool(self._pending) or self._started_at is None

    @property
    def is_resent(self) -> bool:
        """True if the caller supplied the request ID of any item."""
        return bool(self._resent)

    @property
    def may_resend(self) -> bool:
        """True if the next call is safe to resend while it is in flight."""
        items = (self._attempts_of.get(index, self._whole) for index in self._pending)
        return self.method == "BatchGet" and all(attempts.left > 1 for attempts in items)

    def wait_for_region(self) -> Steps[None]:
        outcome = Outcome.NOT_APPLIED if self.method == "BatchWrite" else Outcome.NONE
        steps = self._operations.endpoints.regions.wait(self._settings.timeout, outcome)
        return resending(steps) if self.is_resent else steps

    def wait_for_cluster(self) -> Steps[object]:
        """Waits before a retry. It never raises, because the items can have different outcomes."""
        return self._operations.endpoints.cluster.settle(self._whole.deadline - self._operations.clock())

    def request(self) -> tuple[Any, float]:
        """Returns the next request, which goes to `endpoint`, and its timeout in seconds."""
        if self._started_at is None:
            self._started_at = self._operations.clock()
        self.endpoint = self._operations.endpoints.pick((), self._tried)
        # The keys of a BatchGet share their options, so the linearizable items need a call of their own.
        linearizable = [index for index in self._pending if index in self._linearizable]
        self._again = [index for index in self._pending if linearizable and index not in self._linearizable]
        self._pending = linearizable or self._pending
        self._awaiting_response = set(self._pending)
        self._delay = 0.0
        request = self._request_of([self._items[index] for index in self._pending])
        if self.method == "BatchGet":
            self._sent_options = [request.options] * len(self._pending)
        else:
            self._sent_options = [_options_of(mutation) for mutation in request.mutations]
        for options in self._sent_options if linearizable else ():
            clear_levels(options)
        return request, max(0.001, self._settings.timeout - self._elapsed())

    def on_response(self, response: Any) -> BatchItem[R] | None:
        """Handles one response. Returns the item's result, or None if the item will be retried."""
        index = self._pending[response.index]
        self._awaiting_response.discard(index)
        self._any_response = True
        if not response.HasField("status"):
            try:
                return BatchItem(index, self._result_of(response))
            except KindredError as error:
                return BatchItem(index, error)
        failure = from_item_status(response.status)
        has_defaults = index in self._inherited and index not in self._linearizable
        if has_defaults and rejects_levels(failure, self._sent_options[response.index]):
            self._linearizable.add(index)
            self._again.append(index)
            return None
        return self._item_failed(index, failure)

    def ended(self, failure: Failure | None) -> tuple[list[BatchItem[R]], float]:
        """Handles the end of a call. Returns the permanently failed items and the delay before a retry.

        Raises if the whole batch fails before any response arrives.
        """
        results: list[BatchItem[R]] = []
        if failure is None and self._awaiting_response:
            failure = Failure(grpc.StatusCode.UNAVAILABLE, "the stream ended before all results arrived")
        if failure is None:
            self._operations.endpoints.health[self.endpoint].progress_at = self._operations.clock()
        else:
            self._operations.endpoints.cluster.failed(self.endpoint, failure)
            if failure.broken:
                self._operations.endpoints.broke(self.endpoint)
            give_up = self._failed(self._whole, failure) is None
            if give_up and not self._any_response:
                raise after_earlier_call(self._whole.error(), self.is_resent)
            for index in sorted(self._awaiting_response):
                item = self._item_failed(index, failure)
                if item is not None:
                    results.append(item)
        self._tried.append(self.endpoint)
        self._pending = sorted(self._again)
        return results, self._delay

    @contextmanager
    def clock_stopped(self) -> Iterator[None]:
        """Pauses the batch's timeout while the caller processes results."""
        stopped_at = self._operations.clock()
        try:
            yield
        finally:
            self._stopped_for += self._operations.clock() - stopped_at

    def _elapsed(self) -> float:
        """Returns how many seconds of the timeout the batch has used."""
        now = self._operations.clock()
        return 0.0 if self._started_at is None else now - self._started_at - self._stopped_for

    def _item_failed(self, index: int, failure: Failure) -> BatchItem[R] | None:
        attempts = self._attempts_of.get(index)
        if attempts is None:
            attempts = self._attempts_of[index] = self._attempts(self._request_ids[index])
        delay = self._failed(attempts, failure)
        if delay is None:
            return BatchItem(index, after_earlier_call(attempts.error(), index in self._resent))
        if attempts.outcome is Outcome.UNKNOWN:
            _options_of(self._items[index]).retry = True
        self._again.append(index)
        self._delay = max(self._delay, delay)
        return None

    def _failed(self, attempts: Attempts, failure: Failure) -> float | None:
        operations = self._operations
        address = operations.endpoints.addresses[self.endpoint]
        return attempts.failed(failure, address, self._elapsed(), operations.jitter())

    def _attempts(self, request_id: bytes) -> Attempts:
        write = self.method == "BatchWrite"
        settings = self._settings
        return Attempts(settings.attempts, settings.timeout, write=write, request_id=request_id)


def batch_get(
    operations: Operations, keys: Sequence[tuple[str, str | bytes]], read: ReadOptions | None
) -> Batch[GetResult]:
    for pair in keys:
        # A key of two characters would otherwise be unpacked as a bucket and a key.
        if isinstance(cast("object", pair), str | bytes):
            raise wrong_type("each item of keys", "a (bucket, key) pair", pair)
    messages = [_wire.key_message(bucket, _wire.key_bytes(key)) for bucket, key in keys]
    options = operations.settings.read if read is None else read
    read_options = None if options is None else _wire.read_options(options)

    def request_of(keys: Sequence[types_pb2.Key]) -> kv_pb2.BatchGetRequest:
        return kv_pb2.BatchGetRequest(keys=keys, options=read_options)

    def result_of(response: kv_pb2.BatchGetResponse) -> GetResult:
        return _wire.get_result(response.result)

    inherited = range(len(messages) if read is None else 0)
    return Batch(operations, "BatchGet", messages, [b""] * len(messages), request_of, result_of, inherited)


def batch_write(
    operations: Operations, mutations: Sequence[Mutation], write: WriteOptions | None
) -> Batch[PutResult]:
    shared = operations.requests.write_options(write)
    batch_id = request_id(shared)
    messages = [
        _mutation_message(operations.requests, mutation, shared, _item_id(batch_id, index))
        for index, mutation in enumerate(mutations)
    ]
    request_ids = [_options_of(message).request_id for message in messages]

    def request_of(mutations: Sequence[kv_pb2.Mutation]) -> kv_pb2.BatchWriteRequest:
        return kv_pb2.BatchWriteRequest(mutations=mutations)

    def result_of(response: kv_pb2.BatchWriteResponse) -> PutResult:
        return _wire.put_result(response.put if response.HasField("put") else response.delete)

    inherited = {index for index, each in enumerate(mutations) if write is None and each.write is None}
    return Batch(operations, "BatchWrite", messages, request_ids, request_of, result_of, inherited)


def _mutation_message(
    requests: Requests, mutation: Mutation, shared: WriteOptions, item_id: bytes
) -> kv_pb2.Mutation:
    if not isinstance(mutation, Put | Delete):
        raise wrong_type("each mutation", "a Put or a Delete", mutation)
    # Each item has its own request ID, so that it can be retried without the rest of the batch.
    write = shared if mutation.write is None else requests.write_options(mutation.write)
    own_id = mutation.write.request_id if mutation.write else None
    if own_id is None:
        write = WriteOptions(write.consistency, write.handoff, write.durability, item_id)
    match mutation:
        case Put(bucket, key, value, context, blind, ttl, expire_time, keep_expiry):
            message = kv_pb2.Mutation(
                put=requests.put(bucket, key, value, context, blind, ttl, expire_time, keep_expiry, write)
            )
        case Delete(bucket, key, context, blind):
            message = kv_pb2.Mutation(delete=requests.delete(bucket, key, context, blind, write))
    if own_id is None and shared.request_id is None:
        # The ID was just generated, so this write can't be a retry.
        _options_of(message).retry = False
    return message


def _options_of(message: kv_pb2.Mutation) -> types_pb2.WriteOptions:
    return (message.put if message.HasField("put") else message.delete).options


def _item_id(batch_id: bytes, index: int) -> bytes:
    # Derive the ID the same way as the server, so that the item IDs stay the same no matter which client
    # resends the batch.
    last = int.from_bytes(batch_id[-4:], "big") ^ index
    return batch_id[:-4] + last.to_bytes(4, "big")
