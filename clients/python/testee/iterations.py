"""Open scans and watches, which the suite consumes incrementally."""

from __future__ import annotations

import sys
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import kindred
from testee import codec
from testee.codec import Json


class Iteration:
    """A scan or watch and the items that it has yielded."""

    def __init__(self, source: Any) -> None:
        self._source = source
        self._items: Any = aiter(source) if hasattr(source, "__aiter__") else iter(source)
        self._given: list[Json] = []

    async def take(self, request: Json) -> Json:
        """Waits for the given number of additional items, or for the end. Returns all items so far."""
        done = False
        for _ in range(request.get("count", sys.maxsize)):
            try:
                item = (
                    await anext(self._items) if isinstance(self._items, AsyncIterator) else next(self._items)
                )
            except (StopIteration, StopAsyncIteration):
                done = True
                break
            self._given.append(_item(item))
        return {"items": self._given, "isDone": done, "resumeToken": self._source.resume_token}

    @property
    def is_connected(self) -> bool:
        return self._source.disconnected_since is None

    async def leave(self) -> Json:
        if isinstance(self._items, AsyncIterator):
            await self._items.aclose()  # type: ignore[attr-defined]
        else:
            self._items.close()
        return {}


def scan(client: Any, request: Json) -> Iteration:
    options = _range(request) | {
        "limit": request.get("limit"),
        "reverse": request.get("reverse", False),
        "resume_token": request.get("resumeToken"),
    }
    start = client.scan_values if request.get("values") else client.scan
    if "delimiter" in request or not any(_range(request).values()):
        # Only rows can name a key's group.
        start = partial(
            client.scan_rows, values=request.get("values", False), delimiter=request.get("delimiter")
        )
    return Iteration(start(request.get("bucket", ""), read=codec.read(request), **options))


def watch(client: Any, request: Json) -> Iteration:
    options = _range(request) | {
        "report_expiry": request.get("reportExpiry", False),
        "include_current": request.get("includeCurrent", False),
        "resume_token": request.get("resumeToken"),
    }
    if "key" in request:
        options["key"] = codec.to_bytes(request["key"])
    return Iteration(client.watch(request.get("bucket", ""), **options))


def count(client: Any, request: Json) -> Any:
    return client.count(request.get("bucket", ""), read=codec.read(request), **_range(request))


def _range(request: Json) -> Json:
    bounds: Json = {
        name: codec.to_bytes(request[name]) for name in ("prefix", "start", "end") if name in request
    }
    return {**bounds, "ungrouped": request.get("ungrouped", False)}


def _item(item: Any) -> Json:
    match item:
        case kindred.Changed(key, state, _, group):
            return {"kind": "change", **_state(key, state), **({"group": group} if group else {})}
        case kindred.Row(key, group, is_folder, found):
            row = _state(key, found) if found else {"key": codec.from_bytes(key)}
            return row | ({"group": group} if group else {}) | ({"folder": True} if is_folder else {})
        case kindred.Gap() | kindred.Synced():
            return {"kind": type(item).__name__.lower()}
        case (key, state):
            return _state(key, state)
    return {"key": codec.from_bytes(item)}


def _state(key: bytes, state: kindred.KeyState) -> Json:
    encoded = {"state": "MERGED"} if isinstance(state, kindred.Merged) else codec.encode_result(state)
    return {"key": codec.from_bytes(key), **encoded}
