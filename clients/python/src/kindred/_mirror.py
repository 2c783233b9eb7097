"""The state of a mirror, for both clients. "Mirrors" in docs/reference/clients.md has the rules."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from functools import cached_property
from typing import Generic, TypeAlias, cast

from kindred import _fork, _wire
from kindred._channels import log
from kindred._checks import check_regular_function
from kindred._steps import Collect, Sleep, Steps
from kindred._typed import D, TypedOperations, V, ValueChanged, ValueUnreadable, key_bytes, key_text
from kindred.errors import ClientClosedError, ForkError, KindredError
from kindred.scan import reject_groups
from kindred.v1 import kv_pb2, types_pb2, watch_pb2
from kindred.watch import BaseWatch, Changed

MirrorChange: TypeAlias = ValueChanged[V] | ValueUnreadable

# If the cluster still has an older value after this long, it has lost the newer one, as in a restore.
_HOLD_NEWER = timedelta(minutes=1)
# A watch doesn't see the renewals of a lock, so a short interruption must not expire its attached keys.
_EXPIRE_WHEN_STALE_FOR = timedelta(seconds=5)
_CHECK_INTERVAL_S = 1.0
_RELOAD_PAUSE_S = 0.1


@dataclass
class _Entry(Generic[V]):
    state: kv_pb2.GetResponse
    change: MirrorChange[V]

    @cached_property
    def content(self) -> list[object]:
        return [
            version.value
            if version.HasField("value")
            else version.merged
            if version.HasField("merged")
            else None
            for version in self.state.versions
        ]

    def is_newer_than(self, state: kv_pb2.GetResponse) -> bool:
        if state.HasField("revision") or not state.versions:
            return False
        return _written_at(state) < _written_at(self.state)

    def has_expired(self, now: datetime) -> bool:
        return all(
            version.HasField("expire_time") and _wire.datetime_of(version.expire_time) <= now
            for version in self.state.versions
            if not version.HasField("deleted")
        )


def _written_at(state: kv_pb2.GetResponse) -> int:
    return max(version.written_at.ToNanoseconds() for version in state.versions)


class BaseMirror(Generic[V]):
    """A copy of the keys under a prefix, which follows their changes in the background.

    Reads come from memory. During an outage, they return the old copy, and `stale_since` is set. Every read
    returns the same objects, so don't modify them.
    """

    def __init__(
        self, typed: TypedOperations[V], prefix: str | bytes, ungrouped: bool, loaded: Callable[[], object]
    ) -> None:
        self._typed = typed
        self._loaded = loaded
        self._watch = _MirrorWatch(self, key_bytes(prefix), ungrouped)
        self._owner = _fork.Owner()
        # Readers take only the second lock, so a slow listener delays the next step, but no read.
        self._step_lock = threading.RLock()
        self._lock = threading.RLock()
        self._entries: dict[bytes, _Entry[V]] = {}
        self._order: list[bytes] | None = None
        self._loading: dict[bytes, kv_pb2.GetResponse] | None = {}
        """The next copy, until the watch has synced."""
        self._older: dict[bytes, tuple[kv_pb2.GetResponse, datetime]] = {}
        """The states that the mirror has declined, with the time at which it accepts each."""
        self._listeners: dict[object, Callable[[Sequence[MirrorChange[V]]], object]] = {}
        self._ended: Exception | None = None
        self.stale_since: datetime | None = None
        """When the mirror noticed a disconnection or a gap, or ended. None while it is in sync."""

    def get(self, key: str | bytes, default: D | None = None) -> V | D | None:
        """Returns the value of a key, or `default`. Raises if the value can't be decoded or resolved."""
        self._check_open()
        with self._lock:
            entry = self._entries.get(key_bytes(key))
        if entry is None:
            return default
        if isinstance(entry.change, ValueUnreadable):
            raise entry.change.error.with_traceback(None)
        return entry.change.value if _exists(entry.change) else default

    def entries(self) -> list[tuple[str, V]]:
        """Returns the readable (key, value) pairs, in the byte order of their keys."""
        self._check_open()
        with self._lock:
            if self._order is None:
                self._order = sorted(self._entries)
            changes = [self._entries[key].change for key in self._order]
        readable = (each for each in changes if isinstance(each, ValueChanged) and _exists(each))
        return [(each.key, cast("V", each.value)) for each in readable]

    def on_change(self, listener: Callable[[Sequence[MirrorChange[V]]], object]) -> Callable[[], None]:
        """Calls `listener` with the changes of each step. Returns a function that removes the listener.

        The listener runs in the background, and the next step waits for it. Its exceptions are logged.
        """
        check_regular_function("listener", listener)
        name = object()
        self._listeners[name] = listener

        def remove() -> None:
            self._listeners.pop(name, None)

        return remove

    def _check_open(self) -> None:
        if self._ended is not None:
            raise self._ended.with_traceback(None)
        if self._owner.has_forked:
            raise ForkError

    def _end(self, error: Exception | None = None) -> None:
        self._ended = self._ended or error or ClientClosedError("mirror")
        self.stale_since = self.stale_since or datetime.now(timezone.utc)
        self._loaded()

    def _follow(self) -> Steps[None]:
        """Runs until the watch fails or is canceled."""
        while not isinstance(ended := (yield Collect(self._watch)), KindredError):
            yield Sleep(_RELOAD_PAUSE_S)
        raise ended

    def _check_times(self) -> Steps[None]:
        while not (yield Sleep(_CHECK_INTERVAL_S)) and self._ended is None:
            self._tick(datetime.now(timezone.utc))

    def _interrupt(self, *, reload: bool) -> bool:
        """Marks the mirror as stale. Returns True if it needs a new copy, as an unfinished load does."""
        with self._step_lock:
            if reload or self._loading is not None:
                self._loading = {}
            self.stale_since = self.stale_since or datetime.now(timezone.utc)
            return self._loading is not None

    def _apply(self, message: watch_pb2.WatchResponse, now: datetime) -> None:
        with self._step_lock:
            if message.gap:
                self._interrupt(reload=True)
            states = {_wire.key_name(change.key): _detached(change.state) for change in message.changes}
            if self._loading is None:
                self._step(
                    {
                        key: state
                        for key, state in states.items()
                        if key not in self._older or self._accepts(key, state, now)
                    },
                    is_synced=not message.catching_up,
                )
                return
            self._loading.update(states)
            if message.synced:
                states, self._loading = (
                    dict.fromkeys(self._entries, kv_pb2.GetResponse()) | self._loading,
                    None,
                )
                self._step(
                    {key: states[key] for key in sorted(states) if self._accepts(key, states[key], now)},
                    is_synced=True,
                )
                self._loaded()

    def _accepts(self, key: bytes, state: kv_pb2.GetResponse, now: datetime) -> bool:
        _, due = self._older.pop(key, (state, now + _HOLD_NEWER))
        if key in self._entries and self._entries[key].is_newer_than(state):
            self._older[key] = (state, due)
            return False
        return True

    def _tick(self, now: datetime) -> None:
        with self._step_lock:
            states: dict[bytes, kv_pb2.GetResponse] = {}
            if self.stale_since is None:
                states = {
                    key: state
                    for key, (state, due) in self._older.items()
                    if due <= now or self._entries[key].has_expired(now)
                }
            elif now - self.stale_since >= _EXPIRE_WHEN_STALE_FOR:
                states = {
                    key: kv_pb2.GetResponse()
                    for key, entry in self._entries.items()
                    if entry.has_expired(now)
                }
            for key in states:
                self._older.pop(key, None)
            self._step(states)

    def _step(self, states: Mapping[bytes, kv_pb2.GetResponse], *, is_synced: bool = False) -> None:
        """Applies the states at once, and then tells the listeners which of them differ."""
        entries: dict[bytes, _Entry[V] | None] = {}
        changes: list[MirrorChange[V]] = []
        for key, state in states.items():
            old = self._entries.get(key)
            if state.state not in (kv_pb2.GetResponse.STATE_FOUND, kv_pb2.GetResponse.STATE_CONFLICT):
                if old is not None:
                    entries[key] = None
                    changes.append(ValueChanged(key_text(key), None))
                continue
            entry = entries[key] = _Entry(state, self._typed.change(Changed(key, _wire.key_state(state))))
            if old is None or old.content != entry.content:
                changes.append(entry.change)
        with self._lock:
            for key, new in entries.items():
                if new is None or key not in self._entries:
                    self._order = None
                if new is None:
                    del self._entries[key]
                else:
                    self._entries[key] = new
            if is_synced and self._ended is None:
                self.stale_since = None
        for listener in self._listeners.copy().values() if changes else ():
            try:
                listener(changes)
            except Exception:
                log.exception("A listener of a Kindred mirror failed")


