"""Tests that canceled calls leave no lock behind, and that timeouts follow Python's conventions."""

from __future__ import annotations

import asyncio
import pickle
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import grpc
import pytest
from scripted_node import ScriptedNode, fail

from kindred import AsyncClient, Cancellation, Client, ConflictPolicy, KindredError
from kindred._failure import Failure
from kindred._steps import Call, Step
from kindred.testing import TestServer
from kindred.v1 import types_pb2


@pytest.fixture(scope="module")
def server() -> Iterator[TestServer]:
    with TestServer() as server:
        server.client.ensure_bucket("locks", conflict_policy=ConflictPolicy.LINEARIZABLE)
        yield server


@pytest.mark.parametrize("interrupts", [False, True])
@pytest.mark.parametrize("last", range(1, 5))
def test_blocking_lock_is_free_after_any_step(server: TestServer, last: int, interrupts: bool) -> None:
    """The steps are a put whose response is lost, its retry, a touch, and the work under the lock."""
    name, cancellation, calls = f"{last} {interrupts}", Cancellation(), 0
    with Client(server.endpoint, timeout=60) as client:
        connections: Any = client._connections
        execute = connections._execute

        def intercept(step: Step, covering: Cancellation | None) -> Any:
            nonlocal calls
            reply = execute(step, covering)
            if not isinstance(step, Call) or covering is not cancellation:
                return reply
            calls += 1
            if calls != last:
                return Failure(grpc.StatusCode.UNAVAILABLE, "lost") if calls == 1 else reply
            if interrupts:
                raise KeyboardInterrupt
            cancellation.cancel()
            return Failure(grpc.StatusCode.CANCELLED, "canceled")

        connections._execute = intercept
        cancelable = client.with_cancellation(cancellation)
        with suppress(KindredError, KeyboardInterrupt), cancelable.lock("locks", name, ttl=3600):
            cancellation.cancel()
        assert calls >= min(last, 3)
        server.client.lock("locks", name, wait=10).release()


async def test_async_lock_is_free_after_any_step(server: TestServer) -> None:
    async def work(client: AsyncClient) -> None:
        async with await client.lock("locks", "async", ttl=3600):
            await asyncio.sleep(0)

    ticks, canceled = 0, True
    while canceled:
        async with AsyncClient(server.endpoint, timeout=60) as client:
            await client.get("locks", "async")
            task = asyncio.create_task(work(client))
            for _ in range(ticks):
                await asyncio.sleep(0)
            # AnyIO, which FastAPI uses, cancels a task again at every await.
            while task.cancel():  # noqa: ASYNC110
                await asyncio.sleep(0)
        server.client.lock("locks", "async", wait=0).release()
        ticks, canceled = ticks + 1 + ticks // 3, task.cancelled()
    task.result()


def test_timeout_is_a_timeout_error(node: ScriptedNode) -> None:
    node.script = [fail(grpc.StatusCode.DEADLINE_EXCEEDED, types_pb2.ERROR_REASON_QUORUM_TIMEOUT)]
    with Client(node.address, attempts=1) as client, pytest.raises(TimeoutError) as raised:
        client.get("default", "key")
    copy = pickle.loads(pickle.dumps(raised.value))
    assert isinstance(copy, KindredError)
    assert (str(copy), copy.args) == (str(raised.value), raised.value.args)
