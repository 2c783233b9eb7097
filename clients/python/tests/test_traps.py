"""Tests that mistakes are reported, and that no write or failure is silently dropped."""

from __future__ import annotations

import asyncio
import gc
import pickle
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from typing import Any

import grpc
import pytest
from both_clients import MakeClient, awaited, listed
from play import World, rejected
from scripted_node import ScriptedNode, fail
from waiting import wait_until

import kindred
from kindred import AsyncClient, Client, Context, InvalidRequestError, Put, ReadOptions, Value, WriteOptions
from kindred._admin import delete_prefix
from kindred._channels import STREAMS_MAX, StreamChannels, Transport
from kindred._endpoints import Endpoints
from kindred.testing import ResolverLawError
from kindred.v1 import kv_pb2, operation_pb2, types_pb2

VERSION = kindred.Version(Value(b"milk"), kindred.Dot(1, 1, 1), (), datetime.now(timezone.utc))
FAILED = kindred.KindredError(
    "failed", code=grpc.StatusCode.UNAVAILABLE, detail=rejected(kindred.Reason.DISK_FULL).detail, attempts=2
)
ERRORS = [
    FAILED,
    InvalidRequestError("invalid"),
    kindred.InvalidTypeError("wrong type"),
    kindred.ClientClosedError("client", outcome=kindred.Outcome.UNKNOWN),
    kindred.ConflictError("conflict", versions=(VERSION,), context=Context(b"seen"), applied=True),
    kindred.DecodeError("carts", "ann", "not JSON"),
    kindred.ForkError(),
    kindred.BatchError([FAILED]),
    kindred.WriteManyError({"ann": FAILED}, 2),
    ResolverLawError("commutative", [VERSION], "one way", None, "another way", VERSION.value),
]


def test_every_error_survives_pickling() -> None:
    exported = {
        each for each in vars(kindred).values() if isinstance(each, type) and issubclass(each, Exception)
    }
    assert exported <= {type(error) for error in ERRORS}
    for error in ERRORS:
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), copy.args) == (type(error), str(error), error.args)
        assert repr(vars(copy)) == repr(vars(error))


MISTAKES: dict[str, Callable[[Any], Any]] = {
    "ttl must be a timedelta or a number of seconds": lambda c: c.put("b", "k", "v", ttl="60"),
    "ttl is out of range": lambda c: c.put("b", "k", "v", ttl=float("inf")),
    "ttl must be .* got bool": lambda c: c.lock("b", "k", ttl=True),
    "expire_time must be": lambda c: c.touch("b", "k", expire_time=1_800_000_000),
    "keep_expiry must be": lambda c: c.update("b", "k", lambda _: "v", keep_expiry="no"),
    "context must be a Context": lambda c: c.put("b", "k", "v", context=b"seen"),
    "invalid context 'not a context'": lambda c: c.delete("b", "k", context="not a context"),
    "invalid context ''": lambda c: c.touch("b", "k", context=""),
    "min_context must be": lambda c: c.get("b", "k", read=ReadOptions(min_context=7)),  # type: ignore[arg-type]
    "read must be a ReadOptions": lambda c: c.get("b", "k", read={}),
    "write must be a WriteOptions": lambda c: c.put("b", "k", "v", write=ReadOptions()),
    "consistency must be": lambda c: c.put("b", "k", "v", write=WriteOptions(True)),
    "blind must be a member of Blind": lambda c: c.put("b", "k", "v", blind=kindred.Handoff.SLOPPY),
    "key must be a str or bytes": lambda c: c.get("b", 17),
    "bucket must be a str": lambda c: c.get(None, "k"),
    "Value.from_json": lambda c: c.put("b", "k", {"a": 1}),
    "unknown option 'prefx'": lambda c: c.scan("b", prefx="a"),
    "unknown option 'keys'": lambda c: c.watch("b", keys=["a"]),
    "unknown option 'ttl_ms'": lambda c: c.put_if_absent("b", "k", "v", ttl_ms=5),
    "unknown option 'policy'": lambda c: c.ensure_bucket("b", policy="siblings"),
    "revision must be an int": lambda c: c.compare_and_set("b", "k", "v", revision="7"),
    "a Put or a Delete": lambda c: c.batch_write([("b", "k", "v")]),
    "pair": lambda c: c.batch_get(["ab"]),
    "timeout must be": lambda c: c.with_options(timeout="5"),
    "keys must be a list": lambda c: c.bucket("b").get_many("ann"),
    "not 'int'": lambda c: c.bucket("b", codec=kindred.BYTES_CODEC).put("k", 5),
    "surrogates": lambda c: c.bucket("b", codec=kindred.TEXT_CODEC).put_many({"a": "fine", "b": "\ud800"}),
    "a list of keys": lambda c: c.bucket("b").delete_many("ann"),
    "renew must be": lambda c: c.lock("b", "k", renew="no"),
    "cannot encode": lambda c: c.bucket("b").put("k", float("nan")),
    "datetime is not a JSON type": lambda c: c.bucket("b", list[datetime]),
    "everything=True": lambda c: c.bucket("b").delete_prefix(""),
}


