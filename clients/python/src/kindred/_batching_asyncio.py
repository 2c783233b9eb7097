"""Runs the streams of batched calls as tasks on the event loop."""

from __future__ import annotations

import asyncio
import math
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

import grpc

from kindred._batching import Batcher, BatchStream
from kindred._call_window import CallWindow, Waiter
from kindred._failure import Failure, from_rpc_error
from kindred._monitor import Flight
from kindred._settings import Metadata
from kindred._steps import Call

Spawn = Callable[[Coroutine[Any, Any, Any]], "asyncio.Task[Any]"]

# A stream is often canceled just before its event loop closes. gRPC logs an error in the next loop for every
# event of the stream that arrives too late.
_CANCEL_GRACE_S = 0.02
# Waiting calls whose deadlines are this close share a timer, which makes a burst much cheaper.
_TIMER_STEP_S = 0.01


class AsyncBatcher(Batcher):
    """Batches the calls that the tasks of one event loop make to one endpoint."""

    def __init__(self, pipeline: Callable[..., Any], spawn: Spawn) -> None:
        super().__init__()
        self._pipeline = pipeline
        self._spawn = spawn
        self._loop = asyncio.get_running_loop()
        self._stuck_check: asyncio.TimerHandle | None = None
        self._timers: dict[int, tuple[asyncio.TimerHandle, dict[Waiter, CallWindow]]] = {}
        self._due: dict[Waiter, int] = {}

    async def wait(self, window: CallWindow, weight: int, step: Call) -> Waiter:
        """Waits for a slot in the window. The waiter has none after the timeout."""
        finished: asyncio.Future[None] = self._loop.create_future()
        waiter = window.wait(step.timeout, partial(_finish, finished), weight, step.grace)
        self._start_timer(waiter, window, step.timeout)
        if self._stuck_check is None:
            self._check_stuck()
        try:
            await finished
        except BaseException:
            window.cancel(waiter)
            window.leave(waiter.slot)
            raise
        finally:
            self._stop_timer(waiter)
        return waiter

    def _start_timer(self, waiter: Waiter, window: CallWindow, delay: float) -> None:
        due = math.ceil((self._loop.time() + min(delay, threading.TIMEOUT_MAX)) / _TIMER_STEP_S)
        if due not in self._timers:
            self._timers[due] = (self._loop.call_at(due * _TIMER_STEP_S, self._time_out, due), {})
        self._timers[due][1][waiter] = window
        self._due[waiter] = due

    def _stop_timer(self, waiter: Waiter) -> None:
        if (due := self._due.pop(waiter, None)) is not None:
            timer, waiters = self._timers[due]
            del waiters[waiter]
            if not waiters:
                timer.cancel()
                del self._timers[due]

    def _time_out(self, due: int) -> None:
        _, waiters = self._timers.pop(due)
        for waiter, window in waiters.items():
            del self._due[waiter]
            if (left := window.time_left(waiter)) > 0:
                self._start_timer(waiter, window, left)
            else:
                window.cancel(waiter)

    def _check_stuck(self) -> None:
        delay = self.window.check_stuck()
        self._stuck_check = self._loop.call_later(delay, self._check_stuck) if self.window.waiting else None

    async def call(self, step: Call, metadata: Metadata, flight: Flight) -> Any:
        """Returns the reply to a call, or None at once if the call can't be batched."""
        finished: asyncio.Future[None] = self._loop.create_future()
        call = self._submit(step, metadata, partial(_finish, finished))
        if call is None:
            return None
        flight.cancel = partial(self._abandon, call, grpc.StatusCode.CANCELLED)
        timer = self._loop.call_later(step.timeout, self._abandon, call)
        try:
            await finished
        finally:
            timer.cancel()
            self._abandon(call, grpc.StatusCode.CANCELLED)
        return call.reply

    def _start(self, stream: BatchStream) -> None:
        def ended(task: asyncio.Task[Failure | None]) -> None:
            canceled = Failure(grpc.StatusCode.CANCELLED, "the stream was canceled")
            self._ended(stream, canceled if task.cancelled() else task.result())

        # A callback also runs if the task is canceled before it starts.
        task = self._spawn(self._run(stream))
        task.add_done_callback(ended)
        stream.cancel = task.cancel

    async def _run(self, stream: BatchStream) -> Failure | None:
        try:
            rpc = self._pipeline(timeout=stream.timeout(), metadata=stream.metadata)
            writer = self._spawn(self._write(stream, rpc))
            try:
                async for response in rpc:
                    self._deliver(stream, response)
            finally:
                writer.cancel()
                rpc.cancel()
        except asyncio.CancelledError:
            await asyncio.sleep(_CANCEL_GRACE_S)
            raise
        except grpc.RpcError as error:
            return from_rpc_error(error)
        except Exception as error:
            # gRPC raises other errors if the channel is closed.
            return Failure(grpc.StatusCode.UNKNOWN, str(error), cause=error)
        return None

    async def _write(self, stream: BatchStream, rpc: Any) -> None:
        work = asyncio.Event()
        stream.wake = work.set
        timer = self._loop.call_later(self._time_left(stream), self._expire, stream)
        try:
            # These errors mean that the stream has ended, and the reader reports why.
            with suppress(grpc.RpcError, asyncio.InvalidStateError):
                await rpc.wait_for_connection()
                while stream.queue or stream is self.stream:
                    if (message := self._take(stream)) is not None:
                        await rpc.write(message)
                    elif stream is self.stream:
                        work.clear()
                        await work.wait()
                await rpc.done_writing()
        finally:
            timer.cancel()

    def _expire(self, stream: BatchStream) -> None:
        if stream is self.stream:
            self._retire()


def _finish(finished: asyncio.Future[None]) -> None:
    if not finished.done():
        finished.set_result(None)
