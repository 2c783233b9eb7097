"""Tests that update never loses a concurrent write or applies a change twice."""

from __future__ import annotations

from datetime import timedelta

import grpc
import pytest
from play import World, broken, rejected

from kindred import (
    DELETE,
    KEEP,
    ConflictError,
    Context,
    InvalidRequestError,
    KindredError,
    OnConflict,
    Outcome,
    ReadOptions,
    Reason,
    Value,
    ValueLike,
    WriteOptions,
)
from kindred._failure import Failure
from kindred._steps import Call
from kindred._update import Verdict, update
from kindred.resolvers import json_set_union
from kindred.v1 import kv_pb2, types_pb2


class Key:
    """A fake replica with one key. Its contexts record which versions a client has seen."""

    def __init__(self, *values: bytes | None, before_write: list[bytes] | None = None) -> None:
        self.versions: dict[int, bytes | None] = dict(enumerate(values, start=1))
        self.written = len(values)
        self.before_write = before_write or []
        """The values that other clients write concurrently, one before each of this client's writes."""
        self.rejections: list[Failure] = []
        self.clocks: dict[int, int] = {}
        """For each version, the number up to which its writer had seen all versions."""

    def respond(self, call: Call) -> object:
        match call.request:
            case kv_pb2.GetRequest():
                return self._state()
            case kv_pb2.PutRequest() as put:
                return self._write(put.context, put.value.data)
            case kv_pb2.DeleteRequest() as delete:
                return self._write(delete.context, None)
        raise AssertionError(call)

    def _state(self) -> kv_pb2.GetResponse:
        context = ",".join(map(str, range(1, self.written + 1))).encode()
        live = [data for data in self.versions.values() if data is not None]
        if not live:
            return kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_ABSENT, context=context)
        versions = [
            types_pb2.Version(
                value=None if data is None else types_pb2.Value(data=data),
                deleted=types_pb2.Deletion() if data is None else None,
                dot=types_pb2.Dot(replica=1, epoch=1, counter=number),
                clock=types_pb2.VectorClock(
                    entries=[types_pb2.Dot(replica=1, epoch=1, counter=self.clocks.get(number, 0))]
                ),
            )
            for number, data in self.versions.items()
        ]
        state = kv_pb2.GetResponse.STATE_FOUND if len(versions) == 1 else kv_pb2.GetResponse.STATE_CONFLICT
        return kv_pb2.GetResponse(state=state, versions=versions, context=context)

    def _write(self, context: bytes, data: bytes | None) -> object:
        if self.rejections:
            return self.rejections.pop(0)
        if self.before_write:
            self.written += 1
            self.versions[self.written] = self.before_write.pop(0)
        seen = [int(number) for number in context.split(b",") if number]
        self.versions = {number: held for number, held in self.versions.items() if number not in seen}
        self.written += 1
        self.versions[self.written] = data
        response_context = b",".join([*(b"%d" % number for number in seen), b"%d" % self.written])
        dot = types_pb2.Dot(replica=1, epoch=1, counter=self.written)
        return kv_pb2.PutResponse(context=response_context, versions_held=len(self.versions), dot=dot)


def add(item: str) -> object:
    def change(current: Value | None) -> ValueLike:
        import json

        members = json.loads(current.data) if current else []
        return json.dumps(sorted({*members, item}), separators=(",", ":"))

    return change


def run(key: Key, change: object, update_attempts: int | None = None, **options: object) -> object:
    world = World(key.respond, update_attempts=update_attempts)
    steps = update(world.operations, "carts", "ann", change, **options)  # type: ignore[arg-type]
    return world.run(steps)


def test_creates_an_absent_key() -> None:
    key = Key()
    run(key, add("milk"))
    assert list(key.versions.values()) == [b'["milk"]']


def test_writes_with_the_context_of_the_read() -> None:
    key = Key(b'["eggs"]')
    run(key, add("milk"))
    assert list(key.versions.values()) == [b'["eggs","milk"]']


