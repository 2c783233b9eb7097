"""Conditional writes and locks."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import kindred
from testee import codec
from testee.codec import Json

WRITES = frozenset({"compareAndSet", "compareAndDelete", "lock", "unlock", "transact", "attach"})


def compare(client: Any, request: Json) -> Any:
    name, write = codec.key(request), codec.write(request)
    options: Json = {
        "return_current": request.get("returnCurrent", False),
        "request_id": write.request_id if write else None,
    }
    (test, expected), *_ = request["condition"].items()
    if test == "revision":
        options[test] = int(expected)
    elif test == "data":
        options[test] = codec.to_bytes(expected)
    elif test == "present" or request["op"] == "compareAndDelete":
        options[test] = expected
    if request["op"] == "compareAndDelete":
        return client.compare_and_delete(*name, **options)
    put = client.put_if_absent if test == "absent" else client.compare_and_set
    return put(*name, codec.value(request["value"]), **options, **codec.expiry(request))


def encode_result(result: kindred.CompareResult) -> Json:
    if not isinstance(result, kindred.NotApplied):
        return {"applied": True, **codec.encode_result(result)}
    encoded: Json = {
        "applied": False,
        "revision": str(result.revision),
        "context": codec.from_bytes(result.context.token),
        "outcome": result.outcome.name,
    }
    if result.current is not None:
        encoded["current"] = codec.encode_result(result.current)
    return encoded


def lock(client: Any, request: Json) -> Any:
    bucket, name = codec.key(request)
    options: Json = {"holder": request.get("holder"), "renew": request.get("renew", True)}
    if "ttlMs" in request:
        options["ttl"] = timedelta(milliseconds=request["ttlMs"])
    if "waitMs" in request:
        options["wait"] = timedelta(milliseconds=request["waitMs"])
    return client.lock(bucket, name.decode(), **options)
