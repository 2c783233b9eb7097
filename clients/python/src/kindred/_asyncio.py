"""Executes the I/O steps of operations on the asyncio event loop."""

from __future__ import annotations

import asyncio
import gc
import inspect
import sys
import time
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from functools import partial
from typing import Any, cast

import grpc
from grpc import aio

from kindred import _fork
from kindred._attempts import after_earlier_call
from kindred._batch import Batch, BatchItem, R
from kindred._batching import CALLS_MIN, UNSENT
from kindred._batching_asyncio import AsyncBatcher
from kindred._call_window import SMALL_BYTES_MAX
from kindred._channels import Channel, StreamChannels, Transport, log
from kindred._cluster_choice import SURVEY_TIMEOUT_S, Vote, vote_of
from kindred._endpoints import Endpoints
from kindred._failure import Failure, client_closed, from_rpc_error
from kindred._members import follow_members
from kindred._monitor import Flight
from kindred._monitor_asyncio import AsyncMonitor
from kindred._operations import Operations
from kindred._settings import Metadata
from kindred._steps import Apply, Background, Call, Collect, Probe, Sleep, Step, Steps, T, Wait
from kindred._streams import ResumedStream
from kindred._trace import Trace, current_trace, with_trace
from kindred._unread import UnreadFailures
from kindred.errors import ClientClosedError, ForkError, KindredError
from kindred.v1.topology_pb2 import ProbeRequest


