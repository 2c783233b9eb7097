"""Tests scans and watches with both clients, including resuming an interrupted stream."""

from __future__ import annotations

import asyncio
import base64
import threading
from datetime import datetime, timezone
from typing import Any

import grpc
import pytest
from both_clients import MakeClient, awaited, listed
from google.protobuf.timestamp_pb2 import Timestamp
from scripted_node import ScriptedNode, fail

from kindred import (
    Absent,
    Changed,
    Client,
    Consistency,
    Gap,
    InvalidRequestError,
    KindredError,
    Merged,
    ReadOptions,
    Reason,
    Synced,
)
from kindred.v1 import kv_pb2, types_pb2, watch_pb2

DRAINING = fail(grpc.StatusCode.UNAVAILABLE, types_pb2.ERROR_REASON_NODE_DRAINING)


def page(keys: str, token: str, *, done: bool = False) -> kv_pb2.ScanResponse:
    """Returns a message with one key per letter."""
    rows = [kv_pb2.ScanRow(key=types_pb2.Key(key=key.encode())) for key in keys]
    progress = kv_pb2.ScanProgress(fraction=0.5, rows=7, bytes=70)
    return kv_pb2.ScanResponse(rows=rows, resume_token=token.encode(), progress=progress, done=done)


def text_of(token: str) -> str:
    return base64.urlsafe_b64decode(token + "=" * (-len(token) % 4)).decode()


async def first_items(source: Any, count: int) -> list[Any]:
    """Returns the first `count` items and exits the loop."""
    items: list[Any] = []
    if hasattr(source, "__aiter__"):
        async for item in source:
            items.append(item)
            if len(items) == count:
                break
    else:
        for item in source:
            items.append(item)
            if len(items) == count:
                break
    return items


async def test_scan_resumes_on_another_node_after_the_last_message(make_client: MakeClient) -> None:
    streams: list[list[Any]] = [
        [page("ab", "behind b"), DRAINING],
        [page("", "further"), page("c", "behind c", done=True)],
    ]
    with ScriptedNode() as one, ScriptedNode() as other:
        # The stream fails on whichever node is called first.
        one.streams = other.streams = streams
        read = ReadOptions(Consistency.ONE, fallback=[Consistency.ANY])
        scan = make_client(one, other, read=read).scan("b", prefix="x", limit=10)
        assert await listed(scan) == [b"a", b"b", b"c"]
        requests = [request for _, request in one.received + other.received]
    assert sorted((each.resume_token, each.limit) for each in requests) == [(b"", 10), (b"behind b", 8)]  # type: ignore[attr-defined]
    assert {(len(one.received), len(other.received))} == {(1, 1)}
    assert (scan.done, text_of(scan.resume_token), scan.progress.keys) == (True, "behind c", 7)
    assert await listed(scan) == []


