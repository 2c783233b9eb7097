"""Encodes, decodes and resolves the values of a typed bucket, for both clients."""

from __future__ import annotations

import inspect
import itertools
import json
import types
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Final, Generic, TypeAlias, TypeVar

import grpc

from kindred import _admin, _batch, _json, _update, _wire
from kindred._batch import Batch, BatchItem, Delete, Put
from kindred._checks import check, check_function, wrong_type
from kindred._operations import Operations
from kindred._steps import Steps
from kindred._update import KEEP, Verdict
from kindred._write_many import BATCH_KEYS_MAX, WriteMany
from kindred.conditions import NotApplied
from kindred.errors import (
    ConflictError,
    DecodeError,
    InvalidRequestError,
    InvalidTypeError,
    KindredError,
    Outcome,
    Reason,
)
from kindred.options import Blind, ReadOptions
from kindred.resolvers import json_set_union, last_writer
from kindred.transaction import Snapshot, get_together, key_list
from kindred.values import Absent, Conflict, Found, GetResult, KeyState, Merged, Value, Version
from kindred.watch import Changed, Gap, Synced, WatchEvent

V = TypeVar("V")
D = TypeVar("D")

# Other writers can add siblings between a merge and the next touch.
_TOUCHES_MAX = 3

ValueResolver: TypeAlias = Callable[[list[V]], V]
"""Merges the decoded values of a key's siblings, which are sorted oldest first and exclude deletions."""


@dataclass(frozen=True)
class Codec(Generic[V]):
    """Converts the values of a typed bucket to and from bytes. For a Pydantic model, use this codec::

    Codec(User.model_dump_json, User.model_validate_json)
    """

    encode: Callable[[V], bytes | str]
    """Returns the data to store. A string is stored as UTF-8."""
    decode: Callable[[bytes], V]
    content_type: str = "application/json"


def _encode_bytes(value: bytes) -> bytes:
    # Unlike bytes(value), this rejects a number instead of storing that many zeros.
    return bytes(memoryview(value))


BYTES_CODEC: Final[Codec[bytes]] = Codec(_encode_bytes, bytes, "")
"""Stores bytes as they are."""
TEXT_CODEC: Final[Codec[str]] = Codec(str.encode, bytes.decode, "")
"""Stores text as UTF-8. Invalid text is an error in both directions."""


@dataclass(frozen=True)
class ValueChanged(Generic[V]):
    """A key of a typed bucket has changed. A watch can skip values and can deliver a value twice."""

    key: str
    value: V | None
    """The key's current value, or None if the key was deleted."""
    replayed: bool = False
    """See `Changed.replayed`."""
    holds_none: bool = False
    """True if the key exists and its value is None."""


@dataclass(frozen=True)
class ValueUnreadable:
    """A key of a typed bucket has changed, but its value can't be decoded or resolved."""

    key: str
    error: DecodeError | ConflictError


BucketEvent: TypeAlias = ValueChanged[V] | ValueUnreadable | Gap | Synced


