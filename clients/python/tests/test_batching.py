"""Tests automatic batching in both clients. Calls that the node holds provide the concurrency."""

from __future__ import annotations

import asyncio
import functools
import math
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from both_clients import MakeClient, awaited, start_call
from scripted_node import ScriptedNode, fail
from waiting import until

from kindred import (
    Absent,
    Cancellation,
    Client,
    Found,
    KindredError,
    Outcome,
    Reason,
    _batching,
    _call_window,
    _pacer,
)
from kindred.v1 import kv_pb2, types_pb2

DRAINING = fail(grpc.StatusCode.UNAVAILABLE, types_pb2.ERROR_REASON_NODE_DRAINING)


class BatchingNode(ScriptedNode):
    """Holds unary gets of the key "busy", and handles a batched operation as its key says."""

    def __init__(self) -> None:
        self.release = threading.Event()
        self.holding: list[None] = []
        self.opened: list[None] = []
        self.ended: list[None] = []
        self.batched: list[kv_pb2.Operation] = []
        self.serves_pipeline = True
        super().__init__()

    def Get(self, request: kv_pb2.GetRequest, context: grpc.ServicerContext) -> kv_pb2.GetResponse:
        if request.key.key != b"busy":
            return super().Get(request, context)
        self.holding.append(None)
        self.release.wait()
        return self._found()

    def Pipeline(
        self, request_iterator: Iterator[kv_pb2.PipelineRequest], context: grpc.ServicerContext
    ) -> Iterator[kv_pb2.PipelineResponse]:
        self.opened.append(None)
        over = threading.Event()
        context.add_callback(over.set)
        context.add_callback(lambda: self.ended.append(None))
        if not self.serves_pipeline:
            context.abort(grpc.StatusCode.UNIMPLEMENTED, "unknown method")
        ignored = False
        for operation in (each for request in request_iterator for each in request.operations):
            self.batched.append(operation)
            result = self._result(operation)
            match getattr(operation, operation.WhichOneof("op") or "").key.key:
                case b"ignore":
                    ignored = True
                    continue
                case b"break":
                    context.abort(grpc.StatusCode.INVALID_ARGUMENT, "another call was invalid")
                case b"end":
                    return
                case b"drain":
                    DRAINING(context)
                case b"empty":
                    result = kv_pb2.OperationResult(id=operation.id)
                case b"exists":
                    result = rejection(operation, 6, types_pb2.ERROR_REASON_KEY_EXISTS)
                case b"expired":
                    result = rejection(operation, 16, types_pb2.ERROR_REASON_UNSPECIFIED)
            yield kv_pb2.PipelineResponse(results=[result])
        if ignored:
            over.wait()


def rejection(operation: kv_pb2.Operation, code: int, reason: Any) -> kv_pb2.OperationResult:
    detail = types_pb2.ErrorDetail(reason=reason, write_outcome=types_pb2.WRITE_OUTCOME_NOT_APPLIED)
    return kv_pb2.OperationResult(id=operation.id, status=types_pb2.ItemStatus(code=code, detail=detail))


def batchers(client: Any) -> list[Any]:
    connections = client._connections
    if isinstance(client, Client):
        return list(connections._batchers.values())
    return list(connections._current().batchers.values())


@pytest.fixture(autouse=True)
async def _no_time_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_batching, "STALL_S", math.inf)
    monkeypatch.setattr(_batching, "PAUSE_S", math.inf)
    monkeypatch.setattr(_call_window, "STUCK_S", 600.0)
    monkeypatch.setattr(_batching, "STREAM_LIFETIME_S", 600.0)
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(64))


@pytest.fixture
def node() -> Iterator[BatchingNode]:
    with BatchingNode() as node:
        yield node
        node.release.set()


@pytest.fixture
async def busy(node: BatchingNode, make_client: MakeClient) -> AsyncIterator[Callable[..., Any]]:
    """Creates a client that has enough calls in flight to batch the next one."""
    calls: list[asyncio.Task[Any]] = []

    async def make(*, probes: bool = True, **options: Any) -> Any:
        client = make_client(node, timeout=60, **options)
        # Start one call at a time. Otherwise, a thread that is delayed past the probe could be batched.
        for _ in range(_batching.CALLS_MIN):
            calls.append(start_call(client.get, "carts", "busy"))
            await until(lambda: len(node.holding) == len(calls))
        if probes:
            await until(lambda: node.ended and batchers(client)[0]._probe is None)
        return client

    yield make
    node.release.set()
    await asyncio.gather(*calls, return_exceptions=True)


