"""Mirrors, which serve the keys under a prefix from memory."""

from __future__ import annotations

import asyncio
import threading
from contextlib import nullcontext
from typing import TYPE_CHECKING

from kindred import _asyncio, _blocking
from kindred._mirror import BaseMirror
from kindred._steps import Steps
from kindred._typed import TypedOperations, V

if TYPE_CHECKING:
    from typing_extensions import Self


class Mirror(BaseMirror[V]):
    __doc__ = BaseMirror.__doc__

    def __init__(
        self,
        typed: TypedOperations[V],
        prefix: str | bytes,
        ungrouped: bool,
        connections: _blocking.Connections,
        cancellation: _blocking.Cancellation | None,
    ) -> None:
        loaded = threading.Event()
        super().__init__(typed, prefix, ungrouped, loaded.set)
        self._connections = connections
        self._stop = _blocking.Cancellation()
        try:
            with cancellation._covers(self._stop) if cancellation else nullcontext():
                for steps in (self._follow(), self._check_times()):
                    threading.Thread(
                        target=self._run, args=(steps,), name="kindred mirror", daemon=True
                    ).start()
                loaded.wait()
            self._check_open()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Ends the watch. Reads fail from then on."""
        self._end()
        if not self._owner.has_forked:
            self._stop.cancel()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def _run(self, steps: Steps[None]) -> None:
        try:
            self._connections.run(steps, self._stop)
        except Exception as error:
            self._end(error)
            self._stop.cancel()


class AsyncMirror(BaseMirror[V]):
    __doc__ = BaseMirror.__doc__

    def __init__(
        self,
        typed: TypedOperations[V],
        prefix: str | bytes,
        ungrouped: bool,
        connections: _asyncio.Connections,
    ) -> None:
        self._has_loaded = asyncio.Event()
        super().__init__(typed, prefix, ungrouped, self._has_loaded.set)
        self._connections = connections
        self._tasks = [
            asyncio.create_task(self._run(steps)) for steps in (self._follow(), self._check_times())
        ]

    async def _load(self) -> Self:
        try:
            await self._has_loaded.wait()
            self._check_open()
        except BaseException:
            await self.close()
            raise
        return self

    async def close(self) -> None:
        """Ends the watch. Reads fail from then on."""
        self._end()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.close()

    async def _run(self, steps: Steps[None]) -> None:
        try:
            await self._connections.run(steps)
        except Exception as error:
            self._end(error)
        finally:
            self._end()  # The event loop may be ending, and a mirror that no longer follows must not be read.
