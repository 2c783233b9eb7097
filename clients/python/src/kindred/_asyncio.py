"""Executes the I/O steps of operations on the asyncio event loop."""

from __future__ import annotations

import asyncio
import inspect
import sys
from collections.abc import AsyncIterator
from typing import Any, cast

import grpc
from grpc import aio

from kindred._batch import Batch, BatchItem, R
from kindred._endpoints import Endpoints
from kindred._failure import Failure, client_closed, from_rpc_error
from kindred._settings import CHANNEL_OPTIONS, Metadata, Token, call_metadata, channel_credentials
from kindred._steps import Apply, Call, Sleep, Step, Steps, T
from kindred._streams import ResumedStream
from kindred.errors import ClientClosedError
from kindred.options import Tls
from kindred.v1.kv_pb2_grpc import KeyValueServiceStub
from kindred.v1.topology_pb2_grpc import TopologyServiceStub
from kindred.v1.watch_pb2_grpc import WatchServiceStub


class Connections:
    """One channel per endpoint, opened lazily because the event loop may not be running yet."""

    def __init__(self, endpoints: Endpoints, tls: Tls | None, token: Token | None) -> None:
        self._endpoints = endpoints
        self._credentials = channel_credentials(tls) if tls else None
        self._token = token
        self._closed = False
        self._channels: dict[int, aio.Channel] = {}
        self._methods: dict[int, dict[str, Any]] = {}
        self._watches: dict[int, asyncio.Task[None]] = {}
        endpoints.on_unreachable = self._watch

    @property
    def metadata(self) -> Metadata:
        """The metadata for a new call, with the current access token."""
        return call_metadata(self._token)

    def methods(self, endpoint: int) -> dict[str, Any]:
        """Returns the stub methods of an endpoint, by name."""
        methods = self._methods.get(endpoint)
        if methods is not None:
            return methods
        if not self._channels:
            for index in range(len(self._endpoints.addresses)):
                self._open(index)
        return self._methods.get(endpoint) or self._open(endpoint)

    async def close(self) -> None:
        self._closed = True
        channels = list(self._channels.values())
        self._channels.clear()
        self._methods.clear()
        watches = list(self._watches.values())
        for watch in watches:
            watch.cancel()
        await asyncio.gather(*watches, return_exceptions=True)
        for channel in channels:
            await channel.close()

    async def run(self, steps: Steps[T]) -> T:
        """Runs an operation to completion."""
        reply: Any = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration as done:
                return cast(T, done.value)
            reply = await self._execute(step)

    async def run_batch(self, batch: Batch[R]) -> AsyncIterator[BatchItem[R]]:
        """Sends a batch, retrying items as needed, and yields the completed items after each RPC."""
        while batch.pending:
            items, failure = await self._call_batch(batch)
            failed, delay = batch.ended(failure)
            with batch.clock_stopped():
                for item in items + failed:
                    yield item
            if batch.pending:
                await asyncio.sleep(delay)

    async def _call_batch(self, batch: Batch[R]) -> tuple[list[BatchItem[R]], Failure | None]:
        """Sends the pending items in one RPC. Returns the completed items and the RPC's failure, if any."""
        # Read every item before yielding any, so that a slow consumer can't make the call time out.
        items: list[BatchItem[R]] = []
        request, timeout = batch.request()
        try:
            make = self.methods(batch.endpoint)[batch.method]
            call = make(request, timeout=timeout, metadata=self.metadata)
            try:
                async for response in call:
                    item = batch.on_response(response)
                    if item is not None:
                        items.append(item)
            finally:
                call.cancel()
        except grpc.RpcError as error:
            return items, from_rpc_error(error)
        except (ClientClosedError, aio.UsageError) as error:
            return items, self._when_closed(error)
        except asyncio.CancelledError as error:
            return items, self._when_cancelled(error)
        return items, None

    async def run_stream(self, stream: ResumedStream[R]) -> AsyncIterator[R]:
        """Yields the items of a stream, resuming it as needed. Closing the iterator cancels the call."""
        stream._start()
        while not stream._over:
            failure = None
            request = stream._begin()
            try:
                call = self.methods(stream._endpoint)[stream._method](request, metadata=self.metadata)
                try:
                    async for message in call:
                        for item in stream._items(message):
                            yield item
                        stream._used(message)
                        if stream._over:
                            return
                finally:
                    call.cancel()
            except grpc.RpcError as error:
                failure = from_rpc_error(error)
            except (ClientClosedError, aio.UsageError) as error:
                failure = self._when_closed(error)
            except asyncio.CancelledError as error:
                failure = self._when_cancelled(error)
            await asyncio.sleep(stream._ended(failure))

    async def _execute(self, step: Step) -> Any:
        match step:
            case Call(method, request, endpoint, timeout):
                try:
                    make = self.methods(endpoint)[method]
                    return await make(request, timeout=timeout, metadata=self.metadata)
                except grpc.RpcError as error:
                    return from_rpc_error(error)
                except (ClientClosedError, aio.UsageError) as error:
                    return self._when_closed(error)
                except asyncio.CancelledError as error:
                    return self._when_cancelled(error)
            case Sleep(seconds):
                await asyncio.sleep(seconds)
                return None
            case Apply(function, argument):
                result = function(argument)
                return await result if inspect.isawaitable(result) else result

    def _when_closed(self, error: Exception) -> Failure:
        # gRPC raises UsageError if the channel has just been closed.
        if not self._closed:
            raise error
        return client_closed(error)

    def _when_cancelled(self, error: asyncio.CancelledError) -> Failure:
        # Closing a channel cancels its calls, which raises CancelledError even if the task wasn't canceled.
        if not self._closed or _task_is_cancelled():
            raise error
        return Failure(grpc.StatusCode.CANCELLED, "the client closed during the call", cause=error)

    def _check_open(self) -> None:
        if self._closed:
            raise ClientClosedError("client")

    def _open(self, endpoint: int) -> dict[str, Any]:
        self._check_open()
        address = self._endpoints.addresses[endpoint]
        if self._credentials is None:
            channel = aio.insecure_channel(address, CHANNEL_OPTIONS)
        else:
            channel = aio.secure_channel(address, self._credentials, CHANNEL_OPTIONS)
        self._channels[endpoint] = channel
        methods = {
            **vars(KeyValueServiceStub(channel)),
            **vars(TopologyServiceStub(channel)),
            **vars(WatchServiceStub(channel)),
        }
        self._methods[endpoint] = methods
        self._watch(endpoint)
        return methods

    def _watch(self, endpoint: int) -> None:
        """Monitors a connection until it is ready."""
        channel = self._channels.get(endpoint)
        if channel is not None and endpoint not in self._watches:
            loop = asyncio.get_running_loop()
            self._watches[endpoint] = loop.create_task(self._until_ready(endpoint, channel))

    async def _until_ready(self, endpoint: int, channel: aio.Channel) -> None:
        state = channel.get_state(try_to_connect=True)
        while state is not grpc.ChannelConnectivity.READY:
            if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                self._endpoints.broke(endpoint)
            await channel.wait_for_state_change(state)
            state = channel.get_state(try_to_connect=True)
        # Remove the entry first, so that a new failure starts a new monitoring task.
        self._watches.pop(endpoint, None)
        self._endpoints.ready(endpoint)


def _task_is_cancelled() -> bool:
    # Task.cancelling() requires Python 3.11.
    task = asyncio.current_task()
    return sys.version_info >= (3, 11) and task is not None and task.cancelling() > 0
