"""The read-modify-write loop of `update`, which retries when it loses a race."""

from __future__ import annotations

import enum
import itertools
from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import datetime, timedelta, timezone
from typing import Any, Final, TypeAlias

import grpc

from kindred import _wire
from kindred._attempts import DELAY_MAX_S
from kindred._checks import check_function, check_given
from kindred._operations import Operations
from kindred._steps import Apply, Sleep, Steps
from kindred._update_levels import read_majority
from kindred.errors import ConflictError, InvalidRequestError, KindredError, Outcome, Reason
from kindred.options import OnConflict, ReadOptions, WriteOptions
from kindred.resolvers import Resolver
from kindred.values import (
    Absent,
    Conflict,
    Context,
    Found,
    GetResult,
    PutResult,
    UpdateResult,
    Value,
    ValueLike,
    versions_of,
)


class Verdict(enum.Enum):
    """The results that an `update` function can return instead of a new value."""

    KEEP = enum.auto()
    DELETE = enum.auto()


KEEP: Final = Verdict.KEEP
"""Leaves the key unchanged and writes nothing."""
DELETE: Final = Verdict.DELETE
"""Deletes the key."""

Change: TypeAlias = Callable[[Value | None], ValueLike | Verdict]
"""Computes the new value from the current one (None if the key is absent). May be called more than once."""

# The write wasn't applied because another client wrote first, so a retry with a new read may succeed.
_LOST_RACE = frozenset(
    {Reason.TOO_MANY_SIBLINGS, Reason.CONFLICT, Reason.KEY_EXISTS, Reason.CONTEXT_NOT_REACHED}
)

# A lower bound on the measured duration of an attempt. A coarse clock can report zero for a fast attempt.
_ATTEMPT_MIN_S = 0.001

# A key that has expired starts over without an expiration time, so only other writers can cause a repeat.
_EXPIRIES_MAX = 3


class _ExpiredError(Exception):
    """The value that an update read has expired, and nothing of the update is visible."""

    def __init__(self, seen: GetResult) -> None:
        self.seen = seen


