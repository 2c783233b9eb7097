"""Tests CRDTs with both clients over real connections."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import timedelta
from typing import Any

import grpc
import pytest
from both_clients import MakeClient, awaited, finished, listed, start_call
from scripted_node import ScriptedNode, fail, hold
from waiting import until, wait_until

from kindred import (
    AsyncClient,
    Client,
    Consistency,
    InvalidRequestError,
    KindredError,
    Outcome,
    ReadOptions,
    Reason,
    Value,
    WriteOptions,
)
from kindred._data_types import Sum
from kindred.v1 import kv_pb2, types_pb2

DRAINING = fail(grpc.StatusCode.UNAVAILABLE, types_pb2.ERROR_REASON_NODE_DRAINING)
MISMATCH = fail(grpc.StatusCode.FAILED_PRECONDITION, types_pb2.ERROR_REASON_TYPE_MISMATCH)


def updates(node: ScriptedNode) -> list[kv_pb2.UpdateRequest]:
    return [request for _, request in node.received if isinstance(request, kv_pb2.UpdateRequest)]


def amounts(node: ScriptedNode) -> list[int]:
    return [request.changes[0].count for request in updates(node)]


async def test_each_change_has_a_request_id_and_retries_are_flagged(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    write = WriteOptions(Consistency.ONE, request_id=b"0123456789abcdef")
    visits = make_client(node).counter("shop", "visits", ttl=timedelta(minutes=1), write=write)
    unknown = types_pb2.WRITE_OUTCOME_UNKNOWN
    node.script = [fail(grpc.StatusCode.ABORTED, types_pb2.ERROR_REASON_REPLICA_FAILURE, unknown)]
    assert [await awaited(visits.add()), await awaited(visits.subtract(3))] == [1, -2]
    first, again, other = updates(node)
    assert [request.options.retry for request in (first, again, other)] == [False, True, False]
    assert first.options.request_id == again.options.request_id
    assert len({write.request_id, first.options.request_id, other.options.request_id}) == 3
    assert first.options.consistency == Consistency.ONE.value
    assert first.ttl.seconds == 60


async def test_additions_during_a_call_are_combined_into_the_next(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    visits = make_client(node).counter("shop", "visits")
    first = start_call(visits.add, -10)
    await asyncio.to_thread(node.arrived.wait, 10)
    second = start_call(visits.add, 2**63 - 2)
    await until(lambda: visits._last.amount == 2**63 - 2)
    third = start_call(visits.add, 1)
    await until(lambda: visits._last.amount == 2**63 - 1)
    # Adding more to the same call would overflow.
    fourth = start_call(visits.add, 2)
    await until(lambda: visits._last.amount == 2)
    release.set()
    assert list(await asyncio.gather(first, second, third, fourth)) == [
        -10,
        2**63 - 12,
        2**63 - 11,
        2**63 - 9,
    ]
    assert amounts(node) == [-10, 2**63 - 1, 2]


async def test_all_waiters_receive_the_failure_of_a_shared_call(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    release = threading.Event()
    node.script = [hold(release), MISMATCH]
    visits = make_client(node).counter("shop", "visits")
    first = start_call(visits.add)
    await asyncio.to_thread(node.arrived.wait, 10)
    second = start_call(visits.add)
    await until(lambda: not visits._last.sent)
    third = start_call(visits.add)
    await until(lambda: visits._last.amount == 2)
    release.set()
    assert await first == 1
    for error in await asyncio.gather(second, third, return_exceptions=True):
        assert isinstance(error, KindredError)
        assert (error.reason, error.outcome) == (Reason.TYPE_MISMATCH, Outcome.NOT_APPLIED)
    assert await awaited(visits.add(5)) == 6


async def test_canceling_a_task_does_not_undo_its_addition(node: ScriptedNode) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    async with AsyncClient(node.address) as client:
        visits = client.counter("shop", "visits")
        first = asyncio.create_task(visits.add())
        await asyncio.to_thread(node.arrived.wait, 10)
        second = asyncio.create_task(visits.add())
        third = asyncio.create_task(visits.add())
        await until(lambda: visits._last is not None and visits._last.amount == 2)
        first.cancel()
        second.cancel()
        release.set()
        assert await third == 3
        assert first.cancelled()
        assert second.cancelled()


async def test_a_counter_works_after_a_shutdown_has_canceled_a_waiting_call(node: ScriptedNode) -> None:
    release = threading.Event()
    node.script = [hold(release)]
    async with AsyncClient(node.address) as client:
        visits = client.counter("shop", "visits")
        sent = asyncio.create_task(visits.add())
        await asyncio.to_thread(node.arrived.wait, 10)
        waiting = asyncio.create_task(visits.add(10))
        await until(lambda: visits._last is not None and visits._last.amount == 10)
        assert visits._last is not None
        # When its event loop ends, asyncio.run also cancels the counter's own task.
        waiting.cancel()
        visits._last.future.cancel()
        await asyncio.wait([waiting, visits._last.future])
        release.set()
        assert [await sent, await visits.add(100)] == [1, 101]


async def test_exact_counter_undoes_the_addition_of_a_canceled_task(node: ScriptedNode) -> None:
    release = threading.Event()
    async with AsyncClient(node.address) as client:
        visits = client.counter("shop", "visits", exact=True)
        await visits.add(1)
        node.script = [hold(release)]
        node.arrived.clear()
        sent, beside_it = asyncio.create_task(visits.add(10)), asyncio.create_task(visits.add(100))
        await asyncio.to_thread(node.arrived.wait, 10)
        waiting, last = asyncio.create_task(visits.add(1_000)), asyncio.create_task(visits.add(10_000))
        await until(lambda: visits._last is not None and visits._last.amount == 11_000)
        sent.cancel()
        waiting.cancel()
        await asyncio.wait([sent, waiting])
        release.set()
        await asyncio.gather(beside_it, last)
    assert [request.changes[0].running_total.total for request in updates(node)] == [0, 1, 111, 10_101]


def test_each_addition_gets_its_own_value_without_those_that_were_taken_back() -> None:
    total = Sum(0, None)
    assert all(total.take(amount) for amount in (5, 100, -5))
    assert total.take_back(2)
    assert total.send() == 0
    assert [total.value_after(position, 10) for position in (0, 1, 3)] == [10, 15, 10]
    assert total.value_after(1, 2**63 - 2) == 2**63 - 1


def test_another_thread_makes_the_call_after_an_interrupt(node: ScriptedNode) -> None:
    release = threading.Event()
    interrupts = iter([KeyboardInterrupt])

    class Interrupted(Future[int]):
        def exception(self, timeout: float | None = None) -> BaseException | None:
            for interrupt in interrupts:
                raise interrupt
            release.wait(10)
            return None

    with Client(node.address) as client, ThreadPoolExecutor() as threads:
        visits = client.counter("shop", "visits")
        visits._last = Sum(1, Interrupted())
        visits._last.send()
        with pytest.raises(KeyboardInterrupt):
            visits.add(2)
        other = threads.submit(visits.add, 3)
        wait_until(lambda: visits._last is not None and visits._last.amount == 5)
        assert node.received == []
        release.set()
        assert other.result(10) == 5


async def test_concurrent_tasks_share_a_call(node: ScriptedNode) -> None:
    async with AsyncClient(node.address) as client:
        visits = client.counter("shop", "visits")
        assert await asyncio.gather(*(visits.add() for _ in range(100))) == list(range(1, 101))
    assert amounts(node) == [100]


def test_interrupting_one_thread_reports_an_error_to_the_others(
    node: ScriptedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    interrupt = threading.Event()

    def interrupted(steps: object, cancellation: object) -> None:
        interrupt.wait(10)
        raise KeyboardInterrupt

    with Client(node.address) as client, ThreadPoolExecutor() as threads:
        visits = client.counter("shop", "visits")
        release = threading.Event()
        node.script = [hold(release)]
        first = threads.submit(visits.add)
        node.arrived.wait(10)
        monkeypatch.setattr(visits._connections, "run", interrupted)
        second = threads.submit(visits.add)
        wait_until(lambda: visits._last is not None and not visits._last.sent)
        third = threads.submit(visits.add)
        wait_until(lambda: visits._last is not None and visits._last.amount == 2)
        release.set()
        interrupt.set()
        assert first.result(10) == 1
        errors = [second.exception(10), third.exception(10)]
        assert {type(error) for error in errors} == {KeyboardInterrupt, KindredError}
        monkeypatch.undo()
        assert visits.add() == 2


async def test_rejects_numbers_outside_the_counter_range(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node)
    for change in (client.counter("shop", "visits").add, client.maximum("shop", "price").offer):
        with pytest.raises(TypeError):
            await awaited(change(0.5))
        with pytest.raises(InvalidRequestError):
            await awaited(change(2**63))
    assert node.received == []


async def test_shared_set_behaves_like_a_set(node: ScriptedNode, make_client: MakeClient) -> None:
    tags = make_client(node).set("shop", "milk", path=["page", "tags"])
    await awaited(tags.update(["red", "blue", "\udcff"]))
    await awaited(tags.add("green"))
    await awaited(tags.discard("blue"))
    await awaited(tags.difference_update(["red", "none"]))
    await awaited(tags.update([]))
    assert len(updates(node)) == 4
    assert all(request.changes[0].path == ["page", "tags"] for request in updates(node))
    # A non-UTF-8 member from another client can be removed by passing back the string that was read.
    assert updates(node)[0].changes[0].set.add == [b"red", b"blue", b"\xff"]
    assert await awaited(tags.members()) == {"green", "\udcff"}
    assert set(await listed(tags)) == {"green", "\udcff"}


def test_in_and_len_read_from_the_node(node: ScriptedNode) -> None:
    with Client(node.address) as client:
        tags = client.set("shop", "tags")
        assert not tags
        tags.add("red")
        assert "red" in tags
        assert "blue" not in tags
        assert len(tags) == 1


async def test_flags_registers_and_extrema(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node)
    flag = client.flag("shop", "k", path="open")
    await awaited(flag.enable())
    assert await awaited(flag.is_enabled())
    await awaited(flag.disable())
    assert not await awaited(flag.is_enabled())
    register = client.register("shop", "k", path="title")
    await awaited(register.assign(Value(b"Milk", "text/plain", {"by": "ann"})))
    assert await awaited(register.value()) == Value(b"Milk", "text/plain", {"by": "ann"})
    highest, lowest = client.maximum("shop", "k"), client.minimum("shop", "k")
    assert [await awaited(highest.offer(number)) for number in (-7, 3, 2)] == [-7, 3, 3]
    assert [await awaited(lowest.offer(number)) for number in (7, -(2**63), 2)] == [7, -(2**63), -(2**63)]
    assert [await awaited(highest.value()), await awaited(lowest.value())] == [3, -(2**63)]


@pytest.mark.parametrize("path", [(), ("none", "none")])
async def test_absent_values_read_as_empty(
    path: tuple[str, ...], node: ScriptedNode, make_client: MakeClient
) -> None:
    if path:
        node.held = types_pb2.Version(merged=types_pb2.MergedValue(count=1))
    client = make_client(node)
    fields = [
        getattr(client, kind)("shop", "k", path=path)
        for kind in ("counter", "flag", "register", "maximum", "minimum")
    ]
    reads = [field.is_enabled() if hasattr(field, "is_enabled") else field.value() for field in fields]
    assert [await awaited(read) for read in reads] == [0, False, None, None, None]
    assert await awaited(client.set("shop", "k", path=path).members()) == frozenset()


async def test_reads_a_value_that_is_too_large_for_the_update_response(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    node.returns_value = False
    # With omit_data, a counter would read as 0.
    client = make_client(node, read=ReadOptions(omit_data=True))
    assert await awaited(client.counter("shop", "visits").add(2)) == 2
    _, read = node.received[-1]
    assert isinstance(read, kv_pb2.GetRequest)
    assert not read.options.omit_data
    assert read.options.min_context == b"written"


async def test_type_mismatch_is_an_error(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node)
    pipeline = client.pipeline()

    async def piped() -> Any:
        return await finished(await awaited(pipeline.get("shop", "k")))

    async def read() -> Any:
        return await awaited(client.get("shop", "k"))

    async def counted() -> Any:
        return await awaited(client.counter("shop", "k").value())

    merged = types_pb2.Version(merged=types_pb2.MergedValue(count=1))
    put = types_pb2.Version(value=types_pb2.Value(data=b"milk"))
    errors: list[object] = []
    for held, operation in ((merged, read), (merged, piped), (put, counted)):
        node.held = held
        with pytest.raises(KindredError) as raised:
            await operation()
        errors.append(raised.value)
    node.held = merged
    errors += [item.result for item in await listed(client.batch_get([("shop", "k")]))]
    await awaited(pipeline.close())
    for error in errors:
        assert isinstance(error, KindredError)
        assert error.reason is Reason.TYPE_MISMATCH
        assert error.code is grpc.StatusCode.FAILED_PRECONDITION
        assert error.detail is not None
        assert error.detail.context is not None
    assert len(errors) == 4