async def test_rejects_mistakes_without_sending(node: ScriptedNode, make_client: MakeClient) -> None:
    client = make_client(node)
    for message, mistake in MISTAKES.items():
        with pytest.raises(InvalidRequestError, match=message):
            await awaited(mistake(client))
    assert node.received == []


async def test_accepts_a_context_as_text_and_a_ttl_in_seconds(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    context = Context(b"\xfb\xff")
    assert (str(context), Context.parse("-_8")) == ("-_8", context)
    await awaited(make_client(node).put("carts", "ann", "milk", context=str(context), ttl=1.5))
    _, request = node.received[0]
    assert isinstance(request, kv_pb2.PutRequest)
    assert (request.context, request.ttl.ToMilliseconds()) == (context.token, 1_500)


def test_value_converts_text_and_json() -> None:
    value = Value.from_json({"name": "Zoë"})
    assert (value.text, value.json(), value.content_type) == (
        '{"name":"Zoë"}',
        {"name": "Zoë"},
        "application/json",
    )


async def test_sends_a_batch_whose_results_are_not_read(node: ScriptedNode, make_client: MakeClient) -> None:
    batch = make_client(node).batch_write([Put("carts", "ann", b"milk")])
    assert await asyncio.to_thread(node.arrived.wait, 60)
    assert len(await listed(batch)) == 1


async def test_async_batch_can_be_awaited(node: ScriptedNode) -> None:
    async with AsyncClient(node.address) as client:
        results = await client.batch_write([Put("carts", "ann", b"milk"), Put("carts", "ben", b"tea")])
    assert [result.versions_held for result in results] == [1, 1]


async def test_closing_waits_for_an_unawaited_batch(node: ScriptedNode) -> None:
    async with AsyncClient(node.address, timeout=60) as client:
        client.batch_write([Put("carts", "ann", b"milk")])
    assert [method for method, _ in node.received] == ["BatchWrite"]


def test_logs_a_batch_that_outlives_its_event_loop(
    node: ScriptedNode, caplog: pytest.LogCaptureFixture
) -> None:
    async def forget() -> None:
        AsyncClient(node.address).batch_write([Put("carts", "ann", b"milk")])
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()

    with ThreadPoolExecutor(1) as thread:
        thread.submit(asyncio.run, forget()).result()
    assert any("its outcome is unknown" in message for message in caplog.messages)


def test_failure_of_a_whole_batch_reaches_its_reader_or_the_log(
    node: ScriptedNode, caplog: pytest.LogCaptureFixture
) -> None:
    node.script = [fail(grpc.StatusCode.INVALID_ARGUMENT, types_pb2.ERROR_REASON_INVALID_REQUEST)] * 3
    with Client(node.address, timeout=60) as client:
        batches = [client.batch_write([Put("carts", "ann", b"milk")]) for _ in range(3)]
    with pytest.raises(kindred.KindredError, match="scripted failure"):
        list(batches[0])
    with pytest.raises(kindred.KindredError, match="scripted failure"):
        batches[1].results()
    batches.clear()
    gc.collect()
    assert sum("INVALID_REQUEST" in message for message in caplog.messages) == 1


async def test_closing_raises_the_failure_of_a_dropped_batch(
    node: ScriptedNode, make_client: MakeClient
) -> None:
    node.script = [fail(grpc.StatusCode.INVALID_ARGUMENT, types_pb2.ERROR_REASON_INVALID_REQUEST)] * 2
    client = make_client(node, timeout=60)
    for _ in range(3):
        client.batch_write([Put("carts", "ann", b"milk")])
    with pytest.raises(kindred.KindredError, match=r"2 batches failed.*scripted failure"):
        await awaited(client.close())


def test_value_json_names_the_constructor() -> None:
    with pytest.raises(TypeError, match="from_json"):
        Value.json({"a": 1})  # type: ignore[arg-type]


def test_deletion_waits_for_another_one_beyond_the_timeout() -> None:
    done = operation_pb2.LongRunning(state=operation_pb2.LongRunning.STATE_DONE, counters={"keys_deleted": 3})
    busy = rejected(kindred.Reason.OPERATION_RUNNING, code=grpc.StatusCode.FAILED_PRECONDITION)
    world = World([*[busy] * 100, operation_pb2.StartDeleteResponse(operation=done)], timeout=5)
    assert world.run(delete_prefix(world.operations, "carts", b"a", False)).deleted == 3
    assert sum(world.pauses) > 5
    assert world.calls[-1].timeout == pytest.approx(5)


@pytest.mark.parametrize("failing", ["stream", "operation"])
def test_logs_only_the_unread_failures_of_a_pipeline(
    node: ScriptedNode, caplog: pytest.LogCaptureFixture, failing: str
) -> None:
    def logged() -> int:
        gc.collect()
        return sum("pipelined Kindred operation was never read" in message for message in caplog.messages)

    if failing == "stream":
        node.script = [fail(grpc.StatusCode.NOT_FOUND, types_pb2.ERROR_REASON_BUCKET_UNKNOWN)] * 2
    else:
        node.token = "another"
    earlier = logged()
    with Client(node.address, token="mine") as client, client.pipeline() as pipeline:
        assert pipeline.put("carts", "ann", b"milk").exception(60) is not None
        pipeline.put("carts", "ben", b"tea")
        # The failure is logged when the last thread releases its future, even if the pipeline stays open.
        wait_until(lambda: logged() > earlier)
    assert logged() == earlier + 1


def test_clients_with_one_watch_each_use_all_nodes() -> None:
    chosen = {Endpoints(["a:1", "b:1", "c:1"]).pick_least_loaded(lambda _: 0, []) for _ in range(100)}
    assert chosen == {0, 1, 2}


def test_watches_spread_evenly_and_leave_room_on_each_channel() -> None:
    class Unopened:
        def insecure_channel(self, *_: object) -> Unopened:
            return self

        def __getattr__(self, _: str) -> Callable[..., None]:
            return lambda *_, **__: None

    endpoints = Endpoints(["a:1", "b:1", "c:1"])
    endpoints.ready(0)
    streams = StreamChannels(Transport(None, None, False), Unopened())
    for _ in range(3 * (STREAMS_MAX + 1)):
        streams.acquire(endpoints.addresses[endpoints.pick_least_loaded(streams.load, [])])
    assert endpoints.pick_least_loaded(streams.load, [0, 2]) == 1
    assert sorted(channel.streams for channel in streams.drain()) == [1] * 3 + [STREAMS_MAX] * 3
