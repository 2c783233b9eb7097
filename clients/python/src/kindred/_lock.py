"""Lock operations for both clients. A lock is a key with a TTL that the holder keeps renewing.

Safety doesn't depend on synchronized clocks. The holder renews the lock by touching the key, and measures
the TTL from the time the last successful touch was sent. The servers measure the TTL from the time that
touch arrived. The holder therefore always considers the lock lost before the key expires.
"""

from __future__ import annotations

import itertools
import math
import os
import socket
import uuid
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any, cast

import grpc

from kindred import _wire
from kindred._attempts import DELAY_MAX_S, FIRST_DELAY_S
from kindred._channels import log
from kindred._checks import check, check_given, duration
from kindred._failure import Failure
from kindred._operations import EXACT, Operations
from kindred._steps import Apply, Call, Sleep, Steps
from kindred._streams import ResumedStream
from kindred.conditions import CompareResult, NotApplied
from kindred.errors import ClientClosedError, ForkError, InvalidRequestError, KindredError, Outcome, Reason
from kindred.v1 import kv_pb2, types_pb2
from kindred.values import Context, Found

# The fractions of the TTL after which the lock is renewed. A slow renewal may still succeed, so it isn't
# canceled. If it takes too long, a second one starts alongside it.
RENEWAL_AGES = (0.3, 0.6)
_RETRY_AFTER = 0.03

# How many attached keys a lock remembers, and the server's limit on the keys in one read of them.
_ATTACHED_KEYS_MAX = 1_000
_READ_KEYS_MAX = 100

# These reasons mean that another client has written the key, so the lock is lost.
_OVER = frozenset({Reason.CONFLICT, Reason.REQUEST_FORGOTTEN})


@dataclass(slots=True)
class Holding:
    """A lock that this process has acquired."""

    operations: Operations
    bucket: str
    name: str
    ttl: timedelta
    context: Context
    token: int
    until: float
    """The end of the lease, as measured by `operations.clock`.

    Until then, no other client can hold the lock.
    """
    renews: bool = True
    released: bool = False
    attached: set[bytes] = field(default_factory=set)
    """The serialized keys that may be attached to the lock."""
    process: int = field(default_factory=os.getpid)
    """A forked child inherits the object, but the lock stays with the parent."""

    @property
    def held(self) -> bool:
        return not self.released and self.process == os.getpid() and self.operations.clock() < self.until

    def lease_for(self, mutations: Iterable[kv_pb2.Mutation]) -> kv_pb2.Lease:
        """Returns the lease for a transaction, and remembers the keys that the transaction attaches."""
        for mutation in mutations:
            if mutation.HasField("put") and len(self.attached) < _ATTACHED_KEYS_MAX:
                self.attached.add(mutation.put.key.SerializeToString())
        return kv_pb2.Lease(
            key=_wire.key_message(self.bucket, _wire.key_bytes(self.name)), revision=self.token
        )

    def ended(self) -> KindredError:
        detail = types_pb2.ErrorDetail(
            reason=types_pb2.ERROR_REASON_CONFLICT,
            write_outcome=types_pb2.WRITE_OUTCOME_NOT_APPLIED,
            safe_to_retry=True,
        )
        return KindredError(
            f'the lock "{self.name}" is no longer held',
            code=grpc.StatusCode.FAILED_PRECONDITION,
            outcome=Outcome.NOT_APPLIED,
            detail=_wire.error_detail(detail),
        )


class Cleanup:
    """Lets the caller of `take` release a lock that a failed or canceled acquisition may have taken."""

    acquisition: _Acquisition | None = None

    def steps(self) -> Steps[None] | None:
        """Returns the steps to run without cancellation, or None if there is nothing to undo."""
        acquisition = self.acquisition
        if acquisition and (acquisition.sent_id or acquisition.holding or acquisition.has_place):
            return acquisition.abandon()
        return None


LEAVE_MAX_S = 0.25


class Turn(ResumedStream[bool]):
    """A wait in the queue of a lock. The stream has no items, and ends when the waiter should try again."""

    _method = "WaitForLock"
    # A node sends a heartbeat every 5 seconds.
    _silence_max = 15.0

    def __init__(self, operations: Operations, request: kv_pb2.WaitForLockRequest, within: float) -> None:
        super().__init__(operations, request)
        self.leaves = request.leave
        self._lasts_in = None if request.leave else request.key.bucket
        self.within = None if within == math.inf else within
        """How many seconds the caller is willing to wait."""

    def _items_of(self, message: Any) -> Iterable[bool]:
        return ()

    def _used(self, message: Any) -> None:
        self._over = message.ready


