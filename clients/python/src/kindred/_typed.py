"""Encodes, decodes and resolves the values of a typed bucket, for both clients."""

from __future__ import annotations

import inspect
import itertools
import types
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Final, Generic, TypeAlias, TypeVar, cast

import grpc

from kindred import _admin, _batch, _json, _update, _wire
from kindred._batch import Batch, BatchItem, Delete, Put
from kindred._checks import check, check_function, check_options, check_regular_function, wrong_type
from kindred._operations import Operations
from kindred._steps import Steps
from kindred._unknown_fields import LossError, keep_unknown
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
from kindred.history import History, HistoryPoint, history
from kindred.options import Blind, ListOptions, ReadOptions, ScanOptions, WatchOptions
from kindred.resolvers import json_set_union, last_writer
from kindred.scan import KEYS, SKIP, STATES, BaseScan, groups_request, scan_request
from kindred.transaction import Snapshot, get_together, key_list
from kindred.v1 import kv_pb2
from kindred.values import Absent, Conflict, Found, GetResult, KeyState, Merged, TouchResult, Value, Version
from kindred.watch import BaseWatch, Changed, Gap, Synced, WatchEvent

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

    If the content type is JSON, an update keeps the stored fields and values that the codec doesn't know.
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
    group: str = ""
    """The key's group, or an empty string."""


@dataclass(frozen=True)
class ValueUnreadable:
    """A key of a typed bucket has changed, but its value can't be decoded or resolved."""

    key: str
    error: DecodeError | ConflictError
    group: str = ""