def update(
    operations: Operations,
    bucket: str,
    key: str | bytes,
    change: Callable[[Value | None], Any],
    *,
    resolver: Resolver | None = None,
    ttl: timedelta | float | None = None,
    expire_time: datetime | None = None,
    keep_expiry: bool = False,
    read: ReadOptions | None = None,
    write: WriteOptions | None = None,
    min_context: Context | None = None,
) -> Steps[UpdateResult]:
    """Updates a key. Calls `change` again only if the previous write definitely wasn't applied."""
    check_function("change", change)
    if resolver is not None:
        check_function("resolver", resolver)
    check_given(ttl=ttl, expire_time=expire_time, keep_expiry=keep_expiry, read=read, write=write)
    if keep_expiry and (ttl is not None or expire_time is not None):
        raise InvalidRequestError("specify at most one of ttl, expire_time and keep_expiry")
    settings = operations.settings
    in_function = False
    resolver = resolver or settings.resolvers.get(_wire.bucket_name(bucket))
    if read is not None and (read.on_conflict is OnConflict.PICK_LATEST or read.omit_data):
        # These options omit data that the read's context still covers, so the write would replace data that
        # `change` never saw.
        raise InvalidRequestError("update needs all versions and data: remove PICK_LATEST or omit_data")

    def outlive_expiry() -> Steps[UpdateResult]:
        for _ in range(_EXPIRIES_MAX):
            try:
                return (yield from run(read))
            except _ExpiredError as expired:
                seen = expired.seen
        message = f"the key expired during the update {_EXPIRIES_MAX} times"
        raise ConflictError(message, versions=tuple(versions_of(seen)), context=seen.context)

    def run(read: ReadOptions | None) -> Steps[UpdateResult]:
        nonlocal in_function, write
        races = _Races(operations)
        for _ in _attempt_numbers(settings.update_attempts):
            races.start_attempt()
            read_at = datetime.now(timezone.utc)
            if read is None:
                seen, read = yield from read_majority(operations, bucket, key, write, min_context)
            else:
                seen = yield from operations.get(bucket, key, read, min_context)
            current = resolved(seen, resolver)
            in_function = True
            wanted = yield Apply(change, current)
            in_function = False
            if wanted is KEEP:
                return UpdateResult(current, seen.context, 0)
            value = None if wanted is DELETE else _wire.value_of(wanted)
            kept = _expire_time(seen) if value and ttl is None and expire_time is None else None
            # A time that had passed before the read only shows that the client's clock is ahead.
            if kept and read_at < kept <= datetime.now(timezone.utc):
                raise _ExpiredError(seen)
            try:
                stored = yield from _store(
                    operations,
                    bucket,
                    key,
                    value,
                    seen,
                    ttl=ttl,
                    expire_time=expire_time,
                    keep_expiry=keep_expiry,
                    write=write,
                )
            except KindredError as error:
                # A linearizable key's leader replays a write that was applied, so a conflict also rules out
                # the attempts that got no response.
                is_final = seen.revision is not None and error.reason is Reason.CONFLICT
                if not (is_final or _lost_race(error)):
                    raise
                lost = error
                if (yield from races.pause()):
                    continue
                break
            if (
                kept
                and kept <= datetime.now(timezone.utc)
                and (yield from _is_gone(operations, bucket, key, read, stored))
            ):
                write = write and replace(write, request_id=None)
                raise _ExpiredError(seen)
            if resolver is None:
                return UpdateResult(value, stored.context, stored.versions_held)
            return (
                yield from _merge_siblings(
                    operations, bucket, key, resolver, read, write, value, stored, races
                )
            )
        raise ConflictError(
            f"other clients wrote first {races.lost} times",
            versions=tuple(versions_of(seen)),
            context=seen.context,
        ) from lost

    name = (bucket, _wire.key_bytes(key))
    return (yield from operations.updates.run(name, settings.timeout, outlive_expiry(), lambda: in_function))


def _is_gone(
    operations: Operations, bucket: str, key: str | bytes, read: ReadOptions, stored: PutResult
) -> Steps[bool]:
    """Returns True if the value that an update has just written has already expired."""
    try:
        seen = yield from operations.get(bucket, key, replace(read, min_context=stored.context))
    except KindredError as error:
        error.message = f"the write was applied, but its value may have expired: {error.message}"
        error.outcome, error.safe_to_retry = Outcome.APPLIED, False
        raise
    return isinstance(seen, Absent)


def _merge_siblings(
    operations: Operations,
    bucket: str,
    key: str | bytes,
    resolver: Resolver,
    read: ReadOptions,
    write: WriteOptions | None,
    value: Value | None,
    stored: PutResult,
    races: _Races,
) -> Steps[UpdateResult]:
    """Merges the siblings that remain after this update's write, until one version is left.

    The update stops merging as soon as another writer has seen the version that this update wrote. That
    writer then takes over the merge. As a result, at least one of the concurrent updates always finishes,
    and the last one to finish leaves a single version.
    """
    # The caller's request ID applies only to the first write.
    write = replace(write, request_id=None) if write else None
    result = UpdateResult(value, stored.context, stored.versions_held)
    seen: GetResult | None = None
    context = stored.context
    failed: Exception | None = None
    for _ in _attempt_numbers(operations.settings.update_attempts):
        # Back off first, so that one of the racing updates can merge the siblings on behalf of the others.
        if result.versions_held <= 1 or not (yield from races.pause()):
            return result
        races.start_attempt()
        try:
            seen = yield from operations.get(bucket, key, replace(read, min_context=context))
            context = seen.context
            value = resolved(seen, resolver)
            versions = versions_of(seen)
            result = UpdateResult(value, context, max(1, len(versions)))
            if len(versions) <= 1 or any(version.has_seen(stored.dot) for version in versions):
                return result
            stored = yield from _store(operations, bucket, key, value, seen, keep_expiry=True, write=write)
        except Exception as error:
            # Catch resolver errors too, because the caller must always learn that the write was applied.
            if isinstance(error, KindredError):
                if _lost_race(error):
                    failed = error
                    continue
                if error.code is grpc.StatusCode.DEADLINE_EXCEEDED:
                    return result
            failed = error
            break
        context = stored.context
        result = UpdateResult(value, context, stored.versions_held)
    if result.versions_held <= 1:
        return result
    raise ConflictError(
        "the write was applied, but its siblings could not be resolved",
        versions=tuple(versions_of(seen)) if seen else (),
        context=context,
        applied=True,
    ) from failed


