"""Runs typed buckets, bucket creation and default levels against a test server, with both clients."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import AsyncIterator
from datetime import date, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any

import grpc
import pytest
from both_clients import MakeClient, awaited, finished, listed, start_call

import kindred
from kindred import Codec, ConflictPolicy, Consistency, KindredError, Put, ReadOptions, WriteOptions
from kindred.resolvers import json_set_union, last_writer, latest
from kindred.testing import TestServer

_numbers = itertools.count()


@pytest.fixture(scope="module")
def server(kindred_shared_server: TestServer) -> TestServer:
    kindred_shared_server.client.ensure_bucket("exact", conflict_policy=ConflictPolicy.LINEARIZABLE)
    return kindred_shared_server


@pytest.fixture
def client(server: TestServer, make_client: MakeClient) -> Any:
    return make_client(server.endpoint, timeout=60)


@pytest.fixture
def key() -> str:
    """A key, or a prefix, that no other test uses."""
    return f"test-{next(_numbers)}."


def union(siblings: list[list[str]]) -> list[str]:
    return sorted({item for items in siblings for item in items})


async def take(events: Any) -> Any:
    return await anext(events) if isinstance(events, AsyncIterator) else next(events)


async def leave(events: Any) -> None:
    await awaited(events.aclose() if hasattr(events, "aclose") else events.close())


async def test_reads_writes_lists_and_deletes(client: Any, key: str) -> None:
    numbers = client.bucket("default", int)
    for number in range(3):
        await awaited(numbers.put(f"{key}{number}", number))
    await awaited(numbers.delete(f"{key}1"))
    assert [await awaited(numbers.get(f"{key}{number}")) for number in range(3)] == [0, None, 2]
    assert await awaited(numbers.get_many([])) == []
    assert await awaited(numbers.get_many(f"{key}{n}" for n in [2, 1, 0] * 334)) == [2, None, 0] * 334
    assert sorted(await listed(numbers.list(key))) == [(f"{key}0", 0), (f"{key}2", 2)]
    assert await awaited(numbers.delete_prefix(key)) == 2
    assert await listed(numbers.list(key)) == []
    with pytest.raises(KindredError, match="BUCKET_UNKNOWN"):
        await awaited(client.bucket("missing").get_many([key]))


async def test_concurrent_deletions_wait_for_each_other(client: Any, key: str) -> None:
    bucket = client.bucket("default")
    for name in "abc":
        await awaited(bucket.put(f"{key}{name}", name))
    assert await asyncio.gather(*(start_call(bucket.delete_prefix, key + name) for name in "abc")) == [1] * 3


async def test_resolves_siblings_or_raises(server: TestServer, make_client: MakeClient, key: str) -> None:
    hiding = ReadOptions(on_conflict=kindred.OnConflict.PICK_LATEST, omit_data=True)
    client = make_client(server.endpoint, timeout=60, read=hiding)
    plain = client.bucket("default")
    server.create_siblings(plain, key, ["b"], ["c"], ["a"])
    assert await awaited(client.bucket("default", resolver=latest).get(key)) == ["a"]
    assert await awaited(client.bucket("default", resolver=union).get_many([key])) == [["a", "b", "c"]]
    other = make_client(server.endpoint, timeout=60, resolvers={"default": json_set_union})
    assert await listed(other.bucket("default").list(key)) == [(key, ["a", "b", "c"])]
    with pytest.raises(kindred.ConflictError, match=f"{key}' has 3 siblings"):
        await awaited(plain.get(key))
    await awaited(plain.put(key, ["d"]))
    await awaited(client.delete("default", key, blind=kindred.Blind.ADD_SIBLING))
    with pytest.raises(kindred.ConflictError):
        await awaited(plain.get(key))
    assert await awaited(client.bucket("default", resolver=latest).get(key)) == ["d"]


async def test_uses_a_codec_and_names_a_key_that_it_cannot_decode(client: Any, key: str) -> None:
    days = client.bucket(
        "default", codec=Codec(date.isoformat, lambda data: date.fromisoformat(data.decode()))
    )
    await awaited(days.put(key, date(2026, 1, 2)))
    assert await awaited(days.get(key)) == date(2026, 1, 2)
    with pytest.raises(kindred.DecodeError, match=key):
        await awaited(client.bucket("default").get(key))


@pytest.mark.parametrize("policy", ConflictPolicy)
async def test_update_keeps_the_expiry(
    server: TestServer, client: Any, key: str, policy: ConflictPolicy
) -> None:
    assert await awaited(client.ensure_bucket(key, conflict_policy=policy, default_ttl=timedelta(hours=3)))
    bucket = client.bucket(key, int)
    await awaited(bucket.put("kept", 1, ttl=3_600))
    await awaited(bucket.put("extended", 1, ttl=3_600))
    assert await awaited(bucket.update("kept", lambda number: number + 1)) == 2
    await awaited(bucket.update("extended", lambda number: number + 1, ttl=timedelta(days=1)))
    await awaited(bucket.update("new", lambda _: 7))
    for expected in ([None, 2, 7], [None, 2, None]):
        server.advance_clock(timedelta(hours=2))
        assert await awaited(bucket.get_many(["kept", "extended", "new"])) == expected


async def test_racing_updates_keep_the_expiry(server: TestServer, client: Any, key: str) -> None:
    rival = server.client.with_options(timeout=60).bucket("default", resolver=union)
    rival.put(key, ["a"], ttl=3_600)

    def add_after_rival(items: list[str]) -> list[str]:
        rival.update(key, lambda seen: [*(seen or []), "b"])
        return [*items, "c"]

    bucket = client.bucket("default", resolver=union)
    assert await awaited(bucket.update(key, add_after_rival)) == ["a", "b", "c"]
    server.advance_clock(3_601)
    assert await awaited(bucket.get(key)) is None


async def test_async_update_accepts_a_coroutine_function(server: TestServer, key: str) -> None:
    async def increment(number: int | None) -> int:
        return (number or 0) + 1

    async with kindred.AsyncClient(server.endpoint, timeout=60) as client:
        bucket = client.bucket("exact", int)
        assert sorted(await asyncio.gather(*(bucket.update(key, increment) for _ in range(4)))) == [
            1,
            2,
            3,
            4,
        ]


async def test_watch_yields_typed_changes(client: Any, key: str) -> None:
    bucket = client.bucket("default", int)
    await awaited(bucket.put(key, 1))
    events = bucket.watch(key, include_current=True)
    assert await take(events) == kindred.ValueChanged(key, 1)
    assert await take(events) == kindred.Synced()
    await awaited(bucket.delete(key))
    while (event := await take(events)).value is not None:
        assert event.value == 1
    assert event.key == key
    await leave(events)


async def test_update_explains_how_to_delete_the_key(client: Any, key: str) -> None:
    bucket = client.bucket("default", int)
    await awaited(bucket.put(key, 1))
    with pytest.raises(KindredError, match="not DELETE; call delete"):
        await awaited(bucket.update(key, lambda _: kindred.DELETE))
    assert await awaited(bucket.get(key)) == 1


async def test_rejects_unsuitable_resolvers_and_awaitable_values(client: Any, key: str) -> None:
    with pytest.raises(KindredError, match="latest"):
        client.bucket("default", resolver=json_set_union)
    with pytest.raises(KindredError, match="not an async function"):
        client.bucket("default", resolver=take)
    with pytest.raises(KindredError, match="await it first"):
        await awaited(client.bucket("default", codec=Codec(str, bytes.decode)).put(key, asyncio.Future()))


async def test_null_is_not_an_absent_key(server: TestServer, client: Any, key: str) -> None:
    bucket = client.bucket("default", resolver=latest)
    await awaited(bucket.put(key, None))
    assert await awaited(bucket.get_many([key, f"{key}other"], "absent")) == [None, "absent"]
    server.create_siblings("default", key, "1", "null")
    assert await awaited(bucket.get(key, "absent")) is None
    assert await listed(bucket.list(key)) == [(key, None)]
    events = bucket.watch(key, include_current=True)
    while not isinstance(event := await take(events), kindred.ValueChanged):
        pass
    assert (event.value, event.holds_none) == (None, True)
    await leave(events)


async def test_a_missing_return_statement_stores_nothing(server: TestServer, client: Any, key: str) -> None:
    server.client.put("default", key, "[2, 1]")
    with pytest.raises(kindred.InvalidTypeError, match="not None"):
        await awaited(client.bucket("default").update(key, list.sort))
    server.create_siblings("default", key, "2", "1")
    with pytest.raises(kindred.InvalidTypeError, match="not None"):
        await awaited(client.bucket("default", resolver=list.sort).touch(key, ttl=60))
    assert await awaited(client.bucket("default", resolver=sum).get(key)) == 3


async def test_has_agrees_with_get_if_the_resolver_picks_a_deletion(
    server: TestServer, make_client: MakeClient, key: str
) -> None:
    server.client.put("default", key, "1")
    server.client.delete("default", key, blind=kindred.Blind.ADD_SIBLING)
    client = make_client(server.endpoint, timeout=60, resolvers={"default": last_writer})
    assert not await awaited(client.bucket("default").has(key))
    assert await awaited(client.bucket("default", resolver=latest).has(key))


async def test_put_many_reports_the_outcome_of_each_key(client: Any, key: str) -> None:
    bucket = client.bucket("default", codec=kindred.BYTES_CODEC)
    with pytest.raises(kindred.WriteManyError) as raised:
        await awaited(bucket.put_many({f"{key}a": b"", f"{key}b": bytes(2 << 20), f"{key}c": b""}))
    error = raised.value
    assert (error.reason, error.outcome) == (kindred.Reason.TOO_LARGE, kindred.Outcome.UNKNOWN)
    assert not error.safe_to_retry
    outcomes = {name: each.outcome.name for name, each in error.failed.items()}
    assert outcomes == {f"{key}b": "NOT_APPLIED", f"{key}c": "NOT_APPLIED"}
    assert await listed(bucket.keys(key)) == [f"{key}a"]


async def test_watch_continues_after_an_unreadable_value(server: TestServer, client: Any, key: str) -> None:
    server.client.put("default", f"{key}text", "not JSON")
    server.create_siblings("default", f"{key}raced", "1", "2")
    events = client.bucket("default").watch(key, include_current=True)
    errors = {}
    while (event := await take(events)) != kindred.Synced():
        errors[event.key] = type(event.error)
    assert errors == {f"{key}text": kindred.DecodeError, f"{key}raced": kindred.ConflictError}
    await leave(events)


async def test_watches_do_not_block_other_calls(client: Any, key: str) -> None:
    watches = [client.watch("default", key=f"{key}{number}") for number in range(101)]
    events: list[Any] = [
        aiter(watch) if isinstance(watch, kindred.AsyncWatch) else iter(watch) for watch in watches
    ]
    for each in events:
        assert await take(each) == kindred.Synced()
    assert isinstance(await awaited(client.get("default", key)), kindred.Absent)
    for each in events:
        await leave(each)


async def test_ensure_bucket_checks_only_the_named_settings(client: Any, key: str) -> None:
    settings: kindred.BucketSettings = {
        "default_ttl": 1.5,
        "replication": 1,
        "default_read": Consistency.LOCAL_ONE,
        "default_write": Consistency.ALL,
        "default_handoff": kindred.Handoff.SLOPPY,
        "default_durability": kindred.Durability.SYNC_ONE,
        "default_blind_write": kindred.Blind.ADD_SIBLING,
        "warn_siblings": 3,
        "max_siblings": 5,
        "max_value_bytes": 2_000,
    }
    created = await asyncio.gather(*(start_call(client.ensure_bucket, f"{key}raced") for _ in range(3)))
    assert any(created)
    assert await awaited(client.ensure_bucket(key, **settings))
    assert not await awaited(client.ensure_bucket(key, **settings))
    with pytest.raises(KindredError, match="default_ttl is 1500 ms instead of 2000 ms") as raised:
        await awaited(client.ensure_bucket(key, default_ttl=2))
    assert raised.value.code is grpc.StatusCode.FAILED_PRECONDITION
    with pytest.raises(KindredError, match="INVALID_ARGUMENT"):
        await awaited(client.ensure_bucket("Not a name"))


async def test_default_levels_skip_linearizable_buckets(
    server: TestServer, make_client: MakeClient, key: str
) -> None:
    read, write = ReadOptions(Consistency.ONE), WriteOptions(1, durability=kindred.Durability.BUFFERED)

    def fresh() -> Any:
        return make_client(server.endpoint, timeout=60, attempts=1, read=read, write=write)

    await awaited(fresh().put("exact", key, "1"))
    assert (await awaited(fresh().session().get("exact", key))).value.text == "1"
    assert await awaited(fresh().bucket("exact").update(key, lambda number: number + 1)) == 2
    assert await awaited(fresh().count("exact", prefix=key)) == 1
    items = await listed(fresh().batch_write([Put("exact", key, "3"), Put("default", key, "3")]))
    assert [item.result.report.achieved for item in items] == [Consistency.LINEARIZABLE, None]
    items = await listed(fresh().batch_get([("exact", key), ("default", key)]))
    achieved = {item.index: item.result.report.achieved for item in items}
    assert achieved == {0: Consistency.LINEARIZABLE, 1: Consistency.ONE}
    pipeline = fresh().pipeline()
    assert (await finished(await awaited(pipeline.delete("exact", key)))).revision
    await awaited(pipeline.close())
    with pytest.raises(KindredError, match="linearizable"):
        await awaited(fresh().get("exact", key, read=read))
    with pytest.raises(KindredError, match="linearizable"):
        await awaited(fresh().with_options(read=ReadOptions(Consistency.LINEARIZABLE)).get("default", key))


async def test_failed_batch_item_never_vanishes(
    client: Any, key: str, caplog: pytest.LogCaptureFixture
) -> None:
    mutations = [Put("default", key, "1"), Put("missing", key, "1")]
    batch = client.batch_write(mutations)
    with pytest.raises(kindred.BatchError, match="1 of 2 writes failed, starting with item 1") as raised:
        await awaited(batch if isinstance(client, kindred.AsyncClient) else batch.results())
    assert [type(result) for result in raised.value.results] == [kindred.PutResult, KindredError]
    assert raised.value.outcome is kindred.Outcome.UNKNOWN
    client.batch_write(mutations)
    deadline = time.monotonic() + 60
    while not any("1 of 2 writes failed" in message for message in caplog.messages):
        assert time.monotonic() < deadline
        await start_call(client.get, "default", key)
    with pytest.raises(kindred.BatchError, match="never read"):
        await awaited(client.close())


def test_server_reports_why_it_cannot_start(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    command = tmp_path / "kindred"
    monkeypatch.setenv("KINDRED_BIN", str(command))
    with pytest.raises(RuntimeError, match="set KINDRED_BIN"):
        TestServer()
    command.write_text("#!/bin/sh\necho 'out of memory' >&2\n")
    command.chmod(0o755)
    with pytest.raises(RuntimeError, match="out of memory"):
        TestServer()


if TYPE_CHECKING:
    from typing_extensions import assert_type

    async def mypy_infers_the_value_type(blocking: kindred.Client, suspending: kindred.AsyncClient) -> None:
        assert_type(blocking.bucket("b"), kindred.Bucket[Any])
        assert_type(blocking.bucket("b", resolver=union).get("k"), list[str] | None)
        assert_type(blocking.bucket("b", codec=Codec[str](str.encode, bytes.decode)), kindred.Bucket[str])
        numbers = blocking.bucket("b", int, resolver=latest)
        assert_type(numbers.get_many(["k"]), list[int | None])
        assert_type(numbers.update("k", lambda number: (number or 0) + 1), int)
        assert_type(next(numbers.list()), tuple[str, int])
        numbers.put("k", "one")  # type: ignore[arg-type]
        assert_type(await suspending.bucket("b", dict[str, int]).get("k"), dict[str, int] | None)
        assert_type(await suspending.bucket("b", int).update("k", lambda number: (number or 0) + 1), int)


async def test_integer_keys_become_text_unless_they_collide(client: Any, key: str) -> None:
    bucket = client.bucket("default")
    await awaited(bucket.put(key, {1: "one"}))
    assert await awaited(bucket.get(key)) == {"1": "one"}
    with pytest.raises(ValueError, match=r"\$\.a\[0\] has the keys 1 and '1'"):
        await awaited(bucket.put(key, {"a": [{1: "one", "1": "uno"}]}))


async def test_update_succeeds_if_it_creates_siblings(server: TestServer, client: Any, key: str) -> None:
    def race(_: object) -> int:
        server.client.put("default", key, "1")
        return 2

    assert await awaited(client.bucket("default").update(key, race)) == 2


async def test_errors_describe_the_call(client: Any, key: str) -> None:
    with pytest.raises(KindredError, match="a lock requires a linearizable bucket"):
        await awaited(client.lock("default", key))
    with pytest.raises(ValueError, match="revision"):
        await awaited(client.compare_and_delete("default", key, revision=2**64 - 1))