class TypedOperations(Generic[V]):
    """The operations of one typed bucket."""

    def __init__(
        self,
        operations: Operations,
        name: str,
        value_type: object,
        resolver: ValueResolver[V] | None,
        codec: Codec[V] | None,
    ) -> None:
        check("bucket", name)
        if resolver is not None:
            _check_resolver(resolver)
        if codec is None:
            _check_json_type(value_type)
        elif not isinstance(codec, Codec):
            raise wrong_type("codec", "a Codec(encode, decode)", codec)
        settings = operations.settings
        # These default read options would hide conflicts or values.
        read = settings.read and replace(settings.read, on_conflict=None, omit_data=False)
        self.operations = operations.with_settings(replace(settings, read=read))
        self.name = name
        self._codec: Codec[V] = codec or Codec(_json.encode, json.loads)
        self._is_json = codec is None
        self._resolver = resolver

    def get(self, key: str | bytes, default: D) -> Steps[V | D]:
        return self._value(key, (yield from self.operations.get(self.name, key_bytes(key))), default)

    def has(self, key: str | bytes) -> Steps[bool]:
        settings = self.operations.settings
        # As a default, the option leaves the client free to drop its level for a linearizable bucket.
        read = replace(settings.read or ReadOptions(), omit_data=True)
        operations = self.operations.with_settings(replace(settings, read=read))
        state = yield from operations.get(self.name, key_bytes(key))
        if isinstance(state, Conflict) and self._resolver is None and self._version_resolver(key):
            # The client's resolver can pick a deletion.
            return self._stored(key, (yield from self.operations.get(self.name, key_bytes(key)))) is not None
        return not isinstance(state, Absent)

    def get_many(self, keys: Iterable[str | bytes]) -> Iterator[tuple[list[bytes], Batch[GetResult]]]:
        """Splits the keys into batches. Pass the keys and items of each batch to `in_order`."""
        names = [key_bytes(key) for key in key_list(keys)]
        for start in range(0, len(names), BATCH_KEYS_MAX):
            part = names[start : start + BATCH_KEYS_MAX]
            yield part, _batch.batch_get(self.operations, [(self.name, key) for key in part], None)

    def get_together(self, keys: Iterable[str | bytes]) -> Steps[list[Snapshot[V]]]:
        names = key_list(keys)
        states = yield from get_together(self.operations, self.name, names)
        return [
            Snapshot(key, self._value(key, state, None), state.revision if isinstance(state, Found) else None)
            for key, state in zip(names, states, strict=True)
        ]

    def in_order(
        self, keys: Sequence[bytes], items: Iterable[BatchItem[GetResult]], default: D
    ) -> list[V | D]:
        values: list[V | D] = [default] * len(keys)
        for item in items:
            if isinstance(item.result, KindredError):
                raise item.result
            values[item.index] = self._value(keys[item.index], item.result, default)
        return values

    def put(self, key: str | bytes, value: V, ttl: timedelta | float | None) -> Steps[None]:
        stored = self.encode(value)
        yield from self.operations.put(self.name, key_bytes(key), stored, blind=Blind.OVERWRITE, ttl=ttl)

    def delete(self, key: str | bytes) -> Steps[None]:
        yield from self.operations.delete(self.name, key_bytes(key), blind=Blind.OVERWRITE)

    def put_if_absent(self, key: str | bytes, value: V, ttl: timedelta | float | None) -> Steps[bool]:
        stored = self.encode(value)
        result = yield from self.operations.put_if_absent(self.name, key_bytes(key), stored, {"ttl": ttl})
        if isinstance(result, NotApplied) and result.outcome is Outcome.UNKNOWN:
            raise KindredError(
                f"key {key_text(key)!r} exists, but an attempt that got no response may have created it",
                code=grpc.StatusCode.ABORTED,
                outcome=Outcome.UNKNOWN,
                safe_to_retry=False,
            )
        return bool(result)

    def put_many(self, entries: Iterable[tuple[str | bytes, V]], ttl: timedelta | float | None) -> WriteMany:
        puts = [
            (key, Put(self.name, key_bytes(key), self.encode(value), blind=Blind.OVERWRITE, ttl=ttl))
            for key, value in entries
        ]
        return WriteMany(self.operations, puts)

    def delete_many(self, keys: Iterable[str | bytes]) -> WriteMany:
        deletes = [(key, Delete(self.name, key_bytes(key), blind=Blind.OVERWRITE)) for key in key_list(keys)]
        return WriteMany(self.operations, deletes)

    def touch(
        self, key: str | bytes, ttl: timedelta | float | None, expire_time: datetime | None
    ) -> Steps[bool]:
        name = key_bytes(key)
        for touches in itertools.count(1):
            try:
                touched = yield from self.operations.touch(self.name, name, ttl=ttl, expire_time=expire_time)
                return touched.applied
            except KindredError as error:
                has_siblings = error.reason is Reason.CONFLICT and error.outcome is Outcome.NOT_APPLIED
                if not has_siblings or touches == _TOUCHES_MAX:
                    raise
            try:
                if not (yield from self._merge_siblings(key)):
                    break
            except ConflictError as error:
                # Only the merge was applied, so its error must not be reported as that of the touch.
                if not error.applied:
                    raise
        return False

    def _merge_siblings(self, key: str | bytes) -> Steps[bool]:
        """Returns False if the key is absent."""
        resolver, has_siblings = self._version_resolver(key, writes=True), False

        def resolve(versions: Sequence[Version]) -> Any:
            nonlocal has_siblings
            has_siblings = True
            return resolver and resolver(versions)

        def change(current: Value | None) -> Value | Verdict:
            nonlocal has_siblings
            # In a last-write-wins bucket, writing back a single version could overwrite a newer one.
            merged, has_siblings = has_siblings, False
            return current if merged and current else KEEP

        result = yield from _update.update(
            self.operations,
            self.name,
            key_bytes(key),
            change,
            resolver=resolve if resolver else None,
            keep_expiry=True,
        )
        return result.value is not None

    def update(
        self, key: str | bytes, change: Callable[[V | None], Any], ttl: timedelta | float | None
    ) -> Steps[V]:
        check_function("change", change)
        wanted: list[V] = []

        def encoded(value: V) -> Value:
            # None usually comes from a function that lacks a return statement.
            if value is None or isinstance(value, Verdict):
                name = "None" if value is None else value.name
                raise InvalidTypeError(
                    f"a typed update must return the new value, not {name}; call delete to delete the "
                    "key, raise to leave it unchanged, or use Client.update"
                )
            wanted.append(value)
            return self.encode(value)

        async def encoded_later(value: Any) -> Value:
            return encoded(await value)

        def apply(current: Value | None) -> Any:
            value = change(None if current is None else self._decode(key, current, writes=True))
            return encoded_later(value) if inspect.isawaitable(value) else encoded(value)

        result = yield from _update.update(
            self.operations,
            self.name,
            key_bytes(key),
            apply,
            resolver=self._version_resolver(key, writes=True),
            ttl=ttl,
            keep_expiry=ttl is None,
        )
        # If another client has already deleted the key again, return what this update wrote.
        return wanted[-1] if result.value is None else self._decode(key, result.value)

    def delete_prefix(self, prefix: str | bytes, everything: bool, local: bool) -> Steps[int]:
        check("prefix", prefix)
        steps = _admin.delete_prefix(self.operations, self.name, key_bytes(prefix), everything, local)
        return (yield from steps).deleted

    def entries(self, key: bytes, state: KeyState, unreadable: list[KindredError]) -> list[tuple[str, V]]:
        """Returns the entry of a scanned key, if it has one. Adds the scan's first error to `unreadable`."""
        try:
            stored = self._stored(key, state)
            return [] if stored is None else [(key_text(key), self._decode(key, stored))]
        except (DecodeError, ConflictError) as error:
            if not unreadable:
                unreadable.append(error)
            return []

    def event(self, event: WatchEvent) -> BucketEvent[V]:
        if not isinstance(event, Changed):
            return event
        try:
            stored = self._stored(event.key, event.state)
            value = None if stored is None else self._decode(event.key, stored)
            holds_none = stored is not None and value is None
            return ValueChanged(key_text(event.key), value, event.replayed, holds_none)
        except (DecodeError, ConflictError) as error:
            return ValueUnreadable(key_text(event.key), error)

    def encode(self, value: V) -> Value:
        if inspect.isawaitable(value):
            raise InvalidTypeError(f'cannot store an awaitable in bucket "{self.name}"; await it first')
        try:
            data = self._codec.encode(value)
        except (TypeError, ValueError) as error:
            raise InvalidRequestError(f'cannot encode a value for bucket "{self.name}": {error}') from error
        return Value(_wire.value_of(data).data, self._codec.content_type)

    def _value(self, key: str | bytes, state: KeyState, default: D) -> V | D:
        stored = self._stored(key, state)
        return default if stored is None else self._decode(key, stored)

    def _stored(self, key: str | bytes, state: KeyState) -> Value | None:
        if isinstance(state, Merged):
            raise DecodeError(self.name, key_text(key), "it holds a counter, a set or another CRDT")
        resolver = None
        if isinstance(state, Conflict):
            resolver = self._version_resolver(key)
            if resolver is None:
                raise ConflictError(
                    f'key {key_text(key)!r} has {len(state.versions)} siblings, but bucket "{self.name}" '
                    "has no resolver; pass one to client.bucket",
                    versions=state.versions,
                    context=state.context,
                )
        return _update.resolved(state, resolver)

    def _version_resolver(
        self, key: str | bytes, *, writes: bool = False
    ) -> Callable[[Sequence[Version]], Any] | None:
        resolver = self._resolver
        if resolver is None:
            return self.operations.settings.resolvers.get(_wire.bucket_name(self.name))

        def resolve(versions: Sequence[Version]) -> Value | None:
            oldest_first = sorted(versions, key=lambda version: (version.written_at, version.dot))
            values = [self._decode(key, each.value, writes=writes) for each in oldest_first if each.value]
            if not values:
                return None
            may_be_none = any(value is None for value in values)
            merged = resolver(values)
            if merged is None and not may_be_none:
                raise InvalidTypeError("a typed resolver must return the merged value, not None")
            return self.encode(merged)

        return resolve

    def _decode(self, key: str | bytes, stored: Value, *, writes: bool = False) -> V:
        try:
            value = self._codec.decode(stored.data)
            if writes and self._is_json:
                _json.reject_rounding(stored.data)
        except Exception as error:
            raise DecodeError(self.name, key_text(key), str(error)) from error
        return value


