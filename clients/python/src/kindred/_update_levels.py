"""Chooses the level of an update's reads, which must reach a majority but should stay in the region."""

from __future__ import annotations

from dataclasses import replace

from kindred._operations import Operations
from kindred._steps import Steps
from kindred.errors import KindredError, Reason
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
    if write is not None and write.consistency in _LOCAL:
        read = ReadOptions(Consistency.LOCAL_QUORUM)
        return (yield from operations.get(bucket, key, read, min_context)), read
    read = ReadOptions(Consistency.QUORUM)
    failure = None
    if not (
        regions.policy or regions.seen or default in _REGIONAL or settings.write.consistency in _REGIONAL
    ):
        try:
            seen = yield from operations.get(bucket, key, read, min_context)
        except KindredError as error:
            # The cluster may have regions that are cut off from each other. The next read reveals that.
            if error.reason is not Reason.NOT_ENOUGH_REPLICAS:
                raise
            failure = error
        else:
            if seen.report.region:
                regions.seen = True
            return seen, read
    inheriting = operations.with_settings(replace(settings, read=ReadOptions(default)))
    seen = yield from inheriting.get(bucket, key, None, min_context)
    if failure is not None and not seen.report.region:
        raise failure
    regions.seen = regions.seen or bool(seen.report.region)
    if seen.report.achieved in _MAJORITIES:
        return seen, ReadOptions(seen.report.achieved)
    if seen.report.achieved in _LOCAL:
        read = ReadOptions(Consistency.LOCAL_QUORUM)
    return (yield from operations.get(bucket, key, read, min_context)), read
