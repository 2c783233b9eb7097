"""Decides which endpoints to probe and eject. Every client runs conformance/ejection-policy.json."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

# A probe is late if it takes this many times as long as the fastest one, plus the margin and the distance.
_LATE_FACTOR = 4
LATE_MARGIN_S = 0.025
_DISTANCE_MAX_S = 0.2
# This margin is much longer, so that a node that is merely busy gets to finish its calls.
_SILENT_MARGIN_S = 0.3
# A full link drops packets, and TCP delivers nothing until it has resent them.
_FULL_LINK_MARGIN_S = 1.5
# Moving a watch is expensive. If thousands of them left after a short pause, they would overload the
# next node.
_DOWN_S = 3.0
_TICKS_TO_EJECT = 2
_TICKS_TO_READMIT = 8
_STREAM_PROBE_INTERVAL_S = 0.25
# A watch waits out seconds of silence anyway, and every probe costs its node a wake-up.
_WATCH_PROBE_INTERVAL_S = 1.0
# This limit keeps a client of a large, busy cluster from adding much to its load.
_PROBES_PER_TICK_MAX = 8


@dataclass(slots=True, eq=False)
class EndpointHealth:
    """What the probes have shown about one endpoint."""

    ejected: bool = False
    """True if the endpoint is a last resort."""
    busy: bool = False
    """True if the endpoint is ejected, but still responds to probes."""
    unresponsive: bool = False
    """True if the endpoint's calls should move to another one."""
    down: bool = False
    """True if the endpoint's watches should move too."""
    has_waiting_call: bool = False
    """The caller sets this field and the next two before each tick."""
    has_stream: bool = False
    """True if a stream other than a watch is open."""
    has_watch: bool = False
    streak: int = 0
    """The number of consecutive ticks that contradict `ejected`."""
    probing: bool = False
    probes_sent: int = 0
    sent_at: float = -math.inf
    ended_at: float = -math.inf
    silent_since: float | None = None
    """The start of the first probe after the last response."""
    progress_at: float = -math.inf
    """The caller sets this when a call or a second probe succeeds. A probe can wait behind other calls."""
    round_trip: float = 0.0
    """Zero unless a probe has succeeded since the last tick."""
    distance: float = 0.0
    """The shortest round trip so far."""

    @property
    def may_lead(self) -> bool:
        """True if a leader should get its writes. Its followers are less busy, but would forward them."""
        return not self.ejected or self.busy

    def fills_link(self, now: float) -> bool:
        """Returns True if there was recent progress, long after a probe that is still waiting."""
        waited = 0.0 if self.silent_since is None else self.progress_at - self.silent_since
        return waited > _SILENT_MARGIN_S and now - self.progress_at <= _FULL_LINK_MARGIN_S

    def probe_sent(self, now: float) -> None:
        self.probing, self.sent_at = True, now
        self.probes_sent += 1
        if self.silent_since is None:
            self.silent_since = now

    def probe_ended(self, now: float, *, responded: bool) -> None:
        self.probing, self.ended_at = False, now
        if responded:
            self.round_trip, self.silent_since = max(now - self.sent_at, 1e-9), None
            self.distance = min(self.distance or _DISTANCE_MAX_S, self.round_trip)


def judge(now: float, endpoints: Sequence[EndpointHealth]) -> None:
    """Ejects and readmits endpoints. If none has responded, the client may be at fault, so all stay."""
    responses = [(each.ejected, each.round_trip) for each in endpoints if each.round_trip]
    _, fastest = min(responses, default=(False, 0.0))
    room = max(1, len(endpoints) // 3) - sum(each.ejected for each in endpoints)
    margin = _FULL_LINK_MARGIN_S if any(each.fills_link(now) for each in endpoints) else _SILENT_MARGIN_S
    for health in endpoints:
        round_trip, health.round_trip = health.round_trip, 0.0
        health.unresponsive = health.down = False
        silence = 0.0 if health.silent_since is None else now - health.silent_since
        health.busy &= silence <= _SILENT_MARGIN_S
        if not fastest:
            continue
        late = max(round_trip, silence) > _LATE_FACTOR * fastest + LATE_MARGIN_S + health.distance
        stalled = min(silence, now - health.progress_at)
        silent = stalled > _LATE_FACTOR * fastest + margin
        if late or round_trip:
            health.streak = 0 if late == health.ejected else health.streak + 1
        if health.ejected and health.streak >= _TICKS_TO_READMIT:
            health.ejected, health.streak = False, 0
        elif not health.ejected and health.streak >= _TICKS_TO_EJECT and (silent or room > 0):
            health.ejected, health.streak = True, 0
            room -= 1
        health.busy = health.ejected and (health.busy or round_trip > 0)
        health.unresponsive = health.ejected and silent
        health.down = health.unresponsive and stalled > _DOWN_S


def due_for_probe(
    now: float, endpoints: Sequence[EndpointHealth], *, needs_other: bool
) -> list[EndpointHealth]:
    """Returns the suspects, and one other endpoint if a comparison or the caller needs one."""
    due, others = [], []
    for health in endpoints:
        silent = health.silent_since is not None
        suspect = health.has_waiting_call or silent or health.ejected or health.streak > 0
        is_streaming = health.has_stream or health.has_watch
        # An endpoint that stays down needs no comparison, so an outage adds no load to the others.
        stays_down = health.ejected and silent and not health.has_waiting_call and not is_streaming
        needs_other |= suspect and not stays_down
        interval = _STREAM_PROBE_INTERVAL_S if health.has_stream else _WATCH_PROBE_INTERVAL_S
        if suspect or (is_streaming and now - health.sent_at >= interval):
            due.append(health)
        else:
            others.append(health)
    if needs_other and others:
        due.append(min(others, key=lambda each: each.sent_at))

    def turn(health: EndpointHealth) -> tuple[bool, float]:
        # Endpoints whose calls are stuck go first, and the others take turns.
        return not (health.has_waiting_call and now - health.progress_at > _SILENT_MARGIN_S), health.sent_at

    return sorted((each for each in due if not each.probing), key=turn)[:_PROBES_PER_TICK_MAX]