def test_resolves_siblings_before_the_change() -> None:
    key = Key(b'["eggs"]', b'["tea"]', None)
    run(key, add("milk"), resolver=json_set_union)
    assert list(key.versions.values()) == [b'["eggs","milk","tea"]']


def test_siblings_without_a_resolver_raise_with_versions_and_context() -> None:
    key = Key(b'["eggs"]', b'["tea"]')
    with pytest.raises(ConflictError) as raised:
        run(key, add("milk"))
    assert len(raised.value.versions) == 2
    assert raised.value.context == Context(b"1,2")
    assert raised.value.outcome is Outcome.NOT_APPLIED
    assert not raised.value.applied


def test_merges_concurrent_writes_until_one_version_is_left() -> None:
    key = Key(b'["eggs"]', before_write=[b'["tea"]', b'["rice"]'])
    result = run(key, add("milk"), resolver=json_set_union)
    assert list(key.versions.values()) == [b'["eggs","milk","rice","tea"]']
    assert result.versions_held == 1  # type: ignore[attr-defined]


def test_reports_and_keeps_siblings_without_a_resolver() -> None:
    key = Key(b'["eggs"]', before_write=[b'["tea"]'])
    result = run(key, add("milk"))
    assert result.versions_held == 2  # type: ignore[attr-defined]


def test_raises_with_applied_set_when_merge_attempts_run_out() -> None:
    key = Key(before_write=[b'["%d"]' % number for number in range(99)])
    with pytest.raises(ConflictError) as raised:
        run(key, add("milk"), resolver=json_set_union, update_attempts=10)
    assert raised.value.applied
    assert raised.value.outcome is Outcome.NONE
    assert not raised.value.safe_to_retry


def test_succeeds_and_leaves_siblings_when_merging_times_out() -> None:
    key = Key(before_write=[b'["%d"]' % number for number in range(999)])
    result = run(key, add("milk"), resolver=json_set_union)
    assert result.versions_held == 2  # type: ignore[attr-defined]
    assert b"milk" in result.value.data  # type: ignore[attr-defined]


def test_returns_when_another_writer_has_merged_the_write() -> None:
    key = Key(b'["eggs"]', before_write=[b'["tea"]'])

    def respond(call: Call) -> object:
        if len(world.calls) == 3:
            # Another update has merged versions 2 and 3, concurrently with a third writer.
            key.versions = {4: b'["eggs","milk","tea"]', 5: b'["rice"]'}
            key.clocks = {4: 3}
        return key.respond(call)

    world = World(respond)
    steps = update(world.operations, "carts", "ann", add("milk"), resolver=json_set_union)  # type: ignore[arg-type]
    result = world.run(steps)
    assert result.value == Value(b'["eggs","milk","rice","tea"]', "application/json")
    assert result.versions_held == 2
    assert len(world.calls) == 3


def test_resolver_failure_after_the_write_reports_it_as_applied() -> None:
    def fails(versions: object) -> ValueLike:
        raise ValueError("not a set")

    key = Key(b'["eggs"]', before_write=[b'["tea"]'])
    with pytest.raises(ConflictError) as raised:
        run(key, add("milk"), resolver=fails)
    assert raised.value.applied
    assert raised.value.outcome is Outcome.NONE
    assert len(raised.value.versions) == 2
    assert isinstance(raised.value.__cause__, ValueError)


@pytest.mark.parametrize(
    "read", [ReadOptions(on_conflict=OnConflict.PICK_LATEST), ReadOptions(omit_data=True)]
)
def test_rejects_read_options_that_omit_versions_or_data(read: ReadOptions) -> None:
    key = Key(b'["eggs"]', b'["tea"]')
    with pytest.raises(InvalidRequestError):
        run(key, add("milk"), resolver=json_set_union, read=read)
    assert len(key.versions) == 2


