"""Computes the replicas of a key, so that the client can send requests straight to them."""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Callable, Sequence

import xxhash

from kindred._batching import CALLS_MIN
from kindred._endpoints import Endpoints
from kindred._wire import bucket_name, split_place
from kindred.v1 import topology_pb2

HASH = "xxh64"
_TOKEN_BITS = 64
_REFRESH_S = 1.0
# Without direct routing, the client fetches a table once in this many requests that lack one, so a
# short-lived program never does.
REQUESTS_PER_FETCH = 256
# Linearizable writes gain much more from routing, so this many of them justify a fetch.
_LINEARIZABLE_WRITES_MIN = 4
_FAILED_FETCH_PAUSE_S = 60.0
# Nodes' identities can change without a new map version, so a table that has identities expires.
_IDENTITIES_LIFETIME_S = 30.0
# A client that has too few calls in flight to route them uses only a few members, which limits the
# connections to each.
_MEMBERS_WHEN_QUIET = 4
_MEMBERS_WHEN_BUSY = 16
_PARTITION_BITS_MAX = 16


def token_of(bucket: str, key: bytes) -> int:
    """Returns a key's position on the hash ring. Every node and client must always compute the same value."""
    _, group = split_place(bucket)
    # All keys of a group hash to the same position.
    name = group.encode()
    rest = b"\1" + bytes([len(name) & 0xFF]) + name if group else b"\0" + key
    return xxhash.xxh64_intdigest(bucket_name(bucket).encode() + rest, seed=0)


