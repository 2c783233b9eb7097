"""Learns the region of each endpoint, and keeps a client that has a region within it."""

from __future__ import annotations

import math
import re
import threading
import time
import weakref
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

import grpc

from kindred import _fork
from kindred._channels import Channel, Transport, log
from kindred._checks import check, check_function, wrong_type
from kindred._failover_policy import FailoverPolicy, NodeHealth
from kindred._failure import Failure, from_rpc_error
from kindred._steps import Call, Sleep, Steps
from kindred.errors import InvalidRequestError, KindredError, Outcome
from kindred.v1.topology_pb2 import GetTopologyRequest, GetTopologyResponse, Node, PlacementNode

if TYPE_CHECKING:
    from kindred._endpoints import Endpoints

_PROBE_INTERVAL_S = 0.5
_PROBE_TIMEOUT_S = 1.0
_POLL_S = 0.01


class Regions:
    """The regions of a client's endpoints. A client that has a region probes them on a background thread."""

    def __init__(self, endpoints: Endpoints) -> None:
        self.policy: FailoverPolicy | None = None
        self.seen = False
        """True if an update's read has shown that the cluster has regions."""
        self.on_switch: set[Callable[[], object]] = set()
        """The functions that drop whatever belongs to the previous region or cluster."""
        self.switches = 0
        self.users: weakref.WeakSet[object] = weakref.WeakSet()
        """Probing ends once these are garbage-collected, even if the program never closes the client."""
        self._endpoints = endpoints
        self._region_of: dict[str, str] = {}
        """The region of each known address. It is empty for a node of a cluster without regions."""
        self._problems: dict[str, str] = {}
        self._unreported: list[str] = []
        """The configured regions that the client hasn't warned about."""
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._pause: Callable[[], None] = lambda: None
        self._start: Callable[[], object] | None = None
        """Starts the probes. It is None while they run, and once they have no more work."""

    def restrict(
        self,
        region: str | None,
        failover: Sequence[str],
        notify: Callable[[str, str], object] | None,
        transport: Transport,
    ) -> None:
        """Applies the client's options. Probing starts with the first operation."""
        if isinstance(failover, str):
            raise wrong_type("failover", "a list of regions", failover)
        if notify is not None:
            check_function("on_region_change", notify)
        if region is None:
            if failover:
                raise InvalidRequestError("failover requires a region")
            return
        names = [region, *failover]
        for name in names:
            check("region", name)
            if not re.fullmatch(r"[\w.-]+", name) or names.count(name) > 1:
                raise InvalidRequestError(
                    "region and failover must be distinct region names, such as eu and us"
                )
        policy = self.policy = FailoverPolicy(names)
        self._unreported = names
        self._endpoints.active = []

        def start() -> None:
            listed = self._endpoints.addresses[: self._endpoints.configured]
            channels = {address: transport.open(grpc, address) for address in listed}
            paused = threading.Event()
            self._pause = paused.set

            def run() -> None:
                self._monitor(policy, channels, transport, notify, paused)
                if paused.is_set():
                    # gRPC must be idle during a fork. Each process resumes the probes at its next call.
                    with self._lock:
                        self._start = start

            _fork.start_thread(run, paused.set)

        self._start = start

    def close(self) -> None:
        self._closed.set()
        self._pause()

    def allows(self, endpoint: int) -> bool:
        """Returns False if the client is using a cluster or a region that the endpoint isn't in."""
        if endpoint in self._endpoints.cluster.foreign:
            return False
        return self.policy is None or self._of(endpoint) == self.policy.region

    def learn_members(self, nodes: Sequence[PlacementNode]) -> None:
        """Records the regions of members that may have joined since the probes ended."""
        if self.policy is not None:
            for node in nodes:
                if node.region:
                    self._region_of.setdefault(node.address, node.region)

    def cluster_decided(self, has_switched: bool) -> None:
        with self._lock:
            self._publish()
        if has_switched:
            self._switched()

    def wait(self, timeout: float, outcome: Outcome = Outcome.NONE, request_id: bytes = b"") -> Steps[None]:
        """Waits while the client is choosing its cluster, is learning the regions or is about to switch.

        Raises an error with `outcome` if the client has no cluster, or if the region has no endpoint.
        """
        yield from self._endpoints.cluster.wait(timeout, outcome, request_id)
        if self.policy is None:
            return
        with self._lock:
            if self._start is not None and not self._closed.is_set():
                self._start()
                self._start = None
        endpoints = self._endpoints
        listed = endpoints.addresses[: endpoints.configured]
        # Leave some time for an attempt.
        deadline = time.monotonic() + timeout - min(timeout / 2, 1.0)
        while time.monotonic() < deadline and not self._closed.is_set():
            with self._lock:
                learning = not endpoints.active and any(each not in self._region_of for each in listed)
                if not learning and not self.policy.switching:
                    break
            yield Sleep(_POLL_S)
        if not endpoints.active:
            known = {**self._problems, **self._region_of}
            found = "; ".join(f"{each}: {known.get(each, 'no response') or 'no region'}" for each in listed)
            message = f'no endpoint is in region "{self.policy.region}" ({found})'
            raise KindredError(message, code=grpc.StatusCode.UNAVAILABLE, outcome=outcome)

    @contextmanager
    def interrupting(self, endpoint: int, cancel: Callable[[], object]) -> Iterator[None]:
        """Cancels a stream when the client leaves the endpoint's cluster or region."""
        self.on_switch.add(cancel)
        try:
            if not self.allows(endpoint):
                cancel()
            yield
        finally:
            self.on_switch.discard(cancel)

    def near(self, origin: int, wanted: int, timeout: float) -> Steps[int]:
        """Returns where to retry a CRDT update that `origin` may have applied.

        Another region may not see that attempt, so the result is `wanted` only if it is known to be in
        the same region, or if the cluster has no regions.
        """
        endpoints = self._endpoints
        if wanted == origin:
            return origin
        if not self._of(wanted):
            reply = yield Call("GetTopology", GetTopologyRequest(), wanted, timeout)
            health = self._learn(endpoints.addresses[wanted], reply)
            if health is not None and not health.region:
                return wanted
        region = self._of(origin)
        listed = (each for each in range(endpoints.configured) if each not in endpoints.cluster.foreign)
        others = [wanted, *filter(endpoints.is_ready, listed)]
        return next(
            (each for each in others if region and each != origin and self._of(each) == region), origin
        )

    def _switched(self) -> None:
        self.switches += 1
        for drop in self.on_switch.copy():
            drop()

    def _of(self, endpoint: int) -> str:
        return self._region_of.get(self._endpoints.addresses[endpoint], "")

    def _monitor(
        self,
        policy: FailoverPolicy,
        channels: dict[str, Channel],
        transport: Transport,
        notify: Callable[[str, str], object] | None,
        paused: threading.Event,
    ) -> None:
        # Without failover, only the regions matter, and a node's region never changes.
        while due := [each for each in channels if policy.regions[1:] or not self._region_of.get(each)]:
            try:
                nodes = self._probe({address: channels[address] for address in due}, transport, paused)
                if paused.is_set():
                    break
                with self._lock:
                    before = policy.region
                    policy.observe(time.monotonic(), nodes)
                    self._publish()
                if policy.region != before and not self._closed.is_set():
                    self._switched()
                    if notify is not None:
                        notify(before, policy.region)
            except Exception:
                # The program's token function or callback has raised. Failover must keep working.
                log.exception("Checking the regions of a Kindred cluster failed")
            if paused.wait(_PROBE_INTERVAL_S) or self._closed.is_set() or not self.users:
                break
        for channel in channels.values():
            channel.raw.close()

    def _probe(
        self, channels: dict[str, Channel], transport: Transport, paused: threading.Event
    ) -> list[NodeHealth]:
        request, metadata = GetTopologyRequest(), transport.metadata
        calls = {
            address: channel.methods["GetTopology"].future(request, _PROBE_TIMEOUT_S, metadata)
            for address, channel in channels.items()
        }
        nodes = []
        while calls and not paused.wait(_POLL_S):
            for address in [each for each, call in calls.items() if call.done()]:
                call = calls.pop(address)
                nodes.append(
                    self._learn(address, from_rpc_error(call) if call.exception() else call.result())
                )
        return [node for node in nodes if node is not None]

    def _publish(self) -> None:
        endpoints = self._endpoints
        endpoints.active = [*filter(self.allows, range(endpoints.configured))] or endpoints.active

    def _learn(self, address: str, reply: GetTopologyResponse | Failure) -> NodeHealth | None:
        if isinstance(reply, Failure):
            self._problems[address] = reply.message
            return None
        self._report_unknown(reply.topology.nodes)
        status = reply.region_status
        with self._lock:
            for node in reply.topology.nodes:
                # What an endpoint says about itself takes precedence, because nodes may advertise addresses
                # such as 127.0.0.1.
                if node.datacenter and not self._region_of.get(node.address):
                    self._region_of[node.address] = node.datacenter
            self._region_of[address] = status.region
            self._publish()
        lags = [
            each.lag.ToMilliseconds() / 1000 if each.HasField("lag") else math.inf for each in status.lags
        ]
        return NodeHealth(status.region, status.ready, max(lags, default=0.0))

    def _report_unknown(self, nodes: Sequence[Node]) -> None:
        """An unknown name may be a typo, but it may also be a removed region, so the client only warns."""
        if not nodes:
            return
        known = sorted({node.datacenter for node in nodes} - {""})
        with self._lock:
            unknown = [name for name in self._unreported if name not in known]
            self._unreported = [name for name in self._unreported if name in known]
        for name in unknown:
            log.warning(
                'The Kindred client is configured with unknown region "%s" (%s); '
                "check the region and failover settings",
                name,
                f"the regions are {', '.join(known)}" if known else "the cluster has no regions",
            )
