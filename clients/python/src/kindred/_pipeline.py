"""Combines pipelined operations into messages and tracks their results.

A pipeline has one stream per endpoint, each with its queued and in-flight operations. The retry loop in
`_operations.py` decides what follows a failed attempt. This module performs no I/O and never waits.
`Pipeline` and `AsyncPipeline` drive it, and `Pipeline` holds a lock around every call.
"""

from __future__ import annotations

import heapq
import itertools
import math
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Generic, TypeVar

import grpc

from kindred import _wire
from kindred._attempts import after_earlier_call, resending
from kindred._failure import Failure, from_item_status
from kindred._operations import FirstAttempt, Operations
from kindred._steps import Call, Sleep, Step, Steps
from kindred.errors import InvalidRequestError, KindredError, Outcome
from kindred.v1 import kv_pb2

IN_FLIGHT = 1_024
GROUP_OPERATIONS_MAX = 1_000
GROUP_BYTES_MAX = 1024 * 1024
# If a message is larger than this, the server closes the stream, which fails every operation on it.
OPERATION_BYTES_MAX = 4 * 1024 * 1024
# The interval between checks for operations that have timed out.
TICK_S = 0.1
# How long past an operation's deadline the client waits for a response. The server's own timeout error
# arrives at about the deadline, and is more informative than the client's.
_OVERDUE_S = 0.02
# A stream is replaced if an operation times out after the stream has been silent for this long.
_SILENCE_MIN_S = 1.0

S = TypeVar("S")


class Pipelined(Generic[S]):
    """A pending operation. `sink` is the blocking or asyncio future that receives its result."""

    __slots__ = ("bucket", "deadline", "inherited", "message", "result_of", "sink", "size", "step", "steps")

    steps: Steps[Any]
    """The retry loop, which is the same as for a unary call."""

    def __init__(
        self,
        message: kv_pb2.Operation,
        bucket: str,
        deadline: float,
        result_of: Callable[[kv_pb2.OperationResult], Any],
        sink: S,
        inherited: bool,
    ) -> None:
        self.message = message
        self.bucket = bucket
        self.deadline = deadline
        self.result_of = result_of
        self.sink = sink
        self.size = message.ByteSize()
        self.inherited = inherited
        """True if the operation has the client's default options."""
        self.step: Step | None = None
        """The step that the retry loop is waiting for, or None if the loop hasn't started."""


class Completion(Generic[S]):
    """A completed operation, with either an `error` or a `result`."""

    __slots__ = ("error", "result", "sink")

    def __init__(self, sink: S, result: Any = None, error: KindredError | None = None) -> None:
        self.sink = sink
        self.result = result
        self.error = error


class Stream(Generic[S]):
    """A stream to one endpoint. It may not have been opened yet."""

    __slots__ = ("cancel", "endpoint", "in_flight", "is_outdated", "open", "responded_at", "waiting")

    def __init__(self, endpoint: int, now: float) -> None:
        self.endpoint = endpoint
        self.open = True
        self.responded_at = now
        """When the last response arrived, or when the stream was created."""
        self.is_outdated: Callable[[], bool] = lambda: False
        """Returns True if the client's access token has changed since the stream was opened."""
        self.cancel: Callable[[], object] = lambda: None
        """Cancels the stream. This is a no-op if the stream hasn't been opened yet."""
        self.waiting: deque[Pipelined[S]] = deque()
        self.in_flight: dict[int, Pipelined[S]] = {}


def get_result(result: kv_pb2.OperationResult) -> Any:
    return _wire.get_result(result.get)


def put_result(result: kv_pb2.OperationResult) -> Any:
    return _wire.put_result(result.put)


def delete_result(result: kv_pb2.OperationResult) -> Any:
    return _wire.put_result(result.delete)


def touch_result(result: kv_pb2.OperationResult) -> Any:
    return _wire.touch_result(result.touch)


