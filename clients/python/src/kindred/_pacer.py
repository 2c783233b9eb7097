"""Spreads the start of a burst over several iterations of the event loop.

The tasks of a burst all start in one iteration. With thousands of them, it would take seconds, in which
the client couldn't renew a lock or read a response.
"""

from __future__ import annotations

import asyncio
from collections import deque

from kindred._call_window import CALLS_MAX

STARTS_PER_ITERATION = 128


class Pacer:
    def __init__(self) -> None:
        self.operations: list[None] = []
        """One item for each running operation. Unlike a number, a list can change without a lock."""
        self._waiting: dict[asyncio.AbstractEventLoop, deque[asyncio.Future[None]]] = {}

    @property
    def is_crowded(self) -> bool:
        return len(self.operations) > CALLS_MAX

    async def wait(self) -> None:
        """Waits for an iteration that has room for one more call. The oldest call starts first."""
        loop = asyncio.get_running_loop()
        if loop not in self._waiting:
            self._waiting[loop] = deque()
            loop.call_soon(self._start_some, loop)
        started = loop.create_future()
        self._waiting[loop].append(started)
        await started

    def _start_some(self, loop: asyncio.AbstractEventLoop) -> None:
        waiting = self._waiting[loop]
        for _ in range(min(STARTS_PER_ITERATION, len(waiting))):
            if not (started := waiting.popleft()).cancelled():
                started.set_result(None)
        if waiting:
            loop.call_soon(self._start_some, loop)
        else:
            del self._waiting[loop]
