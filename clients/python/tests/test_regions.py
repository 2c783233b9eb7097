"""Regions and failover."""

from __future__ import annotations

import dataclasses
import gc
import json
import math
import pickle
import threading
from pathlib import Path
from typing import Any

import grpc
import pytest
from both_clients import MakeClient, awaited
from scripted_node import ScriptedNode, fail

from kindred import KEEP, Client, Consistency, KindredError, Outcome, Reason, WriteOptions, _admin, _wire
from kindred._failover_policy import FailoverPolicy, NodeHealth
from kindred._failure import Failure
from kindred._steps import Call
from kindred.v1 import bucket_pb2, cluster_pb2, kv_pb2, operation_pb2, topology_pb2, types_pb2, watch_pb2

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


def test_unknown_regions_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    with node_in("us") as us, Client(us.address, region="EU", failover=["ap", "us"], timeout=30) as client:
        client.get("default", "k")
    assert [message.split(";")[0] for message in caplog.messages] == [
        f'The Kindred client is configured with unknown region "{name}" (the regions are eu, us)'
        for name in ("EU", "ap")
    ]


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


@pytest.mark.parametrize("region", ["eu", None])
def test_the_region_is_not_a_field_of_released_types(region: str | None) -> None:
    read = _wire.get_result(
        kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_ABSENT, report=types_pb2.ReadReport(region=region))
    ).report
    write = _wire.put_result(kv_pb2.PutResponse(report=types_pb2.WriteReport(region=region))).report
    detail = _wire.error_detail(types_pb2.ErrorDetail(region=region))
    assert (len(read), len(write), len(dataclasses.astuple(detail))) == (7, 7, 11)
    for each in (read, write, detail):
        assert each.region == pickle.loads(pickle.dumps(each)).region == (region or "")


@pytest.mark.parametrize("region", ["eu", None])
async def test_first_update_survives_a_cut_only_with_regions(
    node: ScriptedNode, make_client: MakeClient, region: str | None
) -> None:
    node.script = [fail(grpc.StatusCode.UNAVAILABLE, types_pb2.ERROR_REASON_NOT_ENOUGH_REPLICAS)]
    node.report = types_pb2.ReadReport(achieved=types_pb2.CONSISTENCY_LEVEL_LOCAL_QUORUM, region=region)
    client = make_client(node, attempts=1, timeout=30)
    if region:
        await awaited(client.update("default", "k", lambda _: KEEP))
        requests: list[Any] = [request for _, request in node.received]
        assert [each.options.consistency for each in requests] == [Consistency.QUORUM.value, 0]
    else:
        with pytest.raises(KindredError) as raised:
            await awaited(client.update("default", "k", lambda _: KEEP))
        assert raised.value.reason is Reason.NOT_ENOUGH_REPLICAS


def test_probing_ends_when_an_unclosed_client_is_collected() -> None:
    with node_in("eu") as eu:
        before = set(threading.enumerate())
        client = Client(eu.address, region="eu", failover=["us"], timeout=30)
        client.get("default", "k")
        started = [each for each in set(threading.enumerate()) - before if each.name == "kindred background"]
        del client
        gc.collect()
        for thread in started:
            thread.join(30)
        assert {thread.is_alive() for thread in started} == {False}


def test_bucket_settings_and_local_deletion() -> None:
    with Client("127.0.0.1:1") as client:
        operations = client._operations
        steps = _admin.ensure_bucket(
            operations, "b", {"copies": {"us": 2, "ap": 0, "eu": 3}, "leader_region": "us"}
        )
        next(steps)
        missing = _wire.error_detail(types_pb2.ErrorDetail(reason=types_pb2.ERROR_REASON_BUCKET_UNKNOWN))
        create = steps.send(Failure(grpc.StatusCode.NOT_FOUND, "no such bucket", missing))
        assert isinstance(create, Call)
        assert isinstance(create.request, cluster_pb2.CreateBucketRequest)
        assert dict(create.request.settings) == {"copies": "eu=3,us=2", "leader_region": "us"}

        steps = _admin.ensure_bucket(operations, "b", {"copies": {"eu": 0}})
        next(steps)
        create = steps.send(Failure(grpc.StatusCode.NOT_FOUND, "no such bucket", missing))
        assert isinstance(create, Call)
        assert isinstance(create.request, cluster_pb2.CreateBucketRequest)
        assert create.request.settings["copies"] == "{}"

        steps = _admin.ensure_bucket(operations, "b", {"copies": {"eu": 3}})
        next(steps)
        with pytest.raises(KindredError, match="eu=3,us=2"):
            steps.send(bucket_pb2.GetBucketResponse(bucket=bucket_pb2.Bucket(copies={"us": 2, "eu": 3})))

        for local in (False, True):
            start = next(client.bucket("b")._typed.delete_prefix("a", False, local, False))
            assert isinstance(start, Call)
            assert isinstance(start.request, operation_pb2.StartDeleteRequest)
            assert (start.request.HasField("local"), start.request.local) == (local, local)