class PipelineCore(Generic[S]):
    """The state of one pipeline."""

    def __init__(self, operations: Operations) -> None:
        self._operations = operations
        self._endpoints = operations.endpoints
        self._streams: dict[int, Stream[S]] = {}
        self._retiring: set[Stream[S]] = set()
        """Streams that are silent or have an outdated token. Each ends when its operations complete."""
        self._ids = itertools.count(1)
        self._later: list[tuple[float, int, Pipelined[S]]] = []
        self.outstanding = 0
        """The number of operations that have no result yet."""

    def submit(
        self,
        message: kv_pb2.Operation,
        request: kv_pb2.GetRequest | kv_pb2.PutRequest | kv_pb2.DeleteRequest | kv_pb2.TouchRequest,
        result_of: Callable[[kv_pb2.OperationResult], Any],
        sink: S,
        inherited: bool = False,
    ) -> tuple[Stream[S], bool]:
        """Queues an operation. Returns its stream, and True if the caller must open that stream."""
        operations = self._operations
        bucket = _wire.place_of(request.key)
        deadline = operations.clock() + operations.settings.timeout
        pipelined = Pipelined(message, bucket, deadline, result_of, sink, inherited)
        if pipelined.size > OPERATION_BYTES_MAX:
            raise InvalidRequestError(
                f"an operation must be at most {OPERATION_BYTES_MAX:,} bytes, got {pipelined.size:,}"
            )
        if inherited and (operations.settings.read is not None or not isinstance(request, kv_pb2.GetRequest)):
            operations.linearizable.prepare(bucket, getattr(message, message.WhichOneof("op") or "").options)
        self.outstanding += 1
        replicas = operations.placements.replicas(bucket, request.key.key) if operations.placements else ()
        return self._assign(pipelined, self._endpoints.pick(replicas))

    def next_group(self, stream: Stream[S]) -> kv_pb2.PipelineRequest | None:
        """Returns a message with as many queued operations as fit, or None if the queue is empty."""
        waiting = stream.waiting
        if not waiting:
            return None
        now = self._operations.clock()
        group: list[kv_pb2.Operation] = []
        size = 0
        while waiting and len(group) < GROUP_OPERATIONS_MAX:
            pipelined = waiting[0]
            size += pipelined.size
            if group and size > GROUP_BYTES_MAX:
                break
            waiting.popleft()
            message = pipelined.message
            message.id = next(self._ids)
            micros = max(1, int((pipelined.deadline - now) * 1_000_000))
            message.timeout.seconds, micros = divmod(micros, 1_000_000)
            message.timeout.nanos = micros * 1_000
            stream.in_flight[message.id] = pipelined
            group.append(message)
        return kv_pb2.PipelineRequest(operations=group)

    def on_response(self, stream: Stream[S], response: kv_pb2.PipelineResponse) -> list[Completion[S]]:
        """Handles a response message and returns the operations that it completes."""
        placements = self._operations.placements
        health, now = self._endpoints.health[stream.endpoint], self._operations.clock()
        stream.responded_at = now
        completed: list[Completion[S]] = []
        for result in response.results:
            # An unknown ID belongs to an attempt that has timed out or was abandoned.
            pipelined = stream.in_flight.pop(result.id, None)
            if pipelined is None:
                continue
            if result.HasField("status"):
                failure = from_item_status(result.status)
                if failure.code is grpc.StatusCode.UNAUTHENTICATED and _is_outdated(stream):
                    self._retire(stream)
                    failure = Failure(grpc.StatusCode.UNAVAILABLE, "the token was replaced", sent=False)
                self._failed(pipelined, stream.endpoint, failure, completed)
            else:
                health.progress_at = now
                try:
                    value = pipelined.result_of(result)
                except KindredError as error:
                    completed.append(Completion(pipelined.sink, error=error))
                    continue
                if placements is not None and value.report is not None:
                    placements.saw(pipelined.bucket, value.report.topology_epoch)
                completed.append(Completion(pipelined.sink, result=value))
        self.outstanding -= len(completed)
        return completed

    def ended(self, stream: Stream[S], failure: Failure | None) -> list[Completion[S]]:
        """Handles the end of a stream and retries its operations. `failure` is None for a clean end."""
        stream.open = False
        self._retiring.discard(stream)
        if self._streams.get(stream.endpoint) is stream:
            del self._streams[stream.endpoint]
        if failure is None:
            failure = Failure(grpc.StatusCode.UNAVAILABLE, "the stream ended without a response")
        elif failure.broken:
            self._endpoints.broke(stream.endpoint)
        completed: list[Completion[S]] = []
        unsent = replace(failure, sent=False)
        for pipelined in stream.in_flight.values():
            self._failed(pipelined, stream.endpoint, failure, completed)
        for pipelined in stream.waiting:
            self._failed(pipelined, stream.endpoint, unsent, completed)
        stream.in_flight.clear()
        stream.waiting.clear()
        self.outstanding -= len(completed)
        return completed

    def tick(self) -> tuple[list[Completion[S]], list[tuple[Stream[S], bool]]]:
        """Fails the attempts that are overdue or on an unresponsive endpoint, and queues the due retries."""
        now = self._operations.clock()
        completed: list[Completion[S]] = []
        for stream in [*self._streams.values(), *self._retiring]:
            pending = len(stream.in_flight) + len(stream.waiting)
            for number, pipelined in list(stream.in_flight.items()):
                if pipelined.deadline + _OVERDUE_S < now:
                    del stream.in_flight[number]
                    self._failed(pipelined, stream.endpoint, _overdue(sent=True), completed)
            if stream.waiting and stream.waiting[0].deadline < now:
                late = [each for each in stream.waiting if each.deadline < now]
                stream.waiting = deque(each for each in stream.waiting if each.deadline >= now)
                for pipelined in late:
                    self._failed(pipelined, stream.endpoint, _overdue(sent=False), completed)
            if len(stream.in_flight) + len(stream.waiting) < pending:
                self._timed_out(stream, now)
            if self._endpoints.health[stream.endpoint].unresponsive:
                self._abandon_reads(stream, completed)
        assigned: list[tuple[Stream[S], bool]] = []
        while self._later and self._later[0][0] <= now:
            pipelined = heapq.heappop(self._later)[2]
            if isinstance(pipelined.step, Call):
                assigned.append(self._assign(pipelined, pipelined.step.endpoint))
            else:
                self._resume(pipelined, None, completed)
        self.outstanding -= len(completed)
        return completed, assigned

    def cancel(self) -> None:
        """Cancels all streams, including any that an unresponsive server keeps open."""
        for stream in [*self._streams.values(), *self._retiring]:
            stream.cancel()

    @property
    def delayed(self) -> bool:
        """True if any operations are waiting to be retried."""
        return bool(self._later)

    def until_tick(self) -> float:
        """Returns the maximum time to wait before the next call to `tick`, in seconds."""
        if not self._later:
            return TICK_S
        return min(TICK_S, max(0.0, self._later[0][0] - self._operations.clock()))

    def wait_for_region(self, request: Any) -> Steps[None]:
        outcome = Outcome.NONE if isinstance(request, kv_pb2.GetRequest) else Outcome.NOT_APPLIED
        steps = self._endpoints.regions.wait(self._operations.settings.timeout, outcome)
        return resending(steps) if _is_resent(request) else steps

    def placement_wanted(self, bucket: str) -> bool:
        """Returns True if the caller should fetch the bucket's placement in the background."""
        placements = self._operations.placements
        return placements is not None and placements.should_fetch(bucket, self._operations.clock())

    def _assign(self, pipelined: Pipelined[S], endpoint: int) -> tuple[Stream[S], bool]:
        stream = self._streams.get(endpoint)
        new = stream is None
        if stream is None:
            stream = self._streams[endpoint] = Stream(endpoint, self._operations.clock())
        stream.waiting.append(pipelined)
        return stream, new

    def _timed_out(self, stream: Stream[S], now: float) -> None:
        """A proxy keeps a frozen node's stream open, but may send a new stream to another node."""
        if now - stream.responded_at >= _SILENCE_MIN_S:
            self._retire(stream)
        if not (stream.open or stream.in_flight or stream.waiting):
            stream.cancel()

    def _retire(self, stream: Stream[S]) -> None:
        """Stops assigning operations to a stream."""
        stream.open = False
        if self._streams.get(stream.endpoint) is stream:
            del self._streams[stream.endpoint]
            self._retiring.add(stream)

    def _abandon_reads(self, stream: Stream[S], completed: list[Completion[S]]) -> None:
        """Fails the attempts that are safe to resend at once, so that they move to another endpoint."""
        failure = Failure(grpc.StatusCode.UNAVAILABLE, "the node stopped responding")
        for number, pipelined in list(stream.in_flight.items()):
            if self._attempt(pipelined, stream.endpoint).window == 0:
                del stream.in_flight[number]
                self._resume(pipelined, failure, completed)
        waiting, stream.waiting = stream.waiting, deque()
        for pipelined in waiting:
            if self._attempt(pipelined, stream.endpoint).window == 0:
                self._resume(pipelined, failure, completed)
            else:
                stream.waiting.append(pipelined)

    def _attempt(self, pipelined: Pipelined[S], endpoint: int) -> Call:
        """Returns the attempt in progress, and starts the retry loop if necessary.

        Most operations never need the loop, and starting it for each one would cost a quarter more CPU time.
        """
        if pipelined.step is None:
            field = pipelined.message.WhichOneof("op") or ""
            # The loop changes the request's options, so it needs the copy that is in the message.
            request, first = getattr(pipelined.message, field), FirstAttempt(endpoint, pipelined.deadline)
            pipelined.steps = self._operations.retry_pipelined(
                field.title(), request, pipelined.bucket, pipelined.inherited, first
            )
            pipelined.step = next(pipelined.steps)
        assert isinstance(pipelined.step, Call)
        return pipelined.step

    def _failed(
        self, pipelined: Pipelined[S], endpoint: int, failure: Failure, completed: list[Completion[S]]
    ) -> None:
        self._attempt(pipelined, endpoint)
        self._resume(pipelined, failure, completed)

    def _resume(
        self, pipelined: Pipelined[S], failure: Failure | None, completed: list[Completion[S]]
    ) -> None:
        """Continues the retry loop after a failed attempt or a sleep. `tick` executes the next step."""
        try:
            step = pipelined.step = pipelined.steps.send(failure)
        except KindredError as error:
            completed.append(Completion(pipelined.sink, error=error))
            return
        due = self._operations.clock() + step.seconds if isinstance(step, Sleep) else -math.inf
        heapq.heappush(self._later, (due, next(self._ids), pipelined))


def not_submitted(error: KindredError, request: Any) -> KindredError:
    """Sets the outcome of an operation that the pipeline couldn't accept, and returns the error."""
    return after_earlier_call(error, _is_resent(request))


def _is_resent(request: Any) -> bool:
    return not isinstance(request, kv_pb2.GetRequest) and request.options.retry


def _is_outdated(stream: Stream[S]) -> bool:
    try:
        return stream.is_outdated()
    except Exception:
        # The token function raised an exception. Opening the next stream calls the function again, and
        # reports the error if it persists.
        return True


def _overdue(*, sent: bool) -> Failure:
    return Failure(grpc.StatusCode.DEADLINE_EXCEEDED, "timed out waiting for a response", sent=sent)
