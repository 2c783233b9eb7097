"""The history of a key, and reverts. They require a bucket with the setting `history`."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Generic, TypeAlias, TypeVar

from kindred import _requests, _wire
from kindred._checks import check, check_given, check_options
from kindred._failure import Failure
from kindred._operations import Operations
from kindred._steps import Collect, Steps
from kindred._streams import ResumedStream, key_range
from kindred.errors import DecodeError, InvalidRequestError, KindredError, Outcome
from kindred.options import ReadOptions, RevertPrefixOptions, WriteOptions
from kindred.v1 import history_pb2
from kindred.values import Context, Value

V = TypeVar("V")

HistoryPoint: TypeAlias = datetime | str
"""A time, or the `version` of a `HistoryEntry`."""


class HistoryCut(enum.Enum):
    """Why a history doesn't reach further back."""

    COUNT = 1
    """The key has had more writes than the bucket's `history`."""
    AGE = 2
    """Earlier writes are older than the bucket's `history_age`, or than its history."""
    BYTES = 3
    """The entries have reached the limit of about 1 MiB for each key."""
    PURGE = 4
    """A deletion with ``purge=True`` has erased the earlier writes."""


@dataclass(frozen=True)
class HistoryEntry(Generic[V]):
    """One write in the history of a key."""

    version: str
    """The name of the write, which you can pass as a point. In a linearizable bucket, it is the revision."""
    written_at: datetime
    author: str
    """The authenticated identity of the writer, or an empty string."""
    is_current: bool
    """True if no later write has replaced this one."""
    deleted: bool
    value: V | None
    """None for a deletion, and if there is an `error`."""
    expire_time: datetime | None = None
    error: DecodeError | None = None
    """Why a typed bucket can't decode the value."""


@dataclass(frozen=True)
class History(Generic[V]):
    """The writes of a key."""

    entries: tuple[HistoryEntry[V], ...]
    """The writes, newest first."""
    reaches: datetime | None
    """The earliest time for which the history knows the key's state."""
    cut: HistoryCut | None
    """Why earlier writes are missing, if they are."""
    context: Context
    """A context that covers the key's current state."""


class RevertOutcome(enum.Enum):
    """What a revert did to a key, or would do in a dry run. Only `revert_prefix` skips keys."""

    RESTORED = 1
    DELETED = 2
    """The key had no value at that point."""
    UNCHANGED = 3
    CHANGED_SINCE = 4
    """The key was skipped, because it has a later write that the revert doesn't undo."""
    OUT_OF_REACH = 5
    """The key was skipped, because its history doesn't reach the time."""
    FAILED = 6
    """The key was skipped, because its write was rejected."""

    @classmethod
    def _missing_(cls, value: object) -> RevertOutcome:
        return cls.FAILED


@dataclass(frozen=True, slots=True)
class RevertResult:
    """The result of `revert`."""

    outcome: RevertOutcome
    context: Context
    revision: int | None
    """The key's revision after the revert, or None if the bucket isn't linearizable."""


@dataclass(frozen=True, slots=True)
class SkippedKey:
    """A key that `revert_prefix` has left alone."""

    key: bytes
    group: str
    outcome: RevertOutcome
    reason: str
    """Why the key is out of reach or has failed."""


@dataclass(frozen=True, slots=True)
class RevertPrefixResult:
    """The result of `revert_prefix`."""

    restored: int
    deleted: int
    unchanged: int
    skipped: tuple[SkippedKey, ...]


def history(
    operations: Operations,
    bucket: str,
    key: bytes,
    decode: Callable[[Value], V],
    *,
    limit: int | None = None,
    at: HistoryPoint | None = None,
    read: ReadOptions | None = None,
) -> Steps[History[V]]:
    check_given(limit=limit)
    if limit is not None and limit < 1:
        raise InvalidRequestError(f"limit must be at least 1, got {limit}")
    # Of the client's default read options, only the level applies to a history.
    default = operations.settings.read
    options = read or (default and ReadOptions(default.consistency))
    request = history_pb2.GetHistoryRequest(
        key=_wire.key_message(bucket, key),
        options=_wire.read_options(options) if options else None,
        at=_point(at),
        limit=min(limit or 0, 2**32 - 1),
    )
    response: history_pb2.GetHistoryResponse = yield from operations.read(
        "GetHistory", request, bucket, inherited=read is None
    )
    return History(
        tuple(_entry(entry, decode) for entry in response.entries),
        _wire.datetime_of(response.reaches) if response.HasField("reaches") else None,
        next((cut for cut in HistoryCut if cut.value == response.cut), None),
        Context(response.context),
    )