async def test_resume_token_of_an_abandoned_scan_skips_no_keys(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    ended = threading.Event()

    def note_end(context: grpc.ServicerContext) -> None:
        context.add_callback(ended.set)

    def stay_open(_: grpc.ServicerContext) -> None:
        ended.wait(30)

    node.streams = [[note_end, page("ab", "behind b"), page("cd", "behind d"), stay_open]]
    scan = make_client(node).scan("b")
    assert await first_items(scan, 4) == [b"a", b"b", b"c", b"d"]
    assert (scan.done, text_of(scan.resume_token)) == (False, "behind b")
    assert await asyncio.to_thread(ended.wait, 30)


async def test_scan_stops_at_its_limit(node: ScriptedNode, make_client: MakeClient) -> None:
    node.streams = [[page("ab", "behind b")]]
    scan = make_client(node).scan("b", limit=2)
    assert await listed(scan) == [b"a", b"b"]
    assert (scan.done, text_of(scan.resume_token)) == (False, "behind b")
    with pytest.raises(InvalidRequestError, match="limit must be at least 1"):
        make_client(node).scan("b", limit=0)


async def test_scan_fails_immediately_on_permanent_errors_and_otherwise_at_the_timeout(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    node.streams = [
        [page("a", "behind a"), fail(grpc.StatusCode.NOT_FOUND, types_pb2.ERROR_REASON_BUCKET_UNKNOWN)]
    ]
    with pytest.raises(KindredError) as raised:
        await listed(make_client(node).scan("nowhere"))
    assert (raised.value.reason, raised.value.attempts) == (Reason.BUCKET_UNKNOWN, 1)
    node.streams = [[DRAINING] for _ in range(100)]
    with pytest.raises(KindredError) as raised:
        await awaited(make_client(node, timeout=0.3, attempts=1).count("b"))
    assert raised.value.reason is Reason.NODE_DRAINING
    assert raised.value.attempts > 1


async def test_new_loop_over_a_failed_scan_gets_a_new_timeout(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    node.streams = [[DRAINING] for _ in range(100)]
    scan = make_client(node, timeout=0.3).scan("b")
    with pytest.raises(KindredError):
        await listed(scan)
    node.streams = [[DRAINING], [page("a", "behind a", done=True)]]
    assert await listed(scan) == [b"a"]


async def test_count_and_scan_values(node: ScriptedNode, make_client: MakeClient) -> None:
    counter = types_pb2.Version(merged=types_pb2.MergedValue(count=3))
    states = [
        kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_FOUND, versions=[counter]),
        kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_ABSENT),
    ]
    rows = [kv_pb2.ScanRow(key=types_pb2.Key(key=b"a"), result=state) for state in states]
    node.streams = [[page("", "end", done=True)], [kv_pb2.ScanResponse(rows=rows, done=True)]]
    client = make_client(node)
    assert await awaited(client.count("b")) == 7
    (key, merged), (_, absent) = await listed(client.scan_values("b"))
    assert key == b"a"
    assert isinstance(merged, Merged)
    assert merged.value.count == 3
    assert isinstance(absent, Absent)


async def test_watch_yields_changed_gap_and_synced_events(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    absent = kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_ABSENT)
    changes = [watch_pb2.KeyChange(key=types_pb2.Key(key=b"a"), state=absent, replayed=True)]
    message = watch_pb2.WatchResponse
    node.streams = [
        [message(resume_token=b"begun"), message(synced=True, resume_token=b"in step"), DRAINING],
        [
            message(
                gap=True, changes=changes, synced=True, complete_until=Timestamp(seconds=1), resume_token=b"3"
            ),
            message(changes=changes, resume_token=b"4"),
        ],
    ]
    watch = make_client(node).watch("b", key="a", include_current=True)
    events = await first_items(watch, 5)
    assert [type(event) for event in events] == [Synced, Gap, Changed, Synced, Changed]
    assert (events[2].key, type(events[2].state), events[2].replayed) == (b"a", Absent, True)
    assert text_of(watch.resume_token) == "3"
    assert watch.complete_until == datetime.fromtimestamp(1, timezone.utc)
    requests: list[Any] = [request for _, request in node.received]
    assert [request.resume_token for request in requests] == [b"", b"in step"]
    assert (requests[0].key.key, requests[0].include_current) == (b"a", True)


async def test_started_watch_outlasts_the_timeout_and_reports_its_connection(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    message, errors = watch_pb2.WatchResponse, list[KindredError | None]()
    client = make_client(node, timeout=1e-9)
    node.streams = [[message(synced=True), DRAINING], [DRAINING], [DRAINING], [message(gap=True)]]
    watch = client.watch("b", on_connection_change=errors.append)
    assert await first_items(watch, 2) == [Synced(), Gap()]
    assert [error and error.reason for error in errors] == [Reason.NODE_DRAINING, None]
    assert watch.disconnected_since is None
    node.streams = [[DRAINING]]
    with pytest.raises(KindredError):
        await first_items(client.watch("b"), 1)
    node.streams = [[fail(grpc.StatusCode.NOT_FOUND, types_pb2.ERROR_REASON_BUCKET_UNKNOWN)]]
    with pytest.raises(KindredError, match="BUCKET_UNKNOWN"):
        await first_items(watch, 1)


def test_watch_rejects_a_key_with_a_range() -> None:
    with Client("127.0.0.1:1") as client, pytest.raises(InvalidRequestError, match="not both"):
        client.watch("b", key="a", prefix="a")


async def test_a_stream_reopens_when_its_token_expires(node: ScriptedNode, make_client: MakeClient) -> None:
    expired = fail(grpc.StatusCode.UNAUTHENTICATED, types_pb2.ERROR_REASON_UNSPECIFIED)
    node.streams = [[page("a", "behind a"), expired], [page("b", "behind b"), expired], [expired]]
    with pytest.raises(KindredError) as raised:
        await listed(make_client(node).scan("b"))
    assert raised.value.code is grpc.StatusCode.UNAUTHENTICATED
    requests: list[Any] = [request for _, request in node.received]
    assert [request.resume_token for request in requests] == [b"", b"behind a", b"behind b"]
