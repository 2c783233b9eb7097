"""Transactions and consistent reads."""

from __future__ import annotations

from typing import Any

import kindred
from testee import codec
from testee.awaiting import awaited
from testee.codec import Json


async def transact(client: Any, request: Json, lock: Any) -> Json:
    transaction = client.transaction(request["bucket"])
    if lock is not None:
        transaction.attach_to(lock)
    for action in request["actions"]:
        key, path = codec.to_bytes(action.get("key", "")), action.get("path", ())
        match action["op"]:
            case "check":
                parsers: Json = {"revision": int, "data": codec.to_bytes}
                ((test, expected),) = action["condition"].items()
                transaction.check(key, **{test: parsers.get(test, bool)(expected)})
            case "atLeast":
                transaction.check_at_least(key, int(action["number"]), path=path)
            case "atMost":
                transaction.check_at_most(key, int(action["number"]), path=path)
            case "put":
                transaction.put(key, codec.value(action["value"]), **codec.expiry(action))
            case "delete":
                transaction.delete(key)
            case "add":
                transaction.add(key, int(action["number"]), path=path, **codec.expiry(action))
            case "within":
                transaction.within(action["bucket"])
    write = codec.write(request)
    result = await awaited(transaction.commit(request_id=write.request_id if write else None))
    return {
        "applied": bool(result),
        "failedCheck": -1 if result.failed_check is None else result.failed_check,
        "revisions": result.revisions,
        "replayed": result.replayed,
        "counts": [str(each.count) for each in result.counts],
    }


async def get_together(client: Any, request: Json) -> Json:
    keys = [codec.to_bytes(item["key"]) for item in request["keys"]]
    return {
        "results": [
            {"count": str(state.value.count)}
            if isinstance(state, kindred.Merged)
            else codec.encode_result(state)
            for state in await awaited(client.get_together(request["bucket"], keys))
        ]
    }