def _check_resolver(resolver: object) -> None:
    check_function("resolver", resolver)
    if resolver in (last_writer, json_set_union):
        raise InvalidTypeError(
            "resolver must merge decoded values, as kindred.resolvers.latest does; pass last_writer or "
            "json_set_union in the client's resolvers option instead"
        )
    if inspect.iscoroutinefunction(resolver):
        raise InvalidTypeError("resolver must be a regular function, not an async function")


def _check_json_type(value_type: object) -> None:
    """Rejects a type that JSON can't return, such as a dataclass, because reads would return a dict."""
    origin = typing.get_origin(value_type)
    kind = origin or value_type
    if kind in (None, Any, object, types.NoneType, str, int, float, bool) or typing.is_typeddict(kind):
        return
    if kind in (list, dict, Sequence, Mapping, typing.Union, types.UnionType):
        arguments = typing.get_args(value_type)
        if kind in (dict, Mapping) and arguments[:1] in ((int,), (float,), (bool,)):
            raise InvalidTypeError(f"the keys of a JSON object are strings, so {value_type} needs a codec")
        for argument in arguments:
            _check_json_type(argument)
    elif isinstance(kind, type):
        raise InvalidTypeError(f"{kind.__name__} is not a JSON type; pass codec=Codec(encode, decode)")
    elif inspect.isroutine(kind):
        raise InvalidTypeError("value_type must be a type; pass a resolver as resolver=...")


# Other clients can write keys that aren't valid UTF-8. Surrogate escapes preserve their bytes.


def key_bytes(key: str | bytes) -> bytes:
    return key.encode(errors="surrogateescape") if isinstance(key, str) else _wire.key_bytes(key)


def key_text(key: str | bytes) -> str:
    return key if isinstance(key, str) else key.decode(errors="surrogateescape")
