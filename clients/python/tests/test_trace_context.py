"""Tests the `trace_context` option of both clients. test_batching.py covers batched calls."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Any

import grpc
import pytest
from both_clients import MakeClient, awaited, finished, listed
from scripted_node import ScriptedNode, fail

from kindred.v1 import kv_pb2, types_pb2

DRAINING = fail(grpc.StatusCode.UNAVAILABLE, types_pb2.ERROR_REASON_NODE_DRAINING)


@pytest.fixture
def node() -> Iterator[ScriptedNode]:
    with ScriptedNode() as node:
        yield node


def numbered() -> Any:
    numbers = itertools.count(1)
    return lambda: {"traceparent": str(next(numbers)), "tracestate": "a=1"}


def headers(node: ScriptedNode) -> list[tuple[object, object]]:
    return [(each.get("traceparent"), each.get("tracestate")) for each in node.metadata]


async def test_calls_and_their_retries_send_headers(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node, timeout=60, token="secret", trace_context=numbered())
    node.script = [DRAINING]
    await awaited(client.put("carts", "ann", b"milk"))
    node.script = [DRAINING]
    await listed(client.batch_get([("carts", "ann")]))
    node.streams = [[kv_pb2.ScanResponse(done=True)]]
    await listed(client.scan("carts"))
    assert headers(node) == [(parent, "a=1") for parent in "11223"]
    assert {each["authorization"] for each in node.metadata} == {"Bearer secret"}


async def test_pipelined_operations_keep_their_contexts(node: ScriptedNode, make_client: MakeClient) -> None:
    pipeline = make_client(node, timeout=60, trace_context=numbered()).pipeline()
    node.script = [DRAINING]
    for key in "12":
        submitted = pipeline.get("carts", key)
        await finished(await awaited(submitted))
    await awaited(pipeline.close())
    messages: list[Any] = [message for _, message in node.received]
    sent = [(each.traceparent, each.tracestate) for message in messages for each in message.operations]
    assert sent == [(parent, "a=1") for parent in "112"]
    assert set(headers(node)) == {(None, None)}


async def test_invalid_values_are_dropped(node: ScriptedNode, make_client: MakeClient) -> None:
    invalid = ["", "a\n", "é", "x" * 513, 7, None]
    contexts: list[Any] = [None, *({"traceparent": each, "tracestate": "a=1"} for each in invalid)]
    contexts += [{"traceparent": "valid", "tracestate": each} for each in invalid]
    client = make_client(node, timeout=60, trace_context=iter(contexts).__next__)
    for _ in contexts:
        await awaited(client.get("carts", "ann"))
    assert headers(node) == [(None, None)] * 7 + [("valid", None)] * 6


async def test_a_faulty_function_sends_nothing(node: ScriptedNode, make_client: MakeClient) -> None:
    with pytest.raises(TypeError, match="trace_context must be a function"):
        make_client(node, trace_context={})
    with pytest.raises(TypeError, match="must be a mapping or None"):
        await awaited(make_client(node, trace_context=lambda: "00-").put("carts", "ann", b"milk"))
    with pytest.raises(ZeroDivisionError):
        await awaited(make_client(node, trace_context=lambda: 1 / 0).put("carts", "ann", b"milk"))
    assert node.received == []
