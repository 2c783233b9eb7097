"""Creates buckets and deletes ranges of keys."""

from __future__ import annotations

import enum
import itertools
import sys
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any

import grpc

from kindred._attempts import DELAY_MAX_S, FIRST_DELAY_S, Attempts
from kindred._checks import check, check_given, check_options, duration
from kindred._failure import Failure, from_item_status
from kindred._operations import Operations
from kindred._steps import Call, Collect, Sleep, Steps
from kindred._streams import OneStream, key_range
from kindred.errors import InvalidRequestError, KindredError, Outcome, Reason
from kindred.options import BucketSettings, Consistency
from kindred.v1 import bucket_pb2, cluster_pb2, operation_pb2, types_pb2
from kindred.values import DeletePrefixResult

# The voters must agree on a new bucket, which takes much longer than a write when many clients race.
_CREATE_WITHIN_S = 30.0
_MILLISECOND = timedelta(milliseconds=1)
_DURATIONS = frozenset({"default_ttl", "history_age"})

# `BucketSettings` has the field names of `kindred.v1.Bucket`, but CreateBucket takes these names instead.
_CONFIGURATION_NAMES = {
    "default_ttl": "ttl_ms",
    "history_age": "history_ms",
    "default_read": "read_level",
    "default_write": "write_level",
    "default_handoff": "handoff",
    "default_durability": "durability",
    "default_blind_write": "blind_write",
    "warn_siblings": "siblings_warn",
    "max_siblings": "siblings_max",
    "max_value_bytes": "value_bytes_max",
}


def ensure_bucket(operations: Operations, name: str, settings: BucketSettings) -> Steps[bool]:
    check("bucket", name)
    check_options(settings, BucketSettings)
    wanted: dict[str, Any] = {setting: value for setting, value in settings.items() if value is not None}
    for setting in wanted.keys() & _DURATIONS:
        wanted[setting] = round(duration(setting, wanted[setting]) / _MILLISECOND)
    if "copies" in wanted:
        # The server would treat empty text as unset and use the default regions. It rejects an empty map.
        wanted["copies"] = _copies_text(wanted["copies"]) or "{}"
    request = cluster_pb2.CreateBucketRequest(
        name=name, settings={_CONFIGURATION_NAMES.get(each, each): _text(wanted[each]) for each in wanted}
    )
    deadline = operations.clock() + max(_CREATE_WITHIN_S, operations.settings.timeout)
    attempts = Attempts(sys.maxsize, deadline, write=True)
    created = False
    while (found := (yield from _get_bucket(operations, name))) is None:
        endpoint = operations.endpoints.pick()
        reply = yield Call("CreateBucket", request, endpoint, deadline - operations.clock())
        if not isinstance(reply, Failure):
            created = True
            break
        # These codes mean that another change, probably the same bucket, is ahead of this one.
        raced = reply.code in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.ABORTED)
        yield from _back_off(operations, attempts, reply, endpoint, retry=raced or reply.transient)
    if found is not None:
        _check_settings(found, wanted)
    for endpoint in operations.endpoints.active:
        yield from _until_known(operations, name, endpoint, deadline)
    return created


def _get_bucket(operations: Operations, name: str) -> Steps[bucket_pb2.Bucket | None]:
    try:
        response = yield from operations.read("GetBucket", bucket_pb2.GetBucketRequest(name=name))
    except KindredError as error:
        if error.reason is Reason.BUCKET_UNKNOWN:
            return None
        raise
    bucket: bucket_pb2.Bucket = response.bucket
    return bucket


def _until_known(operations: Operations, name: str, endpoint: int, deadline: float) -> Steps[None]:
    """Waits until an endpoint has the bucket. A node that is down learns of the bucket when it returns."""
    attempts = Attempts(sys.maxsize, deadline, write=False)
    while True:
        request = bucket_pb2.GetBucketRequest(name=name)
        reply = yield Call("GetBucket", request, endpoint, operations.settings.timeout, window=0.0)
        if not isinstance(reply, Failure) or reply.reason is not Reason.BUCKET_UNKNOWN:
            return
        yield from _back_off(operations, attempts, reply, endpoint, retry=True)


def _check_settings(bucket: bucket_pb2.Bucket, wanted: dict[str, Any]) -> None:
    for setting, value in wanted.items():
        actual = getattr(bucket, setting)
        if setting in _DURATIONS:
            actual = actual.ToMilliseconds()
        elif setting == "copies":
            actual = _copies_text(actual)
        elif isinstance(value, enum.Enum):
            actual = next((member for member in type(value) if member.value == actual), actual)
        # A linearizable bucket accepts QUORUM as a synonym of its own level.
        if actual != value and (value, actual) != (Consistency.QUORUM, Consistency.LINEARIZABLE):
            unit = " ms" if setting in _DURATIONS else ""
            raise KindredError(
                f'bucket "{bucket.name}" already exists, and its {setting} is '
                f"{_text(actual) + unit if actual else 'not set'} instead of {_text(value)}{unit}",
                code=grpc.StatusCode.FAILED_PRECONDITION,
                outcome=Outcome.NOT_APPLIED,
            )


def _copies_text(copies: Mapping[str, int]) -> str:
    return ",".join(sorted(f"{region}={count}" for region, count in copies.items() if count != 0))


def _text(value: object) -> str:
    return value.name.lower().replace("_", "-") if isinstance(value, enum.Enum) else str(value)


def delete_prefix(
    operations: Operations,
    bucket: str,
    prefix: bytes,
    everything: bool,
    local: bool = False,
    ungrouped: bool = False,
) -> Steps[DeletePrefixResult]:
    check_given(everything=everything, ungrouped=ungrouped)
    if not prefix and not everything:
        raise InvalidRequestError("prefix is empty; to delete every key, also pass everything=True")
    keys = key_range(bucket, {"prefix": prefix, "ungrouped": ungrouped})
    return (yield from _delete(operations, keys, local, is_whole=not prefix))


