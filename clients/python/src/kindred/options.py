"""Request options. An omitted option defaults to the bucket's setting."""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:
    from kindred.errors import KindredError
    from kindred.values import Context


class Consistency(enum.Enum):
    """How many of a key's N replicas must respond. QUORUM reads see all successful QUORUM writes."""

    ANY = 1
    """For writes only. Requires one replica, or one durably stored hint for an unavailable replica."""
    ONE = 2
    TWO = 3
    THREE = 4
    QUORUM = 5
    """A majority of the replicas. Reads at this level or higher repair stale replicas before returning."""
    ALL = 6
    LOCAL_ONE = 7
    LOCAL_QUORUM = 8
    EACH_QUORUM = 9
    LINEARIZABLE = 10
    """The level that all operations in a linearizable bucket use. Other buckets don't support it."""


class Durability(enum.Enum):
    """How durably a replica must store a write before its acknowledgment counts."""

    BUFFERED = 1
    """The write has been passed to the operating system."""
    SYNC_ONE = 2
    """One of the acknowledging replicas has synced the write to disk."""
    SYNC_QUORUM = 3
    """Every replica that counts toward the consistency level has synced the write to disk."""


class OnConflict(enum.Enum):
    """How a read handles siblings."""

    RETURN_ALL = 1
    PICK_LATEST = 2
    """Returns the most recently written version. The context still covers all versions."""
    FAIL = 3
    """Fails with the reason CONFLICT. The error's detail contains the context."""


class Blind(enum.Enum):
    """How a write without a context treats the existing versions."""

    OVERWRITE = 1
    """Replaces the versions that the coordinating replica holds."""
    ADD_SIBLING = 2
    """Keeps the existing versions and adds a sibling."""
    REJECT = 3
    """Fails with KEY_EXISTS if the coordinating replica holds a value. This isn't safe to use for locking."""


class Handoff(enum.Enum):
    """Whether fallback nodes count toward the consistency level of a write."""

    STRICT = 1
    SLOPPY = 2


class ConflictPolicy(enum.Enum):
    """How a bucket handles concurrent writes to a key."""

    SIBLINGS = 1
    """Keeps all concurrent versions until a client resolves them."""
    LAST_WRITE_WINS = 2
    """Keeps the version with the latest timestamp and discards the others."""
    LINEARIZABLE = 4
    """Applies all writes in a single order, and supports conditional writes and locks."""


@dataclass(frozen=True, slots=True)
class ReadOptions:
    """Options for a read."""

    consistency: Consistency | int | None = None
    """A consistency level or a number of replicas. Defaults to the bucket's setting."""
    min_context: Context | str | None = None
    """The oldest acceptable state. The read fails with CONTEXT_NOT_REACHED if it finds only older data."""
    on_conflict: OnConflict | None = None
    omit_data: bool = False
    """If true, the response has only the versions, context and report, without the data."""
    fallback: Sequence[Consistency] = ()
    """Weaker levels to accept, in order, if the requested level can't be met."""


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """Options for a write."""

    consistency: Consistency | int | None = None
    """A consistency level or a number of replicas. Defaults to the bucket's setting."""
    handoff: Handoff | None = None
    durability: Durability | None = None
    request_id: bytes | None = None
    """16 random bytes that stay the same across retries of a write. By default, the client generates them.

    An earlier call may have used an ID that you pass, so a failure has the outcome UNKNOWN unless it is final
    for every attempt, as an invalid argument is.
    """


class DataTypeOptions(TypedDict, total=False):
    """Options for counters, sets and other CRDTs."""

    path: str | Sequence[str]
    """The path of a nested field, outermost name first. Defaults to the key's top-level value.

    A path has up to 8 names of 1 to 255 bytes each.
    """
    ttl: timedelta | float | None
    """The TTL that the value gets when it is first created. Defaults to the bucket's setting."""
    read: ReadOptions | None
    write: WriteOptions | None
    """The write options. `request_id` is ignored, because each change gets its own ID."""


class RangeOptions(TypedDict, total=False):
    """A range of keys in a bucket or group. An omitted bound leaves the range open.

    A bucket without any bounds includes the keys in its groups. A range with a bound doesn't.
    """

    prefix: str | bytes
    """Selects only keys with this prefix."""
    start: str | bytes
    """The inclusive lower bound, in byte order."""
    end: str | bytes
    """The exclusive upper bound, in byte order."""
    ungrouped: bool
    """Leaves out the keys in groups, even if the range has no bounds."""


class CountOptions(RangeOptions, total=False):
    """Options for `count`."""

    read: ReadOptions | None


