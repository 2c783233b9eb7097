"""Scans the keys of a bucket, a group or a range."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, NoReturn

import grpc

from kindred import _asyncio, _blocking, _wire
from kindred._checks import check_given, check_options
from kindred._failure import Failure
from kindred._operations import Operations
from kindred._steps import Collect, Steps
from kindred._streams import R, ResumedStream, key_range, token_bytes
from kindred.errors import InvalidRequestError, KindredError
from kindred.options import CountOptions, ReadOptions, ScanOptions
from kindred.v1 import kv_pb2, types_pb2
from kindred.values import KeyState

KEYS = kv_pb2.ScanRequest.CONTENT_KEYS
STATES = kv_pb2.ScanRequest.CONTENT_VERSIONS
COUNT = kv_pb2.ScanRequest.CONTENT_COUNT
GROUPS = kv_pb2.ScanRequest.CONTENT_GROUPS

_GROUPS_NAMED_MAX = 10


@dataclass(frozen=True, slots=True)
class Row:
    """A key or a folder in `scan_rows`."""

    key: bytes
    """A folder's key is its prefix, including the delimiter. It is empty if the folder is a whole group."""
    group: str = ""
    """The key's group, or an empty string."""
    is_folder: bool = False
    state: KeyState | None = None
    """None for a folder, and unless you pass ``values=True``."""


class ScanProgress(NamedTuple):
    """The progress of a scan, including any progress made before the scan was resumed."""

    fraction: float
    """The fraction of the bucket that has been scanned, from 0 to 1."""
    keys: int
    """The number of keys found."""
    size: int
    """The total size of the keys found, in bytes. It includes their values if the scan yields values."""


@dataclass(frozen=True)
class PreparedScan(Generic[R]):
    request: kv_pb2.ScanRequest
    inherited: bool
    """True if the request's consistency level is the client's default."""
    item_of: Callable[[kv_pb2.ScanRow], R]
    """If it raises a `KindredError`, the scan raises the first such error after its last item."""
    has_groups: bool
    """True if the items have room for a key's group."""


def key_of(row: kv_pb2.ScanRow) -> bytes:
    return _wire.key_name(row.key)


def pair_of(row: kv_pb2.ScanRow) -> tuple[bytes, KeyState]:
    return _wire.key_name(row.key), _wire.key_state(row.result)


def row_of(row: kv_pb2.ScanRow) -> Row:
    state = _wire.key_state(row.result) if row.HasField("result") else None
    return Row(_wire.key_name(row.key), _wire.group_name(row.key), row.folder, state)


SKIP: Any = object()
"""The item of a row that the scan leaves out."""


def scan_request(
    operations: Operations,
    content: kv_pb2.ScanRequest.Content.ValueType,
    bucket: str,
    options: ScanOptions,
    item_of: Callable[[kv_pb2.ScanRow], R],
    *,
    has_groups: bool = False,
    delimiter: str | bytes | None = None,
) -> PreparedScan[R]:
    check_given(delimiter=delimiter)
    if delimiter is not None and not delimiter:
        raise InvalidRequestError("delimiter must not be empty")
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
        delimiter=_wire.key_bytes(delimiter) if delimiter else None,
    )
    return PreparedScan(request, options.get("read") is None, item_of, has_groups)


def groups_request(operations: Operations, bucket: str, limit: int | None = None) -> PreparedScan[str]:
    if _wire.split_place(bucket)[1]:
        raise InvalidRequestError(f'"{bucket}" is a group; to list groups, pass only the bucket')
    return scan_request(
        operations, GROUPS, bucket, {"limit": limit}, lambda row: _wire.group_name(row.key), has_groups=True
    )


def reject_groups(operations: Operations, met: types_pb2.Key, bucket: str, advice: str) -> Steps[NoReturn]:
    """Fails a call on a whole bucket that has met a grouped key, but has no room for its group."""
    found = yield Collect(BaseScan(operations, groups_request(operations, bucket, _GROUPS_NAMED_MAX)))
    groups = found if isinstance(found, list) and found else [_wire.group_name(met)]
    raise KindredError(
        f'bucket "{_wire.bucket_name(bucket)}" has keys in groups, such as {", ".join(map(repr, groups))}; '
        f"pass ungrouped=True to leave them out, or {advice}",
        code=grpc.StatusCode.FAILED_PRECONDITION,
    )


class BaseScan(ResumedStream[R]):
    """A scan that yields each key once. Keys are in byte order.

    A whole bucket has its ungrouped keys first, and then one group after another. Only `scan_rows` can tell
    you a key's group, so the other scans of a whole bucket raise a `KindredError` when they reach a group.
    The scan fetches more keys only as you consume them.

    If you iterate over the scan again, it continues from `resume_token`, which points after the last key
    that you have received.
    """

    _method = "Scan"
    _silence_max = 60.0  # A node normally reports progress every second.
    _request: kv_pb2.ScanRequest

    def __init__(self, operations: Operations, request: PreparedScan[R]) -> None:
        super().__init__(operations, request.request)
        self._item_of = request.item_of
        self._rejects_groups = not request.has_groups and not request.request.range.HasField("group")
        self._grouped: types_pb2.Key | None = None
        self._unreadable: KindredError | None = None
        self._inherited = request.inherited
        self._limit = request.request.limit
        """The limit that was left before the current message."""
        self.done = False
        """True if the scan has found all keys."""
        self.progress = ScanProgress(0.0, 0, 0)

    def _items_of(self, message: kv_pb2.ScanResponse) -> Iterable[R]:
        request, item_of = self._request, self._item_of
        self._limit, is_tree = request.limit, bool(request.delimiter)
        for received, row in enumerate(message.rows, 1):
            if self._rejects_groups and row.key.group:
                self._grouped, self._over = row.key, True
                return
            if is_tree and not row.folder:
                self._check_level(row.key)
            if token := row.resume_token:
                request.resume_token = token
                if self._limit:
                    self._count_rows(received)
            try:
                item = item_of(row)
            except KindredError as error:
                self._unreadable = self._unreadable or error
                continue
            if item is not SKIP:
                yield item

    def _check_level(self, key: types_pb2.Key) -> None:
        """Raises if the key belongs in a folder, which shows that the node has ignored the delimiter."""
        keys, delimiter = self._request.range, self._request.delimiter
        if (key.group and not keys.group) or delimiter in _wire.key_name(key)[len(keys.prefix) :]:
            message = "the node doesn't support a delimiter; upgrade the cluster"
            raise KindredError(message, code=grpc.StatusCode.UNIMPLEMENTED)

    def _conclude(self) -> Steps[None]:
        if self._grouped is not None:
            advice = 'use scan_rows, or address each of groups() as "bucket/group"'
            yield from reject_groups(self._operations, self._grouped, self._request.range.bucket, advice)
        error, self._unreadable = self._unreadable, None
        if error is not None:
            raise error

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
        if self._grouped is not None:
            return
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
        request: PreparedScan[R],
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
        self, operations: Operations, request: PreparedScan[R], connections: _asyncio.Connections
    ) -> None:
        super().__init__(operations, request)
        self._connections = connections

    def __aiter__(self) -> AsyncIterator[R]:
        return self._connections.run_stream(self)

    async def _count(self) -> int:
        async for _ in self:
            pass
        return self.progress.keys
