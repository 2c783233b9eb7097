"""Limits the calls in flight to one endpoint, by number or by size. The other calls wait here, oldest first.

docs/adr/0029-automatic-batching.md in the Kindred repository explains the limits.
"""

from __future__ import annotations

import math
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
# How far the wait may extend the default timeout. It bounds the queue of a program that is always faster than
# its cluster.
GRACE_S = 60.0
# Until the endpoint has served a stream, each call that leaves the window is a unary RPC.
_PROBING_CALLS_MAX = 64
# A round of slower calls halves the window, and one of quicker successes doubles it. A cold or busy node
# would time out a full window.
_SLOW_S = 0.5
# If calls wait and none has ended for this long, a narrow window doubles, and the calls in a full one stop
# counting. Stuck calls therefore can't block the endpoint.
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
    queued_at: float
    timeout: float
    weight: int
    grace: float
    """The limit of `extension`."""
    extension: float = 0.0
    """How far the wait has extended the timeout."""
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
        self._limit: float = limit
        self._limit_max = limit
        self.last_took = 0.0
        """The duration of the last successful call."""
        self._succeeded_at = -math.inf
        self._idle_ticks = 0
        self._tick_at = 0.0

    def try_enter(self, weight: int = 1) -> Slot | None:
        """Returns None if the call must wait."""
        with self._lock:
            return self._enter(weight) if not self.waiting and self._has_room(weight) else None

    def wait(self, timeout: float, wake: Callable[[], object], weight: int = 1, grace: float = 0.0) -> Waiter:
        """Queues a call. `wake` is called once, when the waiter gets its slot or is canceled."""
        now = time.monotonic()
        waiter = Waiter(wake, now, timeout, weight, grace)
        with self._lock:
            if not self.waiting:
                self._idle_ticks, self._tick_at = 0, now + STUCK_S / _STUCK_TICKS
            self.waiting[waiter] = None
            self._admit()
        return waiter

    def time_left(self, waiter: Waiter) -> float:
        """Extends a queued call's timeout by its wait, and returns the time until its deadline.

        Only the wait up to the last success counts, so a call behind stuck calls still times out.
        """
        with self._lock:
            if waiter in self.waiting:
                waiter.extension = max(0.0, min(self._succeeded_at - waiter.queued_at, waiter.grace))
            return waiter.queued_at + waiter.timeout + waiter.extension - time.monotonic()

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
                now = time.monotonic()
                if succeeded:
                    self._succeeded_at, self.last_took = now, now - slot.entered_at
                if self._limit_max == CALLS_MAX and now - slot.entered_at > _SLOW_S:
                    self._limit = max(self._limit - 0.5, _PROBING_CALLS_MAX)
                elif succeeded:
                    self._limit = min(self._limit + 1, self._limit_max)
                if slot.generation == self._generation:
                    self._weight -= slot.weight
                    self._idle_ticks = 0
                    self._admit()

    def set_probing(self, is_probing: bool) -> None:
        """Narrows the window while the client checks whether the endpoint serves streams."""
        with self._lock:
            self._limit = self._limit_max = _PROBING_CALLS_MAX if is_probing else CALLS_MAX
            self._admit()

    def widen_gradually(self) -> None:
        """Ends the probe, and lets quick successes widen the window."""
        with self._lock:
            self._limit_max = CALLS_MAX

    def check_stuck(self) -> float:
        """Gives up on the calls in flight if they are stuck. Returns the time until the next check."""
        with self._lock:
            now = time.monotonic()
            if now >= self._tick_at:
                self._idle_ticks, self._tick_at = self._idle_ticks + 1, now + STUCK_S / _STUCK_TICKS
                if self.waiting and self._idle_ticks >= _STUCK_TICKS:
                    self._idle_ticks = 0
                    if math.ceil(self._limit) >= CALLS_MAX:
                        self._weight, self._generation = 0, self._generation + 1
                    self._limit, self._limit_max = min(2 * self._limit, CALLS_MAX), CALLS_MAX
                    self._admit()
            return self._tick_at - now

    def _has_room(self, weight: int) -> bool:
        return not self._weight or self._weight + weight <= math.ceil(self._limit)

    def _enter(self, weight: int) -> Slot:
        self._weight += weight
        return Slot(self._generation, weight, time.monotonic())

    def _admit(self) -> None:
        while self.waiting and self._has_room((waiter := next(iter(self.waiting))).weight):
            left = self.time_left(waiter)
            self.waiting.pop(waiter, None)
            needed = max(waiter.timeout * _TIMEOUT_SHARE_MIN, min(2 * self.last_took, waiter.timeout / 2))
            if left >= needed:
                waiter.slot, waiter.done = self._enter(waiter.weight), True
                waiter.wake()
