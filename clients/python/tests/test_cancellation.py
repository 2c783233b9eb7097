"""Tests that canceled calls leave nothing behind, and that timeouts follow Python's conventions."""

from __future__ import annotations

import asyncio
import pickle
import re
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import grpc
import pytest
from both_clients import listed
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
        started_at = time.monotonic()
        with suppress(KindredError, KeyboardInterrupt), cancelable.lock("locks", name, ttl=3600):
            cancellation.cancel()
        assert calls >= min(last, 3)
        server.client.lock("locks", name, wait=10).release()
        print(f"the lock was free after at most {time.monotonic() - started_at:.3f} s")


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
            canceled_at = time.monotonic()
            # AnyIO, which FastAPI uses, cancels a task again at every await.
            while task.cancel():  # noqa: ASYNC110
                await asyncio.sleep(0)
        server.client.lock("locks", "async", wait=0).release()
        print(f"the lock was free after at most {time.monotonic() - canceled_at:.3f} s")
        ticks, canceled = ticks + 1 + ticks // 3, task.cancelled()
    task.result()


@pytest.mark.parametrize("method", ["scan", "watch"])
@pytest.mark.parametrize("blocking", [False, True])
async def test_canceled_stream_leaves_nothing_behind(node: ScriptedNode, method: str, blocking: bool) -> None:
    opened, ended, cancellation = threading.Event(), threading.Event(), Cancellation()

    def hang(context: grpc.ServicerContext) -> None:
        context.add_callback(ended.set)
        opened.set()
        cancellation.cancel()
        ended.wait(60)

    def running() -> set[object]:
        # The node's workers and the poller that all asyncio channels share don't belong to a stream.
        threads = (
            each for each in threading.enumerate() if not re.search("ThreadPool|_poll_wrapper", each.name)
        )
        return {*threads, *asyncio.all_tasks()}

    async def until(holds: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 30
        while not holds():
            assert time.monotonic() < deadline, running() - before
            await asyncio.sleep(0.01)

    node.streams = [[hang]]
    before = running()
    # With a second endpoint, the client also runs its monitor.
    endpoints = [node.address, f"ipv4:{node.address}"]
    with Client(endpoints) as client:
        async with AsyncClient(endpoints) as async_client:
            if blocking:
                with pytest.raises(KindredError):
                    list(getattr(client.with_cancellation(cancellation), method)("b"))
            else:
                task = asyncio.create_task(listed(getattr(async_client, method)("b")))
                await until(opened.is_set)
                task.cancel()
            await until(lambda: ended.is_set() and running() <= before)


def test_timeout_is_a_timeout_error(node: ScriptedNode) -> None:
    node.script = [fail(grpc.StatusCode.DEADLINE_EXCEEDED, types_pb2.ERROR_REASON_QUORUM_TIMEOUT)]
    with Client(node.address, attempts=1) as client, pytest.raises(TimeoutError) as raised:
        client.get("default", "key")
    copy = pickle.loads(pickle.dumps(raised.value))
    assert isinstance(copy, KindredError)
    assert (str(copy), copy.args) == (str(raised.value), raised.value.args)
