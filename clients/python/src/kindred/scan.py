"""Scans the keys of a bucket, a group or a range."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from typing import Any, NamedTuple

from kindred import _asyncio, _blocking, _wire
from kindred._checks import check_options
from kindred._failure import Failure
from kindred._operations import Operations
from kindred._streams import R, ResumedStream, key_range, token_bytes
from kindred.errors import InvalidRequestError
from kindred.options import CountOptions, ReadOptions, ScanOptions
from kindred.v1 import kv_pb2

KEYS = kv_pb2.ScanRequest.CONTENT_KEYS
STATES = kv_pb2.ScanRequest.CONTENT_VERSIONS
COUNT = kv_pb2.ScanRequest.CONTENT_COUNT


class ScanProgress(NamedTuple):
    """The progress of a scan, including any progress made before the scan was resumed."""

    fraction: float
    """The fraction of the bucket that has been scanned, from 0 to 1."""
    keys: int
    """The number of keys found."""
    size: int
    """The total size of the keys found, in bytes. It includes their values if the scan yields values."""


class PreparedScan(NamedTuple):
    request: kv_pb2.ScanRequest
    inherited: bool
    """True if the request's consistency level is the client's default."""


def scan_request(
    operations: Operations,
    content: kv_pb2.ScanRequest.Content.ValueType,
    bucket: str,
    options: ScanOptions,
) -> PreparedScan:
    check_options(options, CountOptions if content == COUNT else ScanOptions)
    limit, read = options.get("limit"), options.get("read")
    if limit is not None and limit < 1:
        raise InvalidRequestError(f"limit must be at least 1, got {limit}")
    if read is None and operations.settings.read is not None:
        # Inherit only the consistency level. The other default read options apply only to single-key reads.
        read = ReadOptions(operations.settings.read.consistency)
    request = kv_pb2.ScanRequest(
        range=key_range(bucket, options),
        content=content,
        options=_wire.read_options(read) if read else None,
        resume_token=token_bytes(options.get("resume_token")),
        limit=limit or 0,
        reverse=options.get("reverse", False),
        row_tokens=True,
    )
    return PreparedScan(request, options.get("read") is None)


class BaseScan(ResumedStream[R]):
    """A scan that yields each key once. Keys in a group are in byte order, and other keys are unordered.

    You can pass the keys to `get`, `delete` and other methods with the bucket or group that you scanned.
    The scan fetches more keys only as you consume them.

    If you iterate over the scan again, it continues from `resume_token`, which points after the last key
    that you have received.
    """

    _method = "Scan"
    _silence_max = 60.0  # A node normally reports progress every second.
    _request: kv_pb2.ScanRequest

    def __init__(self, operations: Operations, request: PreparedScan) -> None:
        super().__init__(operations, request.request)
        self._inherited = request.inherited
        self._limit = request.request.limit
        """The limit that was left before the current message."""
        self.done = False
        """True if the scan has found all keys."""
        self.progress = ScanProgress(0.0, 0, 0)

    def _items_of(self, message: kv_pb2.ScanResponse) -> Iterable[Any]:
        self._limit = self._request.limit
        has_states = self._request.content == STATES
        for received, row in enumerate(message.rows, 1):
            if token := row.resume_token:
                self._request.resume_token = token
                if self._limit:
                    self._count_rows(received)
            key = _wire.key_name(row.key)
            yield (key, _wire.key_state(row.result)) if has_states else key

    def _count_rows(self, received: int) -> None:
        self._request.limit = max(0, self._limit - received)
        self._over = 0 < self._limit <= received

    def _ended(self, failure: Failure | None) -> float:
        request, linearizable = self._request, self._operations.linearizable
        if (
            self._inherited
            and failure
            and linearizable.corrects(request.range.bucket, request.options, failure)
        ):
            self._inherited = False
            return 0.0
        return super()._ended(failure)

    def _used(self, message: kv_pb2.ScanResponse) -> None:
        super()._used(message)
        self._count_rows(len(message.rows))
        progress = message.progress
        self.progress = ScanProgress(progress.fraction, progress.rows, progress.bytes)
        self.done = message.done
        self._over |= message.done


class Scan(BaseScan[R], Iterable[R]):
    __doc__ = BaseScan.__doc__

    def __init__(
        self,
        operations: Operations,
        request: PreparedScan,
        connections: _blocking.Connections,
        cancellation: _blocking.Cancellation | None,
    ) -> None:
        super().__init__(operations, request)
        self._connections = connections
        self._cancellation = cancellation

    def __iter__(self) -> Iterator[R]:
        return self._connections.run_stream(self, self._cancellation)

    def _count(self) -> int:
        for _ in self:
            pass
        return self.progress.keys


class AsyncScan(BaseScan[R]):
    __doc__ = BaseScan.__doc__

    def __init__(
        self, operations: Operations, request: PreparedScan, connections: _asyncio.Connections
    ) -> None:
        super().__init__(operations, request)
        self._connections = connections

    def __aiter__(self) -> AsyncIterator[R]:
        return self._connections.run_stream(self)

    async def _count(self) -> int:
        async for _ in self:
            pass
        return self.progress.keys
