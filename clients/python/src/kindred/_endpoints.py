"""Chooses the endpoint for each attempt, in round-robin order, skipping failed and ejected endpoints."""

from __future__ import annotations

import enum
import itertools
import random
from collections.abc import Callable, Collection, Iterable, Sequence

from kindred._batching import CALLS_MIN
from kindred._cluster_choice import ClusterChoice
from kindred._discovery import Discovery
from kindred._ejection_policy import EndpointHealth
from kindred._pacer import Pacer
from kindred._regions import Regions
from kindred._settings import Metadata
from kindred._start_deadline import ClusterClock
from kindred.errors import InvalidRequestError
from kindred.v1.topology_pb2 import PlacementNode

# A busy client sends this many consecutive calls to one endpoint, which makes its batches larger.
RUN_CALLS = 128


class Reachability(enum.Enum):
    """The last known state of the connection to an endpoint."""

    CONNECTING = enum.auto()
    READY = enum.auto()
    BROKEN = enum.auto()


class Endpoints:
    """A client's endpoints, by index. Discovered endpoints come after the configured ones.

    The class is thread-safe without a lock, because every change is a single assignment or append.
    """

    def __init__(self, addresses: Iterable[str]) -> None:
        self.addresses = list(dict.fromkeys(addresses))
        if not self.addresses:
            raise InvalidRequestError("a client needs at least one endpoint")
        for address in self.addresses:
            if ":" not in address:
                raise InvalidRequestError(f'an endpoint must have the form "host:port", got {address!r}')
        self.configured = len(self.addresses)
        self._states = [Reachability.CONNECTING] * self.configured
        self.health = [EndpointHealth() for _ in self.addresses]
        self.clock = ClusterClock()
        self.monitored = False
        """True if the client probes its endpoints, which is useless if it has only one."""
        self.active = list(range(self.configured))
        """The configured endpoints that calls may use, which are those in the client's cluster and region."""
        self.regions = Regions(self)
        self.cluster = ClusterChoice(tuple(self.addresses), self.regions.cluster_decided)
        self.discovery = Discovery()
        self._cursor = itertools.count()
        self._run = 0
        self._run_left = 0
        self.in_flight: list[None] = []
        """One item for each call that could be batched. Unlike a number, a list can change without a lock."""
        self.pacer = Pacer()
        """Only `AsyncClient` counts its operations there."""
        self.on_unreachable: Callable[[int], None] = lambda _index: None
        """Called when an endpoint becomes unreachable, so that the client can monitor it for recovery."""
        self.expected: dict[str, int] = {}
        """The identity that each discovered address must report, because it may lead to another cluster."""
        self.reported: dict[int, int] = {}
        """The identity that each endpoint has reported on its current connection."""
        self.verify: Callable[[int], None] = lambda _index: None
        """Called before a discovered endpoint is used, to connect to it and to update `reported`."""
        self.routes_directly = False
        """True if the program has asked the client to connect to every member."""
        self.departed: dict[int, float] = {}
        """The discovered endpoints that no placement table lists anymore, with the time that each left."""

    def forget_connections(self) -> None:
        """Drops what the parent of a forked process knew about its own connections and calls."""
        self._states = [Reachability.CONNECTING for _ in self.addresses]
        self.health = [EndpointHealth() for _ in self.addresses]
        self.clock = ClusterClock()
        self.in_flight = []
        self.pacer = Pacer()
        self.reported = {}
        self.cluster.forget_survey()

    def expect(self, nodes: Sequence[PlacementNode]) -> None:
        """Records the identities of discovered nodes. Call it before adding their addresses."""
        self.regions.learn_members(nodes)
        listed = self.addresses[: self.configured]
        self.expected |= {
            each.address: each.identity for each in nodes if each.identity and each.address not in listed
        }

    def retain(self, indexes: Collection[int], now: float) -> None:
        """Stops using the discovered endpoints that are not in `indexes`."""
        discovered = range(self.configured, len(self.addresses))
        self.departed = {index: self.departed.get(index, now) for index in discovered if index not in indexes}

    def with_identity(self, metadata: Metadata, index: int) -> Metadata:
        """Names a call's cluster and node, because gRPC can send the call on an unverified connection."""
        if header := self.cluster.header:
            metadata = (*metadata, *header) if metadata else header
        identity = self.expected.get(self.addresses[index])
        return metadata if identity is None else (*(metadata or ()), ("kindred-identity", str(identity)))

    def needs_verification(self, index: int) -> bool:
        return self.addresses[index] in self.expected

    def is_verified(self, index: int) -> bool:
        if index in self.departed:
            return False
        return self.expected.get(self.addresses[index]) in (None, self.reported.get(index))

    def index_of(self, address: str) -> int:
        """Returns the index of an address, adding the address if it is new."""
        try:
            return self.addresses.index(address)
        except ValueError:
            self.cluster.discovered()
            self._states.append(Reachability.CONNECTING)
            self.health.append(EndpointHealth())
            self.addresses.append(address)
            return self.addresses.index(address)

    def is_ready(self, index: int) -> bool:
        if self.needs_verification(index):
            if index not in self.departed:
                self.verify(index)
            if self.is_verified(index):
                return not self.health[index].ejected
            self.discovery.member_was_unusable()
            return False
        return self._states[index] is Reachability.READY and not self.health[index].ejected

    def ready_addresses(self) -> list[str]:
        """Returns the addresses of the listed endpoints that calls can use now."""
        allowed = filter(self.regions.allows, range(self.configured))
        return [self.addresses[index] for index in allowed if self.is_ready(index)]

    def may_lead(self, index: int) -> bool:
        """Returns True if a leader's endpoint should get its writes, even if it is ejected for being busy."""
        if not self.regions.allows(index):
            return False
        if self.is_ready(index):
            return True
        is_connected = self.needs_verification(index) or self._states[index] is Reachability.READY
        return self.health[index].busy and is_connected and self.is_verified(index)

    def keeps_waiting_calls(self, index: int) -> bool:
        """Returns False if the calls that have waited for an endpoint should choose another one."""
        return self.regions.allows(index) and (self._works(index) or self.may_lead(index))

    def ready(self, index: int) -> None:
        self._states[index] = Reachability.READY

    def broke(self, index: int) -> None:
        if self.needs_verification(index):
            self.reported.pop(index, None)
        elif self._states[index] is not Reachability.BROKEN:
            self._states[index] = Reachability.BROKEN
            self.on_unreachable(index)

    def pick(self, replicas: Sequence[int] = (), tried: Sequence[int] = (), batchable: bool = False) -> int:
        """Returns the endpoint for the next attempt.

        Uses the first endpoint in `replicas` that isn't broken and hasn't been tried. If there is none,
        uses the next configured endpoint in round-robin order. Among the configured endpoints, it prefers
        working ones, and then ones that this operation hasn't tried recently. If all configured endpoints are
        broken, for example because their nodes left the cluster, uses any working discovered endpoint.
        """
        for replica in replicas:
            if replica not in tried and self.regions.allows(replica) and self._works(replica):
                return replica
        active = self.active
        position = self.position(batchable)
        start = position % len(active)
        if not tried and self.is_ready(active[start]):
            return active[start]
        if not tried and self.health[active[start]].ejected and (ready := [*filter(self.is_ready, active)]):
            # Otherwise, the endpoint after an ejected one would get all of its calls.
            return ready[position // len(active) % len(ready)]
        recent = self._recent(tried)
        candidates = active[start:] + active[:start]
        best = min(candidates, key=lambda index: self._rank(index, recent))
        # A retry prefers a slow endpoint to the discovered ones, which include a draining machine's shards.
        if not (self._works(best) or (tried and self.may_lead(best))):
            discovered = filter(self.regions.allows, range(self.configured, len(self.addresses)))
            return next((index for index in discovered if self.is_ready(index) and index not in tried), best)
        return best

    def position(self, batchable: bool) -> int:
        """Returns the round-robin position for a call. A race can only change the length of a run."""
        if not batchable or len(self.in_flight) + 1 < CALLS_MIN:
            return next(self._cursor)
        if self._run_left <= 0:
            self._run, self._run_left = next(self._cursor), RUN_CALLS
        self._run_left -= 1
        return self._run

    def pick_least_loaded(self, load: Callable[[str], int], tried: Sequence[int]) -> int:
        """Returns the endpoint for a watch: a working one with the fewest streams, if possible untried.

        Ties are broken randomly, so that clients with one watch each don't all use the same node. A
        retry first prefers the endpoints that are already connected.
        """
        usual = self.pick((), tried)
        recent = self._recent(tried)
        working = [index for index in self.active if self._works(index)]
        return min(
            working,
            key=lambda index: (
                index in recent,
                load(self.addresses[index]),
                bool(tried) and not self.is_ready(index),
                random.random(),
            ),
            default=usual,
        )

    def _works(self, index: int) -> bool:
        if self.needs_verification(index):
            return self.is_ready(index)
        return self._states[index] is not Reachability.BROKEN and not self.health[index].ejected

    def _recent(self, tried: Sequence[int]) -> Sequence[int]:
        return tried[-(len(self.active) - 1) :] if len(self.active) > 1 else ()

    def _rank(self, index: int, recent: Collection[int]) -> tuple[bool, ...]:
        state = self._states[index]
        return (
            state is Reachability.BROKEN,
            not self.health[index].may_lead,
            # A node stays ejected for a while after its restart, but it is better than one that drains.
            index in recent,
            self.health[index].ejected,
            state is not Reachability.READY,
        )