class _Races:
    """The backoff state of one update: the number of lost races and the deadline."""

    def __init__(self, operations: Operations) -> None:
        self.lost = 0
        self._operations = operations
        self._attempt_started = operations.clock()
        self._deadline = self._attempt_started + operations.settings.timeout

    def start_attempt(self) -> None:
        """Records the start of a read-modify-write attempt."""
        self._attempt_started = self._operations.clock()

    def pause(self) -> Steps[bool]:
        """Waits for a random, exponentially growing delay. Returns False if there is no time left.

        Two writers race when their read-modify-write attempts overlap. The upper bound of the delay
        therefore starts at the duration of the last attempt.
        """
        now = self._operations.clock()
        attempt_took = max(now - self._attempt_started, _ATTEMPT_MIN_S)
        longest = min(DELAY_MAX_S, attempt_took * 2 ** min(self.lost, 10))
        self.lost += 1
        delay = self._operations.jitter() * longest
        if now + delay >= self._deadline:
            return False
        yield Sleep(delay)
        return True


def _attempt_numbers(limit: int | None) -> Iterable[int]:
    return itertools.count() if limit is None else range(limit)


def resolved(seen: GetResult, resolver: Resolver | None) -> Value | None:
    match seen:
        case Found(value):
            return value
        case Conflict(versions, context):
            if resolver is None:
                raise ConflictError(
                    f"the key has {len(versions)} siblings, but no resolver is configured",
                    versions=versions,
                    context=context,
                )
            merged = resolver(versions)
            return None if merged is None else _wire.value_of(merged)
    return None


def _store(
    operations: Operations,
    bucket: str,
    key: str | bytes,
    value: Value | None,
    seen: GetResult,
    *,
    ttl: timedelta | float | None = None,
    expire_time: datetime | None = None,
    keep_expiry: bool = False,
    write: WriteOptions | None,
) -> Steps[PutResult]:
    context = seen.context
    if value is None:
        return (yield from operations.delete(bucket, key, context=context, write=write))
    inherits = ttl is None and expire_time is None
    if inherits:
        expire_time = _expire_time(seen)
    # Without a fallback, a new key gets the bucket's default TTL.
    has_value = any(not version.deleted for version in versions_of(seen))
    steps = operations.put(
        bucket,
        key,
        value,
        context=context,
        ttl=ttl,
        expire_time=expire_time,
        keep_expiry=inherits and has_value and expire_time is None,
        inherits_expiry=inherits,
        prefers_default_ttl=inherits and not keep_expiry,
        write=write,
    )
    return (yield from steps)


def _expire_time(seen: GetResult) -> datetime | None:
    """Returns the fallback for `inherits_expiry`, or None to send `keep_expiry`.

    The time that was read applies if the value is gone when the write arrives. A linearizable key needs no
    fallback, because its write fails if the value is gone.
    """
    times = [version.expire_time for version in versions_of(seen) if not version.deleted]
    if seen.revision is not None or None in times:
        return None
    return max((time for time in times if time is not None), default=None)


def _lost_race(error: KindredError) -> bool:
    return error.outcome is Outcome.NOT_APPLIED and error.reason in _LOST_RACE