class ScanOptions(CountOptions, total=False):
    """Options for `scan` and `scan_values`."""

    limit: int | None
    """Returns only this many keys, which are the first in the scan's order."""
    reverse: bool
    """Returns keys in descending order."""
    resume_token: str | None
    """Resumes an earlier scan of the same keys."""


class ListOptions(TypedDict, total=False):
    """Options for the `list`, `keys` and `children` of a typed bucket. They work as in `ScanOptions`."""

    start: str | bytes
    end: str | bytes
    ungrouped: bool
    limit: int | None
    reverse: bool
    resume_token: str | None


class RevertPrefixOptions(TypedDict, total=False):
    """Options for `revert_prefix`."""

    everything: bool
    """Confirms that an empty prefix is meant to revert every key."""
    ungrouped: bool
    """Leaves out the keys in groups, even if the prefix is empty."""
    dry_run: bool
    """Reports the outcomes without writing anything."""
    written_before: datetime | None
    """Skips the keys that were written at or after this time. Defaults to the start of the call."""
    deletions_only: bool
    """Restores only the keys that have been deleted, and changes no key that has a value."""
    author: str | None
    """Undoes only the writes of this identity."""
    local: bool
    """Uses only the replicas in the client's region."""


class WatchOptions(RangeOptions, total=False):
    """Options for `watch`. Without a key or a range, the watch covers the whole bucket or group."""

    key: str | bytes | None
    """Watches a single key. Can't be combined with a range."""
    include_current: bool
    """Delivers the current state of the keys at the start and after every gap."""
    report_expiry: bool
    """Reports a key as absent as soon as it or its lease expires.

    This implies `include_current`, and the watch can report a gap whenever it reconnects.
    """
    omit_data: bool
    """Omits the data of values."""
    consistency: Consistency | None
    """The level of the reads that `Synced` refers to. Defaults to the bucket's read level."""
    resume_token: str | None
    """Resumes an earlier watch of the same keys. By default, the watch starts at the current time."""
    on_connection_change: Callable[[KindredError | None], object] | None
    """Is called with the error when the watch loses its connection, and with None once it has one again."""


class PutIfAbsentOptions(TypedDict, total=False):
    """Options for `put_if_absent`. The expiration options work as in `put`."""

    ttl: timedelta | float | None
    expire_time: datetime | None
    keep_expiry: bool
    return_current: bool
    """If the condition is false, also returns the key's current state."""
    request_id: bytes | None
    """See `WriteOptions.request_id`."""


class CompareAndDeleteOptions(TypedDict, total=False):
    """Options for `compare_and_delete`. Set exactly one of `absent`, `present`, `revision` and `data`."""

    absent: bool
    """Requires that the key has no value."""
    present: bool
    """Requires that the key has a value."""
    revision: int | None
    """Requires that the key is still at this revision, which comes from an earlier response."""
    data: bytes | str | None
    """Requires that the value has exactly this data.

    A value that was changed and then changed back still matches.
    """
    return_current: bool
    """If the condition is false, also returns the key's current state."""
    request_id: bytes | None
    """See `WriteOptions.request_id`."""


class CompareAndSetOptions(CompareAndDeleteOptions, total=False):
    """Options for `compare_and_set`: one condition, plus expiration options that work as in `put`."""

    ttl: timedelta | float | None
    expire_time: datetime | None
    keep_expiry: bool


class BucketSettings(TypedDict, total=False):
    """The settings for `ensure_bucket`. See `kindred.v1.bucket_pb2.Bucket` for their defaults."""

    conflict_policy: ConflictPolicy
    default_ttl: timedelta | float | None
    """The TTL of values that are written without one, as a timedelta or a number of seconds."""
    replication: int
    copies: Mapping[str, int]
    """The number of replicas in each region, such as ``{"eu": 3, "us": 3}``. It replaces `replication`."""
    leader_region: str
    """The region whose replicas normally lead the keys of a linearizable bucket."""
    default_read: Consistency
    default_write: Consistency
    default_handoff: Handoff
    default_durability: Durability
    default_blind_write: Blind
    warn_siblings: int
    max_siblings: int
    max_value_bytes: int
    history: int
    """The number of writes that the history of each key keeps."""
    history_age: timedelta | float | None
    """How long the history keeps a write after it has been replaced."""


@dataclass(frozen=True, slots=True)
class Tls:
    """TLS settings in PEM format. Without `ca`, the client trusts gRPC's default root certificates."""

    ca: bytes | None = None
    certificate: bytes | None = None
    key: bytes | None = None
