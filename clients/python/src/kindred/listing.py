"""The generators that a typed bucket returns, which also tell you the state of their scan or watch."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Generator
from datetime import datetime
from typing import Any

from kindred import _asyncio, _blocking
from kindred._streams import R, ResumedStream
from kindred.watch import BaseWatch


class _Resumable:
    _stream: ResumedStream[Any]

    @property
    def resume_token(self) -> str:
        """A token for resuming after the items that you have consumed."""
        return self._stream.resume_token


class _Watched:
    _stream: Any

    @property
    def disconnected_since(self) -> datetime | None:
        """When the watch lost its connection, or None while it has one."""
        watch: BaseWatch[Any] = self._stream
        return watch.disconnected_since


class Listing(_Resumable, Generator[R, None, None]):
    """A generator of keys or entries. To get the next page, pass its `resume_token` to the same method."""

    def __init__(
        self,
        stream: ResumedStream[R],
        connections: _blocking.Connections,
        cancellation: _blocking.Cancellation | None,
    ) -> None:
        self._stream = stream
        self._items = connections.run_stream(stream, cancellation)

    def __iter__(self) -> Generator[R, None, None]:  # noqa: PYI058
        return self._items

    def send(self, value: None) -> R:
        return self._items.send(value)

    def throw(self, *error: Any) -> R:
        return self._items.throw(*error)


class AsyncListing(_Resumable, AsyncGenerator[R, None]):
    """The asyncio version of `Listing`."""

    def __init__(self, stream: ResumedStream[R], connections: _asyncio.Connections) -> None:
        self._stream = stream
        self._items = connections.run_stream(stream)

    def __aiter__(self) -> AsyncIterator[R]:
        return self._items

    async def asend(self, value: None) -> R:
        return await self._items.asend(value)

    async def athrow(self, *error: Any) -> R:
        return await self._items.athrow(*error)


class BucketWatch(Listing[R], _Watched):
    """A generator of the events of a typed bucket."""


class AsyncBucketWatch(AsyncListing[R], _Watched):
    """The asyncio version of `BucketWatch`."""