def delete_range(
    operations: Operations, bucket: str, start: bytes, end: bytes, local: bool
) -> Steps[DeletePrefixResult]:
    if not start and not end:
        raise InvalidRequestError("specify start or end; to delete every key, call delete_prefix")
    keys = key_range(bucket, {"start": start, "end": end})
    return (yield from _delete(operations, keys, local, is_whole=False))


class _OperationEnd(OneStream[operation_pb2.LongRunning]):
    """Yields the final state of an operation, from the node that runs it."""

    _method = "WatchOperation"
    _silence_max = 5.0

    def __init__(self, operations: Operations, endpoint: int, operation_id: str) -> None:
        super().__init__(operations, operation_pb2.WatchOperationRequest(id=operation_id))
        self._endpoint = endpoint

    def _pick(self, load: Callable[[str], int]) -> int:
        return self._endpoint

    def _items_of(self, message: operation_pb2.WatchOperationResponse) -> list[operation_pb2.LongRunning]:
        self._over = message.operation.state != operation_pb2.LongRunning.STATE_RUNNING
        return [message.operation] if self._over else []


def _delete(
    operations: Operations, keys: types_pb2.KeyRange, local: bool, *, is_whole: bool
) -> Steps[DeletePrefixResult]:
    check("local", local)
    request = operation_pb2.StartDeleteRequest(range=keys, whole_bucket=is_whole, local=bool(local) or None)
    endpoint, deletion = yield from _start_deletion(operations, request)
    for polls in itertools.count():
        if deletion.state != operation_pb2.LongRunning.STATE_RUNNING:
            break
        ended = yield Collect(_OperationEnd(operations, endpoint, deletion.id))
        if isinstance(ended, list):
            deletion = ended[0]
            break
        # If the stream has failed, a unary call either finds the deletion or reports why it can't.
        yield Sleep(min(DELAY_MAX_S / 4, FIRST_DELAY_S * (polls + 1) / 4))
        deletion = yield from _poll(operations, endpoint, deletion.id)
    deleted, left = deletion.counters.get("keys_deleted", 0), deletion.counters.get("keys_left", 0)
    if deletion.state == operation_pb2.LongRunning.STATE_DONE and not left:
        return DeletePrefixResult(deleted, deletion.counters.get("keys_skipped", 0))
    failure = Failure(grpc.StatusCode.ABORTED, "the deletion was canceled")
    if deletion.HasField("error"):
        failure = from_item_status(deletion.error)
    elif deletion.state == operation_pb2.LongRunning.STATE_DONE:
        failure = Failure(grpc.StatusCode.ABORTED, f"{left} keys could not be deleted")
    raise KindredError(
        f"{deleted} keys were deleted, but others remain: {failure.message}; run the deletion again",
        code=failure.code,
        outcome=Outcome.UNKNOWN,
        attempts=1,
        endpoint=operations.endpoints.addresses[endpoint],
    )


def _start_deletion(
    operations: Operations, request: operation_pb2.StartDeleteRequest
) -> Steps[tuple[int, operation_pb2.LongRunning]]:
    settings = operations.settings
    attempts = Attempts(sys.maxsize, operations.clock() + settings.timeout, write=True)
    tried: list[int] = []
    waits = 0
    while True:
        yield from operations.endpoints.regions.wait(settings.timeout, Outcome.NOT_APPLIED)
        endpoint = operations.endpoints.pick((), tried)
        reply = yield Call("StartDelete", request, endpoint, attempts.deadline - operations.clock())
        if not isinstance(reply, Failure):
            return endpoint, reply.operation
        if reply.reason is Reason.OPERATION_RUNNING:
            # An earlier deletion can take much longer than the client's timeout.
            waits += 1
            yield Sleep(min(DELAY_MAX_S, FIRST_DELAY_S * waits) * operations.jitter())
            attempts.deadline = operations.clock() + settings.timeout
            continue
        tried.append(endpoint)
        # Never start a second deletion if the first may be running, because it could delete keys that are
        # written after this call returns.
        safe = reply.transient and not reply.maybe_applied and len(tried) < settings.attempts
        yield from _back_off(operations, attempts, reply, endpoint, retry=safe)


def _poll(operations: Operations, endpoint: int, deletion_id: str) -> Steps[operation_pb2.LongRunning]:
    attempts = Attempts(sys.maxsize, operations.clock() + operations.settings.timeout, write=False)
    request = operation_pb2.GetOperationRequest(id=deletion_id)
    while True:
        reply = yield Call("GetOperation", request, endpoint, attempts.deadline - operations.clock())
        if not isinstance(reply, Failure):
            deletion: operation_pb2.LongRunning = reply.operation
            return deletion
        try:
            yield from _back_off(operations, attempts, reply, endpoint, retry=reply.transient)
        except KindredError as error:
            error.message = f"the deletion has started, but its progress is unknown: {error.message}"
            error.outcome = Outcome.UNKNOWN
            raise


def _back_off(
    operations: Operations, attempts: Attempts, failure: Failure, endpoint: int, *, retry: bool
) -> Steps[None]:
    """Waits before the next attempt. Raises if `retry` is false or there is no time left."""
    operations.endpoints.cluster.failed(endpoint, failure)
    if failure.broken:
        operations.endpoints.broke(endpoint)
    address = operations.endpoints.addresses[endpoint]
    delay = attempts.failed(failure, address, operations.clock(), operations.jitter(), retry=retry)
    if delay is None:
        raise attempts.error()
    yield Sleep(delay)