def _entry(entry: history_pb2.HistoryEntry, decode: Callable[[Value], V]) -> HistoryEntry[V]:
    deleted, value, error = not entry.HasField("value"), None, None
    try:
        value = None if deleted else decode(_wire.stored_value(entry.value))
    except DecodeError as undecodable:
        error = undecodable
    written_at = _wire.datetime_of(entry.written_at)
    expire_time = _wire.datetime_of(entry.expire_time) if entry.HasField("expire_time") else None
    return HistoryEntry(
        entry.version, written_at, entry.author, entry.current, deleted, value, expire_time, error
    )


def _point(point: HistoryPoint | None) -> history_pb2.HistoryPoint | None:
    if point is None:
        return None
    check("point", point)
    if isinstance(point, str):
        return history_pb2.HistoryPoint(version=point)
    return history_pb2.HistoryPoint(time=_wire.timestamp_message(point))


def revert(
    operations: Operations,
    bucket: str,
    key: bytes,
    to: HistoryPoint | None,
    dry_run: bool,
    write: WriteOptions | None = None,
) -> Steps[RevertResult]:
    check("dry_run", dry_run)
    options = operations.requests.write_options(write)
    request = history_pb2.RevertRequest(
        key=_wire.key_message(bucket, key),
        to=_point(to),
        options=_wire.write_options(options, _requests.request_id(options)),
        dry_run=dry_run,
    )
    response: history_pb2.RevertResponse = yield from operations.revert(
        request, bucket, inherited=write is None
    )
    revision = response.revision if response.HasField("revision") else None
    return RevertResult(RevertOutcome(response.outcome), Context(response.context), revision)


class _RangeRevert(ResumedStream[SkippedKey]):
    _method = "RevertRange"
    _silence_max = 60.0

    def __init__(self, operations: Operations, request: history_pb2.RevertRangeRequest) -> None:
        super().__init__(operations, request)
        self.counts = dict.fromkeys(
            (RevertOutcome.RESTORED, RevertOutcome.DELETED, RevertOutcome.UNCHANGED), 0
        )
        self.may_have_started = False
        self.written_before: datetime | None = None

    def _items_of(self, message: history_pb2.RevertRangeResponse) -> Iterable[SkippedKey]:
        self.may_have_started = True
        self.written_before = _wire.datetime_of(message.written_before)
        self.counts[RevertOutcome.UNCHANGED] += message.unchanged
        self._over = message.done
        for each in message.keys:
            if (outcome := RevertOutcome(each.outcome)) in self.counts:
                self.counts[outcome] += 1
            else:
                yield SkippedKey(_wire.key_name(each.key), _wire.group_name(each.key), outcome, each.reason)

    def _ended(self, failure: Failure | None) -> float:
        # A node that rejects the call says why. After other failures, its first message may have been lost.
        is_rejected = failure and (failure.detail or failure.code.name == "UNIMPLEMENTED" or not failure.sent)
        self.may_have_started |= not is_rejected
        return super()._ended(failure)


def revert_prefix(
    operations: Operations, bucket: str, prefix: bytes, to: datetime, options: RevertPrefixOptions
) -> Steps[RevertPrefixResult]:
    check("to", to)
    check_options(options, RevertPrefixOptions)
    if not prefix and not options.get("everything"):
        raise InvalidRequestError("prefix is empty; to revert every key, also pass everything=True")
    written_before = options.get("written_before")
    request = history_pb2.RevertRangeRequest(
        range=key_range(bucket, {"prefix": prefix, "ungrouped": options.get("ungrouped", False)}),
        whole_bucket=not prefix,
        to=_wire.timestamp_message(to),
        written_before=_wire.timestamp_message(written_before) if written_before else None,
        dry_run=options.get("dry_run", False),
        deletions_only=options.get("deletions_only", False),
        author=options.get("author"),
        local=options.get("local", False),
    )
    stream = _RangeRevert(operations, request)
    skipped = yield Collect(stream)
    if isinstance(skipped, KindredError):
        skipped.outcome = Outcome.NOT_APPLIED
        if stream.may_have_started and not request.dry_run:
            skipped.outcome = Outcome.UNKNOWN
            if stream.written_before:
                skipped.message += (
                    f"; call revert_prefix again with written_before={stream.written_before.isoformat()}"
                )
        raise skipped
    restored, deleted, unchanged = stream.counts.values()
    return RevertPrefixResult(restored, deleted, unchanged, tuple(skipped))
