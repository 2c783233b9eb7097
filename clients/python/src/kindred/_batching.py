"""Decides which concurrent calls to an endpoint share a Pipeline stream, and tracks their results.

Batching replaces only the transport of a call's first attempt, so timeouts, retries and errors work as they
do for a unary RPC. docs/adr/0029-automatic-batching.md in the Kindred repository explains the limits.

This module performs no I/O. `_batching_blocking.py` and `_batching_asyncio.py` run the streams.
"""

from __future__ import annotations

import math
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from itertools import chain
from typing import Any

import grpc

from kindred._call_window import (
    CALLS_MAX,
    LARGE_WEIGHT_MIN,
    LARGE_WINDOW_BYTES,
    SMALL_BYTES_MAX,
    CallWindow,
    Waiter,
)
from kindred._failure import Failure, from_item_status
from kindred._settings import Metadata
from kindred._steps import Call
from kindred.v1 import kv_pb2

FIELDS = {"Get": "get", "Put": "put", "Delete": "delete", "Update": "update", "Transact": "transact"}
"""The methods that can be batched, with their fields in `Operation` and `OperationResult`."""

# With fewer calls in flight, most messages would carry one operation.
CALLS_MIN = 8
# Larger requests and responses would delay the calls behind them.
REQUEST_BYTES_MAX = 4 * 1024
RESPONSE_BYTES_MAX = 64 * 1024
# How long calls stay unary after a stream fails, and how long gets and updates do after a large response.
PAUSE_S = 10.0
# An overloaded node rejects unary calls, which are then retried elsewhere, but it only delays a stream.
STALL_S = 0.1
# A stream accepts calls only briefly, which keeps it below nginx's default limits of 60 seconds and 1 MB.
STREAM_LIFETIME_S = 1.0
STREAM_BYTES_MAX = 512 * 1024
_MESSAGE_BYTES_MAX = 32 * 1024
# An upper bound on the bytes of an operation's ID, timeout and framing.
_OVERHEAD_BYTES = 40
_FIELD_OVERHEAD_BYTES = 3
# A node fails the whole stream if it can't decode a timeout.
_TIMEOUT_MAX_S = 86_400.0
_VALUE_RESPONSES = (kv_pb2.GetResponse, kv_pb2.UpdateResponse)

UNSENT = object()
"""The reply to a queued call that wasn't executed, and that the caller must send as a unary RPC."""
MOVED = object()
"""The reply to a call whose endpoint failed while it waited. The caller must choose another endpoint."""
_MALFORMED = Failure(grpc.StatusCode.INTERNAL, "the node returned neither a result nor an error")


class BatchedCall:
    """One attempt on a stream."""

    __slots__ = ("deadline", "done", "field", "reply", "request", "sent", "size", "stream", "trace", "wake")

    stream: BatchStream

    def __init__(self, step: Call, size: int, deadline: float, wake: Callable[[], object]) -> None:
        self.field = FIELDS[step.method]
        self.request = step.request
        self.trace = step.trace
        self.size = size
        self.deadline = deadline
        self.wake = wake
        self.sent = False
        self.done = False
        self.reply: Any = None
        """The response, a `Failure` or `UNSENT`."""

    def finish(self, reply: Any) -> None:
        """Wakes the caller, unless the call has already finished."""
        if not self.done:
            self.reply, self.done = reply, True
            self.wake()


class BatchStream:
    """The calls of one short-lived Pipeline stream."""

    def __init__(self, metadata: Metadata, now: float, timeout: float) -> None:
        self.metadata = metadata
        self.accepts_until = now + STREAM_LIFETIME_S
        self.deadline = self.accepts_until + timeout
        """No call on the stream has a later deadline."""
        self.wake: Callable[[], object] = lambda: None
        """Tells the writer that a call was queued or that the stream was retired."""
        self.cancel: Callable[[], object] | None = None
        """Cancels the RPC. It is None until the RPC has started."""
        self.abandoned = False
        """True if the client canceled the RPC because no caller was waiting for it."""
        self.queue: deque[BatchedCall] = deque()
        self.sent: dict[int, BatchedCall] = {}
        self.last_id = 0
        self.size = 0

    def timeout(self) -> float:
        """Returns the timeout of the RPC, which only releases a stream to an unresponsive node."""
        return self.deadline + 1.0 - time.monotonic()


