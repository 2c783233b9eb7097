"""Limits the first attempts in flight to one endpoint. The other calls wait here, oldest first.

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
    """The calls that entered a window since it last gave up on stuck calls."""

    calls: int = 0


@dataclass(eq=False, slots=True)
class Waiter:
    wake: Callable[[], object]
    send_by: float
    slot: Slot | None = None
    done: bool = False


class CallWindow:
    """Thread-safe. Each call must pass its slot to `leave` once."""

    def __init__(self) -> None:
        self.waiting: OrderedDict[Waiter, None] = OrderedDict()
        self._lock = threading.RLock()
        self._counted = Slot()
        self._limit = CALLS_MAX
        self._idle_ticks = 0
        self._tick_at = 0.0

    def try_enter(self) -> Slot | None:
        """Returns None if the call must wait."""
        with self._lock:
            if self._counted.calls >= self._limit:
                return None
            self._counted.calls += 1
            return self._counted

    def wait(self, timeout: float, wake: Callable[[], object]) -> Waiter:
        """Queues a call. `wake` is called once, when the waiter gets its slot or is canceled."""
        now = time.monotonic()
        waiter = Waiter(wake, now + timeout * (1 - _TIMEOUT_SHARE_MIN))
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

    def leave(self, slot: Slot | None) -> None:
        if slot is not None:
            with self._lock:
                slot.calls -= 1
                if self.waiting and slot is self._counted:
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
                    self._idle_ticks, self._counted = 0, Slot()
                    self.set_probing(False)
            return self._tick_at - now

    def _admit(self) -> None:
        while self.waiting and self._counted.calls < self._limit:
            waiter, _ = self.waiting.popitem(last=False)
            if time.monotonic() < waiter.send_by:
                waiter.slot, waiter.done = self.try_enter(), True
                waiter.wake()
