"""CRDT operations, written as generators that the blocking and asyncio clients share."""

from __future__ import annotations

import itertools
import operator
import os
from collections.abc import Iterable, Sequence
from datetime import timedelta
from typing import Generic, Literal, TypeAlias, TypeVar

from kindred import _wire
from kindred._checks import check, check_given
from kindred._operations import Operations
from kindred._steps import Steps
from kindred.errors import InvalidRequestError, KindredError, Outcome, Reason
from kindred.options import ReadOptions, WriteOptions
from kindred.v1 import kv_pb2, types_pb2
from kindred.values import CounterReading, Value, ValueLike

F = TypeVar("F")

Extreme: TypeAlias = Literal["at_least", "at_most"]

_SMALLEST, _LARGEST = -(2**63), 2**63 - 1
_NOTHING = types_pb2.MergedValue()


class _Row:
    """The state that an exact counter stores for one writer (a "row"), as known to the client."""

    __slots__ = ("process", "sequence", "total", "uncertain", "writer_id")

    def __init__(self, writer_id: bytes) -> None:
        self.writer_id = writer_id
        self.process = os.getpid()
        self.sequence = 0
        # The sum of all confirmed additions.
        self.total = 0
        # True if a failed call may have changed the stored total. The next successful call corrects it.
        self.uncertain = False


class Field:
    """One CRDT field of a key. Accepts the options in `kindred.DataTypeOptions`."""

    __slots__ = (
        "_bucket",
        "_exact",
        "_given_up",
        "_key",
        "_operations",
        "_path",
        "_read",
        "_row",
        "_ttl",
        "_write",
    )

    def __init__(
        self,
        operations: Operations,
        bucket: str,
        key: str | bytes,
        *,
        path: str | Sequence[str] = (),
        ttl: timedelta | float | None = None,
        read: ReadOptions | None = None,
        write: WriteOptions | None = None,
        exact: bool = False,
    ) -> None:
        check_given(path=path, ttl=ttl, read=read, write=write, exact=exact)
        self._operations = operations
        self._bucket = bucket
        self._key = key
        self._path = (path,) if isinstance(path, str) else tuple(path)
        self._ttl = ttl
        self._read = read
        self._write = write
        self._exact = exact
        self._row: _Row | None = None
        self._given_up = 0

    @property
    def exact(self) -> bool:
        return self._exact

    def give_up(self, amount: int) -> None:
        """Records that a canceled addition was applied anyway, so that the next call subtracts it."""
        self._given_up += amount

    def add(self, amount: int) -> Steps[int]:
        if self._exact:
            return (yield from self._add_total(amount)).count
        changed = yield from self._changed(kv_pb2.Change(path=self._path, count=amount))
        return changed.count

    def add_once(self, amount: int, request_id: bytes) -> Steps[int]:
        check("request_id", request_id)
        changes = [kv_pb2.Change(path=self._path, count=int64(amount))]
        steps = self._operations.change(self._bucket, self._key, changes, self._ttl, self._write, request_id)
        return (yield from self._value_from((yield from steps))).count

    def _add_total(self, amount: int) -> Steps[types_pb2.MergedValue]:
        """Sends this writer's running total, which makes retries idempotent. Calls must not overlap."""
        if self._row is not None and self._given_up and _fits(self._row.total - self._given_up):
            self._row.total -= self._given_up
            self._row.uncertain = True
            self._given_up = 0
        is_new = False
        while True:
            row = self._row
            # Start a new row after a fork, or if the total would overflow 64 bits.
            if row is None or row.process != os.getpid() or not (row.uncertain or _fits(row.total + amount)):
                first = yield from self._change_total(kv_pb2.RunningTotal())
                row = self._row = _Row(first.writer_id)
            # A row that would overflow is kept only if a failed call may have changed it. A new row can't
            # undo that change, so resend this row's confirmed total before starting a new row.
            confirm_only = not _fits(row.total + amount)
            total = row.total if confirm_only else row.total + amount
            row.sequence += 1
            request = kv_pb2.RunningTotal(writer_id=row.writer_id, sequence=row.sequence, total=total)
            # Mark the row as uncertain before the call, in case the caller is canceled while waiting.
            before, row.uncertain = row.uncertain, True
            try:
                response = yield from self._change_total(request)
            except KindredError as error:
                if error.outcome is Outcome.NOT_APPLIED:
                    row.uncertain = before
                if error.reason is not Reason.WRITER_EXPIRED:
                    raise
                self._row = None
                # If a failed addition may have been counted in the expired row, a new row can't undo it.
                # Report the error in that case instead of retrying.
                if is_new or row.uncertain:
                    raise
                is_new = True
            else:
                row.total = total
                row.uncertain = False
                if not confirm_only:
                    return (yield from self._value_from(response))

    def _change_total(self, total: kv_pb2.RunningTotal) -> Steps[kv_pb2.UpdateResponse]:
        return (yield from self._change(kv_pb2.Change(path=self._path, running_total=total)))

    def count(self) -> Steps[int]:
        return (yield from self._value()).count

    def reading(self) -> Steps[CounterReading]:
        response = yield from self._operations.merged(self._bucket, self._key, self._read)
        return CounterReading(
            self._within(_wire.merged_value(response)).count, _wire.expire_time_of(response)
        )

    def offer(self, extreme: Extreme, number: int) -> Steps[int]:
        number = int64(number)
        if extreme == "at_least":
            change = kv_pb2.Change(path=self._path, at_least=number)
        else:
            change = kv_pb2.Change(path=self._path, at_most=number)
        return _extreme(extreme, (yield from self._changed(change))) or 0

    def extreme(self, extreme: Extreme) -> Steps[int | None]:
        return _extreme(extreme, (yield from self._value()))

    def change_members(self, add: Iterable[str] = (), remove: Iterable[str] = ()) -> Steps[None]:
        change = kv_pb2.SetChange(add=map(_bytes, add), remove=map(_bytes, remove))
        # An empty update does nothing, as with Python sets.
        if change.add or change.remove:
            yield from self._change(kv_pb2.Change(path=self._path, set=change))

    def members(self) -> Steps[frozenset[str]]:
        return frozenset(map(_text, (yield from self._value()).set.members))

    def switch(self, on: bool) -> Steps[None]:
        yield from self._change(kv_pb2.Change(path=self._path, flag=on))

    def is_on(self) -> Steps[bool]:
        return (yield from self._value()).flag

    def assign(self, value: ValueLike) -> Steps[None]:
        yield from self._change(kv_pb2.Change(path=self._path, assign=_wire.value_message(value)))

    def assigned(self) -> Steps[Value | None]:
        value = yield from self._value()
        return _wire.stored_value(value.assign) if value.HasField("assign") else None

    def _change(self, change: kv_pb2.Change) -> Steps[kv_pb2.UpdateResponse]:
        return (yield from self._operations.change(self._bucket, self._key, [change], self._ttl, self._write))

    def _changed(self, change: kv_pb2.Change) -> Steps[types_pb2.MergedValue]:
        """Applies a change and returns the field's new value."""
        return (yield from self._value_from((yield from self._change(change))))

    def _value_from(self, response: kv_pb2.UpdateResponse) -> Steps[types_pb2.MergedValue]:
        if response.HasField("value"):
            return self._within(response.value)
        # The value was too large to include. Without the context, a weak or local read could miss the change.
        return (yield from self._value(response.context))

    def _value(self, min_context: bytes = b"") -> Steps[types_pb2.MergedValue]:
        response = yield from self._operations.merged(self._bucket, self._key, self._read, min_context)
        return self._within(_wire.merged_value(response))

    def _within(self, value: types_pb2.MergedValue) -> types_pb2.MergedValue:
        for name in self._path:
            if name not in value.fields:
                return _NOTHING
            value = value.fields[name]
        return value