def candidates_of(replicas: list[int], members: int, in_flight: int, listed: int, offset: int) -> list[int]:
    """Returns a key's replicas if the client has enough calls in flight to batch them on all members.

    Otherwise, returns a few evenly spaced members, starting at `offset`. A client that has no batches to lose
    prefers the replicas among those.
    """
    if 3 * in_flight >= CALLS_MIN * members:
        return replicas
    quiet = in_flight < CALLS_MIN
    count = min(members, max(_MEMBERS_WHEN_QUIET, listed) if quiet else _MEMBERS_WHEN_BUSY)
    few = [(offset + at * members // count) % members for at in range(count)]
    return [node for node in replicas if quiet and node in few] or few


class Placement:
    """The replicas of every partition of one bucket, for one version of the cluster map."""

    __slots__ = (
        "_replicas",
        "_replication",
        "_shift",
        "discovers",
        "endpoints",
        "epoch",
        "expires_at",
        "node_ids",
    )

    def __init__(
        self, response: topology_pb2.GetPlacementResponse, index_of: Callable[[str], int], now: float = 0.0
    ) -> None:
        self.epoch = response.topology_epoch
        self.discovers = any(node.identity for node in response.nodes)
        self.expires_at = now + _IDENTITIES_LIFETIME_S if self.discovers else math.inf
        self.node_ids = [node.id for node in response.nodes]
        self.endpoints = [index_of(node.address) for node in response.nodes]
        self._replicas = list(response.homes)
        self._replication = response.replication
        self._shift = _TOKEN_BITS - response.partition_bits

    def replicas(self, token: int) -> list[int]:
        """Returns the endpoints of the key's replicas, in preference order."""
        return [self.endpoints[node] for node in self.nodes(token)]

    def replica_ids(self, token: int) -> list[str]:
        """Returns the node IDs of the key's replicas, in preference order."""
        return [self.node_ids[node] for node in self.nodes(token)]

    def nodes(self, token: int) -> list[int]:
        """Returns the positions of the key's replicas in the table, in preference order."""
        start = (token >> self._shift) * self._replication
        return self._replicas[start : start + self._replication]


class Placements:
    """A cache of bucket placements. Each entry is refreshed at most once per second."""

    def __init__(self, index_of: Callable[[str], int]) -> None:
        self._index_of = index_of
        self._placements: dict[str, Placement] = {}
        self._fetched_at: dict[str, float] = {}
        self._stale: set[str] = set()
        self.led: dict[str, bool] = {}
        """For each bucket, whether a partition's first replica is its preferred leader."""

    def clear(self) -> None:
        self._placements.clear()

    def replicas(self, bucket: str, key: bytes) -> Sequence[int]:
        placement = self._placements.get(bucket_name(bucket))
        return placement.replicas(token_of(bucket, key)) if placement else ()

    def replica_ids(self, bucket: str, key: bytes) -> list[str]:
        placement = self._placements.get(bucket_name(bucket))
        return placement.replica_ids(token_of(bucket, key)) if placement else []

    def should_fetch(self, bucket: str, now: float) -> bool:
        """Returns True if the caller should fetch the placement.

        After returning True for a bucket, this method returns False for that bucket for the next second.
        """
        bucket = bucket_name(bucket)
        placement = self._placements.get(bucket)
        if placement is not None and bucket not in self._stale and now < placement.expires_at:
            return False
        fetched_at = self._fetched_at.get(bucket)
        if fetched_at is not None and now - fetched_at < _REFRESH_S:
            return False
        self._fetched_at[bucket] = now
        return True

    def store(self, bucket: str, response: topology_pb2.GetPlacementResponse, now: float = 0.0) -> None:
        # If the hash function is unknown, the client continues without direct routing.
        if response.hash == HASH:
            self._placements[bucket_name(bucket)] = Placement(response, self._index_of, now)
            self.led[bucket_name(bucket)] = response.first_leads
            self._stale.discard(bucket_name(bucket))

    def saw(self, bucket: str, epoch: int) -> None:
        """Marks the placement as stale if a response came from a different map version."""
        placement = self._placements.get(bucket_name(bucket))
        if placement is not None and epoch not in (0, placement.epoch):
            self._stale.add(bucket_name(bucket))


class ListedReplicas:
    """The default routing, among the configured endpoints and the nodes that the cluster lets the client add.

    The class is thread-safe without a lock, because a race can at worst cause an extra fetch.
    """

    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        self._tables: dict[str, tuple[int, Placement | None]] = {}
        """Each bucket's map version and placement. The placement is None if routing can't use it."""
        self._next_fetch: dict[str, float] = {}
        self._misses = itertools.count(1)
        self._linearizable_writes = itertools.count(1)
        self.led: dict[str, bool] = {}
        """For each bucket, whether a partition's first replica is its preferred leader."""
        self._offset = random.randrange(1 << 20)
        self._offered_region: str | None = None
        """The region of the members that the cluster last offered."""

    @property
    def addresses(self) -> list[str]:
        return [self._endpoints.addresses[index] for index in self._endpoints.active]

    def clear(self) -> None:
        self._tables.clear()
        self._offered_region = None

    def successors(self, response: topology_pb2.GetPlacementResponse) -> list[str]:
        """Returns the addresses to list instead if the cluster has stopped offering its members.

        It stops when one of the client's endpoints has left it.
        """
        if any(node.identity for node in response.nodes):
            return []
        return [node.address for node in response.nodes if node.region == self._offered_region]

    def should_fetch(self, name: str, now: float) -> bool:
        """Returns True if the caller should fetch the bucket's placement in the background."""
        if name in self._tables:
            _, placement = self._tables.get(name, (0, None))
            if placement is None or now < placement.expires_at:
                return False
        elif next(self._misses) % REQUESTS_PER_FETCH:
            return False
        return self._claim_fetch(name, now, 0.0)

    def wrote_linearizable(self, name: str, now: float) -> bool:
        """Works like `should_fetch`. A transaction reports no map version, so any old table is replaced."""
        if next(self._linearizable_writes) < _LINEARIZABLE_WRITES_MIN:
            return False
        return self._claim_fetch(name, now, _IDENTITIES_LIFETIME_S if name in self._tables else 0.0)

    def _claim_fetch(self, name: str, now: float, delay: float) -> bool:
        if now < self._next_fetch.get(name, -math.inf) + delay:
            return False
        self._next_fetch[name] = now + _FAILED_FETCH_PAUSE_S
        return True

    def store(self, name: str, response: topology_pb2.GetPlacementResponse, now: float) -> None:
        if not _is_valid(response):
            return
        self._endpoints.discovery.received(response)
        listed, advertised = self.addresses, [node.address for node in response.nodes]
        offered = {node.address for node in response.nodes if node.identity}
        self._offered_region = next((node.region for node in response.nodes if node.identity), None)
        # Any other address may belong to a load balancer, which routing would starve of requests.
        identified = len(listed) > 1 and all(advertised.count(address) == 1 for address in listed)
        self.led[name] = response.first_leads
        has_choice = response.first_leads or response.replication < len(advertised)
        useful = bool(offered) or (identified and has_choice)
        self._endpoints.expect(response.nodes)
        indexes = {address: self._endpoints.index_of(address) for address in {*listed, *offered}}
        self._endpoints.monitored |= bool(offered)
        placement = Placement(response, lambda address: indexes.get(address, -1), now) if useful else None
        self._tables[name] = (response.topology_epoch, placement)
        self._next_fetch[name] = now + _REFRESH_S
        tables = [table for _, table in self._tables.copy().values() if table]
        self._endpoints.retain({index for table in tables for index in table.endpoints}, now)

    def saw(self, name: str, epoch: int) -> None:
        """Makes the table due for a fetch if a response came from a different map version."""
        table = self._tables.get(name)
        if table is not None and epoch not in (0, table[0]):
            if table[1] is None:
                self._tables.pop(name, None)
            else:
                table[1].expires_at = -math.inf

    def replicas(self, name: str, place: str, key: bytes, batchable: bool, to_leader: bool) -> Sequence[int]:
        """Returns the leader, or the next connected candidate so that a hot key doesn't load one node."""
        _, placement = self._tables.get(name, (0, None))
        if placement is None:
            return ()
        endpoints = self._endpoints
        homes = placement.nodes(token_of(place, key))
        # With the replicas in a fixed order, a run of calls goes to the shards of one machine.
        nodes = sorted(homes)
        if placement.discovers:
            in_flight = len(endpoints.clock.calls)
            nodes = candidates_of(
                nodes, len(placement.endpoints), in_flight, len(endpoints.active), self._offset
            )
        first = placement.endpoints[homes[0]]
        if to_leader and homes[0] in nodes and first >= 0 and endpoints.may_lead(first):
            return (first,)
        indexes = (placement.endpoints[node] for node in nodes)
        usable = [at for at in indexes if at >= 0 and endpoints.regions.allows(at) and endpoints.is_ready(at)]
        return (usable[self._endpoints.position(batchable) % len(usable)],) if usable else ()


def _is_valid(response: topology_pb2.GetPlacementResponse) -> bool:
    return (
        response.hash == HASH
        and response.partition_bits <= _PARTITION_BITS_MAX
        and len(response.homes) == response.replication << response.partition_bits > 0
        and max(response.homes) < len(response.nodes)
    )
