"""Increments an exact counter until stopped. One suite request per addition would be too slow."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import kindred
from testee import codec
from testee.codec import Json

_BURST_THREADS_MAX = 600


class _Adder:
    def __init__(self) -> None:
        self.acknowledged = 0
        self.unknown = 0
        self._over = False

    def _failed(self, error: kindred.KindredError) -> None:
        # The outcome NONE means that the addition counts, but the new value couldn't be read.
        self.acknowledged += error.outcome is kindred.Outcome.NONE
        self.unknown += error.outcome is kindred.Outcome.UNKNOWN


class ThreadAdder(_Adder):
    """Increments the counter from several threads with the blocking client."""

    def __init__(self, counter: kindred.Counter, in_progress: int) -> None:
        super().__init__()
        self._counter = counter
        self._lock = threading.Lock()
        self._threads = [
            threading.Thread(target=self._add_until_stopped, daemon=True) for _ in range(in_progress)
        ]
        for thread in self._threads:
            thread.start()

    def end(self) -> None:
        """Stops adding and waits for the in-flight additions."""
        self._over = True
        for thread in self._threads:
            thread.join()

    def _add_until_stopped(self) -> None:
        acknowledged = 0
        while not self._over:
            try:
                self._counter.add()
                acknowledged += 1
            except kindred.KindredError as error:
                with self._lock:
                    self._failed(error)
        with self._lock:
            self.acknowledged += acknowledged


class TaskAdder(_Adder):
    """Increments the counter from several tasks with the asyncio client."""

    def __init__(self, counter: kindred.AsyncCounter, in_progress: int) -> None:
        super().__init__()
        self._counter = counter
        loop = asyncio.get_running_loop()
        self._tasks = [loop.create_task(self._add_until_stopped()) for _ in range(in_progress)]

    async def end(self) -> None:
        """Stops adding and waits for the in-flight additions."""
        self._over = True
        await asyncio.gather(*self._tasks)

    async def _add_until_stopped(self) -> None:
        while not self._over:
            try:
                await self._counter.add()
                self.acknowledged += 1
            except kindred.KindredError as error:
                self._failed(error)


async def burst(client: Any, request: Json) -> Json:
    """Starts many puts at once. A blocking program has a pool of threads for that."""
    prefix, value = codec.to_bytes(request["prefix"]), bytes(request["valueBytes"])
    keys = [prefix + str(number).encode() for number in range(request["count"])]
    results: list[Any]
    if isinstance(client, kindred.AsyncClient):
        results = await asyncio.gather(
            *(client.put(request["bucket"], key, value) for key in keys), return_exceptions=True
        )
    else:
        with ThreadPoolExecutor(_BURST_THREADS_MAX) as pool:
            futures = [pool.submit(client.put, request["bucket"], key, value) for key in keys]
        results = [future.exception() for future in futures]
    outcomes = [result.outcome for result in results if isinstance(result, BaseException)]  # type: ignore[attr-defined]
    not_applied = outcomes.count(kindred.Outcome.NOT_APPLIED)
    return {
        "succeeded": len(keys) - len(outcomes),
        "notApplied": not_applied,
        "unknown": len(outcomes) - not_applied,
    }
