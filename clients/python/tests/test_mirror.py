"""Tests the rules of a mirror that depend on time, or on replicas that lag."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from typing import Any

import pytest
from both_clients import MakeClient, awaited
from scripted_node import ScriptedNode

from kindred import TEXT_CODEC, Client, ClientClosedError
from kindred._mirror import BaseMirror
from kindred._wire import timestamp_message
from kindred.v1 import kv_pb2, types_pb2, watch_pb2

NOW = datetime.now(timezone.utc)


def message(*, gap: bool = False, synced: bool = False, **values: int) -> watch_pb2.WatchResponse:
    """Each value is also the second at which it was written. The key `brief` expires at once."""
    response = watch_pb2.WatchResponse(gap=gap, synced=synced, resume_token=b"token")
    for key, number in values.items():
        version = types_pb2.Version(value=types_pb2.Value(data=str(number).encode()))
        version.written_at.seconds = number
        if key == "brief":
            version.expire_time.CopyFrom(timestamp_message(NOW))
        state = kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_FOUND, versions=[version])
        response.changes.add(key=types_pb2.Key(key=key.encode()), state=state)
    return response


def loaded(**values: int) -> tuple[BaseMirror[str], list[Any]]:
    mirror = BaseMirror(Client("a:1").bucket("b", codec=TEXT_CODEC)._typed, "", False, lambda: None)
    mirror._apply(message(gap=False, synced=True, **values), NOW)
    steps: list[Any] = []
    mirror.on_change(
        lambda changes: steps.append([(each.key, getattr(each, "value", "")) for each in changes])
    )
    return mirror, steps


def test_serves_the_old_copy_until_a_reload_has_synced() -> None:
    mirror, steps = loaded(a=1, b=1, c=1)
    mirror._apply(message(gap=True, c=2, a=1), NOW)
    assert (mirror.get("b"), mirror.get("c"), bool(mirror.stale_since)) == ("1", "1", True)
    mirror._apply(message(synced=True), NOW)
    assert (mirror.entries(), mirror.stale_since) == ([("a", "1"), ("c", "2")], None)
    assert steps == [[("b", None), ("c", "2")]]


def test_stays_stale_while_its_watch_is_catching_up() -> None:
    mirror, _ = loaded()
    mirror._interrupt(reload=False)
    for catching_up in (True, False):
        mirror._apply(watch_pb2.WatchResponse(catching_up=catching_up), NOW)
        assert bool(mirror.stale_since) == catching_up


def test_accepts_an_older_value_only_after_a_minute() -> None:
    mirror, steps = loaded(a=5, b=5)
    mirror._apply(message(gap=True, synced=True, a=3, b=3), NOW)
    mirror._apply(message(a=4, b=6), NOW + timedelta(seconds=30))
    mirror._tick(NOW + timedelta(seconds=59))
    assert steps == [[("b", "6")]]
    mirror._tick(NOW + timedelta(seconds=60))
    assert mirror.entries() == [("a", "4"), ("b", "6")]


def test_gives_up_a_newer_value_when_it_expires() -> None:
    mirror, _ = loaded(brief=5)
    older = message(gap=True, synced=True, brief=3)
    older.changes[0].state.versions[0].ClearField("expire_time")
    mirror._apply(older, NOW)
    mirror._tick(NOW + timedelta(seconds=1))
    assert mirror.get("brief") == "3"


def test_is_stale_once_it_has_ended() -> None:
    mirror, _ = loaded(a=1)
    mirror._end()
    mirror._apply(message(a=2), NOW)
    assert mirror.stale_since is not None


def test_rejects_listeners_that_nothing_would_await() -> None:
    async def listener(_: object) -> None:
        pass

    with pytest.raises(TypeError, match="async"):
        loaded()[0].on_change(listener)
    with pytest.raises(TypeError, match="async"):
        Client("a:1").watch("b", on_connection_change=listener)


def test_expires_keys_only_after_five_stale_seconds() -> None:
    mirror, steps = loaded(brief=1, lasting=1)
    mirror._tick(NOW + timedelta(hours=1))
    mirror._interrupt(reload=False)
    assert mirror.stale_since is not None
    mirror._tick(mirror.stale_since + timedelta(seconds=4))
    assert steps == []
    mirror._tick(mirror.stale_since + timedelta(seconds=5))
    assert steps == [[("brief", None)]]


async def test_reloads_instead_of_applying_a_replayed_change(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    replayed = message(a=1)
    replayed.changes[0].replayed = True
    node.streams = [[replayed], [message(synced=True, b=2)], *[[] for _ in range(100)]]
    mirror = await awaited(make_client(node, timeout=60).bucket("b", codec=TEXT_CODEC).mirror("k"))
    assert mirror.entries() == [("b", "2")]
    await awaited(mirror.close())
    with pytest.raises(ClientClosedError):
        mirror.get("b")
