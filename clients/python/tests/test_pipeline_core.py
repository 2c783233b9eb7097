"""Tests how a pipeline groups operations and handles stream failures."""

from __future__ import annotations

from typing import Any

import grpc
import pytest
from play import World, broken, rejected

from kindred import Absent, InvalidRequestError, KindredError, Outcome, Reason
from kindred import _pipeline as pipeline
from kindred._pipeline import PipelineCore, Stream
from kindred.v1 import kv_pb2, types_pb2

STORED = kv_pb2.PutResponse()
ABSENT = kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_ABSENT)


def get(core: PipelineCore[str], world: World, key: str) -> Stream[str]:
    request = world.operations.requests.get("carts", key, None)
    return core.submit(kv_pb2.Operation(get=request), request, pipeline.get_result, key)[0]


def put(core: PipelineCore[str], world: World, key: str, data: bytes = b"milk") -> Stream[str]:
    request = world.operations.requests.put("carts", key, data, None, None, None, None, False, None)
    return core.submit(kv_pb2.Operation(put=request), request, pipeline.put_result, key)[0]


def one_endpoint(**settings: Any) -> tuple[World, PipelineCore[str]]:
    world = World(endpoints=["a:1"], **settings)
    return world, PipelineCore(world.operations)


def group(core: PipelineCore[str], stream: Stream[str]) -> list[kv_pb2.Operation]:
    message = core.next_group(stream)
    return list(message.operations) if message else []


def test_combines_queued_operations_into_one_message() -> None:
    world, core = one_endpoint()
    for number in range(5):
        stream = get(core, world, f"key-{number}")
    operations = group(core, stream)
    assert [operation.get.key.key for operation in operations] == [b"key-%d" % number for number in range(5)]
    assert len({operation.id for operation in operations}) == 5
    assert group(core, stream) == []
    assert core.outstanding == 5


def test_a_message_has_at_most_a_thousand_operations() -> None:
    world, core = one_endpoint()
    for number in range(1_001):
        stream = get(core, world, f"key-{number}")
    assert len(group(core, stream)) == 1_000
    assert len(group(core, stream)) == 1


def test_a_message_has_at_most_a_mebibyte_unless_one_operation_is_larger() -> None:
    world, core = one_endpoint()
    for size in (600_000, 600_000, 2_000_000, 10):
        stream = put(core, world, "ann", b"x" * size)
    assert [len(group(core, stream)) for _ in range(4)] == [1, 1, 1, 1]
    with pytest.raises(InvalidRequestError):
        put(core, world, "ann", b"x" * (4 * 1024 * 1024))
    assert core.outstanding == 4


def test_each_operation_carries_its_remaining_time() -> None:
    world, core = one_endpoint(timeout=2.5)
    stream = get(core, world, "ann")
    world.now += 1
    (operation,) = group(core, stream)
    assert operation.timeout.ToTimedelta().total_seconds() == pytest.approx(1.5)


def test_matches_results_by_id_in_any_order() -> None:
    world, core = one_endpoint()
    get(core, world, "ann")
    stream = get(core, world, "ben")
    ann, ben = group(core, stream)
    results = [kv_pb2.OperationResult(id=ben.id, get=ABSENT), kv_pb2.OperationResult(id=ann.id, get=ABSENT)]
    completed = core.on_response(stream, kv_pb2.PipelineResponse(results=results))
    assert [each.sink for each in completed] == ["ben", "ann"]
    assert all(isinstance(each.result, Absent) for each in completed)
    assert core.outstanding == 0
    assert core.on_response(stream, kv_pb2.PipelineResponse(results=results)) == []


def test_distributes_operations_in_round_robin_order() -> None:
    world = World()
    core: PipelineCore[str] = PipelineCore(world.operations)
    streams = [get(core, world, f"key-{number}") for number in range(6)]
    assert [stream.endpoint for stream in streams] == [0, 1, 2, 0, 1, 2]
    assert streams[0] is streams[3]


def test_retries_elsewhere_with_the_same_request_id_when_a_stream_breaks() -> None:
    world = World(endpoints=["a:1", "b:1"])
    core: PipelineCore[str] = PipelineCore(world.operations)
    stream = put(core, world, "ann")
    (first,) = group(core, stream)
    assert core.ended(stream, broken()) == []
    assert core.delayed
    assert core.until_tick() == pytest.approx(0.025)
    world.now += 0.03
    completed, ((other, new),) = core.tick()
    assert completed == []
    assert new
    assert other.endpoint != stream.endpoint
    (again,) = group(core, other)
    first.put.options.retry = True
    assert again.put == first.put
    assert core.outstanding == 1