def take(
    operations: Operations,
    bucket: str,
    name: str,
    ttl: timedelta | float,
    wait: timedelta | float | None,
    holder: str | None,
    renew: bool,
    cleanup: Cleanup,
    wait_for_turn: Callable[[Turn], Any],
) -> Steps[Holding]:
    """Waits until the lock is free and acquires it. Transient failures don't end the wait.

    `wait_for_turn` returns False if its time is up or the call fails.
    """
    check_given(holder=holder)
    check("renew", renew)
    ttl = duration("ttl", ttl)
    seconds = ttl.total_seconds()
    if seconds <= 0:
        raise InvalidRequestError(f"ttl must be greater than 0 seconds, got {seconds}")
    # Time out each call after one TTL. If a response took any longer, the lease might already have expired.
    operations = _within(operations, seconds)
    holder = holder or f"{socket.gethostname()} {os.getpid()}"
    wait_until = math.inf if wait is None else operations.clock() + duration("wait", wait).total_seconds()
    waiter_id = uuid.uuid4().hex if operations.clock() < wait_until else ""
    acquisition = _Acquisition(operations, bucket, name, ttl, holder, wait_for_turn, waiter_id)
    cleanup.acquisition = acquisition
    for tries in itertools.count(1):
        if operations.clock() >= wait_until:
            yield from acquisition.leave()
        is_held = False
        try:
            result = yield from acquisition.attempt()
        except KindredError as error:
            if not _is_transient(error, first_try=tries == 1):
                raise
            failure = acquisition.unresolved or error
        else:
            if isinstance(result, Holding):
                result.renews = renew
                return result
            failure, is_held = _held_by_other(name, result, tries), True
        left = wait_until - operations.clock()
        if left <= 0:
            raise failure
        if is_held and (yield acquisition.turn(left)):
            continue
        delay = operations.jitter() * min(DELAY_MAX_S, FIRST_DELAY_S * 2 ** min(tries, 10))
        yield Sleep(max(0.0, min(delay, wait_until - operations.clock())))
    raise AssertionError("unreachable")


@dataclass(slots=True)
class _Acquisition:
    """The state of one call to `take`."""

    operations: Operations
    bucket: str
    name: str
    ttl: timedelta
    holder: str
    wait_for_turn: Callable[[Turn], Any]
    waiter_id: str
    """Identifies the place in the lock's queue. It is empty in a last attempt."""
    has_place: bool = False
    unresolved: KindredError | None = None
    """The error from an earlier put that may have acquired the lock.

    The next attempt reuses that put's request ID to find out whether the put was applied.
    """

    sent_id: bytes | None = None
    """The request ID of a put that is in flight or whose outcome is unknown."""
    holding: Holding | None = None
    """The lock from the last put that was applied."""

    def turn(self, within: float, *, leave: bool = False) -> Apply:
        key = _wire.key_message(self.bucket, _wire.key_bytes(self.name))
        request = kv_pb2.WaitForLockRequest(key=key, waiter_id=self.waiter_id, leave=leave)
        return Apply(self.wait_for_turn, Turn(self.operations, request, within))

    def leave(self) -> Steps[None]:
        """Gives up the place in the queue. If the call fails, the place times out."""
        if self.has_place:
            yield self.turn(LEAVE_MAX_S, leave=True)
        self.waiter_id, self.has_place = "", False

    def abandon(self) -> Steps[None]:
        yield from self.leave()
        try:
            if self.sent_id:
                # Resending the put reveals whether it was applied.
                yield from self._put(self.sent_id)
            if self.holding:
                yield from release(self.holding)
        except KindredError as error:
            log.warning('The lock "%s" may stay held until its TTL ends: %s', self.name, error)

    def _put(self, request_id: bytes | None) -> Steps[CompareResult]:
        operations, bucket, name, ttl = self.operations, self.bucket, self.name, self.ttl
        until = operations.clock() + ttl.total_seconds()
        taken = yield from self._noting_id(
            operations.put_if_absent(
                bucket, name, self.holder, {"ttl": ttl, "return_current": True, "request_id": request_id}
            )
        )
        if not isinstance(taken, NotApplied):
            self.holding = Holding(operations, bucket, name, ttl, taken.context, taken.revision or 0, until)
        self.sent_id = None
        return taken

    def _noting_id(self, put: Steps[CompareResult]) -> Steps[CompareResult]:
        """Adds the waiter ID. Notes the request ID, which CancelledError and KeyboardInterrupt lack."""
        reply: Any = None
        while True:
            try:
                step = put.send(reply)
            except StopIteration as done:
                return cast(CompareResult, done.value)
            if isinstance(step, Call) and isinstance(step.request, kv_pb2.PutRequest):
                step.request.waiter_id = self.waiter_id
                self.has_place = bool(self.waiter_id)
                self.sent_id = step.request.options.request_id
            reply = yield step

    def attempt(self) -> Steps[Holding | CompareResult]:
        request_id = self.unresolved.request_id if self.unresolved else None
        try:
            taken = yield from self._put(request_id)
        except KindredError as error:
            if error.reason is Reason.REQUEST_FORGOTTEN:
                self.unresolved = None
            elif error.outcome is Outcome.UNKNOWN:
                self.unresolved = error
            self.sent_id = self.unresolved.request_id if self.unresolved else None
            if error.detail and error.detail.field == "condition":
                error.message = (
                    f'a lock requires a linearizable bucket, but "{self.bucket}" is not linearizable; create '
                    'one with ensure_bucket("locks", conflict_policy=ConflictPolicy.LINEARIZABLE)'
                )
                error.args = (error.message,)
            raise
        if not isinstance(taken, NotApplied) and (holding := self.holding):
            # An earlier attempt may have acquired the lock, so the lease may already have expired. In that
            # case, renew it to find out.
            retried = taken.report.replayed or request_id is not None
            if not retried or (yield from _touch(holding, self.operations)):
                return holding
            self.holding = None
        self.unresolved = None
        return taken


