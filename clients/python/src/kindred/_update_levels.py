"""Chooses the level of an update's reads, which must reach a majority but should stay in the region."""

from __future__ import annotations

from dataclasses import replace

from kindred._operations import Operations
from kindred._steps import Steps
from kindred.options import Consistency, ReadOptions, WriteOptions
from kindred.values import Context, GetResult

_LOCAL = (Consistency.LOCAL_ONE, Consistency.LOCAL_QUORUM)
_REGIONAL = (*_LOCAL, Consistency.EACH_QUORUM)
_MAJORITIES = (
    Consistency.QUORUM,
    Consistency.LOCAL_QUORUM,
    Consistency.EACH_QUORUM,
    Consistency.ALL,
    Consistency.LINEARIZABLE,
)


def read_majority(
    operations: Operations,
    bucket: str,
    key: str | bytes,
    write: WriteOptions | None,
    min_context: Context | None,
) -> Steps[tuple[GetResult, ReadOptions]]:
    """Makes an update's first read, and also returns the options for its later reads.

    With regions, it reads at the client's or the bucket's default level, and reads again if that was less
    than a majority.
    """
    settings, regions = operations.settings, operations.endpoints.regions
    default = settings.read.consistency if settings.read else None
    local = write is not None and write.consistency in _LOCAL
    if not local and (
        regions.policy or regions.seen or default in _REGIONAL or settings.write.consistency in _REGIONAL
    ):
        inheriting = operations.with_settings(replace(settings, read=ReadOptions(default)))
        seen = yield from inheriting.get(bucket, key, None, min_context)
        if seen.report.achieved in _MAJORITIES:
            return seen, ReadOptions(seen.report.achieved)
        local = seen.report.achieved in _LOCAL
    read = ReadOptions(Consistency.LOCAL_QUORUM if local else Consistency.QUORUM)
    seen = yield from operations.get(bucket, key, read, min_context)
    regions.seen = regions.seen or bool(seen.report.region)
    return seen, read
