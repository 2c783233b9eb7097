"""Regions and failover."""

from __future__ import annotations

import json
import math
import threading
from pathlib import Path
from typing import Any

import grpc
import pytest
from both_clients import MakeClient, awaited
from scripted_node import ScriptedNode, fail

from kindred import KEEP, Consistency, KindredError, Outcome, WriteOptions
from kindred._failover_policy import FailoverPolicy, NodeHealth
from kindred.v1 import topology_pb2, types_pb2, watch_pb2

CASES = json.loads((Path(__file__).parents[2] / "conformance" / "failover-policy.json").read_text())


@pytest.mark.parametrize("case", CASES, ids=[case["name"] for case in CASES])
def test_policy(case: Any) -> None:
    policy = FailoverPolicy(case["regions"])
    for step in case["steps"]:
        nodes = [
            NodeHealth(
                node["region"], node["ready"], math.inf if node["lagMs"] is None else node["lagMs"] / 1000
            )
            for node in step["nodes"]
        ]
        policy.observe(step["atMs"] / 1000, nodes)
        assert (policy.region, policy.switching) == (step["region"], step["isSwitching"]), step


def node_in(region: str) -> ScriptedNode:
    node = ScriptedNode()
    node.region_status = topology_pb2.RegionStatus(region=region, ready=True)
    return node


async def test_client_stays_in_its_region(make_client: MakeClient) -> None:
    with node_in("us") as us, node_in("eu") as eu:
        client = make_client(f"kindred://{us.address},{eu.address}?region=eu", timeout=30)
        for _ in range(2):
            await awaited(
                client.update("default", "k", lambda _: KEEP, write=WriteOptions(Consistency.LOCAL_ONE))
            )
        requests: list[Any] = [request for _, request in eu.received]
        assert [each.options.consistency for each in requests] == [Consistency.LOCAL_QUORUM.value] * 2
        with pytest.raises(KindredError, match=f'no endpoint is in region "eu" .{us.address}: us') as raised:
            await awaited(make_client(us.address, region="eu", timeout=30).put("default", "k", b"v"))
        assert (raised.value.outcome, us.received) == (Outcome.NOT_APPLIED, [])


async def test_failover_moves_a_watch(make_client: MakeClient) -> None:
    def hang(context: grpc.ServicerContext) -> None:
        ended = threading.Event()
        if context.add_callback(ended.set):
            eu.region_status = topology_pb2.RegionStatus(region="eu")
            ended.wait()

    changes: list[tuple[str, str]] = []
    changed = threading.Event()

    def notify(before: str, after: str) -> None:
        changes.append((before, after))
        changed.set()

    with node_in("us") as us, node_in("eu") as eu:
        eu.streams.append([watch_pb2.WatchResponse(resume_token=b"eu"), hang])
        us.streams.append([watch_pb2.WatchResponse(synced=True)])
        client = make_client(us, eu, region="eu", failover=["ap", "us"], on_region_change=notify, timeout=30)
        watch = client.watch("default", consistency=Consistency.LOCAL_QUORUM)
        if hasattr(watch, "__aiter__"):
            events = aiter(watch)
            await anext(events)
            await events.aclose()
        else:
            next(iter(watch))
        request: Any = us.received[0][1]
        assert (request.resume_token, request.consistency) == (b"eu", Consistency.LOCAL_QUORUM.value)
        assert changed.wait(30)
        assert changes == [("eu", "us")]


async def test_uncertain_update_stays_in_its_region(make_client: MakeClient) -> None:
    unknown = fail(
        grpc.StatusCode.UNAVAILABLE, types_pb2.ERROR_REASON_QUORUM_TIMEOUT, types_pb2.WRITE_OUTCOME_UNKNOWN
    )
    with node_in("us") as us, node_in("eu") as eu:
        us.script, eu.script = [unknown] * 4, [unknown] * 4
        with pytest.raises(KindredError) as raised:
            await awaited(make_client(us, eu, timeout=30).counter("default", "k").add(1))
        assert raised.value.outcome is Outcome.UNKNOWN
        assert sorted([len(us.received), len(eu.received)]) == [0, 4]