def test_in_flight_writes_are_unknown_and_queued_writes_are_not_applied() -> None:
    world, core = one_endpoint(attempts=1)
    stream = put(core, world, "written")
    group(core, stream)
    put(core, world, "waiting")
    outcomes = {each.sink: each.error.outcome for each in core.ended(stream, broken()) if each.error}
    assert outcomes == {"written": Outcome.UNKNOWN, "waiting": Outcome.NOT_APPLIED}
    assert core.outstanding == 0


def test_draining_node_reports_writes_as_not_applied() -> None:
    world, core = one_endpoint(attempts=1)
    stream = put(core, world, "ann")
    group(core, stream)
    (completed,) = core.ended(stream, rejected(Reason.NODE_DRAINING))
    assert completed.error is not None
    assert completed.error.outcome is Outcome.NOT_APPLIED


def test_clean_stream_end_does_not_mark_the_endpoint_broken() -> None:
    world, core = one_endpoint()
    stream = get(core, world, "ann")
    group(core, stream)
    assert core.ended(stream, None) == []
    assert world.endpoints.is_ready(0)


def test_retries_only_transiently_failed_operations() -> None:
    world, core = one_endpoint()
    get(core, world, "ann")
    stream = get(core, world, "ben")
    ann, ben = group(core, stream)
    results = [
        kv_pb2.OperationResult(id=ann.id, status=status(types_pb2.ERROR_REASON_NODE_OVERLOADED)),
        kv_pb2.OperationResult(id=ben.id, status=status(types_pb2.ERROR_REASON_BUCKET_UNKNOWN)),
    ]
    (completed,) = core.on_response(stream, kv_pb2.PipelineResponse(results=results))
    assert completed.sink == "ben"
    assert isinstance(completed.error, KindredError)
    world.now += 1
    core.tick()
    assert [operation.get.key.key for operation in group(core, stream)] == [b"ann"]


def test_operation_without_a_response_times_out() -> None:
    world, core = one_endpoint(timeout=1)
    stream = put(core, world, "written")
    group(core, stream)
    put(core, world, "waiting")
    world.now += 0.9
    assert core.tick() == ([], [])
    world.now += 0.2
    completed, _ = core.tick()
    outcomes = {each.sink: each.error for each in completed}
    assert {sink: error.outcome for sink, error in outcomes.items() if error} == {
        "written": Outcome.UNKNOWN,
        "waiting": Outcome.NOT_APPLIED,
    }
    assert all(error and error.code is grpc.StatusCode.DEADLINE_EXCEEDED for error in outcomes.values())
    assert core.outstanding == 0
    assert group(core, stream) == []


def test_only_reads_leave_an_unresponsive_endpoint() -> None:
    world = World(endpoints=["a:1", "b:1"])
    world.endpoints.monitored = True
    world.endpoints.broke(1)
    core: PipelineCore[str] = PipelineCore(world.operations)
    get(core, world, "sent")
    stream = put(core, world, "written")
    read, write = group(core, stream)
    assert not write.put.options.start_by_micros
    get(core, world, "queued")
    put(core, world, "waiting")
    world.endpoints.ready(1)
    world.endpoints.health[0].ejected = world.endpoints.health[0].unresponsive = True
    assert core.tick() == ([], [])
    world.now += 0.03
    _, ((other, _), _) = core.tick()
    assert other.endpoint == 1
    assert [operation.get.key.key for operation in group(core, other)] == [b"sent", b"queued"]
    assert [operation.put.key.key for operation in group(core, stream)] == [b"waiting"]
    late = [kv_pb2.OperationResult(id=read.id, get=ABSENT), kv_pb2.OperationResult(id=write.id, put=STORED)]
    completed = core.on_response(stream, kv_pb2.PipelineResponse(results=late))
    assert [each.sink for each in completed] == ["written"]
    assert core.outstanding == 3


def test_a_read_waits_for_an_unresponsive_endpoint_on_its_last_attempt() -> None:
    world = World(attempts=1)
    world.endpoints.monitored = True
    core: PipelineCore[str] = PipelineCore(world.operations)
    stream = get(core, world, "ann")
    world.endpoints.health[stream.endpoint].unresponsive = True
    assert core.tick() == ([], [])
    assert len(group(core, stream)) == 1


def status(reason: types_pb2.ErrorReason.ValueType) -> types_pb2.ItemStatus:
    return types_pb2.ItemStatus(code=14, detail=types_pb2.ErrorDetail(reason=reason, safe_to_retry=True))
