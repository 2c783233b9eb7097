"""Groups, range deletions and mirrors."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from testee import codec
from testee.awaiting import awaited, listed
from testee.codec import Json


async def groups(client: Any, request: Json) -> Json:
    return {"groups": await listed(client.groups(request["bucket"]))}


async def delete_range(client: Any, request: Json) -> Json:
    bounds = {name: codec.to_bytes(request[name]) for name in ("start", "end") if name in request}
    result = await awaited(client.delete_range(request["bucket"], **bounds))
    return {"deleted": result.deleted, "skipped": result.skipped}


class Mirrored:
    """A mirror and the changes that it has reported."""

    def __init__(self, mirror: Any) -> None:
        self.mirror = mirror
        self._changes: list[Json] = []
        mirror.on_change(self._changed)

    def _changed(self, changes: Sequence[Any]) -> None:
        self._changes += [entry(each.key, getattr(each, "value", None)) for each in changes]

    def report(self, request: Json) -> Json:
        report = {
            "stale": self.mirror.stale_since is not None,
            "entries": [entry(*each) for each in self.mirror.entries()],
            "changes": self._changes.copy(),
        }
        if "key" in request:
            report["value"] = self.mirror.get(codec.to_bytes(request["key"]))
        return report


def entry(key: str, value: object) -> Json:
    return {"key": codec.from_bytes(key.encode()), "value": value}
