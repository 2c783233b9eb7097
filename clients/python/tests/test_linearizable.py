"""Tests conditional writes, exact counters and locks."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from play import World, broken, rejected

from kindred import (
    Found,
    InvalidRequestError,
    KindredError,
    NotApplied,
    Outcome,
    PutResult,
    Reason,
    WriteOptions,
)
from kindred import _lock as locks
from kindred._data_types import Field
from kindred._failure import client_closed
from kindred._steps import Call
from kindred._typed import TypedOperations
from kindred.transaction import BaseTransaction
from kindred.v1 import kv_pb2, types_pb2

DONE = kv_pb2.PutResponse(applied=True, revision=7, context=b"written", versions_held=1)
REJECTED = kv_pb2.PutResponse(applied=False, revision=9, context=b"seen")
TOUCHED = kv_pb2.TouchResponse(applied=True, context=b"written")
TTL = timedelta(seconds=10)


def test_true_condition_applies_the_write() -> None:
    world = World([DONE], write=WriteOptions(consistency=1))
    result = world.run(world.operations.compare_and_set("locks", "a", "x", {"revision": 6}))
    assert isinstance(result, PutResult)
    assert result
    assert result.revision == 7
    request = world.calls[0].request
    assert isinstance(request, kv_pb2.PutRequest)
    assert request.condition.revision == 6
    assert request.options.consistency == types_pb2.CONSISTENCY_LEVEL_LINEARIZABLE


def test_false_condition_returns_not_applied() -> None:
    current = kv_pb2.GetResponse(
        state=kv_pb2.GetResponse.STATE_FOUND, versions=[types_pb2.Version(value=types_pb2.Value(data=b"y"))]
    )
    response = kv_pb2.DeleteResponse(applied=False, revision=9, context=b"seen", current=current)
    world = World([response])
    steps = world.operations.compare_and_delete("locks", "a", {"data": "x", "return_current": True})
    match world.run(steps):
        case NotApplied(revision=9, current=Found(value), outcome=Outcome.NOT_APPLIED) as result:
            assert value.data == b"y"
            assert not result
        case other:
            pytest.fail(f"{other}")


@pytest.mark.parametrize(
    ("condition", "outcome"),
    [({"absent": True}, Outcome.UNKNOWN), ({"revision": 0}, Outcome.NOT_APPLIED)],
)
def test_not_applied_after_a_lost_response_is_certain_only_for_revisions(
    condition: Any, outcome: Outcome
) -> None:
    world = World([broken(), REJECTED])
    result = world.run(world.operations.compare_and_set("locks", "a", "x", condition))
    assert isinstance(result, NotApplied)
    assert result.outcome is outcome


def test_requires_exactly_one_condition() -> None:
    world = World([])
    wrong: list[Any] = [{}, {"absent": True, "revision": 1}, {"present": False}, {"revision": -1}]
    for options in wrong:
        with pytest.raises(InvalidRequestError):
            world.run(world.operations.compare_and_set("locks", "a", "x", options))


def test_exact_counter_reports_when_a_failed_addition_may_count() -> None:
    lost = rejected(Reason.CONTENTION, Outcome.UNKNOWN, safe_to_retry=False)
    expired = rejected(Reason.WRITER_EXPIRED)
    new_row = kv_pb2.UpdateResponse(writer_id=b"w")
    three, four = (kv_pb2.UpdateResponse(value=types_pb2.MergedValue(count=count)) for count in (3, 4))
    world = World([new_row, lost, expired, new_row, three, expired, new_row, four])
    visits = Field(world.operations, "shop", "visits", exact=True)
    for amount, outcome in ((5, Outcome.UNKNOWN), (2, Outcome.NOT_APPLIED)):
        with pytest.raises(KindredError) as raised:
            world.run(visits.add(amount))
        assert raised.value.outcome is outcome
    assert raised.value.reason is Reason.WRITER_EXPIRED
    assert world.run(visits.add(3)) == 3
    # No addition is uncertain, so the counter starts a new row automatically.
    assert world.run(visits.add(4)) == 4
    assert totals_of(world) == [0, 5, 2, 0, 3, 7, 0, 4]


def test_write_is_flagged_when_it_may_be_a_retry() -> None:
    retry_flags: list[bool] = []
    responses = iter(
        [rejected(Reason.NODE_DRAINING), rejected(Reason.CONTENTION, Outcome.UNKNOWN), kv_pb2.PutResponse()]
    )

    def respond(call: Call) -> Any:
        retry_flags.append(call.request.options.retry)  # type: ignore[attr-defined]
        return next(responses)

    world = World(respond)
    world.run(world.operations.put("carts", "ann", b"milk"))
    assert retry_flags == [False, False, True]


def test_typed_put_if_absent_does_not_guess_after_an_attempt_without_a_response() -> None:
    world = World([broken(), REJECTED])
    bucket = TypedOperations[str](world.operations, "seats", None, None, None)
    with pytest.raises(KindredError) as raised:
        world.run(bucket.put_if_absent("12A", "ann", None))
    assert (raised.value.code, raised.value.outcome) == (grpc.StatusCode.ABORTED, Outcome.UNKNOWN)


def test_typed_touch_never_rewrites_a_single_version() -> None:
    found = kv_pb2.GetResponse(versions=[types_pb2.Version(value=types_pb2.Value(data=b"1"))])
    world = World([rejected(Reason.CONFLICT, code=grpc.StatusCode.FAILED_PRECONDITION), found, TOUCHED])
    bucket = TypedOperations[int](world.operations, "scores", None, max, None)
    assert world.run(bucket.touch("ann", 60, None))
    assert [call.method for call in world.calls] == ["Touch", "Get", "Touch"]


def take(world: World, wait: timedelta | None = None, *, has_queue: bool = False) -> locks.Holding:
    cleanup = locks.Cleanup()
    return world.run(
        locks.take(world.operations, "locks", "job", TTL, wait, "ann", True, cleanup, lambda _: has_queue)
    )


def test_queued_waiter_takes_the_lock_without_a_pause() -> None:
    world = World([REJECTED, DONE])
    take(world, has_queue=True)
    first, second = (call.request.waiter_id for call in world.calls)  # type: ignore[attr-defined]
    assert first == second != ""
    assert world.pauses == []


def test_waits_for_a_lock() -> None:
    world = World([REJECTED, REJECTED, DONE])
    holding = take(world)
    assert holding.token == 7
    assert len(world.pauses) == 2
    assert holding.until == pytest.approx(world.now + 10)


def test_commit_has_only_one_lock() -> None:
    world = World([DONE, DONE, kv_pb2.TransactResponse(applied=True)])
    ann, ben = SimpleNamespace(_holding=take(world)), SimpleNamespace(_holding=take(world))
    transaction = BaseTransaction[bytes](world.operations, "locks", bytes).attach_to(ann).attach_to(ann)
    with pytest.raises(InvalidRequestError, match="already attached"):
        transaction.attach_to(ben)
    assert world.run(transaction._commit(None))
    assert transaction.attach_to(ben) is transaction


def test_lock_wait_times_out() -> None:
    world = World(lambda _: REJECTED)
    began = world.now
    with pytest.raises(KindredError) as raised:
        take(world, timedelta(seconds=3))
    assert world.now - began == pytest.approx(3)
    assert raised.value.code is grpc.StatusCode.FAILED_PRECONDITION
    assert raised.value.reason is Reason.KEY_EXISTS


def test_replayed_acquisition_requires_a_successful_touch() -> None:
    replayed = kv_pb2.PutResponse(applied=True, revision=7, report=types_pb2.WriteReport(replayed=True))
    world = World([replayed, rejected(Reason.CONFLICT), replayed, TOUCHED])
    take(world)
    assert [call.method for call in world.calls] == ["Put", "Touch", "Put", "Touch"]


def kept(respond: Callable[[Call], Any]) -> tuple[World, locks.Holding]:
    """Acquires a lock and renews it until it is lost."""
    world = World(lambda call: DONE if call.method == "Put" else respond(call))
    holding = take(world)
    world.run(locks.keep(holding))
    return world, holding


def test_renews_a_lock_until_a_touch_is_rejected() -> None:
    responses = iter([TOUCHED, broken(), TOUCHED, rejected(Reason.CONFLICT)])
    world, _ = kept(lambda _: next(responses))
    touches = [call.request for call in world.calls[1:]]
    assert [request.context for request in touches] == [b"written"] * 4  # type: ignore[attr-defined]


def test_a_slow_renewal_gets_as_long_as_the_timeout_and_the_lease_allow() -> None:
    world, holding = kept(lambda _: rejected(Reason.CONFLICT))
    assert world.calls[1].timeout == pytest.approx(min(7, holding.operations.settings.timeout))


def test_unconfirmed_lock_is_lost_before_it_expires() -> None:
    confirmed: list[float] = []

    def respond(call: Call) -> Any:
        if call.method == "Put":
            return DONE
        if len(confirmed) == 3:
            return broken()
        confirmed.append(world.now)
        return TOUCHED

    world = World(respond)
    holding = take(world)
    world.run(locks.keep(holding))
    assert world.now == pytest.approx(confirmed[-1] + 10)
    assert not holding.held


def test_closed_client_stops_renewing_a_lock() -> None:
    world, _ = kept(lambda _: client_closed())
    assert len(world.calls) == 2


@pytest.mark.parametrize("reason", [Reason.CONFLICT, Reason.REQUEST_FORGOTTEN])
def test_releasing_a_lost_lock_is_harmless(reason: Reason) -> None:
    world = World([DONE, rejected(reason)])
    world.run(locks.release(take(world)))
    assert world.calls[-1].request.context == b"written"  # type: ignore[attr-defined]


def test_full_exact_counter_undoes_failed_additions_before_starting_a_new_row() -> None:
    lost = rejected(Reason.CONTENTION, Outcome.UNKNOWN, safe_to_retry=False)
    done = kv_pb2.UpdateResponse(writer_id=b"w", value=types_pb2.MergedValue(count=1))
    world = World([done, done, lost, done, done, done])
    visits = Field(world.operations, "shop", "visits", exact=True)
    world.run(visits.add(1))
    with pytest.raises(KindredError):
        world.run(visits.add(2))
    world.run(visits.add(2**63 - 1))
    assert totals_of(world) == [0, 1, 3, 1, 0, 2**63 - 1]


def totals_of(world: World) -> list[int]:
    sent: list[Any] = [call.request for call in world.calls]
    return [request.changes[0].running_total.total for request in sent]