class Sum(Generic[F]):
    """The total of several additions that are sent in one call. Each caller waits for `future`.

    An addition is identified by its position, which is 0 for the one that creates the total.
    """

    __slots__ = ("_amounts", "_subtotals", "amount", "future", "sent")

    def __init__(self, amount: int, future: F) -> None:
        self.amount = amount
        self.future = future
        self.sent = False
        self._amounts = [amount]
        self._subtotals: list[int] = []

    @property
    def last_position(self) -> int:
        return len(self._amounts) - 1

    def take(self, amount: int) -> bool:
        """Adds `amount` to the total. Returns False if the total was already sent or would overflow."""
        together = self.amount + amount
        if self.sent or not _fits(together):
            return False
        self.amount = together
        self._amounts.append(amount)
        return True

    def take_back(self, position: int) -> bool:
        """Removes an addition. Returns False if the total was already sent or would overflow."""
        without = self.amount - self._amounts[position]
        if self.sent or not _fits(without):
            return False
        self.amount = without
        self._amounts[position] = 0
        return True

    def send(self) -> int:
        """Marks the total as sent, which prevents further changes, and returns it."""
        self.sent = True
        self._subtotals = list(itertools.accumulate(self._amounts))
        return self.amount

    def value_after(self, position: int, count: int) -> int:
        """Returns the value right after one addition, given the count after all of them."""
        return max(_SMALLEST, min(_LARGEST, count - self.amount + self._subtotals[position]))


def int64(number: int) -> int:
    """Returns the number, or raises if it isn't a signed 64-bit integer."""
    number = operator.index(number)
    if not _fits(number):
        raise InvalidRequestError(f"{number} is not between -2**63 and 2**63 - 1")
    return number


def _fits(number: int) -> bool:
    return _SMALLEST <= number <= _LARGEST


def _extreme(extreme: Extreme, value: types_pb2.MergedValue) -> int | None:
    if not value.HasField(extreme):
        return None
    return value.at_least if extreme == "at_least" else value.at_most


# Other clients can add members that aren't valid UTF-8. Surrogate escapes preserve their bytes.


def _bytes(member: str) -> bytes:
    check("member", member)
    return member.encode(errors="surrogateescape")


def _text(member: bytes) -> str:
    return member.decode(errors="surrogateescape")
