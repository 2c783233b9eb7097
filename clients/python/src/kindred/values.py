"""Stored values and the results of reads and writes.

A read returns one of three types, which you can distinguish with ``match``::

    match client.get("carts", "ann"):
        case Found(value):
            print(value.data)
        case Conflict(versions):
            print(len(versions), "siblings")
        case Absent():
            print("not found")
"""

from __future__ import annotations

import base64
import enum
import json
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple, TypeAlias

from kindred.errors import InvalidRequestError, InvalidTypeError
from kindred.options import Consistency
from kindred.v1 import types_pb2

_set = object.__setattr__


@dataclass(frozen=True, slots=True)
class Value:
    """The data that is stored under a key, with its content type and metadata."""

    data: bytes
    content_type: str = ""
    metadata: Mapping[str, str] = field(default_factory=dict, hash=False)

    @classmethod
    def from_json(cls, document: object) -> Value:
        """Encodes an object as JSON, with the content type ``application/json``."""
        return cls(json_bytes(document), "application/json")

    @property
    def text(self) -> str:
        """The data, decoded as UTF-8."""
        return self.data.decode()

    def json(self) -> Any:
        """Parses the data as JSON. To create a value from an object, use `from_json`."""
        if not isinstance(self, Value):  # Other languages create a value with `Value.json(document)`.
            raise InvalidTypeError("Value.json() parses a value; create one with Value.from_json(document)")
        return json.loads(self.data)


