"""The asyncio client's pipeline."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from types import TracebackType
from typing import TYPE_CHECKING, Any

import grpc
from grpc import aio

from kindred import _pipeline
from kindred._asyncio import Connections
from kindred._checks import check
from kindred._failure import Failure, from_rpc_error, no_token
from kindred._operations import Operations
from kindred._pipeline import IN_FLIGHT, Completion, PipelineCore, Stream
from kindred._settings import Metadata
from kindred._trace import current_trace
from kindred.errors import ClientClosedError, InvalidRequestError
from kindred.options import Blind, ReadOptions, WriteOptions
from kindred.v1 import kv_pb2
from kindred.values import Context, GetResult, PutResult, TouchResult, ValueLike

if TYPE_CHECKING:
    from typing_extensions import Self


class AsyncPipeline:
    """Sends operations without waiting for earlier results, and combines ready operations into one message.

    Each method is a coroutine that waits until fewer than `in_flight` operations are pending, and then
    returns a future. Await that future to get the result::

        async with client.pipeline() as pipeline:
            future = await pipeline.get("carts", "ann")
            ...
            result = await future

    Operations are unordered, even on the same key, so wait for a put before you send a get that must see
    it. Canceling a future doesn't cancel its operation.
    """

    def __init__(self, connections: Connections, operations: Operations, in_flight: int = IN_FLIGHT) -> None:
        check("in_flight", in_flight)
        if in_flight < 1:
            raise InvalidRequestError(f"in_flight must be at least 1, got {in_flight}")
        self._connections = connections
        self._operations = operations
        self._requests = operations.requests
        self._core: PipelineCore[asyncio.Future[Any]] = PipelineCore(operations)
        self._room = asyncio.Semaphore(in_flight)
        self._idle = asyncio.Event()
        self._idle.set()
        self._work: dict[int, asyncio.Event] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._closed = False
        self._ended = False

    async def get(
        self, bucket: str, key: str | bytes, *, read: ReadOptions | None = None
    ) -> asyncio.Future[GetResult]:
        """Submits a read. See `AsyncClient.get`."""
        request = self._requests.get(bucket, key, read)
        return await self._submit(kv_pb2.Operation(get=request), request, _pipeline.get_result, read is None)

    async def put(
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
    ) -> asyncio.Future[PutResult]:
        """Submits a put. See `AsyncClient.put`."""
        request = self._requests.put(bucket, key, value, context, blind, ttl, expire_time, keep_expiry, write)
        return await self._submit(kv_pb2.Operation(put=request), request, _pipeline.put_result, write is None)

    async def delete(
        self,
        bucket: str,
        key: str | bytes,
        *,
        context: Context | str | None = None,
        blind: Blind | None = None,
        write: WriteOptions | None = None,
    ) -> asyncio.Future[PutResult]:
        """Submits a delete. See `AsyncClient.delete`."""
        request = self._requests.delete(bucket, key, context, blind, write)
        return await self._submit(
            kv_pb2.Operation(delete=request), request, _pipeline.delete_result, write is None
        )

    async def touch(
        self,
        bucket: str,
        key: str | bytes,
        *,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        context: Context | str | None = None,
        write: WriteOptions | None = None,
    ) -> asyncio.Future[TouchResult]:
        """Submits a touch. See `AsyncClient.touch`."""
        request = self._requests.touch(bucket, key, ttl, expire_time, context, write)
        return await self._submit(
            kv_pb2.Operation(touch=request), request, _pipeline.touch_result, write is None
        )

    async def close(self) -> None:
        """Stops accepting operations and waits for the pending ones to complete."""
        self._closed = True
        await self._idle.wait()
        self._ended = True
        for work in self._work.values():
            work.set()
        self._core.cancel()
        while self._tasks:
            await asyncio.gather(*self._tasks)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def _submit(
        self,
        message: kv_pb2.Operation,
        request: Any,
        result_of: Callable[[kv_pb2.OperationResult], Any],
        inherited: bool,
    ) -> asyncio.Future[Any]:
        if source := self._connections.trace_source:
            for name, value in current_trace(source):
                setattr(message, name, value)
        endpoints = self._operations.endpoints
        if not endpoints.active or not endpoints.cluster.is_settled:
            await self._connections.run(self._core.wait_for_region(request))
        await self._room.acquire()
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        try:
            if self._closed:
                raise _pipeline.not_submitted(ClientClosedError("pipeline"), request)
            stream, new = self._core.submit(message, request, result_of, future, inherited)
        except BaseException:
            self._room.release()
            raise
        self._idle.clear()
        self._wake(stream, new)
        if self._timer is None:
            self._schedule_tick()
        if self._core.placement_wanted(request.key.bucket):
            self._start(self._fetch_placement(request.key.bucket))
        return future

    def _wake(self, stream: Stream[asyncio.Future[Any]], new: bool) -> None:
        if new:
            self._work[stream.endpoint] = asyncio.Event()
            self._start(self._serve(stream, self._work[stream.endpoint]))
        self._work[stream.endpoint].set()

    def _start(self, coroutine: Any) -> asyncio.Task[None]:
        task: asyncio.Task[None] = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _serve(self, stream: Stream[asyncio.Future[Any]], work: asyncio.Event) -> None:
        """Runs a stream until it ends."""
        try:
            metadata = self._connections.metadata(stream.endpoint)
        except Exception as error:
            self._resolve(self._core.ended(stream, no_token(error)))
        else:
            await self._read(stream, work, metadata)

    async def _read(
        self, stream: Stream[asyncio.Future[Any]], work: asyncio.Event, metadata: Metadata
    ) -> None:
        """Opens a stream and reads its responses while another task writes to it."""
        writing: asyncio.Task[None] | None = None
        failure: Failure | None = None
        stream.is_outdated = lambda: self._connections.metadata(stream.endpoint) != metadata
        try:
            async with self._connections.stream(stream.endpoint) as methods:
                call = methods["Pipeline"](metadata=metadata)
                stream.cancel = call.cancel
                if self._ended:
                    call.cancel()
                writing = self._start(self._write(stream, call, work))
                while (response := await call.read()) is not aio.EOF:
                    self._resolve(self._core.on_response(stream, response))
                    if not stream.open:
                        work.set()
        except grpc.RpcError as error:
            failure = from_rpc_error(error)
        except (ClientClosedError, aio.UsageError, asyncio.CancelledError) as error:
            failure = Failure(grpc.StatusCode.CANCELLED, "the client is closed", cause=error)
        self._resolve(self._core.ended(stream, failure))
        # Wake the writer so that it sees that the stream is closed.
        work.set()
        if writing is not None:
            await writing

    async def _write(self, stream: Stream[asyncio.Future[Any]], call: Any, work: asyncio.Event) -> None:
        try:
            while stream.open:
                group = self._core.next_group(stream)
                if group is not None:
                    await call.write(group)
                elif self._ended:
                    await call.done_writing()
                    return
                else:
                    work.clear()
                    await work.wait()
            await call.done_writing()
        except (grpc.RpcError, asyncio.InvalidStateError, asyncio.CancelledError):
            # The reader also sees this failure and reports its cause.
            return

    def _schedule_tick(self) -> None:
        if not self._core.outstanding:
            return
        loop = asyncio.get_running_loop()
        due = loop.time() + self._core.until_tick()
        if self._timer is not None and self._timer.when() <= due:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer = loop.call_at(due, self._tick)

    def _tick(self) -> None:
        self._timer = None
        completed, assigned = self._core.tick()
        for stream, new in assigned:
            self._wake(stream, new)
        self._resolve(completed)
        self._schedule_tick()

    async def _fetch_placement(self, bucket: str) -> None:
        # The fetch fails if the token function raises or the client is closed. Ignore the error, because
        # operations also work without a placement table.
        with suppress(Exception):
            await self._connections.run(self._operations.fetch_placement(bucket))

    def _resolve(self, completed: list[Completion[asyncio.Future[Any]]]) -> None:
        for each in completed:
            self._room.release()
            # The future is already done if the caller canceled it.
            if each.sink.done():
                continue
            if each.error is None:
                each.sink.set_result(each.result)
            else:
                each.sink.set_exception(each.error)
        if not self._core.outstanding:
            self._idle.set()
        elif self._core.delayed:
            self._schedule_tick()