@dataclass(frozen=True, slots=True)
class Child:
    """A key or a folder in one level of a tree."""

    key: str
    """The whole key. A folder's key ends with the delimiter, or is empty if the folder is a whole group."""
    is_folder: bool
    group: str = ""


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
        self._codec: Codec[V] = codec or Codec(_json.encode, _json.decode)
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

    def delete(self, key: str | bytes, purge: bool) -> Steps[None]:
        yield from self.operations.delete(self.name, key_bytes(key), blind=Blind.OVERWRITE, purge=purge)

    def take(self, key: str | bytes, default: D) -> Steps[V | D]:
        steps = self.operations.delete(self.name, key_bytes(key), blind=Blind.OVERWRITE, return_previous=True)
        return self._returned(key, (yield from steps).previous, default)

    def get_and_touch(
        self, key: str | bytes, default: D, ttl: timedelta | float | None, expire_time: datetime | None
    ) -> Steps[V | D]:
        touched = yield from self._touch(key, ttl, expire_time, return_value=True)
        return self._returned(key, touched.current if touched else None, default)

    def _returned(self, key: str | bytes, state: KeyState | None, default: D) -> V | D:
        """Returns the value that a successful write has found."""
        try:
            return default if state is None else self._value(key, state, default)
        except KindredError as error:
            error.outcome, error.safe_to_retry = Outcome.APPLIED, False
            raise

    def history(self, key: str | bytes, limit: int | None, at: HistoryPoint | None) -> Steps[History[V]]:
        return history(
            self.operations,
            self.name,
            key_bytes(key),
            lambda value: self._decode(key, value.data),
            limit=limit,
            at=at,
        )

    def get_at(self, key: str | bytes, point: HistoryPoint, default: D) -> Steps[V | D]:
        check("point", point)
        found = yield from self.history(key, None, point)
        values: list[Any] = []
        for entry in reversed(found.entries):
            if entry.error is not None:
                raise entry.error
            if not entry.deleted:
                values.append(entry.value)
        if not values or len(found.entries) == 1:
            return values[0] if values else default
        if self._resolver is None:
            message = (
                f'key {key_text(key)!r} had siblings, but bucket "{self.name}" has no resolver of its own'
            )
            raise ConflictError(message, versions=(), context=found.context)
        return self._resolver(values)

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
        return bool((yield from self._touch(key, ttl, expire_time)))

    def _touch(
        self,
        key: str | bytes,
        ttl: timedelta | float | None,
        expire_time: datetime | None,
        *,
        return_value: bool = False,
    ) -> Steps[TouchResult | None]:
        name = key_bytes(key)
        for touches in itertools.count(1):
            try:
                return (
                    yield from self.operations.touch(
                        self.name, name, ttl=ttl, expire_time=expire_time, return_value=return_value
                    )
                )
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
        return None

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

        def encoded(value: V, current: Value | None) -> Value:
            # None usually comes from a function that lacks a return statement.
            if value is None or isinstance(value, Verdict):
                name = "None" if value is None else value.name
                raise InvalidTypeError(
                    f"a typed update must return the new value, not {name}; call delete to delete the "
                    "key, raise to leave it unchanged, or use Client.update"
                )
            wanted.append(value)
            return self._replacing(key, value, [current] if current else [])

        async def encoded_later(value: Any, current: Value | None) -> Value:
            return encoded(await value, current)

        def apply(current: Value | None) -> Any:
            value = change(None if current is None else self._decode(key, current.data, writes=True))
            return encoded_later(value, current) if inspect.isawaitable(value) else encoded(value, current)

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
        return wanted[-1] if result.value is None else self._decode(key, result.value.data)

    def delete_prefix(
        self, prefix: str | bytes, everything: bool, local: bool, ungrouped: bool
    ) -> Steps[int]:
        check("prefix", prefix)
        steps = _admin.delete_prefix(
            self.operations, self.name, key_bytes(prefix), everything, local, ungrouped
        )
        return (yield from steps).deleted

    def delete_range(self, start: str | bytes, end: str | bytes, local: bool) -> Steps[int]:
        steps = _admin.delete_range(self.operations, self.name, key_bytes(start), key_bytes(end), local)
        return (yield from steps).deleted

    def keys(self, prefix: str | bytes, options: ListOptions) -> BaseScan[str]:
        request = scan_request(
            self.operations,
            KEYS,
            self.name,
            _scan_options(prefix, options),
            lambda row: key_text(_wire.key_name(row.key)),
        )
        return BaseScan(self.operations, request)

    def entries(self, prefix: str | bytes, options: ListOptions) -> BaseScan[tuple[str, V]]:
        request = scan_request(
            self.operations, STATES, self.name, _scan_options(prefix, options), self._entry_of
        )
        return BaseScan(self.operations, request)

    def _entry_of(self, row: kv_pb2.ScanRow) -> tuple[str, V]:
        key = key_text(_wire.key_name(row.key))
        if (data := _wire.only_data(row.result)) is not None:
            return key, self._decode(key, data)
        value = self._value(key, _wire.key_state(row.result), SKIP)
        return cast("tuple[str, V]", SKIP if value is SKIP else (key, value))

    def children(self, prefix: str | bytes, delimiter: str | bytes, options: ListOptions) -> BaseScan[Child]:
        bounds = _scan_options(prefix, options)
        request = scan_request(
            self.operations,
            KEYS,
            self.name,
            bounds,
            _child_of,
            has_groups=True,
            delimiter=key_bytes(delimiter),
        )
        return BaseScan(self.operations, request)

    def groups(self) -> BaseScan[str]:
        return BaseScan(self.operations, groups_request(self.operations, self.name))

    def watch(self, options: WatchOptions) -> BaseWatch[BucketEvent[V]]:
        return _TypedWatch(self, options)

    def change(self, event: Changed) -> ValueChanged[V] | ValueUnreadable:
        try:
            stored = self._stored(event.key, event.state)
            value = None if stored is None else self._decode(event.key, stored.data)
            holds_none = stored is not None and value is None
            return ValueChanged(key_text(event.key), value, event.replayed, holds_none, event.group)
        except (DecodeError, ConflictError) as error:
            return ValueUnreadable(key_text(event.key), error, event.group)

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
        return default if stored is None else self._decode(key, stored.data)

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
            stored = [each.value for each in oldest_first if each.value]
            values = [self._decode(key, each.data, writes=writes) for each in stored]
            if not values:
                return None
            may_be_none = any(value is None for value in values)
            merged = resolver(values)
            if merged is None and not may_be_none:
                raise InvalidTypeError("a typed resolver must return the merged value, not None")
            return self._replacing(key, merged, stored if writes else [])

        return resolve

    def _replacing(self, key: str | bytes, value: V, stored: Sequence[Value]) -> Value:
        """Encodes a value, and keeps the parts of the values that it replaces that the codec doesn't know."""
        encoded = self.encode(value)
        if self._is_json or not stored or not encoded.content_type.partition(";")[0].endswith("json"):
            return encoded
        try:
            data = keep_unknown(
                encoded.data,
                [each.data for each in stored],
                self._codec.decode,
                lambda each: self.encode(each).data,
            )
        except LossError as error:
            raise KindredError(
                f'cannot update key {key_text(key)!r} in bucket "{self.name}" without losing data: {error}; '
                "add, remove and edit array items in separate updates, or replace the value with put",
                code=grpc.StatusCode.FAILED_PRECONDITION,
                outcome=Outcome.NOT_APPLIED,
            ) from None
        return replace(encoded, data=data)

    def _decode(self, key: str | bytes, data: bytes, *, writes: bool = False) -> V:
        try:
            value = self._codec.decode(data)
            if writes and self._is_json:
                _json.reject_rounding(data)
        except Exception as error:
            raise DecodeError(self.name, key_text(key), str(error)) from error
        return value


class _TypedWatch(BaseWatch[BucketEvent[V]]):
    def __init__(self, typed: TypedOperations[V], options: WatchOptions) -> None:
        super().__init__(typed.operations, typed.name, options)
        self._typed = typed

    def _item_of(self, event: WatchEvent) -> BucketEvent[V]:
        return self._typed.change(event) if isinstance(event, Changed) else event


def _scan_options(prefix: str | bytes, options: ListOptions) -> ScanOptions:
    check_options(options, ListOptions)
    bounds = {
        name: key_bytes(bound)
        for name, bound in (("start", options.get("start")), ("end", options.get("end")))
        if bound
    }
    return cast("ScanOptions", {**options, **bounds, "prefix": key_bytes(prefix)})


def _child_of(row: kv_pb2.ScanRow) -> Child:
    return Child(key_text(_wire.key_name(row.key)), row.folder, _wire.group_name(row.key))


def _check_resolver(resolver: object) -> None:
    check_regular_function("resolver", resolver)
    if resolver in (last_writer, json_set_union):
        raise InvalidTypeError(
            "resolver must merge decoded values, as kindred.resolvers.latest does; pass last_writer or "
            "json_set_union in the client's resolvers option instead"
        )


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
