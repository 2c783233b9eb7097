"""Combines pipelined operations into messages and tracks their results.

A pipeline has one stream per endpoint, each with its queued and in-flight operations. This module performs
no I/O and never waits. `Pipeline` and `AsyncPipeline` drive it, and `Pipeline` holds a lock around every
call.
"""

from __future__ import annotations

import heapq
import itertools
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Generic, TypeVar

import grpc

from kindred import _wire
from kindred._attempts import Attempts
from kindred._failure import Failure, from_item_status
from kindred._operations import Operations
from kindred._steps import Steps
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

S = TypeVar("S")


class Pipelined(Generic[S]):
    """A pending operation. `sink` is the blocking or asyncio future that receives its result."""

    __slots__ = ("attempts", "bucket", "inherited", "key", "message", "result_of", "sink", "size", "tried")

    def __init__(
        self,
        message: kv_pb2.Operation,
        bucket: str,
        key: bytes,
        attempts: Attempts,
        result_of: Callable[[kv_pb2.OperationResult], Any],
        sink: S,
    ) -> None:
        self.message = message
        self.bucket = bucket
        self.key = key
        self.attempts = attempts
        self.result_of = result_of
        self.sink = sink
        self.size = message.ByteSize()
        self.tried: list[int] = []
        self.inherited = False
        """True if the operation has the client's default options."""


class Completion(Generic[S]):
    """A completed operation, with either an `error` or a `result`."""

    __slots__ = ("error", "result", "sink")

    def __init__(self, sink: S, result: Any = None, error: KindredError | None = None) -> None:
        self.sink = sink
        self.result = result
        self.error = error


class Stream(Generic[S]):
    """A stream to one endpoint. It may not have been opened yet."""

    __slots__ = ("cancel", "endpoint", "in_flight", "is_outdated", "open", "waiting")

    def __init__(self, endpoint: int) -> None:
        self.endpoint = endpoint
        self.open = True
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
        """Streams with an outdated token. Each one ends when its in-flight operations complete."""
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
        settings = self._operations.settings
        write = not isinstance(request, kv_pb2.GetRequest)
        request_id = b"" if isinstance(request, kv_pb2.GetRequest) else request.options.request_id
        deadline = self._operations.clock() + settings.timeout
        attempts = Attempts(settings.attempts, deadline, write=write, request_id=request_id)
        pipelined = Pipelined(
            message, _wire.place_of(request.key), request.key.key, attempts, result_of, sink
        )
        if pipelined.size > OPERATION_BYTES_MAX:
            raise InvalidRequestError(
                f"an operation must be at most {OPERATION_BYTES_MAX:,} bytes, got {pipelined.size:,}"
            )
        if inherited and (settings.read is not None or write):
            pipelined.inherited = True
            self._operations.linearizable.prepare(pipelined.bucket, _options_of(message))
        self.outstanding += 1
        return self._assign(pipelined)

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
            micros = max(1, int((pipelined.attempts.deadline - now) * 1_000_000))
            message.timeout.seconds, micros = divmod(micros, 1_000_000)
            message.timeout.nanos = micros * 1_000
            stream.in_flight[message.id] = pipelined
            group.append(message)
        return kv_pb2.PipelineRequest(operations=group)

    def on_response(self, stream: Stream[S], response: kv_pb2.PipelineResponse) -> list[Completion[S]]:
        """Handles a response message and returns the operations that it completes."""
        placements = self._operations.placements
        completed: list[Completion[S]] = []
        for result in response.results:
            # An unknown ID belongs to an operation that has already timed out.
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
        """Fails operations that have timed out, and requeues operations whose retry delay has elapsed."""
        now = self._operations.clock()
        completed: list[Completion[S]] = []
        for stream in [*self._streams.values(), *self._retiring]:
            for number, pipelined in list(stream.in_flight.items()):
                if pipelined.attempts.deadline + _OVERDUE_S < now:
                    del stream.in_flight[number]
                    self._failed(pipelined, stream.endpoint, _overdue(sent=True), completed)
            if stream.waiting and stream.waiting[0].attempts.deadline < now:
                late = [each for each in stream.waiting if each.attempts.deadline < now]
                stream.waiting = deque(each for each in stream.waiting if each.attempts.deadline >= now)
                for pipelined in late:
                    self._failed(pipelined, stream.endpoint, _overdue(sent=False), completed)
        self.outstanding -= len(completed)
        assigned: list[tuple[Stream[S], bool]] = []
        while self._later and self._later[0][0] <= now:
            assigned.append(self._assign(heapq.heappop(self._later)[2]))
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
        return self._endpoints.regions.wait(self._operations.settings.timeout, outcome)

    def placement_wanted(self, bucket: str) -> bool:
        """Returns True if the caller should fetch the bucket's placement in the background."""
        placements = self._operations.placements
        return placements is not None and placements.should_fetch(bucket, self._operations.clock())

    def _assign(self, pipelined: Pipelined[S]) -> tuple[Stream[S], bool]:
        placements = self._operations.placements
        replicas = placements.replicas(pipelined.bucket, pipelined.key) if placements else ()
        endpoint = self._endpoints.pick(replicas, pipelined.tried)
        stream = self._streams.get(endpoint)
        new = stream is None
        if stream is None:
            stream = self._streams[endpoint] = Stream(endpoint)
        stream.waiting.append(pipelined)
        return stream, new

    def _retire(self, stream: Stream[S]) -> None:
        """Stops assigning operations to a stream."""
        stream.open = False
        if self._streams.get(stream.endpoint) is stream:
            del self._streams[stream.endpoint]
            self._retiring.add(stream)

    def _failed(
        self, pipelined: Pipelined[S], endpoint: int, failure: Failure, completed: list[Completion[S]]
    ) -> None:
        now = self._operations.clock()
        options = _options_of(pipelined.message)
        if pipelined.inherited and self._operations.linearizable.corrects(pipelined.bucket, options, failure):
            pipelined.inherited = False
            heapq.heappush(self._later, (now, next(self._ids), pipelined))
            return
        address = self._endpoints.addresses[endpoint]
        delay = pipelined.attempts.failed(failure, address, now, self._operations.jitter())
        if delay is None:
            completed.append(Completion(pipelined.sink, error=pipelined.attempts.error()))
        else:
            if pipelined.attempts.outcome is Outcome.UNKNOWN:
                options.retry = True
            pipelined.tried.append(endpoint)
            heapq.heappush(self._later, (now + delay, next(self._ids), pipelined))


def _options_of(message: kv_pb2.Operation) -> Any:
    return getattr(message, message.WhichOneof("op") or "").options


def _is_outdated(stream: Stream[S]) -> bool:
    try:
        return stream.is_outdated()
    except Exception:
        # The token function raised an exception. Opening the next stream calls the function again, and
        # reports the error if it persists.
        return True


def _overdue(*, sent: bool) -> Failure:
    return Failure(grpc.StatusCode.DEADLINE_EXCEEDED, "timed out waiting for a response", sent=sent)
