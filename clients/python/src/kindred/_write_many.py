"""Splits any number of writes into batches, and tracks the outcome of each key."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import grpc

from kindred import _batch, _wire
from kindred._batch import Batch, BatchItem, Mutation, Put
from kindred._operations import Operations
from kindred.errors import KindredError, Outcome, WriteManyError
from kindred.values import PutResult

# The server's limit. Even with the longest keys, such a batch stays below the limit on a message's size.
BATCH_KEYS_MAX = 1_000
_BATCH_BYTES_MAX = 1 << 20


class WriteMany:
    """One call of `put_many` or `delete_many`. Report the results of each batch before taking the next."""

    def __init__(self, operations: Operations, writes: Sequence[tuple[str | bytes, Mutation]]) -> None:
        # A batch applies the writes to one key in no particular order, so only the last one is sent.
        self._writes = list({mutation.key: (key, mutation) for key, mutation in writes}.values())
        self._operations = operations
        self._start = 0
        self._awaited: set[int] = set()
        self._failures: dict[int, KindredError] = {}

    def batches(self) -> Iterator[Batch[PutResult]]:
        """Yields the batches. After one that has a failure, it raises `WriteManyError`."""
        while self._start < len(self._writes):
            end = self._end_of_batch()
            self._awaited = set(range(self._start, end))
            mutations = [mutation for _, mutation in self._writes[self._start : end]]
            yield _batch.batch_write(self._operations, mutations, None)
            if self._failures:
                raise self._error(end)
            self._start = end

    def item_ended(self, item: BatchItem[PutResult]) -> None:
        self._awaited.discard(self._start + item.index)
        if isinstance(item.result, KindredError):
            self._failures[self._start + item.index] = item.result

    def batch_failed(self, error: KindredError) -> None:
        self._failures |= dict.fromkeys(self._awaited, error)

    def _end_of_batch(self) -> int:
        end, size = min(len(self._writes), self._start + BATCH_KEYS_MAX), 0
        for index in range(self._start, end):
            size += _size(self._writes[index][1])
            if size > _BATCH_BYTES_MAX and index > self._start:
                return index
        return end

    def _error(self, sent: int) -> WriteManyError:
        unsent = KindredError(
            "the write was not sent, because an earlier one failed",
            code=grpc.StatusCode.ABORTED,
            outcome=Outcome.NOT_APPLIED,
        )
        failures = self._failures | dict.fromkeys(range(sent, len(self._writes)), unsent)
        failed = {self._writes[index][0]: failures[index] for index in sorted(failures)}
        return WriteManyError(failed, len(self._writes))


def _size(mutation: Mutation) -> int:
    if not isinstance(mutation, Put):
        return len(mutation.key)
    value = _wire.value_of(mutation.value)
    return len(mutation.key) + len(value.data) + len(value.content_type)
