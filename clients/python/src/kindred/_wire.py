"""Converts between this package's types and kindred.v1 messages."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import fields
from datetime import datetime, timedelta, timezone
from typing import Any

import grpc
from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kindred._checks import check, check_given, context_token, duration, wrong_type
from kindred.errors import (
    ErrorDetail,
    InvalidRequestError,
    KindredError,
    Outcome,
    Reason,
    RegionalErrorDetail,
    ReplicaFailure,
    in_region,
)
from kindred.options import Blind, CompareAndDeleteOptions, Consistency, ReadOptions, WriteOptions
from kindred.v1 import kv_pb2, types_pb2
from kindred.values import (
    Absent,
    Conflict,
    Context,
    DetailedPutResult,
    Dot,
    Found,
    GetResult,
    KeyState,
    Merged,
    PutResult,
    ReadReport,
    RegionalReadReport,
    RegionalWriteReport,
    TouchResult,
    Value,
    ValueLike,
    Version,
    WriteOutcome,
    WriteReport,
    WriteStatus,
)

REQUEST_ID_BYTES = 16

_LEVELS: tuple[Consistency | None, ...] = (None, *Consistency)
_CONFLICT = kv_pb2.GetResponse.STATE_CONFLICT
_CODES = {code.value[0]: code for code in grpc.StatusCode}
_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MICROSECOND = timedelta(microseconds=1)


# ---- Requests -----------------------------------------------------------------------------


def key_bytes(key: str | bytes) -> bytes:
    if isinstance(key, str):
        return key.encode()
    if not isinstance(key, bytes):
        raise wrong_type("key", "a str or bytes", key)
    return key


def split_place(place: str) -> tuple[str, str]:
    """Splits "bucket/group" at the first slash. The group is "" if there is none.

    A trailing slash stays in the bucket name, so the server rejects it. Otherwise, a program that passed
    an empty group by mistake would access the ungrouped keys.
    """
    if not isinstance(place, str):
        raise wrong_type("bucket", "a str", place)
    bucket, _, group = place.partition("/")
    return (bucket, group) if group else (place, "")


def bucket_name(place: str) -> str:
    """Returns the bucket name without the group. An empty name means the default bucket."""
    return split_place(place)[0] or "default"


def key_message(place: str, key: bytes) -> types_pb2.Key:
    bucket, group = split_place(place)
    if not group:
        return types_pb2.Key(bucket=bucket, key=key)
    return types_pb2.Key(bucket=bucket, group=group.encode(), group_key=key)


def place_of(key: types_pb2.Key) -> str:
    """Returns "bucket" or "bucket/group" for a key."""
    return f"{key.bucket}/{key.group.decode()}" if key.group else key.bucket


def key_name(key: types_pb2.Key) -> bytes:
    """Returns the key as callers specify it, without its bucket or group."""
    return key.group_key if key.HasField("group_key") else key.key


def group_name(key: types_pb2.Key) -> str:
    """Returns a key's group, or "". Other clients can write groups that aren't valid UTF-8."""
    return key.group.decode(errors="surrogateescape")


def value_of(value: ValueLike) -> Value:
    match value:
        case Value():
            return value
        case str():
            return Value(value.encode())
        case bytes():
            return Value(value)
    raise wrong_type(
        "a value", "a Value, bytes or str (for JSON, use Value.from_json or client.bucket)", value
    )


def value_message(value: ValueLike) -> types_pb2.Value:
    if isinstance(value, bytes):
        return types_pb2.Value(data=value)
    value = value_of(value)
    if not isinstance(value.data, bytes):
        raise wrong_type("Value.data", "bytes", value.data)
    return types_pb2.Value(data=value.data, content_type=value.content_type, metadata=value.metadata)


def read_options(options: ReadOptions) -> types_pb2.ReadOptions:
    check("read", options)
    check_given(omit_data=options.omit_data, on_conflict=options.on_conflict)
    message = types_pb2.ReadOptions(omit_data=options.omit_data)
    if options.consistency is not None:
        _set_strength(message, options.consistency)
    if options.min_context is not None:
        message.min_context = context_token("min_context", options.min_context)
    if options.on_conflict is not None:
        message.on_conflict = _number(options.on_conflict)
    if not isinstance(options.fallback, Iterable):
        raise wrong_type("fallback", "a sequence of Consistency members", options.fallback)
    for level in options.fallback:
        check("fallback", level)
        message.fallback.append(_number(level))
    return message


def write_options(options: WriteOptions, request_id: bytes) -> types_pb2.WriteOptions:
    if len(request_id) != REQUEST_ID_BYTES:
        raise InvalidRequestError(f"request_id must be {REQUEST_ID_BYTES} bytes, got {len(request_id)}")
    # The caller may have sent its own ID before. An explicit False spares the server the search for it.
    message = types_pb2.WriteOptions(request_id=request_id, retry=options.request_id is not None)
    if options.consistency is not None:
        _set_strength(message, options.consistency)
    if options.handoff is not None:
        check("handoff", options.handoff)
        message.handoff = _number(options.handoff)
    if options.durability is not None:
        check("durability", options.durability)
        message.durability = _number(options.durability)
    return message


def set_causality(
    message: kv_pb2.PutRequest | kv_pb2.DeleteRequest, context: Context | str | None, blind: Blind | None
) -> None:
    if context is not None and blind is not None:
        raise InvalidRequestError("specify context or blind, not both")
    if context is not None:
        message.context = context_token("context", context)
    elif blind is not None:
        check("blind", blind)
        message.blind = _number(blind)


def set_condition(
    message: kv_pb2.PutRequest | kv_pb2.DeleteRequest | kv_pb2.Check, options: CompareAndDeleteOptions
) -> None:
    absent, present = options.get("absent", False), options.get("present", False)
    revision, data = options.get("revision"), options.get("data")
    if absent + present + (revision is not None) + (data is not None) != 1:
        raise InvalidRequestError("specify exactly one of absent, present, revision and data")
    if not isinstance(message, kv_pb2.Check):
        message.return_current = options.get("return_current", False)
    if absent:
        message.condition.absent = True
    elif present:
        message.condition.present = True
    elif data is not None:
        message.condition.data = data.encode() if isinstance(data, str) else data
    elif revision is not None:
        if revision < 0:
            raise InvalidRequestError(f"revision must not be negative, got {revision}")
        if revision >= 2**53:
            raise InvalidRequestError(f"no key can have revision {revision}; pass that of an earlier result")
        message.condition.revision = revision


def set_put_expiry(
    message: kv_pb2.PutRequest, ttl: timedelta | float | None, expire_time: datetime | None, keep_expiry: bool
) -> None:
    if ttl is None and expire_time is None and keep_expiry is False:
        return
    check("keep_expiry", keep_expiry)
    if (ttl is not None) + (expire_time is not None) + keep_expiry > 1:
        raise InvalidRequestError("specify at most one of ttl, expire_time and keep_expiry")
    if keep_expiry:
        message.keep_expiry = True
    elif ttl is not None:
        message.ttl.CopyFrom(duration_message(ttl))
    elif expire_time is not None:
        message.expire_time.CopyFrom(timestamp_message(expire_time))


def set_touch_expiry(
    message: kv_pb2.TouchRequest, ttl: timedelta | float | None, expire_time: datetime | None
) -> None:
    if ttl is not None and expire_time is not None:
        raise InvalidRequestError("specify ttl or expire_time, not both; omit both to never expire the key")
    if ttl is not None:
        message.ttl.CopyFrom(duration_message(ttl))
    elif expire_time is not None:
        message.expire_time.CopyFrom(timestamp_message(expire_time))
    else:
        message.never = True


def duration_message(ttl: timedelta | float) -> Duration:
    message = Duration()
    message.FromTimedelta(duration("ttl", ttl))
    return message


def timestamp_message(moment: datetime) -> Timestamp:
    check("expire_time", moment)
    if moment.tzinfo is None:
        raise InvalidRequestError("a datetime must have a time zone, as in datetime.now(timezone.utc)")
    seconds, micros = divmod((moment - _EPOCH) // _MICROSECOND, 1_000_000)
    return Timestamp(seconds=seconds, nanos=micros * 1_000)


def _number(member: enum.Enum) -> Any:
    # Returns Any because the generated stubs give each enum its own integer type.
    return member.value


def _set_strength(
    message: types_pb2.ReadOptions | types_pb2.WriteOptions, strength: Consistency | int
) -> None:
    check("consistency", strength)
    if isinstance(strength, Consistency):
        message.consistency = _number(strength)
    elif strength >= 0:
        message.replicas = strength
    else:
        raise InvalidRequestError(f"the number of replicas must not be negative, got {strength}")


# ---- Responses ----------------------------------------------------------------------------


def get_result(response: kv_pb2.GetResponse) -> GetResult:
    context = Context(response.context)
    versions = response.versions
    if response.state == _CONFLICT:
        return Conflict(
            tuple([_version(version) for version in versions]), context, _read_report(response.report)
        )
    if versions:
        version = versions[0]
        if version.HasField("value"):
            value = stored_value(version.value)
            return Found(
                value,
                lambda: _version_of(version, value),
                context,
                lambda: _read_report(response.report),
                _revision(response),
            )
        if version.HasField("merged"):
            raise _type_mismatch(
                response, "the key holds a CRDT: read it with counter, set or another data type method"
            )
    return Absent(context, _read_report(response.report), _revision(response))


def key_state(response: kv_pb2.GetResponse) -> KeyState:
    # Indexing a repeated field is several times faster than iterating over it.
    versions = response.versions
    for index in range(len(versions)):
        if versions[index].HasField("merged"):
            return Merged(versions[index].merged, Context(response.context))
    return get_result(response)


def only_data(response: kv_pb2.GetResponse) -> bytes | None:
    """Returns the data of a key that has one plain value. This is much faster than `key_state`."""
    versions = response.versions
    if len(versions) == 1 and (version := versions[0]).HasField("value"):
        return version.value.data
    return None


def merged_value(response: kv_pb2.GetResponse) -> types_pb2.MergedValue:
    """Returns the CRDT that a key holds, or an empty value if the key is absent."""
    versions = response.versions
    if len(versions) == 1 and versions[0].HasField("merged"):
        return versions[0].merged
    if response.state == kv_pb2.GetResponse.STATE_ABSENT:
        return types_pb2.MergedValue()
    raise _type_mismatch(response, "the key holds a plain value, not a CRDT: read it with get")


def expire_time_of(response: kv_pb2.GetResponse) -> datetime | None:
    """Returns the expiration time of a key that has at most one version."""
    versions = response.versions
    return datetime_of(versions[0].expire_time) if versions and versions[0].HasField("expire_time") else None


def _type_mismatch(response: kv_pb2.GetResponse, message: str) -> KindredError:
    # Use the same detail that the server returns for a write of the wrong type.
    detail = types_pb2.ErrorDetail(
        reason=types_pb2.ERROR_REASON_TYPE_MISMATCH, safe_to_retry=True, context=response.context
    )
    code = grpc.StatusCode.FAILED_PRECONDITION
    return KindredError(message, code=code, detail=error_detail(detail), attempts=1)


def put_result(response: kv_pb2.PutResponse | kv_pb2.DeleteResponse) -> PutResult:
    result = PutResult(
        Context(response.context),
        _dot(response.dot),
        response.versions_held,
        _write_report(response.report),
        _revision(response),
    )
    is_delete = isinstance(response, kv_pb2.DeleteResponse)
    if not is_delete and not response.HasField("previous"):
        return result
    detailed = DetailedPutResult(*result)
    if response.HasField("previous"):
        detailed._previous = key_state(response.previous)
    if isinstance(response, kv_pb2.DeleteResponse) and response.HasField("existed"):
        detailed._existed = response.existed
    return detailed


def require_state(response: Any, field: str) -> None:
    """Raises if a node has applied a write, but has ignored the request to return a state."""
    if not response.HasField(field):
        raise KindredError(
            f"the write was applied, but the node didn't return the {field} state; upgrade the cluster",
            code=grpc.StatusCode.UNIMPLEMENTED,
            outcome=Outcome.APPLIED,
            safe_to_retry=False,
        )


def _revision(response: kv_pb2.GetResponse | kv_pb2.PutResponse | kv_pb2.DeleteResponse) -> int | None:
    return response.revision if response.HasField("revision") else None


def touch_result(response: kv_pb2.TouchResponse) -> TouchResult:
    report = _write_report(response.report) if response.applied else None
    current = key_state(response.current) if response.HasField("current") else None
    return TouchResult(response.applied, Context(response.context), report, current)


def write_outcome(response: kv_pb2.GetWriteOutcomeResponse) -> WriteOutcome:
    applied = response.outcome == kv_pb2.GetWriteOutcomeResponse.OUTCOME_APPLIED
    return WriteOutcome(
        WriteStatus.APPLIED if applied else WriteStatus.NOT_SEEN,
        _dot(response.dot) if applied else None,
        Context(response.context),
    )


def error_detail(detail: types_pb2.ErrorDetail) -> ErrorDetail:
    plain = ErrorDetail(
        reason=Reason(detail.reason),
        outcome=Outcome(detail.write_outcome),
        safe_to_retry=detail.safe_to_retry,
        retry_after=detail.retry_after.ToTimedelta() if detail.HasField("retry_after") else None,
        required=detail.required,
        alive=detail.alive,
        answered=detail.answered,
        failures=tuple(ReplicaFailure(each.node_id, Reason(each.reason)) for each in detail.failures),
        topology_epoch=detail.topology_epoch,
        context=Context(detail.context) if detail.context else None,
        field=detail.field,
    )
    if not detail.region:
        return plain
    return in_region(
        RegionalErrorDetail, (getattr(plain, each.name) for each in fields(plain)), detail.region
    )


def status_code(number: int) -> grpc.StatusCode:
    return _CODES.get(number, grpc.StatusCode.UNKNOWN)


def stored_value(stored: types_pb2.Value) -> Value:
    metadata = stored.metadata
    return Value(stored.data, stored.content_type, dict(metadata) if metadata else {})


def _version(version: types_pb2.Version) -> Version:
    return _version_of(version, stored_value(version.value) if version.HasField("value") else None)


def _version_of(version: types_pb2.Version, value: Value | None) -> Version:
    return Version(
        value,
        _dot(version.dot),
        tuple([_dot(entry) for entry in version.clock.entries]),
        datetime_of(version.written_at),
        datetime_of(version.expire_time) if version.HasField("expire_time") else None,
    )


def _dot(dot: types_pb2.Dot) -> Dot:
    return Dot(dot.replica, dot.epoch, dot.counter)


def datetime_of(timestamp: Timestamp) -> datetime:
    # This is exact and several times faster than ToDatetime().
    return _EPOCH + timedelta(0, timestamp.seconds, timestamp.nanos // 1_000)


def _level(number: int) -> Consistency | None:
    return _LEVELS[number] if number < len(_LEVELS) else None


def _read_report(report: types_pb2.ReadReport) -> ReadReport:
    plain = ReadReport(
        _level(report.achieved),
        report.replicas_asked,
        report.replicas_answered,
        report.replicas_agreed,
        report.repair_started,
        report.coordinator,
        report.topology_epoch,
    )
    return in_region(RegionalReadReport, plain, report.region) if report.region else plain


def _write_report(report: types_pb2.WriteReport) -> WriteReport:
    plain = WriteReport(
        _level(report.achieved),
        report.acked,
        report.hinted,
        report.synced,
        report.replayed,
        report.coordinator,
        report.topology_epoch,
    )
    return in_region(RegionalWriteReport, plain, report.region) if report.region else plain
