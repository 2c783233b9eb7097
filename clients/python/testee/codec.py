"""Converts between the conformance suite's JSON and the client's types.

Bytes are base64 strings, 64-bit numbers are decimal strings, and enum values are their proto names without
the prefix.
"""

from __future__ import annotations

import base64
from datetime import datetime, timedelta, timezone
from enum import Enum
from typing import Any, TypeVar

import kindred
from kindred import values

E = TypeVar("E", bound=Enum)
Json = dict[str, Any]

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MS = timedelta(milliseconds=1)


def to_bytes(text: str) -> bytes:
    return base64.b64decode(text)


def from_bytes(data: bytes) -> str:
    return base64.b64encode(data).decode()


def to_time(milliseconds: str) -> datetime:
    return _EPOCH + int(milliseconds) * _MS


def from_time(moment: datetime) -> str:
    return str((moment - _EPOCH) // _MS)


# ---- Requests -----------------------------------------------------------------------------


def key(request: Json) -> tuple[str, bytes]:
    return request.get("bucket", ""), to_bytes(request["key"])


def value(json: Json) -> kindred.Value:
    return kindred.Value(
        to_bytes(json.get("data", "")), json.get("contentType", ""), json.get("metadata", {})
    )


def context(json: Json, name: str = "context") -> kindred.Context | None:
    return kindred.Context(to_bytes(json[name])) if json.get(name) is not None else None


def read(request: Json) -> kindred.ReadOptions | None:
    json = request.get("read")
    if json is None:
        return None
    return kindred.ReadOptions(
        consistency=_strength(json),
        min_context=context(json, "minContext"),
        on_conflict=_member(kindred.OnConflict, json.get("onConflict")),
        omit_data=json.get("omitData", False),
        fallback=[kindred.Consistency[name] for name in json.get("fallback", [])],
    )


def write(request: Json) -> kindred.WriteOptions | None:
    json = request.get("write")
    if json is None:
        return None
    return kindred.WriteOptions(
        consistency=_strength(json),
        handoff=_member(kindred.Handoff, json.get("handoff")),
        durability=_member(kindred.Durability, json.get("durability")),
        request_id=to_bytes(json["requestId"]) if json.get("requestId") is not None else None,
    )


def causality(request: Json) -> Json:
    return {"context": context(request), "blind": _member(kindred.Blind, request.get("blind"))}


def expiry(request: Json) -> Json:
    arguments: Json = {}
    if request.get("ttlMs") is not None:
        arguments["ttl"] = int(request["ttlMs"]) * _MS
    if request.get("expireTimeMs") is not None:
        arguments["expire_time"] = _EPOCH + int(request["expireTimeMs"]) * _MS
    if request.get("keepExpiry"):
        arguments["keep_expiry"] = True
    return arguments


def counter_reading(reading: kindred.CounterReading) -> Json:
    json = {"value": str(reading.value)}
    if reading.expire_time is not None:
        json["expireTimeMs"] = str((reading.expire_time - _EPOCH) // _MS)
    return json


def data_type_options(request: Json) -> Json:
    return {
        "path": request.get("path", []),
        "ttl": expiry(request).get("ttl"),
        "read": read(request),
        "write": write(request),
    }


def mutation(json: Json) -> kindred.Mutation:
    if "put" in json:
        put = json["put"]
        bucket, name = key(put)
        return kindred.Put(
            bucket, name, value(put.get("value", {})), **causality(put), **expiry(put), write=write(put)
        )
    delete = json["delete"]
    bucket, name = key(delete)
    return kindred.Delete(bucket, name, **causality(delete), write=write(delete))


def _strength(json: Json) -> kindred.Consistency | int | None:
    if json.get("replicas") is not None:
        return int(json["replicas"])
    return _member(kindred.Consistency, json.get("consistency"))


def _member(kind: type[E], name: str | None) -> E | None:
    return None if name is None else kind[name]


# ---- Responses ----------------------------------------------------------------------------


def encode_result(result: object) -> Json:
    match result:
        case values.Found() | values.Conflict() | values.Absent():
            return {
                "state": type(result).__name__.upper(),
                "versions": [_version(version) for version in values.versions_of(result)],
                "context": from_bytes(result.context.token),
                "report": _read_report(result.report),
                **_revision(result.revision),
            }
        case values.PutResult(seen, dot, versions_held, report, revision):
            return {
                **_revision(revision),
                **({"previous": encode_result(result.previous)} if result.previous else {}),
                **({} if result.existed is None else {"existed": result.existed}),
                "context": from_bytes(seen.token),
                "dot": _dot(dot),
                "versionsHeld": versions_held,
                "report": _write_report(report),
            }
        case values.TouchResult(_, seen, touch_report):
            # Programs test the result itself, so the suite checks its truth value.
            touched: Json = {"applied": bool(result), "context": from_bytes(seen.token)}
            if touch_report is not None:
                touched["report"] = _write_report(touch_report)
            if result.current is not None:
                touched["current"] = encode_result(result.current)
            return touched
        case values.WriteOutcome(status, found, seen):
            outcome_json: Json = {"outcome": status.name, "context": from_bytes(seen.token)}
            if found is not None:
                outcome_json["dot"] = _dot(found)
            return outcome_json
        case values.UpdateResult(stored, seen, versions_held):
            updated: Json = {"context": from_bytes(seen.token), "versionsHeld": versions_held}
            if stored is not None:
                updated["value"] = _value(stored)
            return updated
    raise TypeError(f"unexpected result type {type(result).__name__}")


def _revision(revision: int | None) -> Json:
    return {} if revision is None else {"revision": str(revision)}


def merged(found: int | kindred.Value) -> Json | str:
    """Encodes the value of a counter, an extremum or a register."""
    return _value(found) if isinstance(found, kindred.Value) else str(found)


def item(result: object) -> Json:
    """Encodes the result of one operation in a batch or a pipeline."""
    if isinstance(result, kindred.KindredError):
        return {"error": error(result)}
    return {"ok": encode_result(result)}


def error(failed: kindred.KindredError) -> Json:
    detail = failed.detail
    json: Json = {
        "code": failed.code.name,
        "message": failed.message,
        "reason": failed.reason.name if detail else "",
        "outcome": failed.outcome.name,
        "safeToRetry": failed.safe_to_retry,
        "attempts": failed.attempts,
        "hasDetail": detail is not None,
        "required": detail.required if detail else 0,
        "alive": detail.alive if detail else 0,
        "answered": detail.answered if detail else 0,
        "failures": [
            {"nodeId": failure.node_id, "reason": failure.reason.name}
            for failure in (detail.failures if detail else ())
        ],
        "field": detail.field if detail else "",
    }
    if detail and detail.context:
        json["context"] = from_bytes(detail.context.token)
    if detail and detail.retry_after is not None:
        json["retryAfterMs"] = detail.retry_after // _MS
    if isinstance(failed, kindred.ConflictError):
        json["kind"] = "conflict"
        json["applied"] = failed.applied
        json["versions"] = [_version(version) for version in failed.versions]
        json["context"] = from_bytes(failed.context.token)
    return json


def _version(version: kindred.Version) -> Json:
    json: Json = {"deleted": True} if version.value is None else _value(version.value)
    json["dot"] = _dot(version.dot)
    json["clock"] = [_dot(dot) for dot in version.clock]
    json["writtenAtMs"] = str((version.written_at - _EPOCH) // _MS)
    if version.expire_time is not None:
        json["expireTimeMs"] = str((version.expire_time - _EPOCH) // _MS)
    return json


def _value(stored: kindred.Value) -> Json:
    return {
        "data": from_bytes(stored.data),
        "contentType": stored.content_type,
        "metadata": dict(stored.metadata),
    }


def _dot(dot: kindred.Dot) -> Json:
    return {"replica": str(dot.replica), "epoch": dot.epoch, "counter": str(dot.counter)}


def _read_report(report: kindred.ReadReport) -> Json:
    return {
        "achieved": _level(report.achieved),
        "replicasAsked": report.replicas_asked,
        "replicasAnswered": report.replicas_answered,
        "replicasAgreed": report.replicas_agreed,
        "repairStarted": report.repair_started,
        "coordinator": report.coordinator,
        "topologyEpoch": str(report.topology_epoch),
    }


def _write_report(report: kindred.WriteReport) -> Json:
    return {
        "achieved": _level(report.achieved),
        "acked": report.acked,
        "hinted": report.hinted,
        "synced": report.synced,
        "replayed": report.replayed,
        "coordinator": report.coordinator,
        "topologyEpoch": str(report.topology_epoch),
    }


def _level(level: kindred.Consistency | None) -> str:
    return "UNSPECIFIED" if level is None else level.name