def put(client: Any, key: str, value: bytes = b"milk") -> asyncio.Task[Any]:
    return start_call(client.put, "carts", key, value)


async def error_of(call: asyncio.Task[Any]) -> KindredError:
    with pytest.raises(KindredError) as raised:
        await call
    return raised.value


async def test_lone_calls_stay_unary(node: BatchingNode, make_client: MakeClient) -> None:
    client = make_client(node, timeout=60)
    for _ in range(20):
        await put(client, "ann")
    assert (len(node.received), node.opened) == (20, [])


async def test_batched_calls_keep_their_trace_contexts(node: BatchingNode, busy: Any) -> None:
    span: ContextVar[dict[str, str] | None] = ContextVar("span", default=None)
    client = await busy(trace_context=span.get)
    calls = []
    for key in ("ann", "ben", "expired"):
        span.set({"traceparent": key, "tracestate": f"a={key}"})
        calls.append(put(client, key))
    await asyncio.gather(*calls)
    sent = {each.put.key.key.decode(): (each.traceparent, each.tracestate) for each in node.batched}
    assert sent == {key: (key, f"a={key}") for key in ("ann", "ben", "expired")}
    # The call that the stream rejected falls back to a unary RPC.
    assert [each.get("traceparent") for each in node.metadata] == ["expired"]