def _is_transient(error: KindredError, *, first_try: bool) -> bool:
    """Returns True if the failure may be temporary, as during a restart, leader change or overload."""
    if isinstance(error, ClientClosedError | ForkError):
        return False
    # If the first try reaches no node, the address or the TLS settings are probably wrong.
    if first_try and error.detail is None and error.outcome is Outcome.NOT_APPLIED:
        return False
    if error.code in (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.ABORTED):
        return True
    return Failure(error.code, error.message, error.detail).transient


def keep(holding: Holding, age: float = RENEWAL_AGES[0]) -> Steps[None]:
    """Renews the lock at this fraction of its TTL, unless that is fixed, until it is lost or released."""
    operations, ttl = holding.operations, holding.ttl.total_seconds()
    retry_at = -math.inf
    while not holding.released and (left := holding.until - operations.clock()) > 0:
        due = max(holding.until - ttl * (1 - age), retry_at) if holding.renews else math.inf
        if (pause := min(due - operations.clock(), left)) > 0:
            if (yield Sleep(pause)):
                return
            continue
        try:
            if not (yield from _touch(holding, _within(operations, left))):
                return
        except ClientClosedError:
            return
        except KindredError:
            retry_at = operations.clock() + ttl * _RETRY_AFTER


def release(holding: Holding) -> Steps[None]:
    """Releases the lock if this process still holds it."""
    if holding.process != os.getpid():
        return
    try:
        yield from holding.operations.delete(
            holding.bucket, holding.name, context=holding.context, write=EXACT
        )
    except KindredError as error:
        if error.reason not in _OVER:
            raise
    # Reading the attached keys makes watches report their deletion immediately.
    keys = [types_pb2.Key.FromString(key) for key in holding.attached.copy()]
    try:
        for start in range(0, len(keys), _READ_KEYS_MAX):
            request = kv_pb2.TransactGetRequest(keys=keys[start : start + _READ_KEYS_MAX])
            yield from holding.operations.read("TransactGet", request)
    except KindredError as error:
        log.warning('Watches may not see the keys of "%s" vanish until its TTL ends: %s', holding.name, error)


def _touch(holding: Holding, operations: Operations) -> Steps[bool]:
    """Renews the lock. Returns False if it is lost."""
    sent = operations.clock()
    try:
        touched = yield from operations.touch(
            holding.bucket, holding.name, ttl=holding.ttl, context=holding.context, write=EXACT
        )
    except KindredError as error:
        if error.reason in _OVER:
            return False
        raise
    if touched.applied:
        holding.until = max(holding.until, sent + holding.ttl.total_seconds())
    return touched.applied


def _within(operations: Operations, seconds: float) -> Operations:
    settings = operations.settings
    # Unlike the default timeout, a plain float is never extended.
    return operations.with_settings(replace(settings, timeout=float(min(settings.timeout, seconds))))


def _held_by_other(name: str, taken: CompareResult, tries: int) -> KindredError:
    current = taken.current if isinstance(taken, NotApplied) else None
    by = f" by {current.value.data.decode(errors='replace')}" if isinstance(current, Found) else ""
    detail = types_pb2.ErrorDetail(
        reason=types_pb2.ERROR_REASON_KEY_EXISTS,
        write_outcome=types_pb2.WRITE_OUTCOME_NOT_APPLIED,
        safe_to_retry=True,
        context=taken.context.token,
    )
    parsed = _wire.error_detail(detail)
    return KindredError(
        f'the lock "{name}" is held{by}',
        code=grpc.StatusCode.FAILED_PRECONDITION,
        outcome=parsed.outcome,
        detail=parsed,
        attempts=tries,
    )
