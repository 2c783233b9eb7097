"""A node doesn't start a write after its start deadline.

That lets the client resend the write to another node, without the risk that a thawed node applies the first
attempt on top of newer writes.
"""

from __future__ import annotations

import math
from typing import Any

from kindred._failure import Failure
from kindred._uploads import Uploads
from kindred.errors import Reason

_WINDOW_MIN_S = 0.4
_WAIT_PER_CALL_S = 0.001
_CLOCK_REFRESH_S = 10.0
CLOCK_LIFETIME_S = 60.0
# Limits the allowance for a probe's round trip, which can include connecting.
_CLOCK_LAG_MAX_S = 0.1

KEY_WRITES = frozenset({"Put", "Delete", "Touch", "Update"})


class ClusterClock:
    """An estimate of the cluster's logical clock. A wrong estimate costs a retry, but is never unsafe."""

    def __init__(self) -> None:
        self.reading = (0, 0.0, 0.0)
        """The clock in microseconds, or 0 if the cluster has none, then the local time and the round trip."""
        self.refresh_at = 0.0
        self.slowest = 0.0
        """The slowest recent write extends the deadlines, so that overload causes no retries."""
        self.calls: set[object] = set()
        """So do the calls in flight, because a burst makes writes wait before any has been slow."""
        self.uploads = Uploads()

    def set(self, now: float, micros: int, round_trip: float) -> None:
        self.reading = (micros, now, min(round_trip, _CLOCK_LAG_MAX_S))
        self.refresh_at = now + _CLOCK_REFRESH_S

    def tick(self, now: float) -> bool:
        """Returns True if the clock needs a probe."""
        self.slowest *= 0.9
        return now >= self.refresh_at


class StartDeadline:
    """Sets the start deadlines of one write's attempts."""

    __slots__ = ("_clock", "_method", "_passes_at", "_request", "_was_late")

    def __init__(self, clock: ClusterClock, method: str, request: Any) -> None:
        self._clock = clock
        self._method = method
        self._request = request
        self._passes_at = math.inf
        self._was_late = False

    def prepare(self, now: float, upload: float) -> float:
        """Sets the next attempt's deadline. Returns how long it must run before it is safe to resend."""
        request, is_update = self._request, self._method == "Update"
        if is_update and all(change.running_total.writer_id for change in request.changes):
            return 0.0  # The sequence number of an exact counter prevents duplicates.
        micros, read_at, lag = self._clock.reading
        if self._was_late or not micros or now - read_at > CLOCK_LIFETIME_S:
            return math.inf
        window = _WINDOW_MIN_S + max(2 * self._clock.slowest, upload)
        window += len(self._clock.calls) * _WAIT_PER_CALL_S
        self._passes_at = now + window
        window += lag
        options = request.options
        start = max(micros + int((now - read_at) * 1e6), options.start_after_micros)
        options.start_by_micros = start + int(window * 1e6)
        # Only the unresponsive node may know whether it has applied a CRDT update, so the update waits.
        return math.inf if is_update else window

    def failed(self, failure: Failure, now: float) -> float:
        """Records a failed attempt, and returns how long the next one must wait."""
        options, hold = self._request.options, 0.0
        # Nodes rely on a CRDT update not being retried before its first deadline has passed.
        is_held = self._method == "Update" and not options.start_after_micros
        # LATE_WRITE arrives as an unspecified reason. Mistaking another reason for it is safe.
        if failure.detail and failure.reason is Reason.UNSPECIFIED and not failure.maybe_applied:
            self._was_late, self._clock.refresh_at = True, 0.0
        elif options.start_by_micros and failure.maybe_applied and (is_held or now >= self._passes_at):
            options.start_after_micros = options.start_by_micros
            hold = self._passes_at + _CLOCK_LAG_MAX_S - now if is_held else 0.0
        options.ClearField("start_by_micros")
        return hold