def json_bytes(document: object) -> bytes:
    """Encodes compact JSON. NaN and infinity are rejected, because other languages can't parse them."""
    return json.dumps(document, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()


ValueLike: TypeAlias = Value | bytes | str
"""Any type that is accepted as a value. A string is stored as UTF-8."""


@dataclass(frozen=True, slots=True)
class Context:
    """An opaque token of up to 4 KiB that records which versions of a key a client has seen.

    Every result has a context, including `Absent`. Pass it to the next write of the key to replace exactly
    those versions, or set it as `ReadOptions.min_context` to avoid reading an older state.

    A context is valid only for its key and cluster, but any client can use it at any time. To put it in a
    message or a form, use ``str(context)``. Every method that takes a context also accepts that text.
    """

    token: bytes

    def __post_init__(self) -> None:
        if not isinstance(self.token, bytes):
            raise InvalidTypeError(
                f"a token must be bytes, got {type(self.token).__name__}; for text, use Context.parse"
            )

    @classmethod
    def parse(cls, text: str) -> Context:
        """Restores a context from ``str(context)``. All Kindred clients use the same text form."""
        digits = text.rstrip("=")
        if not re.fullmatch("[A-Za-z0-9_-]+", digits) or len(digits) % 4 == 1:
            raise InvalidRequestError(f"invalid context {text[:40]!r}: pass the text from str(context)")
        return cls(base64.urlsafe_b64decode(digits + "=" * (-len(digits) % 4)))

    def __str__(self) -> str:
        return base64.urlsafe_b64encode(self.token).decode().rstrip("=")

    def __bytes__(self) -> bytes:
        return self.token

    def __repr__(self) -> str:
        return f"Context({self.token[:6].hex()}..., {len(self.token)} bytes)"


class Dot(NamedTuple):
    """The unique identifier of a write. The coordinating replica assigns it and never reuses it."""

    replica: int
    epoch: int
    counter: int


class Version(NamedTuple):
    """One of the concurrent versions ("siblings") of a key."""

    value: Value | None
    """The stored value, or None if the key was deleted or the value has expired."""
    dot: Dot
    clock: tuple[Dot, ...]
    """The vector clock of the writes that the writer had seen.

    Each entry covers one replica's writes in one epoch, from 1 up to the entry's `counter`.
    """
    written_at: datetime
    """The coordinating replica's hybrid clock time, in UTC. It doesn't indicate causal order."""
    expire_time: datetime | None = None

    @property
    def deleted(self) -> bool:
        """True if this version is a deletion or an expired value."""
        return self.value is None

    def supersedes(self, other: Version) -> bool:
        """Returns True if this version's writer had seen `other`. Siblings don't supersede each other."""
        return self.has_seen(other.dot)

    def has_seen(self, dot: Dot) -> bool:
        """Returns True if this version's writer had seen the write that `dot` identifies."""
        return any(
            seen.replica == dot.replica and seen.epoch == dot.epoch and seen.counter >= dot.counter
            for seen in self.clock
        )


class ReadReport(NamedTuple):
    """Details about how a read was served."""

    achieved: Consistency | None
    """The consistency level that was met, or None if the request specified a number of replicas."""
    replicas_asked: int
    replicas_answered: int
    replicas_agreed: int
    repair_started: bool
    coordinator: str
    topology_epoch: int

    @property
    def region(self) -> str:
        """The region that local levels referred to. Empty without regions and for linearizable buckets."""
        return getattr(self, "_region", "")


class WriteReport(NamedTuple):
    """A write's replication status when the response was sent. Replication continues afterward."""

    achieved: Consistency | None
    """The consistency level that was met, or None if the request specified a number of replicas."""
    acked: int
    hinted: int
    synced: int
    replayed: bool
    """True if the server recognized the request ID and returned the result of an earlier attempt."""
    coordinator: str
    topology_epoch: int

    @property
    def region(self) -> str:
        """The region that local levels referred to. Empty without regions and for linearizable buckets."""
        return getattr(self, "_region", "")


# The region is not an item of a report, because programs unpack these tuples. A subclass can hold attributes.
class RegionalReadReport(ReadReport):
    _region: str = ""


class RegionalWriteReport(WriteReport):
    _region: str = ""


class Found:
    """The result of reading a key that has one value. Instances are immutable."""

    # Most callers need only the value, so the more expensive version and report are built lazily.
    __slots__ = ("_report", "_version", "context", "revision", "value")
    __match_args__ = ("value", "version", "context", "report", "revision")

    value: Value
    context: Context
    revision: int | None
    """The key's revision, which increases with every write. None if the bucket isn't linearizable."""
    _version: Version | Callable[[], Version]
    _report: ReadReport | Callable[[], ReadReport]

    def __init__(
        self,
        value: Value,
        version: Version | Callable[[], Version],
        context: Context,
        report: ReadReport | Callable[[], ReadReport],
        revision: int | None = None,
    ) -> None:
        _set(self, "value", value)
        _set(self, "_version", version)
        _set(self, "context", context)
        _set(self, "_report", report)
        _set(self, "revision", revision)

    @property
    def version(self) -> Version:
        """The version that holds the value."""
        version = self._version
        if not isinstance(version, Version):
            version = version()
            _set(self, "_version", version)
        return version

    @property
    def report(self) -> ReadReport:
        """Details about how the read was served."""
        report = self._report
        if not isinstance(report, ReadReport):
            report = report()
            _set(self, "_report", report)
        return report

    def _fields(self) -> tuple[Value, Version, Context, ReadReport, int | None]:
        return self.value, self.version, self.context, self.report, self.revision

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(f"cannot set {name}: Found is immutable")

    def __delattr__(self, name: str) -> None:
        raise AttributeError(f"cannot delete {name}: Found is immutable")

    def __eq__(self, other: object) -> bool:
        return self._fields() == other._fields() if isinstance(other, Found) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._fields())

    def __repr__(self) -> str:
        named = zip(self.__match_args__, self._fields(), strict=True)
        return f"Found({', '.join(f'{name}={field!r}' for name, field in named)})"

    def __reduce__(self) -> tuple[type[Found], tuple[Value, Version, Context, ReadReport, int | None]]:
        return Found, self._fields()


class Conflict(NamedTuple):
    """The result of reading a key with siblings. Write a merged value using `context`, or call `update`."""

    versions: tuple[Version, ...]
    """The siblings, sorted by dot. They include concurrent deletions, but at least one has a value."""
    context: Context
    report: ReadReport
    revision: None = None
    """Always None, because keys in linearizable buckets never have siblings."""


