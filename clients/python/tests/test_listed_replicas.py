"""Tests how a client without direct routing chooses among its configured endpoints."""

from __future__ import annotations

from typing import Any

import pytest
from play import World, broken
from test_placement import FOUR_PARTITIONS

from kindred._batching import CALLS_MIN
from kindred._endpoints import RUN_CALLS
from kindred._placement import REQUESTS_PER_FETCH, ListedReplicas, candidates_of, token_of
from kindred.v1 import kv_pb2, topology_pb2, types_pb2

# The replicas of this key are b:2 and x:9.
KEY = next(key for number in range(99) if token_of("carts", key := b"%d" % number) >> 62 == 1)


class Cluster(World):
    def __init__(self, *endpoints: str, table: Any = FOUR_PARTITIONS) -> None:
        self.epoch = 7
        super().__init__(
            lambda call: (
                table
                if call.method == "GetPlacement"
                else kv_pb2.GetResponse(report=types_pb2.ReadReport(topology_epoch=self.epoch))
            ),
            endpoints=endpoints,
        )
        self.operations.listed = ListedReplicas(self.endpoints)

    def read(self, times: int) -> set[str]:
        """Returns the endpoints that served the reads."""
        start = len(self.calls)
        for _ in range(times):
            self.run(self.operations.get("carts", KEY))
        return {self.endpoints.addresses[call.endpoint] for call in self.calls[start:]}

    @property
    def fetches(self) -> int:
        return [call.method for call in self.calls].count("GetPlacement")


def test_busy_client_takes_turns_among_the_connected_replicas() -> None:
    cluster = Cluster("a:1", "b:2", "x:9")
    assert cluster.read(REQUESTS_PER_FETCH - 1) == {"a:1", "b:2", "x:9"}
    assert cluster.fetches == 0
    cluster.read(1)
    assert cluster.read(6) == {"b:2", "x:9"}
    cluster.endpoints.broke(1)
    assert cluster.read(6) == {"x:9"}


def test_never_uses_an_unlisted_replica() -> None:
    cluster = Cluster("a:1", "b:2")
    cluster.read(REQUESTS_PER_FETCH)
    assert cluster.read(6) == {"b:2"}
    assert cluster.endpoints.addresses == ["a:1", "b:2"]


def test_keeps_using_an_endpoint_that_may_be_a_load_balancer() -> None:
    cluster = Cluster("b:2", "balancer:1")
    cluster.read(REQUESTS_PER_FETCH)
    assert cluster.read(6) == {"b:2", "balancer:1"}


def test_fetches_the_table_again_for_a_new_map_version() -> None:
    cluster = Cluster("a:1", "b:2")
    cluster.read(REQUESTS_PER_FETCH)
    cluster.now += 1
    cluster.read(REQUESTS_PER_FETCH)
    assert cluster.fetches == 1
    cluster.epoch = 8
    cluster.read(REQUESTS_PER_FETCH + 1)
    assert cluster.fetches == 2


@pytest.mark.parametrize("table", [broken(), topology_pb2.GetPlacementResponse(hash="xxh64")])
def test_waits_a_minute_after_a_failed_fetch(table: Any) -> None:
    cluster = Cluster("a:1", "b:2", table=table)
    assert cluster.read(2 * REQUESTS_PER_FETCH) == {"a:1", "b:2"}
    assert cluster.fetches == 1
    cluster.now += 60
    cluster.read(REQUESTS_PER_FETCH)
    assert cluster.fetches == 2


@pytest.mark.parametrize("routed", [False, True])
def test_busy_client_rotates_in_runs(routed: bool) -> None:
    cluster = Cluster("a:1", "b:2", "x:9")
    cluster.read(REQUESTS_PER_FETCH)
    if not routed:
        cluster.operations.listed = None
    assert len(cluster.read(2)) == 2
    cluster.endpoints.in_flight += [None] * CALLS_MIN
    runs = [cluster.read(RUN_CALLS) for _ in range(3)]
    assert [len(run) for run in runs] == [1, 1, 1]
    assert set().union(*runs) == ({"b:2", "x:9"} if routed else {"a:1", "b:2", "x:9"})


def test_small_clients_use_few_members() -> None:
    assert candidates_of([0, 3, 8], 12, 7, 3, 1) == [1, 4, 7, 10]
    assert candidates_of([0, 4, 8], 12, 7, 3, 1) == [4]
    assert candidates_of([0, 2], 6, 15, 3, 1) == [1, 2, 3, 4, 5, 0]
    assert candidates_of([0, 2], 6, 16, 3, 1) == [0, 2]
    assert len(candidates_of([], 256, 100, 3, 1)) == 16


def test_fetches_identities_again_and_uses_a_node_once_it_matches() -> None:
    table = topology_pb2.GetPlacementResponse()
    table.CopyFrom(FOUR_PARTITIONS)
    table.nodes[2].identity = 1
    cluster = Cluster("a:1", table=table)
    cluster.endpoints.verify = lambda index: cluster.endpoints.reported.update({index: 2})
    assert cluster.read(2 * REQUESTS_PER_FETCH) == {"a:1"}
    table.nodes[2].identity = 2
    cluster.now += 30
    cluster.read(1)
    assert cluster.read(6) == {"x:9"}
