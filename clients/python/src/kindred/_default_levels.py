"""Keeps a client's default levels away from linearizable buckets, which accept only their own level.

The client learns that a bucket is linearizable when a node rejects the defaults. A rejected request is never
applied, so the client sends it again without them.
"""

from __future__ import annotations

from collections.abc import Callable

from kindred._failure import Failure
from kindred._wire import bucket_name
from kindred.errors import Reason
from kindred.v1 import types_pb2

Options = types_pb2.ReadOptions | types_pb2.WriteOptions

_FIELDS = ("consistency", "replicas", "fallback", "durability", "handoff")
# A bucket can be deleted and created again with another policy, so what the client has learned expires.
_REMEMBER_S = 10.0


def rejects_levels(failure: Failure, options: Options) -> bool:
    """Returns True if a linearizable bucket rejected the levels in `options`."""
    detail = failure.detail
    if detail is None or detail.reason is not Reason.INVALID_REQUEST:
        return False
    field = detail.field.rpartition("options.")[2]
    if field == "consistency" and options.consistency == types_pb2.CONSISTENCY_LEVEL_LINEARIZABLE:
        return False  # The opposite case: the level is LINEARIZABLE, but the bucket isn't.
    return field in _FIELDS and "linearizable bucket" in failure.message


def clear_levels(options: Options) -> None:
    for field, _ in options.ListFields():
        if field.name in _FIELDS:
            options.ClearField(field.name)  # type: ignore[arg-type]


class LinearizableBuckets:
    """The buckets that have recently rejected the defaults. This saves a round trip for later requests."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._until: dict[str, float] = {}

    def prepare(self, bucket: str, options: Options) -> None:
        """Removes the default levels from a request if its bucket is known to be linearizable."""
        if self._until and self._until.get(bucket_name(bucket), 0.0) > self._clock():
            clear_levels(options)

    def corrects(self, bucket: str, options: Options, failure: Failure) -> bool:
        """Removes the default levels if they caused the failure. Returns True if so."""
        if not rejects_levels(failure, options):
            return False
        self._until[bucket_name(bucket)] = self._clock() + _REMEMBER_S
        clear_levels(options)
        return True
