"""Runs a client's updates of one key one after another.

If they raced, each would store and read the siblings of all the others. The queue only saves work, so it
must not fail an update. Every wait has a limit, which keeps a nested update or a stuck function from
blocking the key, and an update's timeout starts after its wait.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future
from dataclasses import dataclass, field

from kindred._steps import Steps, T, Wait

# An update holds up the next one for at most this long, or for a quarter of its own timeout.
_HOLD_MAX_S = 1.0


@dataclass(eq=False, slots=True)
class _Place:
    hold: float
    in_function: Callable[[], bool]
    waiting: Future[None] = field(default_factory=Future)
    """Canceled to end the wait."""
    overdue_at: float | None = None
    """Set when the update becomes the first."""


class UpdateQueue:
    """Thread-safe."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        # The lock is reentrant because the garbage collector can end an abandoned update at any point.
        self._lock = threading.RLock()
        self._by_key: dict[Hashable, list[_Place]] = {}

    def run(
        self, key: Hashable, timeout: float, update: Steps[T], in_function: Callable[[], bool]
    ) -> Steps[T]:
        """Runs `update` when it is first in the queue, is canceled, or has waited for half of `timeout`.

        `in_function` returns True while the caller's function runs.
        """
        place = _Place(min(_HOLD_MAX_S, timeout / 4), in_function)
        give_up_at = self._clock() + timeout / 2
        try:
            with self._lock:
                queue = self._by_key.setdefault(key, [])
                queue.append(place)
            while True:
                seconds = min(self._advance(queue), give_up_at) - self._clock()
                if place.waiting.done() or self._clock() >= give_up_at:
                    return (yield from update)
                yield Wait(place.waiting, max(0.0, seconds))
        finally:
            with self._lock:
                queue = self._by_key.get(key, [])
                if place in queue:
                    queue.remove(place)
                if not queue:
                    self._by_key.pop(key, None)
                self._advance(queue)

    def _advance(self, queue: list[_Place]) -> float:
        """Starts the first update that isn't overdue. Returns when to check again."""
        with self._lock:
            now = self._clock()
            while queue:
                first = queue[0]
                if first.overdue_at is None:
                    first.overdue_at = now + first.hold
                    first.waiting.cancel()
                if now < first.overdue_at or len(queue) == 1:
                    return first.overdue_at
                queue.pop(0)
                # A slow function releases all updates at once. If they passed it one by one, the later ones
                # would read its sibling.
                if first.in_function():
                    while queue:
                        queue.pop(0).waiting.cancel()
            return now
