"""Typed buckets, bucket creation and watches that stay open."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future
from contextlib import suppress
from datetime import timedelta
from typing import Any

import kindred
from testee import codec, history, listing
from testee.awaiting import awaited, listed
from testee.codec import Json

_readers: set[asyncio.Task[None]] = set()
_CODECS: Json = {"bytes": kindred.BYTES_CODEC, "text": kindred.TEXT_CODEC}


async def ensure(client: Any, request: Json) -> Json:
    settings: Json = {}
    if "conflictPolicy" in request:
        settings["conflict_policy"] = kindred.ConflictPolicy[request["conflictPolicy"]]
    if "defaultTtlMs" in request:
        settings["default_ttl"] = timedelta(milliseconds=int(request["defaultTtlMs"]))
    if "history" in request:
        settings["history"] = request["history"]
    if "historyMs" in request:
        settings["history_age"] = timedelta(milliseconds=int(request["historyMs"]))
    return {"created": await awaited(client.ensure_bucket(request["bucket"], **settings))}


async def typed(client: Any, request: Json) -> Json:
    resolver = _union if request.get("resolver") == "union" else None
    is_bytes = request.get("codec") == "bytes"
    own_codec = _CODECS.get(request.get("codec", ""))
    bucket = client.bucket(request.get("bucket", ""), resolver=resolver, codec=own_codec)
    key, prefix = (_text(request.get(name, "")) for name in ("key", "prefix"))
    match request["method"]:
        case "order":
            return await _order(client, request["bucket"], key, request["action"])
        case "get":
            value = await awaited(bucket.get(key))
            return {"value": codec.from_bytes(value) if isinstance(value, bytes) else value}
        case "has":
            return {"found": await awaited(bucket.has(key))}
        case "keys":
            names = await listed(bucket.keys(prefix, ungrouped=request.get("ungrouped", False)))
            return {"keys": [codec.from_bytes(name.encode()) for name in names]}
        case "children":
            children = await listed(bucket.children(prefix))
            return {
                "children": [
                    {"key": codec.from_bytes(each.key.encode()), "folder": each.is_folder}
                    for each in children
                ]
            }
        case "take":
            return {"value": await awaited(bucket.take(key))}
        case "getAndTouch":
            return {"value": await awaited(bucket.get_and_touch(key, **codec.expiry(request)))}
        case "getAt":
            return {"value": await awaited(bucket.get_at(key, history.point(request["at"])))}
        case "touch":
            return {"applied": await awaited(bucket.touch(key, **codec.expiry(request)))}
        case "putIfAbsent":
            applied = await awaited(bucket.put_if_absent(key, request["value"], **codec.expiry(request)))
            return {"applied": applied}
        case "putMany":
            pairs = [(codec.to_bytes(entry["key"]), entry["value"]) for entry in request["entries"]]
            return await _failed_keys(lambda: bucket.put_many(pairs, **codec.expiry(request)))
        case "deleteMany":
            return await _failed_keys(lambda: bucket.delete_many(map(codec.to_bytes, request["keys"])))
        case "move":
            source, target = await awaited(bucket.get_together(map(_text, request["keys"])))
            move = bucket.transaction().check_unchanged(source, target)
            move.delete(source.key).put(target.key, source.value)
            return {"applied": [bool(await awaited(move.commit())) for _ in range(2)]}
        case "getMany":
            return {"values": await awaited(bucket.get_many(map(_text, request["keys"])))}
        case "put":
            value = codec.to_bytes(request["value"]) if is_bytes else request["value"]
            await awaited(bucket.put(key, value, **codec.expiry(request)))
            return {}
        case "delete":
            await awaited(bucket.delete(key))
            return {}
        case "update":
            return {
                "value": await awaited(bucket.update(key, lambda items: [*(items or []), request["add"]]))
            }
        case "list":
            options: Json = {name: _text(request[name]) for name in ("start", "end") if name in request}
            options |= {name: request[name] for name in ("limit", "reverse", "ungrouped") if name in request}
            page = bucket.list(prefix, resume_token=request.get("resumeToken"), **options)
            entries = [listing.entry(*each) for each in await listed(page)]
            return {"entries": entries, "resumeToken": page.resume_token}
        case "deletePrefix":
            return {"deleted": await awaited(bucket.delete_prefix(prefix))}
    raise ValueError(f"unknown method {request['method']}")


async def _failed_keys(write: Callable[[], Any]) -> Json:
    failed: dict[Any, kindred.KindredError] = {}
    try:
        await awaited(write())
    except kindred.WriteManyError as error:
        failed = error.failed
    return {"failed": [{"key": codec.from_bytes(k), "outcome": e.outcome.name} for k, e in failed.items()]}


async def _order(client: Any, bucket: str, key: str, action: str) -> Json:
    def merge(siblings: list[Json]) -> Json:
        return siblings[-1] | {"items": [item for order in siblings for item in order["items"]]}

    def change(order: Json) -> Json:
        if action == "pay":
            return order | {"paid": True, "items": [*order["items"], {"name": "receipt"}]}
        order["items"][0]["name"] = "coffee"
        return order

    orders = client.bucket(bucket, resolver=merge)
    if action in ("put", "putNaN"):
        sample = {
            "id": 1234567890123456789,
            "paid": False,
            "note": "<é😀>",
            "price": 0.1 if action == "put" else float("nan"),
            "coupon": None,
            "tags": [],
            "counts": {"a": 1},
            "items": [{"name": "tea"}],
        }
        await awaited(orders.put(key, sample))
        return {}
    if action == "copy":
        await awaited(orders.put(key, await awaited(orders.update(key, lambda record: record))))
        return {}
    if action != "list":
        return {"id": str((await awaited(orders.update(key, change)))["id"])}
    keys: list[str] = []
    try:
        if isinstance(client, kindred.AsyncClient):
            async for name, _ in orders.list():
                keys.append(name)
        else:
            keys.extend(name for name, _ in orders.list())
    except kindred.DecodeError:
        return {"keys": keys, "errors": 1}
    return {"keys": keys, "errors": 0}


async def hold_watches(client: Any, request: Json) -> Json:
    """Returns when every watch has delivered its first event. Each one is read until the client closes."""
    prefix = codec.to_bytes(request["prefix"])
    started: list[Future[None]] = []
    for number in range(request["count"]):
        watch = client.watch(request.get("bucket", ""), key=prefix + str(number).encode())
        started.append(Future())
        if isinstance(watch, kindred.AsyncWatch):
            _readers.add(asyncio.create_task(_read_async(aiter(watch), started[-1])))
        else:
            threading.Thread(target=_read, args=(watch, started[-1]), daemon=True).start()
    for future in started:
        await awaited(
            asyncio.wrap_future(future) if isinstance(client, kindred.AsyncClient) else future.result()
        )
    return {}


def _read(watch: kindred.Watch, started: Future[None]) -> None:
    events = iter(watch)
    try:
        next(events)
    except kindred.KindredError as error:
        started.set_exception(error)
        return
    started.set_result(None)
    with suppress(kindred.KindredError):  # Closing the client ends the watch with an error.
        for _ in events:
            pass


async def _read_async(events: AsyncIterator[kindred.WatchEvent], started: Future[None]) -> None:
    try:
        await anext(events)
    except kindred.KindredError as error:
        started.set_exception(error)
        return
    started.set_result(None)
    with suppress(kindred.KindredError):
        async for _ in events:
            pass


def _text(encoded: str) -> str:
    return codec.to_bytes(encoded).decode()


def _union(siblings: list[list[str]]) -> list[str]:
    return sorted({item for items in siblings for item in items})