class _LoopChannels:
    """The channels of one event loop. A channel works only on the loop that opened it."""

    def __init__(self, endpoints: Endpoints, transport: Transport) -> None:
        self.streams = StreamChannels(transport, aio)
        self.leases = StreamChannels(transport, aio)
        self.batchers: dict[int, AsyncBatcher] = {}
        self.monitor = AsyncMonitor(endpoints, self.methods, self.streams.spare, self.spawn)
        self.monitor.close_channel = self._close_channel
        self.lasting: dict[object, tuple[Operations, str]] = {}
        self.follower: asyncio.Task[None] | None = None
        self._background: set[asyncio.Task[Any]] = set()
        self._endpoints = endpoints
        self._transport = transport
        self._channels: dict[int, Channel] = {}
        self._watches: dict[int, asyncio.Task[None]] = {}

    def methods(self, endpoint: int) -> dict[str, Any]:
        if endpoint not in self._channels:
            for index in sorted({*range(self._endpoints.configured), endpoint} - self._channels.keys()):
                self._channels[index] = self._transport.open(aio, self._endpoints.addresses[index])
                pipeline = self._channels[index].methods["Pipeline"]
                self.batchers[index] = AsyncBatcher(pipeline, self.spawn)
                self.watch(index)
        return self._channels[endpoint].methods

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task that `close` cancels."""
        task = asyncio.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._background.discard)
        return task

    async def close(self) -> None:
        self.monitor.close()
        for batcher in self.batchers.values():
            batcher.closed = True
        channels = [*self._channels.values(), *self.streams.drain(), *self.leases.drain()]
        self._channels.clear()
        loop = asyncio.get_running_loop()
        tasks = [task for task in (*self._watches.values(), *self._background) if task.get_loop() is loop]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.gather(*tasks, return_exceptions=True)
        for channel in channels:
            await channel.raw.close()

    def watch(self, endpoint: int) -> None:
        """Monitors a connection until it is ready."""
        channel = self._channels.get(endpoint)
        if channel and endpoint not in self._watches and not self._endpoints.needs_verification(endpoint):
            self._watches[endpoint] = asyncio.create_task(self._until_ready(endpoint, channel.raw))

    def _close_channel(self, endpoint: int) -> None:
        if channel := self._channels.pop(endpoint, None):
            self.batchers[endpoint].closed = True
            self.spawn(channel.raw.close())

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


class Connections:
    """The channels of a client, which are opened on first use in each event loop."""

    def __init__(self, endpoints: Endpoints, transport: Transport) -> None:
        self._endpoints = endpoints
        self._transport = transport
        self.trace_source = transport.trace_source
        self._closed = False
        self._owner = _fork.Owner()
        self._start_over()
        endpoints.on_unreachable = self._watch
        endpoints.verify = self._verify
        endpoints.cluster.ask = self._ask
        _fork.idlers.add(self)

    def _start_over(self) -> None:
        self._endpoints.forget_connections()
        self.unread = UnreadFailures()
        self._loops: dict[asyncio.AbstractEventLoop, _LoopChannels] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._cleanups: set[asyncio.Task[None]] = set()
        self.unawaited: set[asyncio.Task[Any]] = set()
        """The batch writes that no caller is waiting for."""

    def before_fork(self) -> None:
        """Drops the channels of the event loops that have ended, because they keep gRPC's poller running."""
        if self._owner.has_forked or asyncio._get_running_loop() is not None:
            return
        if ended := [loop for loop in list(self._loops) if loop.is_closed()]:
            with closing(asyncio.new_event_loop()) as closer:
                while ended:
                    closer.run_until_complete(self._loops.pop(ended.pop()).close())
            gc.collect()

    def after_fork_in_parent(self) -> None:
        """Does nothing, because `before_fork` interrupts no work."""

    def _check_process(self) -> None:
        if self._owner.has_forked:
            self._owner.take_over(self, self._start_over)

    def _begin(self) -> Trace:
        """Prepares for an operation, and returns its trace context."""
        with suppress(ForkError):  # The first call raises it again, and the operation then sets its outcome.
            self._check_process()
        return current_trace(self.trace_source) if self.trace_source else ()

    def metadata(self, endpoint: int) -> Metadata:
        """Returns the metadata for a new call, with the current access token."""
        return self._endpoints.with_identity(self._transport.metadata, endpoint)

    def methods(self, endpoint: int) -> dict[str, Any]:
        """Returns the stub methods of an endpoint, by name."""
        return self._current().methods(endpoint)

    @asynccontextmanager
    async def stream(self, endpoint: int, flight: Flight | None = None) -> AsyncIterator[dict[str, Any]]:
        """Reserves room for one long-lived stream, and yields the stub methods to start it with."""
        # The channel for unary calls is the one that notices when a failed endpoint recovers.
        self.methods(endpoint)
        streams, address = self._current().streams, self._endpoints.addresses[endpoint]
        channel, monitor = streams.acquire(address), self._current().monitor
        flight = flight or Flight(endpoint, is_stream=True)
        monitor.begin(flight)
        try:
            yield channel.methods
        except grpc.RpcError as error:
            channel.broken |= from_rpc_error(error).broken
            raise
        finally:
            monitor.end(flight)
            if streams.release(address, channel):
                await channel.raw.close()

    def clean_up(self, steps: Steps[None]) -> asyncio.Task[None]:
        """Runs steps in a task that outlives the caller's cancellation, and that `close` waits for."""
        task = asyncio.create_task(self.run(steps))
        self._cleanups.add(task)
        task.add_done_callback(self._cleanups.discard)
        return task

    def finish_before_closing(self, write: asyncio.Task[Any]) -> None:
        self.unawaited.add(write)
        write.add_done_callback(self._finished)

    def _finished(self, write: asyncio.Task[Any]) -> None:
        if write in self.unawaited and write.cancelled():
            log.error("A Kindred batch was canceled before it was awaited, so its outcome is unknown")
        self.unawaited.discard(write)

    async def close(self) -> None:
        try:
            self._check_process()
        except ForkError:
            return  # The channels belong to the parent process.
        loop = asyncio.get_running_loop()
        try:
            if writes := [write for write in self.unawaited | self._cleanups if write.get_loop() is loop]:
                await asyncio.wait(writes)
                # Once the event loop has released the tasks too, their unread results report their failures.
                writes.clear()
                await asyncio.sleep(0)
        finally:
            await self._close_channels()

    async def _close_channels(self) -> None:
        self._closed = True
        self._endpoints.regions.close()
        loops, self._loops = self._loops, {}
        for loop, channels in loops.items():
            if loop.is_running() and loop is not asyncio.get_running_loop():
                asyncio.run_coroutine_threadsafe(channels.close(), loop)
            else:
                await channels.close()

    async def run(self, steps: Steps[T]) -> T:
        """Runs an operation to completion."""
        trace = self._begin()
        reply: Any = None
        running = self._endpoints.pacer.operations
        running.append(None)
        try:
            while True:
                try:
                    step = steps.send(reply)
                except StopIteration as done:
                    return cast(T, done.value)
                if trace and isinstance(step, Call):
                    step.trace = trace
                try:
                    reply = await self._execute(step)
                except BaseException as error:
                    if isinstance(error, ForkError):
                        # The operation knows whether an earlier call may have been applied.
                        # It sets the outcome.
                        with suppress(KindredError, StopIteration):
                            steps.throw(error)
                    steps.close()  # The traceback would otherwise delay the operation's cleanup.
                    raise
        finally:
            running.pop()

    async def _wait(self, steps: Steps[object]) -> None:
        """Runs steps that make no calls, and therefore need no trace context."""
        reply = None
        with suppress(StopIteration):
            while True:
                reply = await self._execute(steps.send(reply))

    async def run_batch(self, batch: Batch[R]) -> AsyncIterator[BatchItem[R]]:
        """Sends a batch, retrying items as needed, and yields the completed items after each RPC."""
        trace = self._begin()
        for step in batch.wait_for_region():
            await self._execute(step)
        while batch.pending:
            items, failure = await self._call_batch(batch, trace)
            failed, delay = batch.ended(failure)
            with batch.clock_stopped():
                for item in items + failed:
                    yield item
            if batch.pending:
                await asyncio.sleep(delay)
                for step in batch.wait_for_cluster():
                    await self._execute(step)

    async def _call_batch(self, batch: Batch[R], trace: Trace) -> tuple[list[BatchItem[R]], Failure | None]:
        """Sends the pending items in one RPC. Returns the completed items and the RPC's failure, if any."""
        # Read every item before yielding any, so that a slow consumer can't make the call time out.
        items: list[BatchItem[R]] = []
        request, timeout = batch.request()
        if failure := self._endpoints.cluster.failure:
            return items, failure
        flight = Flight(batch.endpoint)
        try:
            make, monitor = self.methods(batch.endpoint)[batch.method], self._current().monitor
            call = make(request, timeout=timeout, metadata=with_trace(self.metadata(batch.endpoint), trace))
            flight.cancel = call.cancel if batch.may_resend else None
            monitor.begin(flight)
            try:
                async for response in call:
                    item = batch.on_response(response)
                    if item is not None:
                        items.append(item)
            finally:
                monitor.end(flight)
                call.cancel()
        except grpc.RpcError as error:
            return items, from_rpc_error(error)
        except (ClientClosedError, aio.UsageError) as error:
            return items, self._when_closed(error)
        except ForkError as error:
            after_earlier_call(error, batch.is_resent)
            raise
        except asyncio.CancelledError as error:
            return items, self._when_cancelled(error, flight)
        return items, None

    async def run_stream(self, stream: ResumedStream[R]) -> AsyncGenerator[R, None]:
        """Yields the items of a stream, resuming it as needed. Closing the iterator cancels the call."""
        with self.following(stream._operations, stream._lasts_in):
            stream._start()
            while not stream._over:
                failure = None
                trace = self._begin()
                await self._wait(stream._wait_for_region())
                request = stream._begin(self._load)
                flight = Flight(stream._endpoint, is_stream=True, is_watch=stream._is_watch)
                flight.expect_message(stream._silence_max)
                try:
                    async with self.stream(stream._endpoint, flight) as methods:
                        metadata = with_trace(self.metadata(stream._endpoint), trace)
                        call = methods[stream._method](request, metadata=metadata)
                        flight.cancel = call.cancel
                        cancel = partial(asyncio.get_running_loop().call_soon_threadsafe, call.cancel)
                        try:
                            with self._endpoints.regions.interrupting(stream._endpoint, cancel):
                                async for message in call:
                                    flight.got_message()
                                    for item in stream._items(message):
                                        yield item
                                    stream._used(message)
                                    if stream._over:
                                        break
                                    flight.expect_message(stream._silence_max)
                        finally:
                            call.cancel()
                except grpc.RpcError as error:
                    failure = from_rpc_error(error)
                except (ClientClosedError, aio.UsageError) as error:
                    failure = self._when_closed(error)
                except asyncio.CancelledError as error:
                    if not stream._has_moved() or _task_is_cancelled():
                        failure = self._when_cancelled(error, flight)
                if not stream._over:
                    await asyncio.sleep(stream._ended(failure))
        await self._wait(stream._conclude())

    @contextmanager
    def following(self, operations: Operations, bucket: str | None) -> Iterator[None]:
        """Follows the cluster's members for as long as a watch or a lock in `bucket` lasts."""
        if bucket is None or self._closed or (operations.listed is None and operations.placements is None):
            yield
            return
        user, channels = object(), self._current()
        if not channels.lasting:
            steps = follow_members(channels.lasting, self._transport)
            channels.follower = channels.spawn(self._run_optional(steps))
        channels.lasting[user] = (operations, bucket)
        try:
            yield
        finally:
            del channels.lasting[user]
            if not channels.lasting and channels.follower and not channels.follower.get_loop().is_closed():
                channels.follower.cancel()

    async def _execute(self, step: Step) -> Any:
        match step:
            case Call():
                flight = Flight(step.endpoint, step.window)
                try:
                    channels = self._current()
                    make = channels.methods(step.endpoint)[step.method]
                    is_for_lease = step.is_for_lease
                    if step.value_bytes > SMALL_BYTES_MAX or (
                        step.batchable and not is_for_lease and self._transport.may_batch
                    ):
                        return await self._call_in_window(make, step, flight, channels)
                    channels.monitor.begin(flight)
                    try:
                        if is_for_lease:
                            return await self._call_for_lease(step, flight, channels.leases)
                        return await _call(make, step, self.metadata(step.endpoint), flight)
                    finally:
                        channels.monitor.end(flight)
                except grpc.RpcError as error:
                    return from_rpc_error(error)
                except (ClientClosedError, aio.UsageError) as error:
                    return self._when_closed(error)
                except asyncio.CancelledError as error:
                    return self._when_cancelled(error, flight)
            case Probe(endpoint, timeout):
                for pause in () if self._closed else self._current().monitor.check(endpoint, timeout):
                    await asyncio.sleep(pause)
                return None
            case Sleep(seconds):
                await asyncio.sleep(seconds)
                return None
            case Wait(waiting, seconds):
                await asyncio.wait([asyncio.wrap_future(waiting)], timeout=seconds)
                return None
            case Apply(function, argument):
                result = function(argument)
                return await result if inspect.isawaitable(result) else result
            case Background(steps):
                if not self._transport.instrumented and not self._closed:
                    self._current().spawn(self._run_optional(steps))
                return None
            case Collect(stream):
                try:
                    return [item async for item in self.run_stream(stream)]
                except KindredError as error:
                    return error

    def connect_for_renewals(self) -> None:
        """Connects in advance, because a node that is busy with a burst is slow to accept a connection."""
        with suppress(ClientClosedError):  # The first renewal ends the lock.
            for channel in self._current().leases.open_first(self._endpoints.ready_addresses()):
                channel.raw.get_state(try_to_connect=True)

    async def _call_for_lease(self, step: Call, flight: Flight, leases: StreamChannels) -> Any:
        """Uses a separate channel, so that the call never waits behind other calls."""
        address = self._endpoints.addresses[step.endpoint]
        channel = leases.acquire(address)
        try:
            return await _call(channel.methods[step.method], step, self.metadata(step.endpoint), flight)
        except grpc.RpcError as error:
            channel.broken |= from_rpc_error(error).broken
            raise
        finally:
            if leases.release(address, channel):
                await channel.raw.close()

    async def _call_in_window(self, make: Any, step: Call, flight: Flight, channels: _LoopChannels) -> Any:
        batcher = channels.batchers[step.endpoint]
        window, weight = batcher.window_for(step)
        slot, succeeded = window.try_enter(weight), False
        try:
            if slot is None and not step.takes_lock:
                waiter = await batcher.wait(window, weight, step)
                slot = waiter.slot
                # The client or the channel may have been closed.
                make = self.methods(step.endpoint)[step.method]
                works = self._endpoints.keeps_waiting_calls(step.endpoint)
                if reply := batcher.after_wait(step, waiter, works):
                    return reply
                flight.restart(step.window)
            channels.monitor.begin(flight)
            try:
                reply = flight.explain(await self._call_or_batch(make, step, flight, batcher))
                succeeded = not isinstance(reply, Failure)
                return reply
            finally:
                channels.monitor.end(flight)
        finally:
            window.leave(slot, succeeded=succeeded)

    async def _call_or_batch(self, make: Any, step: Call, flight: Flight, batcher: AsyncBatcher) -> Any:
        metadata = self.metadata(step.endpoint)
        self._endpoints.in_flight.append(None)
        try:
            if len(self._endpoints.in_flight) < CALLS_MIN or step.value_bytes > SMALL_BYTES_MAX:
                return await _call(make, step, metadata, flight)
            started = time.monotonic()
            reply = await batcher.call(step, metadata, flight)
            if reply is UNSENT:
                # The call has spent some of its time on a stream, and the token may have changed.
                return await self._execute(step.unary_after(time.monotonic() - started))
            if reply is None:
                reply = await _call(make, step, metadata, flight)
            batcher.saw(reply)
            return reply
        finally:
            self._endpoints.in_flight.pop()

    async def _run_optional(self, steps: Steps[None]) -> None:
        try:
            await self.run(steps)
        except Exception:
            # The token function may raise. The program's own calls report that error.
            log.debug("A background request to Kindred failed", exc_info=True)

    def _when_closed(self, error: Exception) -> Failure:
        # gRPC raises UsageError if the channel has just been closed.
        if not self._closed:
            raise error
        return client_closed(error)

    def _when_cancelled(self, error: asyncio.CancelledError, flight: Flight) -> Failure:
        # Closing a channel cancels its calls, which raises CancelledError even if the task wasn't canceled.
        if not (self._closed or flight.abandoned) or _task_is_cancelled():
            raise error
        return flight.explain(
            Failure(grpc.StatusCode.CANCELLED, "the client closed during the call", cause=error)
        )

    def _current(self) -> _LoopChannels:
        """Returns the channels of the running event loop."""
        if self._closed:
            raise ClientClosedError("client")
        self._check_process()
        loop = asyncio.get_running_loop()
        channels = self._loops.get(loop)
        if channels is None:
            for other in list(self._loops):
                if other.is_closed() and (left := self._loops.pop(other, None)):
                    task = loop.create_task(left.close())
                    self._closing.add(task)
                    task.add_done_callback(self._closing.discard)
            channels = self._loops[loop] = _LoopChannels(self._endpoints, self._transport)
        return channels

    def _load(self, address: str) -> int:
        return sum(channels.streams.load(address) for channels in list(self._loops.values()))

    def _ask(self, endpoint: int, vote: Vote) -> None:
        async def probe() -> str | None:
            call = make(ProbeRequest(), timeout=SURVEY_TIMEOUT_S)
            return vote_of(await call.code(), await call.trailing_metadata())

        try:
            make = self.methods(endpoint)["Probe"]
        except KindredError:
            vote(None)  # The client is closed or has forked, which the waiting call reports.
        else:
            task = self._current().spawn(probe())
            task.add_done_callback(
                lambda _: vote(None if task.cancelled() or task.exception() else task.result())
            )

    def _verify(self, endpoint: int) -> None:
        if not self._closed:
            self._current().monitor.verify(endpoint)

    def _watch(self, endpoint: int) -> None:
        channels = self._loops.get(asyncio.get_running_loop())
        if channels is not None:
            channels.watch(endpoint)


def _call(make: Any, step: Call, metadata: Metadata, flight: Flight) -> Any:
    headers = with_trace(metadata, step.trace) if step.trace else metadata
    call = make(step.request, timeout=step.timeout, metadata=headers)
    flight.cancel = call.cancel
    return call


def _task_is_cancelled() -> bool:
    # Task.cancelling() requires Python 3.11.
    task = asyncio.current_task()
    return sys.version_info >= (3, 11) and task is not None and task.cancelling() > 0