def _exists(change: ValueChanged[V]) -> bool:
    """Returns False if a resolver has picked a deletion."""
    return change.value is not None or change.holds_none


def _detached(state: kv_pb2.GetResponse) -> kv_pb2.GetResponse:
    """A part of a message keeps the whole message in memory."""
    copy = kv_pb2.GetResponse()
    copy.CopyFrom(state)
    return copy


class _MirrorWatch(BaseWatch[None], Generic[V]):
    """Passes its messages to the mirror. It ends if the mirror must reload."""

    def __init__(self, mirror: BaseMirror[V], prefix: bytes, ungrouped: bool) -> None:
        typed = mirror._typed
        super().__init__(
            typed.operations, typed.name, {"prefix": prefix, "ungrouped": ungrouped, "report_expiry": True}
        )
        self._mirror = mirror
        self._grouped: types_pb2.Key | None = None

    def _start(self) -> None:
        super()._start()
        self._over = False

    def _disconnected(self, error: KindredError) -> None:
        self._interrupt(reload=False)

    def _interrupt(self, *, reload: bool) -> None:
        if self._mirror._interrupt(reload=reload):
            self._request.resume_token = b""

    def _items_of(self, message: watch_pb2.WatchResponse) -> Iterable[None]:
        if not self._request.range.HasField("group"):
            self._grouped = next((change.key for change in message.changes if change.key.group), None)
        self._over = self._grouped is not None or any(change.replayed for change in message.changes)
        if self._over:
            self._interrupt(reload=True)
        else:
            self._mirror._apply(message, datetime.now(timezone.utc))
        return ()

    def _used(self, message: watch_pb2.WatchResponse) -> None:
        if not self._over:
            super()._used(message)

    def _conclude(self) -> Steps[None]:
        if self._grouped is not None:
            advice = 'mirror each group as "bucket/group"'
            yield from reject_groups(self._operations, self._grouped, self._request.range.bucket, advice)