def test_merging_keeps_the_expiry_of_the_first_write() -> None:
    key = Key(b'["eggs"]', before_write=[b'["tea"]'])
    world = World(key.respond)
    steps = update(
        world.operations,
        "carts",
        "ann",
        add("milk"),  # type: ignore[arg-type]
        resolver=json_set_union,
        ttl=timedelta(seconds=60),
    )
    world.run(steps)
    first, merge = (call.request for call in world.calls if isinstance(call.request, kv_pb2.PutRequest))
    assert first.ttl.seconds == 60
    assert merge.WhichOneof("expiry") == "keep_expiry"


@pytest.mark.parametrize("bucket", ["", "default"])
def test_empty_bucket_name_means_the_default_bucket(bucket: str) -> None:
    key = Key(b'["eggs"]', b'["tea"]')
    world = World(key.respond, resolvers={"default": json_set_union})
    world.run(update(world.operations, bucket, "ann", add("milk")))  # type: ignore[arg-type]
    assert list(key.versions.values()) == [b'["eggs","milk","tea"]']


@pytest.mark.parametrize(
    "reason",
    [Reason.TOO_MANY_SIBLINGS, Reason.CONFLICT, Reason.KEY_EXISTS, Reason.CONTEXT_NOT_REACHED],
)
def test_restarts_after_a_write_that_was_not_applied(reason: Reason) -> None:
    key = Key(b'["eggs"]')
    key.rejections = [rejected(reason, code=grpc.StatusCode.FAILED_PRECONDITION)]
    seen: list[bytes | None] = []

    def change(current: Value | None) -> ValueLike:
        seen.append(current.data if current else None)
        return b"[]"

    run(key, change)
    # CONTEXT_NOT_REACHED is retried at a lower layer, so update doesn't see it.
    assert len(seen) == (1 if reason is Reason.CONTEXT_NOT_REACHED else 2)


@pytest.mark.parametrize("update_attempts", [10, None])
def test_attempts_or_timeout_limit_the_lost_races(update_attempts: int | None) -> None:
    key = Key(b'["eggs"]')
    key.rejections = [rejected(Reason.TOO_MANY_SIBLINGS, code=grpc.StatusCode.FAILED_PRECONDITION)] * 99
    with pytest.raises(ConflictError) as raised:
        run(key, add("milk"), update_attempts=update_attempts)
    assert not raised.value.applied
    assert isinstance(raised.value.__cause__, KindredError)
    # The pauses of 1, 2, 4, ... 512 milliseconds and then of 1 second fill 5 seconds.
    assert len(key.rejections) == 99 - (update_attempts or 14)


def test_does_not_reapply_a_change_with_an_unknown_outcome() -> None:
    key = Key(b'["eggs"]')
    key.rejections = [
        broken(),
        *[rejected(Reason.TOO_MANY_SIBLINGS, code=grpc.StatusCode.FAILED_PRECONDITION)] * 3,
    ]
    with pytest.raises(KindredError) as raised:
        run(key, add("milk"))
    assert raised.value.outcome is Outcome.UNKNOWN
    assert not isinstance(raised.value, ConflictError)


def test_keep_writes_nothing_and_delete_deletes() -> None:
    key = Key(b'["eggs"]')

    def verdict(which: Verdict) -> object:
        return lambda current: which

    run(key, verdict(KEEP))
    assert list(key.versions.values()) == [b'["eggs"]']
    run(key, verdict(DELETE))
    assert list(key.versions.values()) == [None]


def test_request_id_of_the_caller_applies_only_to_the_first_write() -> None:
    key = Key(b'["eggs"]', before_write=[b'["tea"]'])
    world = World(key.respond)
    write = WriteOptions(request_id=b"0123456789abcdef")
    change = add("milk")
    world.run(
        update(
            world.operations,
            "carts",
            "ann",
            change,  # type: ignore[arg-type]
            resolver=json_set_union,
            write=write,
        )
    )
    request_ids = [
        call.request.options.request_id for call in world.calls if isinstance(call.request, kv_pb2.PutRequest)
    ]
    assert len(request_ids) == 2
    assert request_ids[0] == b"0123456789abcdef" != request_ids[1]
