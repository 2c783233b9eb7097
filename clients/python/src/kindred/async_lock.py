"""The asyncio client's locks."""

from __future__ import annotations

import asyncio
from types import TracebackType
from typing import TYPE_CHECKING

from kindred import _lock
from kindred._asyncio import Connections
from kindred._lock import Holding, Turn
from kindred.errors import KindredError
from kindred.transaction import attach
from kindred.values import ValueLike

if TYPE_CHECKING:
    from typing_extensions import Self


class AsyncLock:
    """A lock that is held until it is released or lost. By default, background tasks renew it.

    A paused process can lose the lock without noticing. To stay safe, send `token` with every request to
    the protected resource. The resource must remember the highest token it has seen and reject lower ones.
    """

    def __init__(self, connections: Connections, holding: Holding) -> None:
        self.token = holding.token
        """The fencing token, which is greater than that of every previous holder."""
        self.lost = asyncio.Event()
        """An event that is set when the lock is lost or released. Stop the protected work when it is set."""
        self._connections = connections
        self._holding = holding
        if holding.renews:
            connections.connect_for_renewals()
        self._renewers = [asyncio.create_task(self._renew(age)) for age in _lock.RENEWAL_AGES]

    @property
    def held(self) -> bool:
        """True if no other client can hold the lock at this moment."""
        return self._holding.held and not self.lost.is_set()

    async def put(self, key: str | bytes, value: ValueLike) -> None:
        """Stores a value in the lock's bucket and attaches the key to the lock.

        The key vanishes when the lock is released or expires. If that has already happened, this method
        raises a `KindredError` with the reason CONFLICT.
        """
        await self._connections.run(attach(self, key, value))

    async def release(self) -> None:
        """Releases the lock. This is safe even if the lock was lost.

        The release continues if the task is canceled. If it fails, the lock expires after its TTL.
        """
        self._holding.released = True
        self._end()
        await asyncio.shield(self._connections.clean_up(_lock.release(self._holding)))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.release()

    async def _renew(self, age: float) -> None:
        try:
            with self._connections.following(self._holding.operations, self._holding.bucket):
                await self._connections.run(_lock.keep(self._holding, age))
        finally:
            self._end()

    def _end(self) -> None:
        self.lost.set()
        for renewer in self._renewers:
            renewer.cancel()


async def _wait_for_turn(connections: Connections, turn: Turn) -> bool:
    try:
        await asyncio.wait_for(anext(connections.run_stream(turn), True), turn.within)
    except (KindredError, asyncio.TimeoutError):
        return False  # The next put reports any problem that lasts.
    return True
