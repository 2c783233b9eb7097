"""Tests retries, backoff and the outcomes of failed writes."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

import grpc
import pytest
from play import World, broken, rejected

from kindred import (
    Absent,
    Blind,
    ClientClosedError,
    Consistency,
    Context,
    InvalidRequestError,
    KindredError,
    Outcome,
    ReadOptions,
    Reason,
    WriteOptions,
)
from kindred._failure import client_closed
from kindred.v1 import kv_pb2

ABSENT = kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_ABSENT, context=b"seen")
STORED = kv_pb2.PutResponse(context=b"written")
TRANSIENT = (
    Reason.NOT_ENOUGH_REPLICAS,
    Reason.QUORUM_TIMEOUT,
    Reason.REPLICA_FAILURE,
    Reason.CONTEXT_NOT_REACHED,
    Reason.NODE_OVERLOADED,
    Reason.DISK_FULL,
    Reason.NODE_DRAINING,
    Reason.STORAGE_FAILED,
    Reason.RETRY_UNSAFE,
    Reason.CONTENTION,
)


def test_no_reason_is_added() -> None:
    """A new member would fail the type check of programs that match on every reason."""
    assert max(reason.value for reason in Reason) == 31


def test_absent_result_has_a_context() -> None:
    world = World([ABSENT])
    result = world.run(world.operations.get("carts", "ann"))
    assert isinstance(result, Absent)
    assert result.context == Context(b"seen")
    assert world.pauses == []


@pytest.mark.parametrize("reason", TRANSIENT)
def test_retries_transient_failures_on_another_endpoint(reason: Reason) -> None:
    world = World([rejected(reason, Outcome.UNKNOWN), rejected(reason), STORED])
    world.run(world.operations.put("carts", "ann", b"milk"))
    assert len({call.endpoint for call in world.calls}) == 3
    request_ids = {call.request.options.request_id for call in world.calls}  # type: ignore[attr-defined]
    assert len(request_ids) == 1
    assert len(request_ids.pop()) == 16


@pytest.mark.parametrize("reason", [reason for reason in Reason if reason not in TRANSIENT])
def test_does_not_retry_permanent_failures(reason: Reason) -> None:
    world = World([rejected(reason, code=grpc.StatusCode.FAILED_PRECONDITION)])
    with pytest.raises(KindredError) as raised:
        world.run(world.operations.put("carts", "ann", b"milk"))
    assert raised.value.reason is reason
    assert raised.value.outcome is Outcome.NOT_APPLIED
    assert raised.value.attempts == 1
    assert raised.value.endpoint == "a:1"
    assert len(raised.value.request_id) == 16


def test_does_not_retry_if_the_server_marks_it_unsafe() -> None:
    world = World([rejected(Reason.RETRY_UNSAFE, Outcome.UNKNOWN, safe_to_retry=False)])
    with pytest.raises(KindredError) as raised:
        world.run(world.operations.delete("carts", "ann"))
    assert raised.value.outcome is Outcome.UNKNOWN
    assert not raised.value.safe_to_retry


def test_backoff_doubles_up_to_one_second() -> None:
    world = World([rejected(Reason.NODE_DRAINING)] * 9, attempts=9, timeout=60)
    with pytest.raises(KindredError) as raised:
        world.run(world.operations.get("carts", "ann"))
    assert world.pauses == [0.025, 0.05, 0.1, 0.2, 0.4, 0.8, 1.0, 1.0]
    assert raised.value.attempts == 9


def test_backoff_has_full_jitter() -> None:
    world = World([rejected(Reason.NODE_DRAINING), ABSENT])
    world.jitter = 0.0
    world.run(world.operations.get("carts", "ann"))
    assert world.pauses == [0.0]


def test_retry_after_sets_the_minimum_delay() -> None:
    overloaded = rejected(Reason.NODE_OVERLOADED, retry_after=timedelta(seconds=0.7))
    world = World([overloaded, ABSENT])
    world.run(world.operations.get("carts", "ann"))
    assert world.pauses == [0.7]


def test_does_not_wait_past_the_deadline() -> None:
    overloaded = rejected(Reason.NODE_OVERLOADED, retry_after=timedelta(seconds=6))
    world = World([overloaded])
    with pytest.raises(KindredError) as raised:
        world.run(world.operations.put("carts", "ann", b"milk"))
    assert raised.value.attempts == 1
    assert world.pauses == []


def test_each_attempt_gets_the_remaining_time() -> None:
    overloaded = rejected(Reason.NODE_OVERLOADED, retry_after=timedelta(seconds=2))
    world = World([overloaded, overloaded, ABSENT], timeout=5)
    world.run(world.operations.get("carts", "ann"))
    assert [call.timeout for call in world.calls] == pytest.approx([5, 3, 1])


def test_unknown_outcome_stays_unknown() -> None:
    world = World([broken(), rejected(Reason.NODE_DRAINING)], attempts=2)
    with pytest.raises(KindredError) as raised:
        world.run(world.operations.put("carts", "ann", b"milk"))
    assert raised.value.outcome is Outcome.UNKNOWN
    assert raised.value.reason is Reason.NODE_DRAINING


def test_closing_between_attempts_keeps_the_outcome_of_the_first() -> None:
    world = World([broken(), client_closed()])
    with pytest.raises(ClientClosedError) as raised:
        world.run(world.operations.put("carts", "ann", b"milk"))
    assert raised.value.outcome is Outcome.UNKNOWN
    assert raised.value.attempts == 1
    assert raised.value.request_id


def test_closing_before_the_first_attempt_sends_nothing() -> None:
    world = World([client_closed()])
    with pytest.raises(ClientClosedError) as raised:
        world.run(world.operations.put("carts", "ann", b"milk"))
    assert raised.value.outcome is Outcome.NOT_APPLIED
    assert raised.value.attempts == 0


def test_reads_have_no_outcome() -> None:
    world = World([broken()], attempts=1)
    with pytest.raises(KindredError) as raised:
        world.run(world.operations.get("carts", "ann"))
    assert raised.value.outcome is Outcome.NONE


def test_reports_the_previous_failure_instead_of_the_client_deadline() -> None:
    timed_out = rejected(Reason.QUORUM_TIMEOUT, Outcome.UNKNOWN, code=grpc.StatusCode.DEADLINE_EXCEEDED)
    cut_off = broken(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")
    world = World([timed_out, cut_off], attempts=2)
    with pytest.raises(KindredError) as raised:
        world.run(world.operations.put("carts", "ann", b"milk"))
    assert raised.value.reason is Reason.QUORUM_TIMEOUT
    assert raised.value.attempts == 2


def test_skips_a_broken_endpoint_until_it_recovers() -> None:
    world = World([broken(), *[ABSENT] * 7])
    world.run(world.operations.get("carts", "ann"))
    lost = world.calls[0].endpoint
    for _ in range(3):
        world.run(world.operations.get("carts", "ann"))
    assert lost not in {call.endpoint for call in world.calls[1:]}
    world.endpoints.ready(lost)
    for _ in range(3):
        world.run(world.operations.get("carts", "ann"))
    assert lost in {call.endpoint for call in world.calls[5:]}


def test_keeps_the_request_id_of_the_caller() -> None:
    world = World([STORED])
    world.run(
        world.operations.put("carts", "ann", b"milk", write=WriteOptions(request_id=b"0123456789abcdef"))
    )
    assert world.calls[0].request.options.request_id == b"0123456789abcdef"  # type: ignore[attr-defined]


def test_client_options_are_the_defaults() -> None:
    world = World([ABSENT, ABSENT], read=ReadOptions(consistency=Consistency.ONE))
    world.run(world.operations.get("carts", "ann"))
    world.run(world.operations.get("carts", "ann", ReadOptions(consistency=2)))
    first, second = (call.request.options for call in world.calls)  # type: ignore[attr-defined]
    assert first.consistency == Consistency.ONE.value
    assert second.replicas == 2


def test_rejects_conflicting_options_before_sending() -> None:
    world = World([])
    operations = world.operations
    for steps in (
        operations.put("carts", "ann", b"milk", context=Context(b"x"), blind=Blind.REJECT),
        operations.put("carts", "ann", b"milk", ttl=timedelta(seconds=1), keep_expiry=True),
        operations.put("carts", "ann", b"milk", expire_time=datetime(2030, 1, 1)),
        operations.put("carts", "ann", b"milk", write=WriteOptions(request_id=b"short")),
        operations.touch("carts", "ann", ttl=timedelta(seconds=1), expire_time=datetime.now(timezone.utc)),
        operations.get("carts", "ann", ReadOptions(consistency=-1)),
    ):
        with pytest.raises(InvalidRequestError) as raised:
            world.run(steps)
        assert raised.value.outcome is Outcome.NOT_APPLIED
        assert raised.value.attempts == 0
    assert world.calls == []
