"""The results of `batch_write`, which is sent whether or not they are read."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Generator, Iterable, Iterator
from contextlib import suppress
from typing import Any

from kindred._asyncio import Connections
from kindred._batch import Batch, BatchItem
from kindred._unread import UnreadFailures
from kindred.errors import BatchError, KindredError
from kindred.values import PutResult

# The event loop holds only weak references to its tasks.
_in_flight: set[asyncio.Task[BatchResults]] = set()


class BatchResults(Iterator[BatchItem[PutResult]]):
    """The results of a finished batch. Call `results`, or iterate to handle each item's failure yourself.

    Both raise the error of a batch that failed as a whole. If you drop the results without having seen a
    failure, the client logs it to the ``kindred`` logger, and its `close` raises it.
    """

    def __init__(
        self,
        items: list[BatchItem[PutResult]],
        failure: KindredError | None = None,
        dropped: UnreadFailures | None = None,
    ) -> None:
        self._dropped = dropped or UnreadFailures()
        self._items = sorted(items, key=lambda item: item.index)
        self._unread = deque(self._items)
        self._failure = self._unread_failure = failure

    def results(self) -> list[PutResult]:
        """Returns the results in the order of the mutations. Raises `BatchError` if any of them failed."""
        self._unread.clear()
        self._unread_failure = None
        if self._failure is not None:
            raise self._failure
        results = [item.result for item in self._items]
        if any(isinstance(result, KindredError) for result in results):
            raise BatchError(results)
        return [result for result in results if isinstance(result, PutResult)]

    def __next__(self) -> BatchItem[PutResult]:
        if self._unread:
            item = self._unread.popleft()
            if isinstance(item.result, KindredError):
                self._dropped = UnreadFailures()  # The caller knows that the batch has failed.
            return item
        failure, self._unread_failure = self._unread_failure, None
        raise failure or StopIteration

    def __del__(self) -> None:
        error = self._unread_failure
        if error is None and any(isinstance(item.result, KindredError) for item in self._unread):
            error = BatchError([item.result for item in self._items])
        if error is not None:
            self._dropped.add(error)


def finish(run: Iterable[BatchItem[PutResult]], dropped: UnreadFailures) -> BatchResults:
    """Runs a blocking batch to its end."""
    items: list[BatchItem[PutResult]] = []
    try:
        items.extend(run)
    except KindredError as error:
        return BatchResults(items, _detached(error), dropped)
    return BatchResults(items, None, dropped)


def _detached(error: KindredError) -> KindredError:
    """A traceback refers to the callers' frames, which could keep dropped results alive past `close`."""
    return error.with_traceback(None)


class AsyncBatchResults(AsyncIterator[BatchItem[PutResult]]):
    """A batch in flight. Await it, or use ``async for`` to handle each item's failure yourself.

    Awaiting it returns the results in the order of the mutations, and raises `BatchError` if any of them
    failed. If you do neither, the client logs any failure, and its `close` raises it.
    """

    def __init__(self, connections: Connections, batch: Batch[PutResult]) -> None:
        self._connections = connections
        self._batch = batch
        self._task: asyncio.Task[BatchResults] | None = None
        # Outside an event loop, the batch can't be sent until it is awaited.
        with suppress(RuntimeError):
            connections.finish_before_closing(self._sent())

    def __await__(self) -> Generator[Any, None, list[PutResult]]:
        return (yield from self._awaited().__await__()).results()

    async def __anext__(self) -> BatchItem[PutResult]:
        for item in await self._awaited():
            return item
        raise StopAsyncIteration

    def _awaited(self) -> asyncio.Task[BatchResults]:
        # Closing the client cancels a batch that has a reader, like any other operation.
        self._connections.unawaited.discard(self._sent())
        return self._sent()

    def _sent(self) -> asyncio.Task[BatchResults]:
        if self._task is None:
            self._task = asyncio.get_running_loop().create_task(_send(self._connections, self._batch))
            _in_flight.add(self._task)
            self._task.add_done_callback(_in_flight.discard)
        return self._task


async def _send(connections: Connections, batch: Batch[PutResult]) -> BatchResults:
    items: list[BatchItem[PutResult]] = []
    try:
        async for item in connections.run_batch(batch):
            items.append(item)
    except KindredError as error:
        return BatchResults(items, _detached(error), connections.unread)
    return BatchResults(items, None, connections.unread)
