"""Executes the I/O steps of operations on the calling thread."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Generator, Iterator
from concurrent import futures
from contextlib import contextmanager, nullcontext, suppress
from typing import Any, Protocol

import grpc

from kindred import _fork, _gevent
from kindred._attempts import after_earlier_call
from kindred._batch import Batch, BatchItem, R
from kindred._batching import CALLS_MIN, UNSENT
from kindred._batching_blocking import BlockingBatcher, Wakeups
from kindred._call_window import SMALL_BYTES_MAX
from kindred._channels import Channel, StreamChannels, Transport, log
from kindred._cluster_choice import SURVEY_TIMEOUT_S, Vote, vote_of
from kindred._endpoints import Endpoints
from kindred._failure import Failure, client_closed, from_rpc_error
from kindred._members import follow_members
from kindred._monitor import Flight
from kindred._monitor_blocking import BlockingMonitor, make_cancelable
from kindred._operations import Operations
from kindred._settings import Metadata
from kindred._steps import Background, Call, Collect, Probe, Sleep, Step, Steps, T, Wait
from kindred._streams import ResumedStream
from kindred._trace import Trace, current_trace, with_trace
from kindred._unread import UnreadFailures
from kindred.errors import ClientClosedError, ForkError, KindredError
from kindred.v1.topology_pb2 import ProbeRequest

_CANCELLED = "canceled by the caller"
_CLEANUP_WAIT_S = 0.25


class _Cancellable(Protocol):
    def cancel(self) -> object: ...


class Cancellation:
    """Lets one thread cancel the operations of another thread::

        cancellation = Cancellation()
        cancelable = client.with_cancellation(cancellation)

    After a call to `cancel`, operations on `cancelable` raise a `KindredError` with the code CANCELLED.
    The outcome of an in-flight write is UNKNOWN.
    """

    def __init__(self) -> None:
        self._cancelled = threading.Event()
        self._lock = threading.Lock()
        self._calls: set[_Cancellable] = set()

    def cancel(self) -> None:
        """Cancels all in-flight and future operations."""
        with self._lock:
            self._cancelled.set()
            calls = list(self._calls)
        for call in calls:
            call.cancel()

    @property
    def cancelled(self) -> bool:
        """True if `cancel` has been called."""
        return self._cancelled.is_set()

    @contextmanager
    def _covers(self, call: _Cancellable) -> Iterator[None]:
        with self._lock:
            self._calls.add(call)
        try:
            if self.cancelled:
                call.cancel()
            yield
        finally:
            with self._lock:
                self._calls.discard(call)


class Connections:
    """One channel per endpoint for unary calls and batches, and further channels for streams.

    Nothing is opened before the first call. A forked child opens its own channels.
    """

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
        endpoints, transport = self._endpoints, self._transport
        endpoints.forget_connections()
        self.unread = UnreadFailures()
        self._lock = threading.Lock()
        self._lasting: dict[object, tuple[Operations, str]] = {}
        # The lock is reentrant because the garbage collector can end an abandoned watch at any point.
        self._follower_lock = threading.RLock()
        self._follower = Cancellation()
        self._stop_follower()
        self._probes: set[_Cancellable] = set()
        """The probes that wait for an endpoint to connect or to vote."""
        self._channels: dict[int, Channel] = {}
        self._batchers: dict[int, BlockingBatcher] = {}
        self._wakeups = Wakeups()
        self._streams = StreamChannels(transport, grpc)
        self._leases = StreamChannels(transport, grpc)
        self._watches: set[int] = set()
        self._monitor = BlockingMonitor(endpoints, self.methods, self._spare)
        self._monitor.close_channel = self._close_channel

    def before_fork(self) -> None:
        if not self._owner.has_forked:
            for probe in self._probes.copy():
                probe.cancel()

    def metadata(self, endpoint: int) -> Metadata:
        """Returns the metadata for a new call, with the current access token."""
        return self._endpoints.with_identity(self._transport.metadata, endpoint)

    def check_process(self) -> None:
        """Drops the parent's channels after a fork. Raises `ForkError` if gRPC hasn't survived it."""
        if self._owner.has_forked:
            self._owner.take_over(self, self._start_over)

    def _begin(self) -> Trace:
        """Prepares for an operation, and returns its trace context."""
        with suppress(ForkError):  # The first call raises it again, and the operation then sets its outcome.
            self.check_process()
        return current_trace(self.trace_source) if self.trace_source else ()

    def methods(self, endpoint: int) -> dict[str, Any]:
        """Returns the stub methods of an endpoint, by name."""
        self.check_process()
        channel = self._channels.get(endpoint)
        if channel is None:
            for index in range(self._endpoints.configured):
                self._open(index)
            channel = self._open(endpoint)
        return channel.methods

    @contextmanager
    def stream(self, endpoint: int, flight: Flight | None = None) -> Iterator[dict[str, Any]]:
        """Reserves room for one long-lived stream, and yields the stub methods to start it with."""
        # The channel for unary calls is the one that notices when a failed endpoint recovers.
        self.methods(endpoint)
        address = self._endpoints.addresses[endpoint]
        with self._lock:
            self._check_open()
            channel = self._streams.acquire(address)
        flight = flight or Flight(endpoint, is_stream=True)
        self._monitor.begin(flight)
        try:
            yield channel.methods
        except grpc.RpcError as error:
            channel.broken |= from_rpc_error(error).broken
            raise
        finally:
            self._monitor.end(flight)
            if self._streams.release(address, channel):
                channel.raw.close()

    def close(self) -> None:
        try:
            self.check_process()
        except ForkError:
            return  # The channels belong to the parent process.
        self._endpoints.regions.close()
        with self._lock:
            self._closed = True
            channels = [*self._channels.values(), *self._streams.drain(), *self._leases.drain()]
            self._channels.clear()
        self._monitor.close()
        self._stop_follower()
        for batcher in self._batchers.values():
            batcher.closed = True
        for channel in channels:
            channel.raw.close()

    def run(self, steps: Steps[T], cancellation: Cancellation | None) -> T:
        """Runs an operation to completion."""
        trace = self._begin()
        reply: Any = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration as done:
                result: T = done.value
                return result
            if trace and isinstance(step, Call):
                step.trace = trace
            try:
                reply = self._execute(step, cancellation)
            except BaseException as error:
                if isinstance(error, ForkError):
                    # The operation knows whether an earlier call may have applied it, and sets the outcome.
                    with suppress(KindredError, StopIteration):
                        steps.throw(error)
                steps.close()  # The traceback would otherwise delay the operation's cleanup.
                raise

    def wait(self, steps: Steps[object], cancellation: Cancellation | None) -> None:
        """Runs steps that make no calls, and therefore need no trace context."""
        reply = None
        with suppress(StopIteration):
            while True:
                reply = self._execute(steps.send(reply), cancellation)

    def clean_up(self, steps: Steps[None]) -> None:
        """Runs steps in the background, and waits briefly in case the program closes the client next."""
        done = threading.Event()

        def run() -> None:
            self._run_optional(steps)
            done.set()

        if _fork.start_thread(run):
            done.wait(_CLEANUP_WAIT_S)

    def run_batch(self, batch: Batch[R], cancellation: Cancellation | None) -> Iterator[BatchItem[R]]:
        """Sends a batch, retrying items as needed, and yields the completed items after each RPC."""
        trace = self._begin()
        self.wait(batch.wait_for_region(), cancellation)
        while batch.pending:
            items, failure = self._call_batch(batch, trace, cancellation)
            failed, delay = batch.ended(failure)
            with batch.clock_stopped():
                yield from items
                yield from failed
            if batch.pending:
                _sleep(delay, cancellation)
                self.wait(batch.wait_for_cluster(), cancellation)

    def _call_batch(
        self, batch: Batch[R], trace: Trace, cancellation: Cancellation | None
    ) -> tuple[list[BatchItem[R]], Failure | None]:
        """Sends the pending items in one RPC. Returns the completed items and the RPC's failure, if any."""
        # Read every item before yielding any, so that a slow consumer can't make the call time out.
        items: list[BatchItem[R]] = []
        request, timeout = batch.request()
        if failure := self._endpoints.cluster.failure:
            return items, failure
        flight = Flight(batch.endpoint)
        try:
            make = self.methods(batch.endpoint)[batch.method]
            call = make(request, timeout=timeout, metadata=with_trace(self.metadata(batch.endpoint), trace))
            flight.cancel = call.cancel if batch.may_resend else None
            self._monitor.begin(flight)
            try:
                with cancellation._covers(call) if cancellation else nullcontext():
                    for response in call:
                        item = batch.on_response(response)
                        if item is not None:
                            items.append(item)
            finally:
                self._monitor.end(flight)
                call.cancel()
        except grpc.RpcError as error:
            return items, flight.explain(from_rpc_error(error))
        except (ClientClosedError, ValueError) as error:
            return items, self._when_closed(error)
        except ForkError as error:
            after_earlier_call(error, batch.is_resent)
            raise
        return items, None

    def run_stream(
        self, stream: ResumedStream[R], cancellation: Cancellation | None
    ) -> Generator[R, None, None]:
        """Yields the items of a stream, resuming it as needed. Closing the iterator cancels the call."""
        with suppress(ForkError):  # The first call raises it again.
            self.check_process()
        with self.following(stream._operations, stream._lasts_in):
            yield from self._resume(stream, cancellation)
        self.wait(stream._conclude(), cancellation)

    def _resume(self, stream: ResumedStream[R], cancellation: Cancellation | None) -> Iterator[R]:
        stream._start()
        while not stream._over:
            failure = None
            trace = self._begin()
            self.wait(stream._wait_for_region(), cancellation)
            request = stream._begin(self._streams.load)
            flight = Flight(stream._endpoint, is_stream=True, is_watch=stream._is_watch)
            flight.expect_message(stream._silence_max)
            try:
                with self.stream(stream._endpoint, flight) as methods:
                    metadata = with_trace(self.metadata(stream._endpoint), trace)
                    call = methods[stream._method](request, metadata=metadata)
                    flight.cancel = call.cancel
                    try:
                        with (
                            cancellation._covers(call) if cancellation else nullcontext(),
                            self._endpoints.regions.interrupting(stream._endpoint, call.cancel),
                        ):
                            for message in call:
                                flight.got_message()
                                yield from stream._items(message)
                                stream._used(message)
                                if stream._over:
                                    return
                                flight.expect_message(stream._silence_max)
                    finally:
                        call.cancel()
            except grpc.RpcError as error:
                failure = from_rpc_error(error)
            except (ClientClosedError, ValueError) as error:
                failure = self._when_closed(error)
            if cancellation is not None and cancellation.cancelled:
                failure, flight.abandoned = Failure(grpc.StatusCode.CANCELLED, _CANCELLED), False
            _sleep(stream._ended(flight.explain(failure)), cancellation)

    @contextmanager
    def following(self, operations: Operations, bucket: str | None) -> Iterator[None]:
        """Follows the cluster's members for as long as a watch or a lock in `bucket` lasts."""
        if bucket is None or (operations.listed is None and operations.placements is None):
            yield
            return
        user, users = object(), self._lasting
        with self._follower_lock:
            users[user] = (operations, bucket)
            self._start_follower()
        try:
            yield
        finally:
            with self._follower_lock:
                del users[user]
                if not self._lasting:
                    self._stop_follower()

    def after_fork_in_parent(self) -> None:
        if not self._owner.has_forked:
            with self._follower_lock:
                self._start_follower()

    def _start_follower(self) -> None:
        if self._lasting and self._follower.cancelled and not self._closed:
            stop = self._follower = Cancellation()
            steps = follow_members(self._lasting, self._transport)
            _fork.start_thread(lambda: self._run_optional(steps, stop), stop.cancel)

    def _stop_follower(self) -> None:
        self._follower.cancel()

    def _execute(self, step: Step, cancellation: Cancellation | None) -> Any:
        if isinstance(step, Call):
            flight = Flight(step.endpoint, step.window)
            try:
                return flight.explain(self._attempt(step, flight, cancellation))
            finally:
                self._monitor.end(flight)
        if isinstance(step, Probe):
            self.check_process()
            for pause in self._monitor.check(step.endpoint, step.timeout):
                if cancellation is not None and cancellation.cancelled:
                    break
                _sleep(pause, cancellation)
            return None
        if isinstance(step, Sleep):
            _sleep(step.seconds, cancellation)
            return cancellation is not None and cancellation.cancelled
        if isinstance(step, Wait):
            with (
                cancellation._covers(step.waiting) if cancellation else nullcontext(),
                suppress(futures.CancelledError, futures.TimeoutError),
            ):
                step.waiting.result(step.seconds)
            return None
        if isinstance(step, Background):
            if not self._transport.instrumented:
                _fork.start_thread(lambda: self._run_optional(step.steps))
            return None
        if isinstance(step, Collect):
            try:
                return list(self.run_stream(step.stream, cancellation))
            except KindredError as error:
                return error
        return step.function(step.argument)

    def _attempt(self, step: Call, flight: Flight, cancellation: Cancellation | None) -> Any:
        try:
            make = self.methods(step.endpoint)[step.method]
            if cancellation is not None and cancellation.cancelled:
                return Failure(grpc.StatusCode.CANCELLED, _CANCELLED, sent=False)
            is_for_lease = step.is_for_lease
            if step.value_bytes > SMALL_BYTES_MAX or (
                step.batchable and not is_for_lease and self._transport.may_batch
            ):
                return self._call_in_window(make, step, flight, cancellation)
            self._monitor.begin(flight)
            if is_for_lease:
                return self._call_for_lease(step, flight, cancellation)
            return _call(make, step, self.metadata(step.endpoint), flight, cancellation)
        except grpc.RpcError as error:
            return from_rpc_error(error)
        except grpc.FutureCancelledError as error:
            return Failure(grpc.StatusCode.CANCELLED, _CANCELLED, cause=error)
        except (ClientClosedError, ValueError) as error:
            return self._when_closed(error)

    def connect_for_renewals(self) -> None:
        """Connects in advance, because a node that is busy with a burst is slow to accept a connection."""
        with self._lock:
            for channel in () if self._closed else self._leases.open_first(self._endpoints.ready_addresses()):
                # Only a call makes a blocking channel connect.
                self._follow(channel.methods["Probe"].future(ProbeRequest(), SURVEY_TIMEOUT_S), lambda: None)

    def _call_for_lease(self, step: Call, flight: Flight, cancellation: Cancellation | None) -> Any:
        """Uses a separate channel, so that the call never waits behind other calls."""
        address = self._endpoints.addresses[step.endpoint]
        with self._lock:
            self._check_open()
            channel = self._leases.acquire(address)
        try:
            return _call(
                channel.methods[step.method], step, self.metadata(step.endpoint), flight, cancellation
            )
        except grpc.RpcError as error:
            channel.broken |= from_rpc_error(error).broken
            raise
        finally:
            if self._leases.release(address, channel):
                channel.raw.close()

    def _call_in_window(
        self, make: Any, step: Call, flight: Flight, cancellation: Cancellation | None
    ) -> Any:
        batcher = self._batchers[step.endpoint]
        window, weight = batcher.window_for(step)
        slot, succeeded = window.try_enter(weight), False
        try:
            if slot is None and not step.takes_lock:
                waiter = batcher.wait(window, weight, step, cancellation._covers if cancellation else None)
                slot = waiter.slot
                if cancellation is not None and cancellation.cancelled:
                    return Failure(grpc.StatusCode.CANCELLED, _CANCELLED, sent=False)
                # The client or the channel may have been closed.
                make = self.methods(step.endpoint)[step.method]
                works = self._endpoints.keeps_waiting_calls(step.endpoint)
                if reply := batcher.after_wait(step, waiter, works):
                    return reply
                flight.restart(step.window)
            self._monitor.begin(flight)
            reply = self._call_or_batch(make, step, flight, cancellation)
            succeeded = not isinstance(reply, Failure)
            return reply
        finally:
            window.leave(slot, succeeded=succeeded)

    def _call_or_batch(self, make: Any, step: Call, flight: Flight, cancellation: Cancellation | None) -> Any:
        batcher, metadata = self._batchers[step.endpoint], self.metadata(step.endpoint)
        self._endpoints.in_flight.append(None)
        try:
            if len(self._endpoints.in_flight) < CALLS_MIN or step.value_bytes > SMALL_BYTES_MAX:
                return _call(make, step, metadata, flight, cancellation)
            started = time.monotonic()
            reply = batcher.call(step, metadata, flight, cancellation._covers if cancellation else None)
            if reply is UNSENT:
                # The call has spent some of its time on a stream, and the token may have changed.
                return self._execute(step.unary_after(time.monotonic() - started), cancellation)
            if reply is None:
                reply = _call(make, step, metadata, flight, cancellation)
            batcher.saw(reply)
            return reply
        finally:
            self._endpoints.in_flight.pop()

    def _run_optional(self, steps: Steps[None], cancellation: Cancellation | None = None) -> None:
        try:
            self.run(steps, cancellation)
        except Exception:
            # The token function may raise. The program's own calls report that error.
            log.debug("A background request to Kindred failed", exc_info=True)

    def _when_closed(self, error: Exception) -> Failure:
        # gRPC raises ValueError if another thread has just closed the channel.
        if not self._closed:
            raise error
        return client_closed(error)

    def _check_open(self) -> None:
        if self._closed:
            raise ClientClosedError("client")

    def _open(self, endpoint: int) -> Channel:
        with self._lock:
            self._check_open()
            channel = self._channels.get(endpoint)
            if channel is not None:
                return channel
            address = self._endpoints.addresses[endpoint]
            channel = self._transport.open(grpc, address)
            self._batchers[endpoint] = BlockingBatcher(channel.methods["Pipeline"], self._wakeups)
            self._channels[endpoint] = channel
        self._watch(endpoint, connect=True)
        return channel

    def _spare(self, address: str) -> Channel:
        with self._lock:
            self._check_open()
            return self._streams.spare(address)

    def _close_channel(self, endpoint: int) -> None:
        with self._lock:
            channel = self._channels.pop(endpoint, None)
            if channel is None:
                return
            self._batchers[endpoint].closed = True
        channel.raw.close()

    def _ask(self, endpoint: int, vote: Vote) -> None:
        try:
            call = self.methods(endpoint)["Probe"].future(ProbeRequest(), SURVEY_TIMEOUT_S)
        except (KindredError, ValueError):
            vote(None)  # The client is closed or has forked, which the waiting call reports.
        else:
            self._follow(call, lambda: vote(vote_of(call.code(), call.trailing_metadata())))

    def _follow(self, probe: Any, ended: Callable[[], None]) -> None:
        self._probes.add(probe)
        probe.add_done_callback(self._probes.discard)
        probe.add_done_callback(lambda _: ended())

    def _verify(self, endpoint: int) -> None:
        try:
            self._monitor.verify(endpoint)
        except (ClientClosedError, ValueError) as error:
            self._when_closed(error)

    def _watch(self, endpoint: int, *, connect: bool = False) -> None:
        """Monitors a connection until it is ready, with a probe that waits for it.

        Don't subscribe to the channel instead. gRPC's polling thread crashes if the channel is closed at the
        wrong moment, and there is no way to wait for that thread.
        """
        with self._lock:
            channel = self._channels.get(endpoint)
            if not channel or endpoint in self._watches or self._endpoints.needs_verification(endpoint):
                return
            self._watches.add(endpoint)
        probe = channel.methods["Probe"]

        def send(waits: bool) -> None:
            try:
                call = probe.future(ProbeRequest(), wait_for_ready=waits)
            except ValueError as error:
                self._when_closed(error)
            else:
                self._follow(call, lambda: ended(call.code(), waits))

        def ended(code: grpc.StatusCode, waited: bool) -> None:
            if code is grpc.StatusCode.UNAVAILABLE and not waited:
                self._endpoints.broke(endpoint)
                send(True)
            else:
                self._watches.discard(endpoint)
                self._endpoints.ready(endpoint)

        send(not connect)


def _call(
    make: Any, step: Call, metadata: Metadata, flight: Flight, cancellation: Cancellation | None
) -> Any:
    if step.trace:
        metadata = with_trace(metadata, step.trace)
    # Under gevent, blocking calls to a frozen node would use up a small pool of threads.
    may_block = cancellation is None and not _gevent.active
    if may_block and (step.window == math.inf or make_cancelable(make, flight)):
        return make(step.request, timeout=step.timeout, metadata=metadata)
    call = make.future(step.request, timeout=step.timeout, metadata=metadata)
    flight.cancel = call.cancel
    with cancellation._covers(call) if cancellation else nullcontext():
        return call.result()


def _sleep(seconds: float, cancellation: Cancellation | None) -> None:
    if cancellation is None:
        time.sleep(seconds)
    else:
        cancellation._cancelled.wait(seconds)
