"""The history of a key, and reverts."""

from __future__ import annotations

from typing import Any

import kindred
from testee import codec
from testee.awaiting import awaited
from testee.codec import Json


def point(json: Json | None) -> kindred.HistoryPoint | None:
    if json is None:
        return None
    return str(json["version"]) if "version" in json else codec.to_time(json["timeMs"])


async def history(client: Any, request: Json) -> Json:
    found = await awaited(
        client.history(*codec.key(request), limit=request.get("limit"), at=point(request.get("at")))
    )
    return {
        "entries": [_entry(entry) for entry in found.entries],
        "reachesMs": codec.from_time(found.reaches) if found.reaches else "0",
        "cut": found.cut.name if found.cut else "",
    }


def _entry(entry: kindred.HistoryEntry[kindred.Value]) -> Json:
    return {
        "version": entry.version,
        "writtenAtMs": codec.from_time(entry.written_at),
        "author": entry.author,
        "current": entry.is_current,
        **({"data": codec.from_bytes(entry.value.data)} if entry.value else {"deleted": True}),
    }


async def revert(client: Any, request: Json) -> Json:
    result = await awaited(
        client.revert(*codec.key(request), to=point(request.get("to")), dry_run=request.get("dryRun", False))
    )
    return {"outcome": result.outcome.name}


async def revert_prefix(client: Any, request: Json) -> Json:
    options = {"to": point(request["to"]), "dry_run": request.get("dryRun", False)}
    result = await awaited(
        client.revert_prefix(request["bucket"], codec.to_bytes(request["prefix"]), **options)
    )
    return {
        "restored": result.restored,
        "deleted": result.deleted,
        "unchanged": result.unchanged,
        "skipped": [
            {"key": codec.from_bytes(each.key), "outcome": each.outcome.name} for each in result.skipped
        ],
    }