class Batcher(ABC):
    """The batching state of one endpoint. It isn't thread-safe."""

    def __init__(self) -> None:
        self.stream: BatchStream | None = None
        """The stream that accepts calls."""
        self.closed = False
        self.window = CallWindow()
        self._large_window = CallWindow(LARGE_WINDOW_BYTES)
        self._pending = 0
        """The number of calls on all streams, including abandoned calls that the node may be executing."""
        self._progress_at = 0.0
        """When the latest result arrived, or when the endpoint went from idle to busy."""
        self._verified = False
        """True if the endpoint has served an empty stream, and no stream has failed since."""
        self._has_served_stream = False
        self._probe: BatchStream | None = None
        self._paused_until = -math.inf
        self._values_paused_until = -math.inf

    @abstractmethod
    def _start(self, stream: BatchStream) -> None:
        """Runs a stream in the background, and calls `_ended` when it ends."""

    def window_for(self, step: Call) -> tuple[CallWindow, int]:
        """Returns the window in which a call waits, and its weight there."""
        if step.value_bytes > SMALL_BYTES_MAX:
            return self._large_window, max(step.value_bytes, LARGE_WEIGHT_MIN)
        return self.window, 1

    def saw(self, reply: Any) -> None:
        """Keeps the calls that return values unary for a while if this reply is a large value."""
        if isinstance(reply, _VALUE_RESPONSES) and reply.ByteSize() > RESPONSE_BYTES_MAX:
            self._values_paused_until = time.monotonic() + PAUSE_S

    def after_wait(self, step: Call, waiter: Waiter, works: bool) -> object:
        """Prepares a call that has waited in the window. Returns None to send it, or else its reply."""
        step.waited, step.extension = time.monotonic() - waiter.queued_at, waiter.extension
        step.timeout += step.extension - step.waited
        if waiter.slot is None or step.timeout <= 0:
            message = "the call timed out behind the client's other calls"
            return Failure(grpc.StatusCode.DEADLINE_EXCEEDED, message, sent=False)
        # A stream fails when its node drains, but an endpoint that never served streams may be healthy.
        has_lost_stream = self._has_served_stream and time.monotonic() < self._paused_until
        if step.may_move and (not works or has_lost_stream):
            return MOVED
        if step.prepare is not None:
            step.window = step.prepare(time.monotonic())
        return None

    def _submit(self, step: Call, metadata: Metadata, wake: Callable[[], object]) -> BatchedCall | None:
        """Queues a call. Returns None if the call must be sent as a unary RPC."""
        now = time.monotonic()
        if self.closed or not 0 < step.timeout < _TIMEOUT_MAX_S or self._pending >= CALLS_MAX:
            return None
        if not self._verified:
            if self._probe is None and now >= self._paused_until:
                # No call may depend on a proxy or a mock that doesn't serve the Pipeline method.
                self._probe = BatchStream(metadata, now, step.timeout)
                self.window.set_probing(True)
                self._start(self._probe)
            return None
        if not self._pending:
            self._progress_at = now
        elif now - self._progress_at > STALL_S and not self._is_in_burst(now):
            return None
        request: Any = step.request
        if step.method in ("Get", "Update"):
            if now < self._values_paused_until:
                return None
        elif step.method != "Transact" and _returns_value(request):
            return None
        size = request.ByteSize()
        if size > REQUEST_BYTES_MAX:
            return None
        if step.trace:
            size += sum(len(value) + _FIELD_OVERHEAD_BYTES for _, value in step.trace)
        call = BatchedCall(step, size + _OVERHEAD_BYTES, now + step.timeout, wake)
        stream = self.stream
        if stream is None or now >= stream.accepts_until or call.deadline > stream.deadline:
            self._retire()
            stream = self.stream = BatchStream(metadata, now, step.timeout)
            self._start(stream)
        if stream is not self.stream or stream.metadata != metadata:
            return None
        self._pending += 1
        call.stream = stream
        stream.queue.append(call)
        stream.size += call.size
        if stream.size >= STREAM_BYTES_MAX:
            self._retire()
        elif len(stream.queue) == 1:
            stream.wake()
        return call

    def _is_in_burst(self, now: float) -> bool:
        """Returns True if the client itself may be why no result has arrived."""
        is_unsent = self.stream is not None and len(self.stream.queue) == self._pending
        # Hundreds of threads delay every result, and unary RPCs would delay them even more.
        is_usual = now - self._progress_at <= STALL_S + 2 * self.window.last_took
        return is_unsent or is_usual or bool(self.window.waiting)

    def _abandon(self, call: BatchedCall, code: grpc.StatusCode = grpc.StatusCode.DEADLINE_EXCEEDED) -> None:
        """Fails a call, unless it has finished. If the call is still queued, it is never sent."""
        if not call.done:
            message = "canceled by the caller" if code is grpc.StatusCode.CANCELLED else "Deadline Exceeded"
            call.finish(Failure(code, message, sent=call.sent))
            self._cancel_if_abandoned(call.stream)

    def _cancel_if_abandoned(self, stream: BatchStream) -> None:
        """Keeps a node from starting the operations of a retired stream after all their callers gave up."""
        if stream is self.stream or stream.cancel is None or not stream.sent:
            return
        if all(call.done for call in chain(stream.sent.values(), stream.queue)):
            stream.abandoned = True
            stream.cancel()

    def _retire(self) -> None:
        """Makes the next call open a new stream. The current stream finishes the calls that it has."""
        stream, self.stream = self.stream, None
        if stream is not None:
            stream.wake()
            self._cancel_if_abandoned(stream)

    def _time_left(self, stream: BatchStream) -> float:
        """Returns how long the stream will accept calls. If that is 0, the stream is retired."""
        if stream is not self.stream:
            return 0.0
        left = max(0.0, stream.accepts_until - time.monotonic())
        if not left:
            self._retire()
        return left

    def _take(self, stream: BatchStream) -> kv_pb2.PipelineRequest | None:
        """Dequeues the calls for the next message, if there are any. From then on, they count as sent."""
        queue = stream.queue
        if not queue:
            return None
        message = kv_pb2.PipelineRequest()
        add: Any = message.operations.add
        now = time.monotonic()
        size = 0
        while queue and size < _MESSAGE_BYTES_MAX:
            call = queue.popleft()
            if call.deadline <= now:
                self._abandon(call)
            if call.done:
                self._pending -= 1
                continue
            stream.last_id += 1
            stream.sent[stream.last_id] = call
            call.sent = True
            size += call.size
            fields: dict[str, object] = {call.field: call.request}
            if call.trace:
                fields.update(call.trace)
            timeout = add(id=stream.last_id, **fields).timeout
            timeout.seconds, timeout.nanos = divmod(max(1_000_000, int((call.deadline - now) * 1e9)), 10**9)
        return message if size else None

    def _deliver(self, stream: BatchStream, response: kv_pb2.PipelineResponse) -> None:
        self._progress_at = time.monotonic()
        for result in response.results:
            call = stream.sent.pop(result.id, None)
            if call is not None:
                self._pending -= 1
                reply = _reply_of(result, call.field)
                if reply is _MALFORMED:
                    self._pause()
                call.finish(reply)
        self._cancel_if_abandoned(stream)

    def _pause(self) -> None:
        self._verified, self._paused_until = False, time.monotonic() + PAUSE_S

    def _ended(self, stream: BatchStream, failure: Failure | None) -> None:
        """Finishes the calls that have no result. `failure` is None if the stream ended with OK."""
        stream.cancel = None
        if not stream.abandoned and (failure is not None or stream is self.stream or stream.sent):
            self._pause()
        elif stream is self._probe:
            self._verified = self._has_served_stream = True
        if stream is self._probe:
            self._probe = None
            if self._verified:
                self.window.widen_gradually()
            else:
                self.window.set_probing(False)
        if stream is self.stream:
            self._retire()
        reply: object
        if failure is not None and not failure.maybe_applied:
            reply = UNSENT  # The node rejected the stream, or returned every result before it drained.
        elif self.closed:
            reply = Failure(grpc.StatusCode.CANCELLED, "the client closed during the call")
        else:
            # The stream's status may be about another call, so report a broken connection, which is retried.
            why = failure.message if failure else "the call got no result"
            cause = failure.cause if failure else None
            reply = Failure(
                grpc.StatusCode.UNAVAILABLE, f"the stream that carried the call ended: {why}", cause=cause
            )
        self._pending -= len(stream.sent) + len(stream.queue)
        for call in stream.sent.values():
            call.finish(reply)
        for call in stream.queue:
            call.finish(UNSENT)
        stream.sent.clear()
        stream.queue.clear()


def _returns_value(request: Any) -> bool:
    """Returns True if the response to a put or delete can have a value, which may be large."""
    return bool(request.return_previous or (request.return_current and request.HasField("condition")))


def _reply_of(result: Any, field: str) -> Any:
    if result.HasField(field):
        response = getattr(result, field)
        if field == "put":
            return response
        # A program may keep its result, and a part of a message keeps the whole message in memory.
        copy = type(response)()
        copy.CopyFrom(response)
        return copy
    if not result.status.code:
        return _MALFORMED
    failure = from_item_status(result.status)
    # The token that opened the stream may have expired, so let the call present the current one.
    return UNSENT if failure.code is grpc.StatusCode.UNAUTHENTICATED else failure
