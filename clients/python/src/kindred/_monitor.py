"""Probes the endpoints on which calls are waiting, and cancels the calls and streams that are stuck."""

from __future__ import annotations

import math
import random
import secrets
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import grpc

from kindred._ejection_policy import LATE_MARGIN_S, due_for_probe, judge
from kindred._failure import SILENT_CODES, Failure
from kindred._steps import T
from kindred.errors import ClientClosedError
from kindred.v1.topology_pb2 import ProbeRequest, ProbeResponse

if TYPE_CHECKING:
    from kindred._endpoints import Endpoints

PROBE_TIMEOUT_S = 1.0
_TICK_S = 0.1
_IDLE_TICKS_MAX = 10
# A call may have chosen an endpoint just before it departed, so its channel stays open for this long.
_CLOSE_DEPARTED_AFTER_S = 30.0
_READY = grpc.ChannelConnectivity.READY.value[0]


class Flight:
    """An attempt or a stream that is in progress."""

    __slots__ = (
        "abandoned",
        "cancel",
        "endpoint",
        "is_stream",
        "is_watch",
        "message_due_at",
        "started_at",
        "window",
    )

    def __init__(
        self, endpoint: int, window: float = 0.0, is_stream: bool = False, is_watch: bool = False
    ) -> None:
        self.endpoint = endpoint
        self.window = window
        """How long the flight must run before it is safe to resend."""
        self.is_stream = is_stream
        self.is_watch = is_watch
        self.started_at = time.monotonic()
        self.cancel: Callable[[], object] | None = None
        self.abandoned = False
        self.message_due_at = math.inf
        """When the monitor cancels the stream. It is infinite unless the program is waiting for a message."""

    def restart(self, window: float) -> None:
        """Starts the time over for a call that has waited to be sent."""
        self.window, self.started_at = window, time.monotonic()

    def expect_message(self, within: float) -> None:
        self.message_due_at = time.monotonic() + within

    def got_message(self) -> None:
        self.message_due_at = math.inf

    def explain(self, reply: T) -> T | Failure:
        """Returns the reply, or a failure that is retried if the monitor has canceled the flight."""
        if self.abandoned and isinstance(reply, Failure) and reply.code is grpc.StatusCode.CANCELLED:
            return Failure(grpc.StatusCode.UNAVAILABLE, "the node stopped responding", sent=reply.sent)
        return reply


