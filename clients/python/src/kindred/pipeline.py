"""The blocking client's pipeline, which any number of threads can share."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any

import grpc

from kindred import _fork, _pipeline
from kindred._blocking import Connections
from kindred._channels import log
from kindred._checks import check
from kindred._failure import Failure, from_rpc_error, no_token
from kindred._operations import Operations
from kindred._pipeline import IN_FLIGHT, Completion, PipelineCore, Stream
from kindred._settings import Metadata
from kindred._trace import current_trace
from kindred.errors import ClientClosedError, ForkError, InvalidRequestError
from kindred.options import Blind, ReadOptions, WriteOptions
from kindred.v1 import kv_pb2
from kindred.values import Context, GetResult, PutResult, TouchResult, ValueLike

if TYPE_CHECKING:
    from typing_extensions import Self


class Pipeline:
    """Sends operations without waiting for earlier results, and combines ready operations into one message.

    Each method blocks until fewer than `in_flight` operations are pending, and then returns a future.
    Operations are unordered, even on the same key. If a get must see a put, wait for the put to complete
    before you send the get. The futures can't be canceled. A failure that you never read from its future is
    logged to the ``kindred`` logger.
    """

    def __init__(self, connections: Connections, operations: Operations, in_flight: int = IN_FLIGHT) -> None:
        check("in_flight", in_flight)
        if in_flight < 1:
            raise InvalidRequestError(f"in_flight must be at least 1, got {in_flight}")
        self._connections = connections
        self._operations = operations
        self._requests = operations.requests
        self._in_flight = in_flight
        self._core: PipelineCore[Future[Any]] = PipelineCore(operations)
        lock = threading.Lock()
        self._lock = lock
        self._room = threading.Condition(lock)
        self._work = threading.Condition(lock)
        self._closed = False
        self._ended = False
        self._threads: list[threading.Thread] = []
        self._owner = _fork.Owner()
        self._start_timer()

    def _start_timer(self) -> None:
        self._ticks = threading.Condition(self._lock)
        self._start(self._run_timer, "clock")

    def get(self, bucket: str, key: str | bytes, *, read: ReadOptions | None = None) -> Future[GetResult]:
        """Submits a read. See `Client.get`."""
        request = self._requests.get(bucket, key, read)
        return self._submit(kv_pb2.Operation(get=request), request, _pipeline.get_result, read is None)

    def put(
        self,
        bucket: str,
        key: str | bytes,
        value: ValueLike,
        *,
        context: Context | str | None = None,
        blind: Blind | None = None,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        write: WriteOptions | None = None,
    ) -> Future[PutResult]:
        """Submits a put. See `Client.put`."""
        request = self._requests.put(bucket, key, value, context, blind, ttl, expire_time, keep_expiry, write)
        return self._submit(kv_pb2.Operation(put=request), request, _pipeline.put_result, write is None)

    def delete(
        self,
        bucket: str,
        key: str | bytes,
        *,
        context: Context | str | None = None,
        blind: Blind | None = None,
        write: WriteOptions | None = None,
    ) -> Future[PutResult]:
        """Submits a delete. See `Client.delete`."""
        request = self._requests.delete(bucket, key, context, blind, write)
        return self._submit(kv_pb2.Operation(delete=request), request, _pipeline.delete_result, write is None)

    def touch(
        self,
        bucket: str,
        key: str | bytes,
        *,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        context: Context | str | None = None,
        write: WriteOptions | None = None,
    ) -> Future[TouchResult]:
        """Submits a touch. See `Client.touch`."""
        request = self._requests.touch(bucket, key, ttl, expire_time, context, write)
        return self._submit(kv_pb2.Operation(touch=request), request, _pipeline.touch_result, write is None)

    def close(self) -> None:
        """Stops accepting operations and waits for the pending ones to complete."""
        with self._lock:
            self._closed = True
            while self._core.outstanding:
                self._room.wait()
            self._ended = True
            self._work.notify_all()
            self._ticks.notify_all()
            self._core.cancel()
        for thread in self._threads:
            thread.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _submit(
        self,
        message: kv_pb2.Operation,
        request: Any,
        result_of: Callable[[kv_pb2.OperationResult], Any],
        inherited: bool,
    ) -> Future[Any]:
        try:
            self._connections.check_process()
            if self._owner.has_forked:
                self._owner.take_over(self, self._start_timer)
        except ForkError as error:
            _pipeline.not_submitted(error, request)
            raise
        endpoints = self._operations.endpoints
        if not endpoints.active or not endpoints.cluster.is_settled:
            self._connections.wait(self._core.wait_for_region(request), None)
        if source := self._connections.trace_source:
            for name, value in current_trace(source):
                setattr(message, name, value)
        future: Future[Any] = _ReportingFuture()
        future.set_running_or_notify_cancel()
        core = self._core
        with self._lock:
            while core.outstanding >= self._in_flight and not self._closed:
                self._room.wait()
            if self._closed:
                raise _pipeline.not_submitted(ClientClosedError("pipeline"), request)
            stream, new = core.submit(message, request, result_of, future, inherited)
            if new:
                self._start(partial(self._serve, stream), f"stream {stream.endpoint}")
            elif len(stream.waiting) == 1:
                self._work.notify_all()
            if core.outstanding == 1:
                self._ticks.notify()
            if core.placement_wanted(request.key.bucket):
                self._start(partial(self._fetch_placement, request.key.bucket), "placement")
        return future

    def _start(self, run: Callable[[], None], name: str) -> None:
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        thread = threading.Thread(target=run, name=f"kindred pipeline {name}", daemon=True)
        self._threads.append(thread)
        thread.start()

    def _groups(self, stream: Stream[Future[Any]]) -> Iterator[kv_pb2.PipelineRequest]:
        """Yields a stream's requests. After sending each one, gRPC asks for the next from its own thread."""
        while True:
            with self._lock:
                while (group := self._core.next_group(stream)) is None:
                    if self._ended or not stream.open:
                        return
                    self._work.wait()
            yield group

    def _serve(self, stream: Stream[Future[Any]]) -> None:
        """Runs a stream until it ends."""
        try:
            metadata = self._connections.metadata(stream.endpoint)
        except Exception as error:
            failure: Failure | None = no_token(error)
        else:
            failure = self._read(stream, metadata)
        with self._lock:
            completed = self._core.ended(stream, failure)
            self._room.notify_all()
            self._work.notify_all()
            self._ticks.notify()
        _resolve(completed)

    def _read(self, stream: Stream[Future[Any]], metadata: Metadata) -> Failure | None:
        """Opens a stream and reads its responses. Returns its failure, or None if it ended cleanly."""
        stream.is_outdated = lambda: self._connections.metadata(stream.endpoint) != metadata
        try:
            with self._connections.stream(stream.endpoint) as methods:
                call = methods["Pipeline"](self._groups(stream), metadata=metadata)
                with self._lock:
                    stream.cancel = call.cancel
                    if self._ended:
                        call.cancel()
                for response in call:
                    with self._lock:
                        completed = self._core.on_response(stream, response)
                        self._room.notify_all()
                        if not stream.open:
                            self._work.notify_all()
                        if self._core.delayed:
                            self._ticks.notify()
                    _resolve(completed)
        except grpc.RpcError as error:
            return from_rpc_error(error)
        except (ClientClosedError, ValueError) as error:
            # gRPC raises ValueError if the channel is closed.
            return Failure(grpc.StatusCode.CANCELLED, "the client is closed", cause=error)
        return None

    def _fetch_placement(self, bucket: str) -> None:
        # The fetch fails if the token function raises or the client is closed. Ignore the error, because
        # operations also work without a placement table.
        with suppress(Exception):
            self._connections.run(self._operations.fetch_placement(bucket), None)

    def _run_timer(self) -> None:
        while True:
            with self._lock:
                if self._ended:
                    return
                self._ticks.wait(self._core.until_tick() if self._core.outstanding else None)
                completed, assigned = self._core.tick()
                for stream, new in assigned:
                    if new:
                        self._start(partial(self._serve, stream), f"stream {stream.endpoint}")
                if assigned:
                    self._work.notify_all()
                if completed:
                    self._room.notify_all()
            _resolve(completed)


class _ReportingFuture(Future[Any]):
    """A future that logs its exception if it was never retrieved, as asyncio's futures do."""

    _unread: BaseException | None = None

    def set_exception(self, exception: BaseException | None) -> None:
        self._unread = exception
        super().set_exception(exception)

    def result(self, timeout: float | None = None) -> Any:
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        exception = super().exception(timeout)
        self._unread = None
        return exception

    def __del__(self) -> None:
        if self._unread is not None:
            log.error("The result of a pipelined Kindred operation was never read: %s", self._unread)


def _resolve(completed: list[Completion[Future[Any]]]) -> None:
    # Call this without holding the lock, because the futures' callbacks can run arbitrary code.
    for each in completed:
        if each.error is None:
            each.sink.set_result(each.result)
        else:
            each.sink.set_exception(each.error)
    # An idle thread would otherwise keep the futures alive, and their unread failures wouldn't be logged.
    completed.clear()
