"""Tests endpoint selection."""

from __future__ import annotations

import pytest

from kindred import InvalidRequestError
from kindred._endpoints import Endpoints


def all_ready(*addresses: str) -> Endpoints:
    endpoints = Endpoints(addresses)
    for index in range(len(endpoints.addresses)):
        endpoints.ready(index)
    return endpoints


def test_uses_round_robin_order() -> None:
    endpoints = all_ready("a:1", "b:1", "c:1")
    assert [endpoints.pick() for _ in range(6)] == [0, 1, 2, 0, 1, 2]


def test_skips_a_broken_endpoint() -> None:
    endpoints = all_ready("a:1", "b:1", "c:1")
    endpoints.broke(1)
    assert {endpoints.pick() for _ in range(9)} == {0, 2}


def test_uses_round_robin_order_when_all_are_broken() -> None:
    endpoints = all_ready("a:1", "b:1")
    endpoints.broke(0)
    endpoints.broke(1)
    assert {endpoints.pick() for _ in range(4)} == {0, 1}


def test_uses_a_discovered_endpoint_when_all_configured_ones_are_broken() -> None:
    endpoints = all_ready("a:1", "b:1")
    discovered = endpoints.index_of("c:1")
    endpoints.ready(discovered)
    endpoints.broke(0)
    assert {endpoints.pick() for _ in range(4)} == {1}
    endpoints.broke(1)
    assert {endpoints.pick() for _ in range(4)} == {discovered}
    assert endpoints.pick((), [discovered]) in (0, 1)


def test_prefers_a_ready_endpoint_to_a_connecting_one() -> None:
    endpoints = Endpoints(["a:1", "b:1", "c:1"])
    endpoints.ready(2)
    assert {endpoints.pick() for _ in range(9)} == {2}


def test_tries_every_endpoint_before_reusing_one() -> None:
    endpoints = all_ready("a:1", "b:1", "c:1")
    tried: list[int] = []
    for _ in range(6):
        tried.append(endpoints.pick((), tried))
    assert sorted(tried[:3]) == sorted(tried[3:]) == [0, 1, 2]


def test_prefers_retrying_a_working_endpoint_to_a_broken_one() -> None:
    endpoints = all_ready("a:1", "b:1")
    endpoints.broke(1)
    assert endpoints.pick((), [0]) == 0


def test_a_retry_prefers_a_slow_endpoint_to_the_failed_one_and_its_shards() -> None:
    endpoints = all_ready("draining:1", "restarted:1")
    endpoints.health[1].ejected = True
    assert endpoints.pick((), [0]) == 0
    endpoints.health[1].busy = True
    endpoints.ready(endpoints.index_of("draining:2"))
    assert endpoints.pick((), [0]) == 1
    assert {endpoints.pick() for _ in range(4)} == {0}


def test_retries_a_single_endpoint() -> None:
    endpoints = all_ready("a:1")
    assert endpoints.pick((), [0, 0]) == 0


def test_prefers_working_replicas_in_order() -> None:
    endpoints = all_ready("a:1", "b:1", "c:1")
    assert endpoints.pick((2, 1)) == 2
    assert endpoints.pick((2, 1), [2]) == 1
    endpoints.broke(2)
    assert endpoints.pick((2, 1)) == 1


def test_discovered_endpoints_are_excluded_from_round_robin() -> None:
    endpoints = all_ready("a:1", "b:1")
    discovered = endpoints.index_of("d:1")
    assert discovered == 2
    assert endpoints.index_of("b:1") == 1
    assert endpoints.index_of("d:1") == 2
    assert endpoints.pick((discovered,)) == discovered
    endpoints.broke(discovered)
    assert endpoints.pick((discovered,)) in (0, 1)
    assert {endpoints.pick() for _ in range(6)} == {0, 1}


def test_reports_each_endpoint_failure_once() -> None:
    endpoints = all_ready("a:1", "b:1")
    reported: list[int] = []
    endpoints.on_unreachable = reported.append
    endpoints.broke(1)
    endpoints.broke(1)
    endpoints.ready(1)
    endpoints.broke(1)
    assert reported == [1, 1]


def test_rejects_invalid_endpoints() -> None:
    with pytest.raises(InvalidRequestError, match="at least one"):
        Endpoints([])
    with pytest.raises(InvalidRequestError, match="host:port"):
        Endpoints(["localhost"])