class Absent(NamedTuple):
    """The result of reading a key that was never written, was deleted or has expired.

    Pass the context to the next put, so that it supersedes the deletion. Like every read result, it is
    truthy, so test for it with ``match`` or `isinstance`. `Bucket.get` returns None instead.
    """

    context: Context
    report: ReadReport
    revision: int | None = None
    """See `Found.revision`. The revision is 0 if the key was never written."""


GetResult: TypeAlias = Found | Conflict | Absent


class Merged(NamedTuple):
    """A counter, a set or another CRDT that was returned by a scan or a watch."""

    value: types_pb2.MergedValue
    """The protobuf message. For example, a counter's value is ``value.count``."""
    context: Context


KeyState: TypeAlias = GetResult | Merged
"""The state of a key in a scan or a watch. Its `report` isn't meaningful."""


class PutResult(NamedTuple):
    """The result of a successful put or delete."""

    context: Context
    """A context that covers this write and the versions that it replaced."""
    dot: Dot
    """The identifier of the version that this write created."""
    versions_held: int
    """The number of versions on the coordinating replica after the write, or 0 if unknown.

    A count above 1 means that the key has siblings.
    """
    report: WriteReport
    revision: int | None = None
    """The key's revision after this write, or None if the bucket isn't linearizable."""

    @property
    def previous(self) -> KeyState | None:
        """The state that the write replaced. None unless you passed ``return_previous=True``."""
        return getattr(self, "_previous", None)

    @property
    def existed(self) -> bool | None:
        """Whether a deleted key had a value. None for a put, and if the node didn't read the key."""
        return getattr(self, "_existed", None)


# Programs unpack a `PutResult`, so it can't have more items.
class DetailedPutResult(PutResult):
    _previous: KeyState | None = None
    _existed: bool | None = None


@dataclass(frozen=True, slots=True)
class TouchResult:
    """The result of `touch`. It is truthy if the touch was applied."""

    applied: bool
    """False if the key was absent, in which case nothing was written."""
    context: Context
    report: WriteReport | None
    """None if the touch wasn't applied."""
    current: KeyState | None = None
    """The key's state after the touch. None unless you passed ``return_value=True``."""

    def __bool__(self) -> bool:
        return self.applied


class WriteStatus(enum.Enum):
    """The status of a write that was looked up by its request ID."""

    APPLIED = 1
    """The write was applied."""
    NOT_SEEN = 2
    """None of the queried replicas holds the write. It may still be in flight, or may have been replaced.

    If the lookup used the level ALL and no later write has changed the key, the write wasn't applied.
    """


@dataclass(frozen=True, slots=True)
class WriteOutcome:
    """The result of `write_outcome`. It is truthy if the write is known to be applied."""

    status: WriteStatus
    dot: Dot | None
    """The identifier of the version that the write created, if it was applied."""
    context: Context

    def __bool__(self) -> bool:
        return self.status is WriteStatus.APPLIED


@dataclass(frozen=True, slots=True)
class UpdateResult:
    """The result of `update`."""

    value: Value | None
    """The stored value, or None if the key has no value."""
    context: Context
    versions_held: int
    """The number of versions that the key held, or 0 if the number is unknown or nothing was written.

    Siblings can remain if there is no resolver, if another client is merging them, or if this update timed
    out before merging them.
    """


@dataclass(frozen=True, slots=True)
class CounterReading:
    """The result of `Counter.read`."""

    value: int
    expire_time: datetime | None
    """None if the counter doesn't exist or never expires."""


@dataclass(frozen=True, slots=True)
class DeletePrefixResult:
    """The result of `Client.delete_prefix` and `Client.delete_range`."""

    deleted: int
    skipped: int
    """The number of keys that were preserved because a client wrote them during the deletion."""


def versions_of(result: GetResult) -> Sequence[Version]:
    """Returns the versions in any read result."""
    match result:
        case Found(version=version):
            return (version,)
        case Conflict(versions):
            return versions
        case Absent():
            return ()
