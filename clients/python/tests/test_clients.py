"""Runs the same tests against the blocking and asyncio clients over real connections."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import grpc
import pytest
from both_clients import MakeClient, awaited, finished, listed
from scripted_node import ScriptedNode, fail, hold

from kindred import (
    Absent,
    AsyncClient,
    Cancellation,
    Client,
    ClientClosedError,
    Context,
    InvalidRequestError,
    KindredError,
    Outcome,
    Put,
    PutResult,
    Reason,
    WriteOptions,
)
from kindred.v1 import kv_pb2, types_pb2

DRAINING = fail(grpc.StatusCode.UNAVAILABLE, types_pb2.ERROR_REASON_NODE_DRAINING)


async def test_reads_and_writes(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node)
    match await awaited(client.get("carts", "ann")):
        case Absent(context):
            assert context == Context(b"seen")
        case other:
            pytest.fail(f"{other}")
    result = await awaited(client.put("carts", "ann", "milk", context=context))
    assert isinstance(result, PutResult)
    assert result.versions_held == 1
    _, request = node.received[-1]
    assert isinstance(request, kv_pb2.PutRequest)
    assert (request.value.data, request.context) == (b"milk", b"seen")


async def test_sends_the_token_with_every_call(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node, token="secret")
    await awaited(client.get("carts", "ann"))
    await listed(client.batch_get([("carts", "ann")]))
    pipeline = client.pipeline()
    await finished(await awaited(pipeline.get("carts", "ann")))
    await awaited(pipeline.close())
    assert [metadata["authorization"] for metadata in node.metadata] == ["Bearer secret"] * 3


async def test_uses_a_renewed_token(node: ScriptedNode, make_client: MakeClient) -> None:
    token = node.token = "first"
    client = make_client(node, token=lambda: token)
    pipeline = client.pipeline()
    for name in ("first", "second", "third"):
        token = node.token = name
        await awaited(client.get("carts", "ann"))
        assert node.metadata[-1]["authorization"] == f"Bearer {name}"
        futures = [await awaited(pipeline.put("carts", "ann", b"milk")) for _ in range(20)]
        for future in futures:
            await finished(future)
    node.token = "fourth"
    with pytest.raises(KindredError) as raised:
        await finished(await awaited(pipeline.get("carts", "ann")))
    assert (raised.value.code, raised.value.attempts) == (grpc.StatusCode.UNAUTHENTICATED, 1)
    await awaited(pipeline.close())


async def test_pipeline_survives_a_failing_token_function(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    broken = True

    def token() -> str:
        if broken:
            raise OSError("no response from the identity provider")
        return "first"

    pipeline = make_client(node, token=token, direct_routing=True).pipeline()
    with pytest.raises(KindredError, match="identity provider") as raised:
        await finished(await awaited(pipeline.put("carts", "ann", b"milk")))
    assert (raised.value.code, raised.value.outcome) == (
        grpc.StatusCode.UNAUTHENTICATED,
        Outcome.NOT_APPLIED,
    )
    assert isinstance(raised.value.__cause__, OSError)
    broken = False
    assert isinstance(await finished(await awaited(pipeline.put("carts", "ann", b"milk"))), PutResult)
    await awaited(pipeline.close())


async def test_rejected_operation_survives_a_failing_token_function(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    node.token = "second"
    tokens: list[str | OSError] = ["first", OSError("busy"), "second"]

    def token() -> str:
        next_one = tokens.pop(0)
        if isinstance(next_one, OSError):
            raise next_one
        return next_one

    pipeline = make_client(node, token=token).pipeline()
    assert isinstance(await finished(await awaited(pipeline.put("carts", "ann", b"milk"))), PutResult)
    await awaited(pipeline.close())


async def test_retries_a_failure_and_parses_its_detail(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node, attempts=2)
    node.script = [DRAINING]
    await awaited(client.put("carts", "ann", b"milk"))
    node.script = [DRAINING, DRAINING]
    with pytest.raises(KindredError) as raised:
        await awaited(client.put("carts", "ann", b"milk"))
    error = raised.value
    assert (error.code, error.reason) == (grpc.StatusCode.UNAVAILABLE, Reason.NODE_DRAINING)
    assert (error.outcome, error.attempts, error.endpoint) == (Outcome.NOT_APPLIED, 2, node.address)
    assert isinstance(error.__cause__, grpc.RpcError)


async def test_skips_a_stopped_node_and_reconnects_later(make_client: MakeClient) -> None:
    with ExitStack() as stack:
        stays = stack.enter_context(ScriptedNode())
        goes = ScriptedNode()
        client = make_client(stays, goes)
        for _ in range(4):
            await awaited(client.get("carts", "ann"))
        goes.stop()
        for _ in range(6):
            await awaited(client.get("carts", "ann"))
        back = stack.enter_context(ScriptedNode(goes.port))

        async def until_called() -> None:
            while not back.received:
                await awaited(client.get("carts", "ann"))
                await asyncio.sleep(0.01)

        await asyncio.wait_for(until_called(), 20)


async def test_write_is_not_applied_if_the_connection_is_refused(make_client: MakeClient) -> None:
    node = ScriptedNode()
    node.stop()
    client = make_client(node, attempts=2)
    with pytest.raises(KindredError) as raised:
        await awaited(client.put("carts", "ann", b"milk"))
    assert raised.value.outcome is Outcome.NOT_APPLIED
    assert raised.value.detail is None


async def test_timeout_leaves_the_write_outcome_unknown(node: ScriptedNode, make_client: MakeClient) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    with pytest.raises(KindredError) as raised:
        await awaited(make_client(node).with_options(timeout=0.2).put("carts", "ann", b"milk"))
    release.set()
    assert raised.value.code is grpc.StatusCode.DEADLINE_EXCEEDED
    assert raised.value.outcome is Outcome.UNKNOWN


async def test_streams_batch_results(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node)
    node.script = [DRAINING]
    items = await listed(client.batch_get([("carts", "ann"), ("carts", "ben")]))
    assert [item.index for item in items] == [0, 1]
    assert all(isinstance(item.result, Absent) for item in items)


async def test_pipeline_returns_a_result_for_each_operation(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    pipeline = make_client(node).pipeline(in_flight=8)
    futures = [await awaited(pipeline.get("carts", f"key-{number}")) for number in range(50)]
    futures += [await awaited(pipeline.put("carts", f"key-{number}", b"x")) for number in range(50)]
    await awaited(pipeline.close())
    results = [await finished(future) for future in futures]
    assert [type(result) for result in results] == [Absent] * 50 + [PutResult] * 50
    with pytest.raises(ClientClosedError):
        await awaited(pipeline.get("carts", "ann"))


async def test_pipeline_survives_a_stream_failure(node: ScriptedNode, make_client: MakeClient) -> None:
    def cut(context: grpc.ServicerContext) -> None:
        context.abort(grpc.StatusCode.UNAVAILABLE, "cut")

    node.script = [cut]
    pipeline = make_client(node).pipeline()
    futures = [await awaited(pipeline.put("carts", f"key-{number}", b"x")) for number in range(20)]
    for future in futures:
        assert isinstance(await finished(future), PutResult)
    await awaited(pipeline.close())
    sent: dict[bytes, set[bytes]] = {}
    for _, request in node.received:
        assert isinstance(request, kv_pb2.PipelineRequest)
        for operation in request.operations:
            sent.setdefault(operation.put.key.key, set()).add(operation.put.options.request_id)
    assert len(sent) == 20
    assert all(len(request_ids) == 1 for request_ids in sent.values())


async def test_pipeline_times_out_operations_without_a_response(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    pipeline = make_client(node, timeout=1.5).pipeline()
    future = await awaited(pipeline.put("carts", "ann", b"x"))
    with pytest.raises(KindredError) as raised:
        await finished(future)
    release.set()
    assert raised.value.code is grpc.StatusCode.DEADLINE_EXCEEDED
    assert raised.value.outcome is Outcome.UNKNOWN
    await awaited(pipeline.close())


async def test_closing_a_pipeline_does_not_wait_for_a_node_that_hangs(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    release, waited_for = threading.Event(), threading.Event()

    def hang(context: grpc.ServicerContext) -> None:
        if not release.wait(30):
            waited_for.set()

    node.script = [hang]
    pipeline = make_client(node, timeout=0.3).pipeline()
    future = await awaited(pipeline.get("carts", "ann"))
    with pytest.raises(KindredError):
        await finished(future)
    await awaited(pipeline.close())
    assert not waited_for.is_set()
    release.set()


async def test_closed_client_rejects_operations(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node)
    await awaited(client.get("carts", "ann"))
    await awaited(client.close())
    with pytest.raises(ClientClosedError):
        await awaited(client.get("carts", "ann"))


async def test_closed_client_cannot_rule_out_an_earlier_call(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    client = make_client(node)
    pipeline = client.pipeline()
    await awaited(pipeline.close())
    await awaited(client.close())
    for write, outcome in (None, Outcome.NOT_APPLIED), (WriteOptions(request_id=bytes(16)), Outcome.UNKNOWN):
        for target in client, client.session(), pipeline:
            with pytest.raises(ClientClosedError) as raised:
                await awaited(target.put("carts", "ann", b"x", write=write))
            assert raised.value.outcome is outcome


async def test_closed_client_rejects_batches(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node)
    await awaited(client.close())
    with pytest.raises(ClientClosedError):
        await listed(client.batch_get([("carts", "ann")]))


async def test_closing_cancels_in_flight_writes_with_an_unknown_outcome(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    client = make_client(node)
    if isinstance(client, AsyncClient):
        waiting = asyncio.ensure_future(client.put("carts", "ann", b"milk"))
    else:
        waiting = asyncio.ensure_future(asyncio.to_thread(client.put, "carts", "ann", b"milk"))
    await asyncio.to_thread(node.arrived.wait, 10)
    await awaited(client.close())
    with pytest.raises(KindredError) as raised:
        await waiting
    release.set()
    assert raised.value.code is grpc.StatusCode.CANCELLED
    assert raised.value.outcome is Outcome.UNKNOWN


async def test_closing_cancels_batches_too(node: ScriptedNode, make_client: MakeClient) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    client = make_client(node)
    mutations = [Put("carts", "ann", b"milk")]
    if isinstance(client, AsyncClient):
        waiting = asyncio.ensure_future(listed(client.batch_write(mutations)))
    else:
        waiting = asyncio.ensure_future(asyncio.to_thread(lambda: list(client.batch_write(mutations))))
    await asyncio.to_thread(node.arrived.wait, 10)
    await awaited(client.close())
    with pytest.raises(KindredError) as raised:
        await waiting
    release.set()
    assert raised.value.code is grpc.StatusCode.CANCELLED
    assert raised.value.outcome is Outcome.UNKNOWN


async def test_a_batch_reads_all_results_before_it_yields_any(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    batch = make_client(node, timeout=60).batch_get([("carts", f"key-{number}") for number in range(1_000)])
    if isinstance(batch, AsyncIterator):
        first = await batch.__anext__()
    else:
        first = next(batch)
    assert isinstance(first.result, Absent)
    # The call has already ended, so a slow consumer can't make it time out.
    node.stop()
    rest = await listed(batch)
    assert len(rest) == 999
    assert [item.result for item in rest if not isinstance(item.result, Absent)] == []


async def test_monitors_an_endpoint_that_fails_right_after_recovering(node: ScriptedNode) -> None:
    async with AsyncClient(node.address) as client:
        endpoints = client._operations.endpoints
        found_twice = asyncio.Event()
        found = endpoints.ready
        times = 0

        def found_and_broken(index: int) -> None:
            nonlocal times
            times += 1
            found(index)
            if times == 1:
                endpoints.broke(index)
            else:
                found_twice.set()

        endpoints.ready = found_and_broken  # type: ignore[method-assign]
        await client.get("carts", "ann")
        await asyncio.wait_for(found_twice.wait(), 10)
        assert endpoints.is_ready(0)


async def test_rejects_invalid_options(make_client: MakeClient) -> None:
    for options in ({"timeout": 0}, {"attempts": 0}, {"update_attempts": 0}):
        with pytest.raises(InvalidRequestError):
            make_client("127.0.0.1:1", **options)
    with pytest.raises(InvalidRequestError):
        make_client()
    with pytest.raises(InvalidRequestError):
        make_client("127.0.0.1:1").session(keys_max=0)
    with pytest.raises(InvalidRequestError):
        make_client("127.0.0.1:1").pipeline(in_flight=0)


def test_one_thread_can_cancel_the_call_of_another(node: ScriptedNode) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    cancellation = Cancellation()
    with Client(node.address) as client, ThreadPoolExecutor() as threads:
        waiting = threads.submit(client.with_cancellation(cancellation).put, "carts", "ann", b"milk")
        node.arrived.wait(10)
        cancellation.cancel()
        error = waiting.exception(10)
        release.set()
        assert isinstance(error, KindredError)
        assert error.code is grpc.StatusCode.CANCELLED
        assert error.outcome is Outcome.UNKNOWN
        with pytest.raises(KindredError) as raised:
            client.with_cancellation(cancellation).put("carts", "ann", b"milk")
        assert raised.value.outcome is Outcome.NOT_APPLIED
        client.put("carts", "ann", b"milk")


async def test_canceling_a_task_cancels_its_call(node: ScriptedNode) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    async with AsyncClient(node.address) as client:
        waiting = asyncio.create_task(client.put("carts", "ann", b"milk"))
        await asyncio.to_thread(node.arrived.wait, 10)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        release.set()
        await client.put("carts", "ann", b"milk")


def test_session_serializes_operations_on_one_key(node: ScriptedNode) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    with Client(node.address) as client, ThreadPoolExecutor() as threads:
        session = client.session()
        first = threads.submit(session.put, "carts", "ann", b"milk")
        node.arrived.wait(10)
        second = threads.submit(session.get, "carts", "ann")
        session.get("carts", "ben")
        assert not second.done()
        release.set()
        first.result(10)
        second.result(10)
    _, read = node.received[-1]
    assert isinstance(read, kv_pb2.GetRequest)
    assert read.options.min_context == b"written"


def test_queued_session_operation_can_be_canceled(node: ScriptedNode) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    cancellation = Cancellation()
    with Client(node.address) as client, ThreadPoolExecutor() as threads:
        session = client.session()
        first = threads.submit(session.put, "carts", "ann", b"milk")
        node.arrived.wait(10)
        second = threads.submit(session.with_cancellation(cancellation).put, "carts", "ann", b"eggs")
        while not cancellation._calls:
            time.sleep(0.001)
        third = threads.submit(session.get, "carts", "ann")
        cancellation.cancel()
        error = second.exception(5)
        assert isinstance(error, KindredError)
        assert (error.code, error.outcome) == (grpc.StatusCode.CANCELLED, Outcome.NOT_APPLIED)
        session.get("carts", "ben")
        assert not first.done()
        assert not third.done()
        release.set()
        third.result(10)
    assert [method for method, _ in node.received] == ["Put", "Get", "Get"]


def test_queued_session_operation_times_out(node: ScriptedNode) -> None:
    start_call, release = threading.Event(), threading.Event()

    def change(current: object) -> bytes:
        start_call.set()
        release.wait(60)
        return b"milk"

    # The update's read must also fit in the timeout, even on a busy machine.
    with Client(node.address, timeout=3) as client, ThreadPoolExecutor() as threads:
        session = client.session()
        first = threads.submit(session.update, "carts", "ann", change)
        start_call.wait(10)
        for late, outcome in (
            (threads.submit(session.get, "carts", "ann"), Outcome.NONE),
            (threads.submit(session.delete, "carts", "ann"), Outcome.NOT_APPLIED),
        ):
            error = late.exception(30)
            assert isinstance(error, KindredError)
            assert (error.code, error.outcome) == (grpc.StatusCode.DEADLINE_EXCEEDED, outcome)
        assert not first.done()
        release.set()


async def test_async_session_serializes_operations_on_one_key(node: ScriptedNode) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    async with AsyncClient(node.address) as client:
        session = client.session()
        first = asyncio.create_task(session.put("carts", "ann", b"milk"))
        await asyncio.to_thread(node.arrived.wait, 10)
        second = asyncio.create_task(session.get("carts", "ann"))
        await session.get("carts", "ben")
        assert not second.done()
        release.set()
        await asyncio.gather(first, second)
    _, read = node.received[-1]
    assert isinstance(read, kv_pb2.GetRequest)
    assert read.options.min_context == b"written"


def test_threads_can_share_a_client(node: ScriptedNode) -> None:
    with Client(node.address) as client, ThreadPoolExecutor(16) as threads, client.pipeline() as pipeline:
        unary = [threads.submit(client.get, "carts", f"key-{number}") for number in range(64)]
        piped = [threads.submit(pipeline.get, "carts", f"key-{number}") for number in range(64)]
        assert all(isinstance(future.result(10), Absent) for future in unary)
        assert all(isinstance(future.result(10).result(10), Absent) for future in piped)


async def test_update_accepts_a_coroutine_function(node: ScriptedNode) -> None:
    async def change(current: object) -> bytes:
        await asyncio.sleep(0)
        return b"milk"

    async with AsyncClient(node.address) as client:
        result = await client.update("carts", "ann", change)
    assert result.value is not None
    assert result.value.data == b"milk"