class Monitor(ABC):
    """Ticks only while the client is in use. A subclass provides the timer and sends the probes."""

    def __init__(self, endpoints: Endpoints, methods: Callable[[int], dict[str, Any]]) -> None:
        self.endpoints = endpoints
        self._methods = methods
        self.close_channel: Callable[[int], None] = lambda _index: None
        """Closes an endpoint's channel, if it is open."""
        self.flights: set[Flight] = set()
        self._lock = threading.RLock()
        self._running = False
        self._ticks_left = 0
        self._second_probes: set[int] = set()
        self._first_connection_id = secrets.randbits(52)

    def begin(self, flight: Flight) -> None:
        if self.endpoints.monitored or flight.message_due_at < math.inf:
            self.flights.add(flight)
            if not flight.is_stream:
                self.endpoints.clock.calls.add(flight)
            self._keep_running()

    def end(self, flight: Flight) -> None:
        self.flights.discard(flight)
        self.endpoints.clock.calls.discard(flight)

    def _keep_running(self) -> None:
        self._ticks_left = _IDLE_TICKS_MAX
        if not self._running:
            with self._lock:
                if not self._running:
                    self.endpoints.clock.slowest = 0.0
                    self._running = self._start()

    def check(self, endpoint: int, timeout: float) -> Iterator[float]:
        """Probes an endpoint, and yields times to sleep until the probe ends or the endpoint is ejected."""
        health, started_at = self.endpoints.health[endpoint], time.monotonic()
        with self._lock:
            before = health.ended_at
            if not health.probing:
                self._probe(endpoint)
        self._keep_running()
        while health.ended_at == before and not health.ejected:
            if (waited := time.monotonic() - started_at) >= min(timeout, PROBE_TIMEOUT_S):
                return
            yield max(0.001, waited / 4)

    def verify(self, endpoint: int) -> None:
        """Connects to a discovered endpoint if necessary, and asks each new connection for its identity."""
        connected, address = self._is_connected(endpoint), self.endpoints.addresses[endpoint]
        # If the state is hidden, a reconnection could go unnoticed. Only direct routing accepts that risk.
        if connected is False or (connected is None and not self.endpoints.routes_directly):
            self.endpoints.reported.pop(endpoint, None)
            # Without a first probe, an idle client couldn't tell a slow connection from a blocked port.
            should_probe = connected is False and self.endpoints.discovery.dialing(address)
        else:
            should_probe = endpoint not in self.endpoints.reported
            if should_probe:
                self.endpoints.discovery.dialing(address)
        if should_probe:
            with self._lock:
                if not self.endpoints.health[endpoint].probing:
                    self._probe(endpoint)

    def _is_connected(self, endpoint: int) -> bool | None:
        """Starts connecting if necessary. Returns None if the channel hides its state.

        gRPC reconnects silently, and its public way to notice that is a polling thread for each channel. To
        avoid that cost, this method asks the stub method's private channel, if the method has one.
        """
        state_of = getattr(
            getattr(self._methods(endpoint)["Probe"], "_channel", None), "check_connectivity_state", None
        )
        return None if state_of is None else bool(state_of(True) == _READY)

    @abstractmethod
    def _start(self) -> bool:
        """Calls `_tick` after each `_pause` until it returns False. Returns False if that is impossible."""

    @abstractmethod
    def _send(self, endpoint: int, *, second: bool = False) -> None:
        """Starts a probe, which must end with a call to `_probed`. A second probe uses a spare channel."""

    def _request(self, endpoint: int, second: bool) -> ProbeRequest:
        sequence = self.endpoints.health[endpoint].probes_sent % 2**32
        return ProbeRequest(
            connection_id=self._first_connection_id + endpoint, sequence=sequence, second=second
        )

    def _pause(self) -> float:
        # Ticks are random, so that they can't fall in step with a node whose CPU is throttled.
        return _TICK_S * (0.5 + random.random())

    def _tick(self) -> bool:
        endpoints = self.endpoints
        self._close_departed()
        with self._lock:
            now = time.monotonic()
            allowed = filter(endpoints.regions.allows, range(len(endpoints.addresses)))
            indexes = {endpoints.health[index]: index for index in allowed if endpoints.is_verified(index)}
            judge(now, [*indexes])
            for health in indexes:
                health.has_waiting_call = health.has_stream = health.has_watch = False
            for flight in self.flights.copy():
                health, waited, cancel = (
                    endpoints.health[flight.endpoint],
                    now - flight.started_at,
                    flight.cancel,
                )
                health.has_stream |= flight.is_stream and not flight.is_watch
                health.has_watch |= flight.is_watch
                health.has_waiting_call |= not flight.is_stream and waited >= LATE_MARGIN_S
                is_silent = health.down if flight.is_watch else health.unresponsive
                is_stuck = is_silent and waited >= flight.window
                if cancel is not None and (is_stuck or now >= flight.message_due_at):
                    flight.abandoned = True
                    cancel()
            if endpoints.monitored:
                for index in indexes.values():
                    self._probe_again(index, now)
                for health in due_for_probe(now, [*indexes], needs_other=endpoints.clock.tick(now)):
                    self._probe(indexes[health])
            self._ticks_left -= not self.flights
            return self._continues()

    def _close_departed(self) -> None:
        """Closing a channel cancels its calls and waits for their callbacks, so don't hold the lock."""
        endpoints, now = self.endpoints, time.monotonic()
        busy = {flight.endpoint for flight in self.flights.copy()} if endpoints.departed else ()
        for endpoint, left_at in endpoints.departed.items():
            if now - left_at >= _CLOSE_DEPARTED_AFTER_S and endpoint not in busy:
                endpoints.reported.pop(endpoint, None)
                self.close_channel(endpoint)

    def _continues(self) -> bool:
        with self._lock:
            # Clear the flag first. A flight that begins now is then either seen here, or restarts the ticks.
            self._running = False
            self._running = self._ticks_left > 0 or bool(self.flights)
            return self._running

    def _probe(self, endpoint: int) -> None:
        # The probe makes the channel reconnect. If the client has just been closed, `_send` reports that.
        with suppress(ClientClosedError, ValueError):
            if self.endpoints.needs_verification(endpoint) and self._is_connected(endpoint) is False:
                self.endpoints.reported.pop(endpoint, None)
        self.endpoints.health[endpoint].probe_sent(time.monotonic())
        self._send(endpoint)

    def _probe_again(self, endpoint: int, now: float) -> None:
        """Asks the node, on another connection, whether it still hears the one on which a probe is waiting.

        The other clients count the bytes that arrive instead, but grpcio reports only whole messages.
        """
        health = self.endpoints.health[endpoint]
        is_waiting = health.has_waiting_call and health.silent_since is not None
        if is_waiting and now - health.progress_at > LATE_MARGIN_S and endpoint not in self._second_probes:
            self._second_probes.add(endpoint)
            self._send(endpoint, second=True)

    def _probed_again(self, endpoint: int, response: ProbeResponse | None) -> None:
        self._second_probes.discard(endpoint)
        if response is None or response.connection_silent:
            return
        # Behind a load balancer, the other connection can lead to another node.
        if self.endpoints.reported.get(endpoint) in (None, response.identity):
            self.endpoints.health[endpoint].progress_at = time.monotonic()

    def _probed(
        self,
        endpoint: int,
        code: grpc.StatusCode,
        response: ProbeResponse | None = None,
        *,
        second: bool = False,
    ) -> None:
        if second:
            self._probed_again(endpoint, response)
            return
        health, responded = self.endpoints.health[endpoint], code.name not in SILENT_CODES
        with self._lock:
            now = time.monotonic()
            response = response or ProbeResponse()
            if responded:
                self.endpoints.reported[endpoint] = response.identity
                if self.endpoints.needs_verification(endpoint) and self.endpoints.is_verified(endpoint):
                    self.endpoints.discovery.has_verified_member = True
            elif code is grpc.StatusCode.UNAVAILABLE:
                # The channel reconnects in the background. A frozen node times out, and must stay monitored.
                self.endpoints.reported.pop(endpoint, None)
            if responded and not health.ejected and self.endpoints.is_verified(endpoint):
                self.endpoints.clock.set(now, response.clock_micros, now - health.sent_at)
            health.probe_ended(now, responded=responded)
