"""Limits the calls in flight to one endpoint, by number or by size. The other calls wait here, oldest first.

docs/adr/0029-automatic-batching.md in the Kindred repository explains the limits.
"""

from __future__ import annotations

import threading
import time
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass

# By default, a node runs at most 1,024 operations of a stream at once.
CALLS_MAX = 512
# A call whose values are larger than this waits in a second window, which counts bytes.
SMALL_BYTES_MAX = 4 * 1024
LARGE_WINDOW_BYTES = 4 * 1024 * 1024
LARGE_WEIGHT_MIN = 64 * 1024
# Until the endpoint has served a stream, each call that leaves the window is a unary RPC.
_PROBING_CALLS_MAX = 64
# If calls wait and none has ended for this long, those in flight stop counting, so that stuck calls can't
# block the endpoint.
STUCK_S = 1.0
# That time is counted in ticks, so that it doesn't pass while the client itself is too busy to read results.
_STUCK_TICKS = 4
# A call that has waited isn't sent with less of its timeout left, because it would probably end with an
# unknown outcome.
_TIMEOUT_SHARE_MIN = 0.1


@dataclass(eq=False, slots=True)
class Slot:
    """A call's place among those in flight."""

    generation: int
    weight: int
    entered_at: float


@dataclass(eq=False, slots=True)
class Waiter:
    wake: Callable[[], object]
    deadline: float
    timeout: float
    weight: int
    slot: Slot | None = None
    done: bool = False


class CallWindow:
    """Thread-safe. Each call must pass its slot to `leave` once."""

    def __init__(self, limit: int = CALLS_MAX) -> None:
        self.waiting: OrderedDict[Waiter, None] = OrderedDict()
        self._lock = threading.RLock()
        self._weight = 0
        """The weight of the calls that entered in this generation, which ends when they are stuck."""
        self._generation = 0
        self._limit = limit
        self._last_took = 0.0
        self._idle_ticks = 0
        self._tick_at = 0.0

    def try_enter(self, weight: int = 1) -> Slot | None:
        """Returns None if the call must wait."""
        with self._lock:
            return self._enter(weight) if not self.waiting and self._has_room(weight) else None

    def wait(self, timeout: float, wake: Callable[[], object], weight: int = 1) -> Waiter:
        """Queues a call. `wake` is called once, when the waiter gets its slot or is canceled."""
        now = time.monotonic()
        waiter = Waiter(wake, now + timeout, timeout, weight)
        with self._lock:
            if not self.waiting:
                self._idle_ticks, self._tick_at = 0, now + STUCK_S / _STUCK_TICKS
            self.waiting[waiter] = None
            self._admit()
        return waiter

    def cancel(self, waiter: Waiter) -> None:
        """Ends a wait, unless the waiter already has its slot."""
        with self._lock:
            if not waiter.done:
                self.waiting.pop(waiter, None)
                waiter.done = True
                waiter.wake()
                self._admit()  # A lighter call may fit.

    def leave(self, slot: Slot | None, *, succeeded: bool = False) -> None:
        if slot is not None:
            with self._lock:
                if succeeded:
                    self._last_took = time.monotonic() - slot.entered_at
                if slot.generation == self._generation:
                    self._weight -= slot.weight
                    self._idle_ticks = 0
                    self._admit()

    def set_probing(self, is_probing: bool) -> None:
        """Narrows the window while the client checks whether the endpoint serves streams."""
        with self._lock:
            self._limit = _PROBING_CALLS_MAX if is_probing else CALLS_MAX
            self._admit()

    def check_stuck(self) -> float:
        """Gives up on the calls in flight if they are stuck. Returns the time until the next check."""
        with self._lock:
            now = time.monotonic()
            if now >= self._tick_at:
                self._idle_ticks, self._tick_at = self._idle_ticks + 1, now + STUCK_S / _STUCK_TICKS
                if self.waiting and self._idle_ticks >= _STUCK_TICKS:
                    self._idle_ticks, self._weight, self._generation = 0, 0, self._generation + 1
                    self.set_probing(False)
            return self._tick_at - now

    def _has_room(self, weight: int) -> bool:
        return not self._weight or self._weight + weight <= self._limit

    def _enter(self, weight: int) -> Slot:
        self._weight += weight
        return Slot(self._generation, weight, time.monotonic())

    def _admit(self) -> None:
        while self.waiting and self._has_room(next(iter(self.waiting)).weight):
            waiter, _ = self.waiting.popitem(last=False)
            needed = max(waiter.timeout * _TIMEOUT_SHARE_MIN, min(2 * self._last_took, waiter.timeout / 2))
            if waiter.deadline - time.monotonic() >= needed:
                waiter.slot, waiter.done = self._enter(waiter.weight), True
                waiter.wake()
