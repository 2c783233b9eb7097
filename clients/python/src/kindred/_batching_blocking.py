"""Runs the streams of batched calls on daemon threads, which end with their streams."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from functools import partial
from typing import Any

import grpc

from kindred import _fork
from kindred._batching import BatchedCall, Batcher, BatchStream
from kindred._call_window import CallWindow, Waiter
from kindred._failure import Failure, from_rpc_error
from kindred._monitor import Flight
from kindred._settings import Metadata
from kindred._steps import Call
from kindred.v1 import kv_pb2

# The interval at which the interpreter switches between busy threads by default.
_YIELD_MAX_S = 0.005


class Wakeups:
    """Tracks the callers that have their results but haven't run yet, because they need the interpreter lock.

    A writer lets them run first, so that their next calls join its message. It never waits for anything else.
    """

    def __init__(self) -> None:
        self._waking: set[threading.Lock] = set()
        self._all_ran = threading.Event()

    def wake(self, finished: threading.Lock) -> None:
        self._waking.add(finished)
        finished.release()

    def ran(self, finished: threading.Lock) -> None:
        self._waking.discard(finished)
        if not self._waking and not self._all_ran.is_set():
            self._all_ran.set()

    def let_run(self) -> None:
        if self._waking:
            self._all_ran.clear()
            if self._waking and not self._all_ran.wait(_YIELD_MAX_S):
                self._waking.clear()  # A caller that was interrupted may never run.


class BlockingBatcher(Batcher):
    """Batches the calls that any number of threads make to one endpoint."""

    def __init__(self, pipeline: Callable[..., Any], wakeups: Wakeups) -> None:
        super().__init__()
        self._pipeline = pipeline
        self._wakeups = wakeups
        self._lock = threading.RLock()
        self._watching = threading.Lock()

    def wait(
        self, window: CallWindow, weight: int, step: Call, covers: Callable[[Any], Any] | None
    ) -> Waiter:
        """Waits for a slot in the window. The waiter has none after the timeout or a cancellation."""
        finished = threading.Lock()
        finished.acquire()
        waiter = window.wait(step.timeout, partial(self._wakeups.wake, finished), weight, step.grace)
        cancel = partial(window.cancel, waiter)
        try:
            if window is self.window:
                self._start_watching()
            with covers(_Canceler(cancel)) if covers else nullcontext():
                left = step.timeout
                while left > 0 and not finished.acquire(timeout=min(left, threading.TIMEOUT_MAX)):
                    left = window.time_left(waiter)
            cancel()
        except BaseException:
            cancel()
            window.leave(waiter.slot)
            raise
        finally:
            self._wakeups.ran(finished)
        return waiter

    def call(
        self, step: Call, metadata: Metadata, flight: Flight, covers: Callable[[Any], Any] | None
    ) -> Any:
        """Returns the reply to a call, or None at once if the call can't be batched.

        `covers` returns a context manager that lets another thread cancel its argument.
        """
        # A plain lock is by far the cheapest way to wait for another thread.
        finished = threading.Lock()
        finished.acquire()
        with self._lock:
            call = self._submit(step, metadata, partial(self._wakeups.wake, finished))
        if call is None:
            return None
        woken = False
        flight.cancel = partial(self._cancel, call)
        try:
            if covers is None:
                woken = finished.acquire(timeout=step.timeout)
            else:
                with covers(_Canceler(flight.cancel)):
                    woken = finished.acquire(timeout=step.timeout)
        finally:
            if not woken:
                with self._lock:
                    self._abandon(call)
            self._wakeups.ran(finished)
        return call.reply

    def retire(self) -> None:
        """Ends the current stream as soon as its calls have finished."""
        with self._lock:
            self._retire()

    def _start_watching(self) -> None:
        """Checks for stuck calls on one thread while calls wait, so that the callers' threads can sleep."""
        if self._watching.acquire(blocking=False) and not _fork.start_thread(self._watch):
            self._watching.release()

    def _watch(self) -> None:
        while self.window.waiting:
            time.sleep(self.window.check_stuck())
        self._watching.release()
        if self.window.waiting:  # A call began to wait just before the release.
            self._start_watching()

    def _cancel(self, call: BatchedCall) -> None:
        with self._lock:
            self._abandon(call, grpc.StatusCode.CANCELLED)

    def _start(self, stream: BatchStream) -> None:
        work = threading.Condition(self._lock)
        stream.wake = work.notify
        if not _fork.start_thread(partial(self._run, stream, work), self.retire):
            self._ended(stream, Failure(grpc.StatusCode.UNAVAILABLE, "can't start a thread", sent=False))

    def _run(self, stream: BatchStream, work: threading.Condition) -> None:
        failure = None
        try:
            messages = self._messages(stream, work)
            rpc = self._pipeline(messages, timeout=stream.timeout(), metadata=stream.metadata)
            with self._lock:
                stream.cancel = rpc.cancel
                self._cancel_if_abandoned(stream)
            for response in rpc:
                with self._lock:
                    self._deliver(stream, response)
        except grpc.RpcError as error:
            failure = from_rpc_error(error)
        except Exception as error:
            # gRPC raises other errors if the channel is closed, or if it can't start its own threads.
            failure = Failure(grpc.StatusCode.UNKNOWN, str(error), cause=error)
        with self._lock:
            self._ended(stream, failure)

    def _messages(self, stream: BatchStream, work: threading.Condition) -> Iterator[kv_pb2.PipelineRequest]:
        """Yields a stream's requests. After sending each one, gRPC asks for the next from its own thread."""
        while True:
            with self._lock:
                while not stream.queue:
                    if not (left := self._time_left(stream)):
                        return
                    work.wait(left)
            self._wakeups.let_run()
            with self._lock:
                message = self._take(stream)
            if message is not None:
                yield message


class _Canceler:
    def __init__(self, cancel: Callable[[], None]) -> None:
        self.cancel = cancel