async def test_concurrent_calls_share_a_stream(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    results = await asyncio.gather(*(put(client, f"key-{number}") for number in range(20)))
    assert {result.context.token for result in results} == {b"written"}
    assert isinstance(await start_call(client.get, "carts", "ann"), Absent)
    assert (await start_call(client.delete, "carts", "ann")).versions_held == 1
    assert (node.received, len(node.batched), len(node.opened)) == ([], 22, 2)
    assert all(0 < operation.timeout.ToNanoseconds() <= 60e9 for operation in node.batched)


async def test_error_fails_only_its_call(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    error = await error_of(put(client, "exists"))
    assert (error.code, error.reason) == (grpc.StatusCode.ALREADY_EXISTS, Reason.KEY_EXISTS)
    assert (error.outcome, error.attempts) == (Outcome.NOT_APPLIED, 1)
    await put(client, "ann")
    assert (node.received, len(node.opened)) == ([], 2)


async def test_empty_result_pauses_batching(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    assert (await error_of(put(client, "empty"))).outcome is Outcome.UNKNOWN
    await put(client, "ann")
    assert (len(node.received), len(node.batched)) == (1, 1)


async def test_large_crdt_keeps_updates_unary(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    members = types_pb2.Members(members=[b"x" * 70_000])
    node.held = types_pb2.Version(merged=types_pb2.MergedValue(set=members))
    for member in ("y" * 5_000, "z"):  # The first request is too large to be batched.
        await start_call(client.set("carts", "ann").add, member)
    assert ([method for method, _ in node.received], node.batched) == (["Update", "Update"], [])


async def test_deadline_fails_only_its_call(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    await put(client, "ann")
    error = await error_of(put(client.with_options(timeout=0.2), "ignore"))
    assert error.code is grpc.StatusCode.DEADLINE_EXCEEDED
    await put(client, "ben")
    # On a slow machine, the call can time out before it is sent.
    assert error.outcome is (Outcome.UNKNOWN if len(node.batched) == 3 else Outcome.NOT_APPLIED)
    assert (node.received, len(node.opened)) == ([], 2)


async def cancel_a_put(node: BatchingNode, client: Any) -> None:
    cancellation = Cancellation()
    call = put(client.with_cancellation(cancellation) if isinstance(client, Client) else client, "ignore")
    await until(lambda: node.batched)
    if isinstance(client, Client):
        cancellation.cancel()
        error = await error_of(call)
        assert (error.code, error.outcome) == (grpc.StatusCode.CANCELLED, Outcome.UNKNOWN)
    else:
        call.cancel()
        with pytest.raises(asyncio.CancelledError):
            await call


async def test_cancellation_fails_only_its_call(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    await cancel_a_put(node, client)
    await put(client, "ann")
    assert (node.received, len(node.opened)) == ([], 2)


async def test_retired_stream_is_canceled_if_no_caller_waits(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    await cancel_a_put(node, client)
    await put(client.with_options(timeout=6_000), "ann")  # This deadline needs a new stream.
    await until(lambda: len(node.ended) == 2 and not batchers(client)[0]._pending)
    await put(client, "ben")
    assert node.received == []


async def test_stream_that_is_abandoned_while_it_starts_is_canceled(node: BatchingNode) -> None:
    started = threading.Event()
    with Client(node.address, timeout=60) as client:
        pipeline = client._connections.methods(0)["Pipeline"]

        def start_slowly(*arguments: Any, **options: Any) -> Any:
            rpc = pipeline(*arguments, **options)
            started.wait()
            return rpc

        batcher = batchers(client)[0]
        batcher._pipeline, batcher._verified = start_slowly, True
        client._operations.endpoints.in_flight += [None] * _batching.CALLS_MIN
        await cancel_a_put(node, client)
        batcher.retire()
        started.set()
        await until(lambda: node.ended)
        assert node.received == []


@pytest.mark.parametrize("key", ["break", "end"])
async def test_broken_stream_is_retried_as_unary(node: BatchingNode, busy: Any, key: str) -> None:
    client = await busy()
    await put(client, key)
    await put(client, "ann")
    retried: Any = node.received[0][1]
    assert retried.options.retry
    assert retried.options.request_id == node.batched[0].put.options.request_id
    assert (len(node.received), len(node.batched)) == (2, 1)


async def test_broken_stream_leaves_the_outcome_unknown(busy: Any) -> None:
    error = await error_of(put(await busy(attempts=1, batching=True), "break"))
    assert (error.code, error.outcome) == (grpc.StatusCode.UNAVAILABLE, Outcome.UNKNOWN)


@pytest.mark.parametrize("key", ["drain", "expired"])
async def test_unexecuted_call_is_resent_in_the_same_attempt(node: BatchingNode, busy: Any, key: str) -> None:
    await put(await busy(attempts=1, batching=True), key)
    assert node.received == [("Put", node.batched[0].put)]


async def test_endpoint_without_pipeline_gets_unary_calls(node: BatchingNode, busy: Any) -> None:
    node.serves_pipeline = False
    await put(await busy(attempts=1, batching=True), "ann")
    assert (len(node.received), len(node.opened)) == (1, 1)


@pytest.mark.parametrize("options", [{"batching": False}, {"attempts": 1}])
async def test_options_turn_batching_off(node: BatchingNode, busy: Any, options: dict[str, Any]) -> None:
    client = await busy(probes=False, **options)
    await put(client, "ann")
    assert (len(node.received), node.opened, batchers(client)[0]._probe) == (1, [], None)


@pytest.mark.parametrize("batching", [None, True])
async def test_instrumentation_turns_batching_off_by_default(
    node: BatchingNode, busy: Any, monkeypatch: pytest.MonkeyPatch, batching: bool | None
) -> None:
    for api in (grpc, grpc.aio):
        create = api.insecure_channel
        monkeypatch.setattr(api, "insecure_channel", functools.wraps(create)(functools.partial(create)))
    client = await busy(probes=batching, batching=batching)
    await put(client, "ann")
    assert (len(node.opened), batchers(client)[0]._probe) == (2 if batching else 0, None)


async def test_unsuitable_calls_stay_unary(node: BatchingNode, busy: Any) -> None:
    tokens = ["old"]
    client = await busy(token=lambda: tokens[-1])
    await put(client, "large", bytes(5_000))
    await start_call(
        functools.partial(client.compare_and_set, revision=1, return_current=True), "locks", "a", b""
    )
    node.held = types_pb2.Version(value=types_pb2.Value(data=bytes(70_000)))
    for _ in range(2):
        assert isinstance(await start_call(client.get, "carts", "ann"), Found)
    tokens.append("new")
    await put(client, "ann")
    assert [method for method, _ in node.received] == ["Put", "Put", "Get", "Put"]
    assert node.metadata[-1]["authorization"] == "Bearer new"


async def fill_window(client: Any) -> tuple[Any, list[Any]]:
    window = batchers(client)[0].window
    window.set_probing(False)
    return window, list(iter(window.try_enter, None))


async def test_waiting_calls_go_out_oldest_first(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    window, slots = await fill_window(client)
    calls: list[asyncio.Task[Any]] = []
    for key in ("ann", "ben", "cem"):
        calls.append(put(client, key))
        await until(lambda: len(window.waiting) == len(calls))
    window.leave(slots[0])
    await asyncio.gather(*calls)
    assert ([each.put.key.key for each in node.batched], node.received) == ([b"ann", b"ben", b"cem"], [])


async def test_call_that_ends_while_it_waits_is_not_sent(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    window, slots = await fill_window(client)
    error = await error_of(put(client.with_options(timeout=0.05), "late"))
    assert (error.code, error.outcome) == (grpc.StatusCode.DEADLINE_EXCEEDED, Outcome.NOT_APPLIED)

    cancellation = Cancellation()
    call = put(client.with_cancellation(cancellation) if isinstance(client, Client) else client, "canceled")
    await until(lambda: window.waiting)
    cancellation.cancel()
    call.cancel()
    await until(lambda: not window.waiting)

    call = put(client, "closed")
    await until(lambda: window.waiting)
    await awaited(client.close())
    window.leave(slots[0])
    assert (await error_of(call)).outcome is Outcome.NOT_APPLIED
    assert (node.batched, node.received) == ([], [])


async def test_window_skips_a_call_that_has_little_time_left() -> None:
    window = _call_window.CallWindow()
    slots = list(iter(window.try_enter, None))
    late, patient = window.wait(0, lambda: None), window.wait(600, lambda: None)
    window.leave(slots[0])
    assert late.slot is None
    assert patient.slot is not None


def test_window_extends_a_timeout_by_the_wait_up_to_the_last_success(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 0.0
    monkeypatch.setattr(_call_window, "time", SimpleNamespace(monotonic=lambda: now))
    window = _call_window.CallWindow(3)
    slots = list(iter(window.try_enter, None))
    waiters = [window.wait(5, lambda: None, 3, grace) for grace in (0, 2, 60)]
    now = 3.0
    window.leave(slots[0], succeeded=True)
    now = 4.0
    window.leave(slots[1])
    assert [window.time_left(each) for each in waiters] == [1, 3, 4]


def test_window_follows_the_speed_of_its_calls(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 0.0
    monkeypatch.setattr(_call_window, "time", SimpleNamespace(monotonic=lambda: now))
    window = _call_window.CallWindow()
    window.set_probing(True)
    slots = list(iter(window.try_enter, None))
    window.widen_gradually()
    window.leave(slots[0], succeeded=True)
    window.leave(slots[1])
    assert len(list(iter(window.try_enter, None))) == 3
    now = 0.6
    for slow in slots[2:4]:
        window.leave(slow, succeeded=True)
    assert len(list(iter(window.try_enter, None))) == 1


async def test_a_burst_starts_over_several_iterations() -> None:
    pacer = _pacer.Pacer()
    waits = [asyncio.create_task(pacer.wait()) for _ in range(10 * _pacer.STARTS_PER_ITERATION)]
    await waits[0]
    waits[-1].cancel()
    assert not waits[-2].done()
    await asyncio.gather(*waits[:-1])


def test_window_counts_bytes_and_keeps_the_order() -> None:
    window = _call_window.CallWindow(100)
    oversized = window.try_enter(150)
    heavy, other, light = (window.wait(600, lambda: None, weight) for weight in (60, 60, 10))
    assert oversized is not None
    window.leave(oversized)
    assert [bool(each.slot) for each in (heavy, other, light)] == [True, False, False]
    assert window.try_enter(10) is None
    window.cancel(other)
    assert light.slot is not None


async def test_stuck_calls_stop_counting(busy: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    client = await busy()
    await fill_window(client)
    monkeypatch.setattr(_call_window, "STUCK_S", 0.01)
    await put(client, "ann")


@pytest.mark.parametrize("has_served", [True, False])
async def test_waiting_call_leaves_a_paused_node_only_if_it_has_served_streams(
    node: BatchingNode, make_client: MakeClient, has_served: bool
) -> None:
    node.serves_pipeline = has_served
    with BatchingNode() as other:
        client = make_client(node, other, timeout=60, attempts=1, batching=True, direct_routing=False)
        await put(client, "connect")
        endpoints = client._operations.endpoints
        await until(lambda: all(map(endpoints.is_ready, (0, 1))))
        endpoints.in_flight.extend([None] * _batching.CALLS_MIN)
        while not node.opened:
            await put(client, "probe")
        endpoints.in_flight.clear()
        await until(lambda: batchers(client)[0]._probe is None)
        window, slots = await fill_window(client)
        calls = [put(client, f"key-{number}") for number in range(4)]
        await until(lambda: len(window.waiting) + sum(each.done() for each in calls) == len(calls))
        assert window.waiting
        expected = len(node.received) + (0 if has_served else len(window.waiting))
        batchers(client)[0]._pause()
        window.leave(slots[0])
        await asyncio.gather(*calls)
        assert len(node.received) == expected


@pytest.mark.parametrize(("limit", "value"), [("STALL_S", -math.inf), ("CALLS_MAX", 1)])
async def test_calls_avoid_a_backlog(
    node: BatchingNode, busy: Any, monkeypatch: pytest.MonkeyPatch, limit: str, value: int
) -> None:
    client = await busy()
    await cancel_a_put(node, client)
    monkeypatch.setattr(_batching, limit, value)
    await put(client, "ann")
    assert len(node.received) == 1


@pytest.mark.parametrize(("limit", "value"), [("STREAM_LIFETIME_S", 0.01), ("STREAM_BYTES_MAX", 1)])
async def test_streams_are_short_lived(
    node: BatchingNode, busy: Any, monkeypatch: pytest.MonkeyPatch, limit: str, value: float
) -> None:
    client = await busy()
    monkeypatch.setattr(_batching, limit, value)
    for ended in (2, 3):
        await put(client, "ann")
        await until(lambda: len(node.ended) == ended)  # noqa: B023
    assert node.received == []


async def test_close_fails_the_calls_in_flight(node: BatchingNode, busy: Any) -> None:
    client = await busy()
    call = put(client, "ignore")
    await until(lambda: node.batched)
    await awaited(client.close())
    error = await error_of(call)
    assert (error.code, error.outcome) == (grpc.StatusCode.CANCELLED, Outcome.UNKNOWN)
    await until(lambda: len(node.ended) == 2)


async def test_many_callers_on_a_real_cluster(
    cluster: list[str], make_client: MakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A node on a slow machine sheds load, which can reject both calls and probes.
    monkeypatch.setattr(_batching, "PAUSE_S", 0.0)
    client = make_client(*cluster, timeout=240, attempts=1_000)
    streams: set[object] = set()

    async def caller(number: int) -> None:
        turn = 0
        while turn < 5 or not streams:
            turn += 1
            key = f"batched/{type(client).__name__}/{number}/{turn}"
            await start_call(client.put, "default", key, f"{number} {turn}")
            assert (await start_call(client.get, "default", key)).value.text == f"{number} {turn}"
            await start_call(client.delete, "default", key)
            current = [each.stream for each in batchers(client)]
            streams.update(stream for stream in current if stream and stream.last_id)
            assert turn < 500, "no call was batched"

    await asyncio.gather(*(caller(number) for number in range(32)))


LEAVING = """
import asyncio, os, sys, threading, kindred
from kindred import _asyncio, _batching, _blocking, _fork

_asyncio.CALLS_MIN = _blocking.CALLS_MIN = 1
_batching.STREAM_LIFETIME_S = _fork._IDLE_WITHIN_S = 600
client = kindred.Client(sys.argv[1], timeout=60)

def open_a_stream():
    client.get("carts", "ann")
    while client._connections._batchers[0].stream is None:
        client.get("carts", "ann")

open_a_stream()
if (child := os.fork()) == 0:
    os._exit(_fork._unusable)
assert os.waitpid(child, 0)[1] == 0
open_a_stream()

async def main():
    client = kindred.AsyncClient(sys.argv[1], timeout=60)
    await client.get("carts", "ann")
    while client._connections._current().batchers[0].stream is None:
        await client.get("carts", "ann")

asyncio.run(main())
"""


def test_open_stream_blocks_neither_a_fork_nor_the_exit(node: BatchingNode) -> None:
    command = [sys.executable, "-c", LEAVING, node.address]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr
