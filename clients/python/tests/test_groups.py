"""Tests the "bucket/group" syntax with both clients."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from both_clients import MakeClient, awaited, listed
from scripted_node import ScriptedNode

from kindred import _wire
from kindred._placement import token_of
from kindred._session import session_key
from kindred.v1 import kv_pb2, types_pb2

GOLDEN = json.loads(Path(__file__).parents[3].joinpath("test/golden/key-tokens.json").read_text())


def test_key_message_includes_the_group() -> None:
    key = types_pb2.Key
    assert _wire.key_message("b", b"k") == key(bucket="b", key=b"k")
    assert _wire.key_message("b/visits/ann", b"k") == key(bucket="b", group=b"visits/ann", group_key=b"k")
    assert _wire.key_message("/g", b"k") == key(bucket="", group=b"g", group_key=b"k")
    # The server rejects this name.
    assert _wire.key_message("b/", b"k") == key(bucket="b/", key=b"k")
    for place in ("b", "b/g", "b/visits/ann"):
        named = _wire.key_message(place, b"k")
        assert (_wire.place_of(named), _wire.key_name(named)) == (place, b"k")


def test_keys_of_a_group_share_a_token() -> None:
    assert len(GOLDEN["groups"]) > 10
    for vector in GOLDEN["groups"]:
        place = f"{vector['bucket']}/{vector['group']}"
        assert [f"{token_of(place, key):016x}" for key in (b"a", b"b")] == [vector["token"]] * 2


def test_session_distinguishes_groups() -> None:
    names = [session_key(place, "k") for place in ("", "b", "b/g", "b/h", "/g")]
    assert len(set(names)) == len(names)
    assert session_key("default/g", "k") == session_key("/g", b"k")


async def test_group_scan_yields_the_keys_of_the_group(node: ScriptedNode, make_client: MakeClient) -> None:
    row = kv_pb2.ScanRow(key=types_pb2.Key(bucket="b", group=b"g", group_key=b"k"))
    node.streams = [[kv_pb2.ScanResponse(rows=[row], done=True)] for _ in range(2)]
    client = make_client(node)
    assert await listed(client.scan("b/g", prefix="k", reverse=True)) == [b"k"]
    assert await awaited(client.count("b", ungrouped=True)) == 0
    requests: list[Any] = [request for _, request in node.received]
    assert [(each.range.bucket, each.range.group, each.reverse) for each in requests] == [
        ("b", b"g", True),
        ("b", b"", False),
    ]
