"""Watches a key, a range, a group or a bucket for changes."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, TypeAlias

import grpc

from kindred import _asyncio, _blocking, _wire
from kindred._attempts import DELAY_MAX_S
from kindred._checks import check_options, check_regular_function, wrong_type
from kindred._failure import Failure
from kindred._operations import Operations
from kindred._steps import Sleep, Steps
from kindred._streams import R, ResumedStream, key_range, token_bytes
from kindred.errors import InvalidRequestError, KindredError
from kindred.options import Consistency, WatchOptions
from kindred.v1 import types_pb2, watch_pb2
from kindred.values import KeyState


@dataclass(frozen=True, slots=True)
class Changed:
    """A key has changed."""

    key: bytes
    state: KeyState
    """The key's current state, including siblings, or `Absent` if the key was deleted.

    A watch can skip intermediate states and can deliver the same state twice.
    """
    replayed: bool = False
    """True if the watch has switched replicas, so you may have seen this state."""
    group: str = ""
    """The key's group, or an empty string."""


@dataclass(frozen=True, slots=True)
class Gap:
    """A notice that the watch may have missed changes.

    If `include_current` is set, the watch now delivers every existing key. Any key that doesn't arrive
    before the next `Synced` has been deleted. If `include_current` isn't set, reread the keys after the
    next `Synced`.
    """


@dataclass(frozen=True, slots=True)
class Synced:
    """A notice that the watch has caught up. It arrives once at the start and once after each gap.

    Every write made before this notice is either delivered by the watch or visible to a quorum read at
    the watch's level.
    """


WatchEvent: TypeAlias = Changed | Gap | Synced


def watch_request(bucket: str, options: WatchOptions) -> watch_pb2.WatchRequest:
    check_options(options, WatchOptions)
    key = options.get("key")
    if key is not None and any(options.get(bound) for bound in ("prefix", "start", "end")):
        raise InvalidRequestError("specify a key or a range, not both")
    level = options.get("consistency")
    if level is not None and not isinstance(level, Consistency):
        raise wrong_type("consistency", "a member of Consistency", level)
    return watch_pb2.WatchRequest(
        consistency=types_pb2.ConsistencyLevel.ValueType(level.value) if level else None,
        key=None if key is None else _wire.key_message(bucket, _wire.key_bytes(key)),
        range=key_range(bucket, options) if key is None else None,
        resume_token=token_bytes(options.get("resume_token")),
        include_current=options.get("report_expiry") or options.get("include_current", False),
        report_expiry=options.get("report_expiry") or None,
        omit_data=options.get("omit_data", False),
    )


class BaseWatch(ResumedStream[R]):
    """An endless stream of changes. If you stop and iterate again, it continues from `resume_token`.

    Once a node has accepted the watch, it reconnects until you end it. Only an error that a read wouldn't
    retry ends it, such as PERMISSION_DENIED.
    """

    _method = "Watch"
    _is_watch = True
    _silence_max = 30.0  # A node sends a heartbeat every 10 seconds.

    def __init__(self, operations: Operations, bucket: str, options: WatchOptions) -> None:
        super().__init__(operations, watch_request(bucket, options))
        self._lasts_in = bucket
        self._has_started = False
        self._on_connection_change = options.get("on_connection_change")
        if self._on_connection_change is not None:
            check_regular_function("on_connection_change", self._on_connection_change)
        self.disconnected_since: datetime | None = None
        """When the watch lost its connection, or None while it has one."""
        self.complete_until: datetime | None = None
        """The time up to which the watch is complete, or None if that time isn't known yet.

        The watch has delivered every write that any replica accepted between the start of the watch and
        this time. The time is typically 10 to 20 seconds in the past.
        """

    def _pick(self, load: Callable[[str], int]) -> int:
        return self._operations.endpoints.pick_least_loaded(load, self._tried)

    def _resume_within(self) -> float:
        return math.inf if self._has_started else super()._resume_within()

    def _wait_for_region(self) -> Steps[None]:
        while True:
            try:
                return (yield from super()._wait_for_region())
            except KindredError as error:
                if not self._has_started or error.code is grpc.StatusCode.CANCELLED:
                    raise
                self._disconnected(error)
            if (yield Sleep(DELAY_MAX_S)):
                raise KindredError("canceled by the caller", code=grpc.StatusCode.CANCELLED)

    def _ended(self, failure: Failure | None) -> float:
        delay = super()._ended(failure)
        if self._has_started and self._attempts is not None:
            self._disconnected(self._attempts.error())
        return delay

    def _disconnected(self, error: KindredError) -> None:
        if self.disconnected_since is None:
            self.disconnected_since = datetime.now(timezone.utc)
            if self._on_connection_change is not None:
                self._on_connection_change(error)

    def _items(self, message: watch_pb2.WatchResponse) -> Iterable[R]:
        self._has_started = True
        if self.disconnected_since is not None:
            self.disconnected_since = None
            if self._on_connection_change is not None:
                self._on_connection_change(None)
        return super()._items(message)

    def _item_of(self, event: WatchEvent) -> Any:
        return event

    def _items_of(self, message: watch_pb2.WatchResponse) -> Iterable[R]:
        return map(self._item_of, self._events_of(message))

    def _events_of(self, message: watch_pb2.WatchResponse) -> Iterable[WatchEvent]:
        if message.gap:
            yield Gap()
        for change in message.changes:
            key, state = change.key, _wire.key_state(change.state)
            yield Changed(_wire.key_name(key), state, change.replayed, _wire.group_name(key))
        if message.synced:
            yield Synced()

    def _used(self, message: watch_pb2.WatchResponse) -> None:
        super()._used(message)
        if message.HasField("complete_until"):
            self.complete_until = message.complete_until.ToDatetime(timezone.utc)


class Watch(BaseWatch[WatchEvent], Iterable[WatchEvent]):
    __doc__ = BaseWatch.__doc__

    def __init__(
        self,
        operations: Operations,
        bucket: str,
        options: WatchOptions,
        connections: _blocking.Connections,
        cancellation: _blocking.Cancellation | None,
    ) -> None:
        super().__init__(operations, bucket, options)
        self._connections = connections
        self._cancellation = cancellation

    def __iter__(self) -> Iterator[WatchEvent]:
        return self._connections.run_stream(self, self._cancellation)


class AsyncWatch(BaseWatch[WatchEvent]):
    __doc__ = BaseWatch.__doc__

    def __init__(
        self, operations: Operations, bucket: str, options: WatchOptions, connections: _asyncio.Connections
    ) -> None:
        super().__init__(operations, bucket, options)
        self._connections = connections

    def __aiter__(self) -> AsyncIterator[WatchEvent]:
        return self._connections.run_stream(self)
