"""Keeps a client within the cluster that most of its endpoints belong to.

A survey probes every listed endpoint for its cluster's UID. Each call then names the chosen UID, and a node
of another cluster rejects the call, which starts a new survey.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import grpc

from kindred._channels import log
from kindred._failure import SILENT_CODES, Failure
from kindred._steps import Sleep, Steps
from kindred.errors import DeadlineError, KindredError, Outcome

CLUSTER_HEADER = "kindred-cluster"
"""The name of the request header, of the probe's trailer, and of the field in a rejection's detail."""
SURVEY_TIMEOUT_S = 5.0
# How long a survey waits for the other endpoints after the first response.
_GRACE_S = 0.5
_INTERVAL_S = 60.0
_DISPUTED_INTERVAL_S = 1.0
_UNDECIDED = "the client is still waiting for its endpoints to report their cluster"

Vote = Callable[[str | None], None]
"""Receives an endpoint's UID, "" if the node has none, or None if it didn't respond."""


def vote_of(code: grpc.StatusCode, trailers: Iterable[Any] | None) -> str | None:
    """Converts the end of a probe to a vote."""
    if code.name in SILENT_CODES:
        return None
    return next((str(value) for name, value in trailers or () if name == CLUSTER_HEADER), "")


@dataclass(slots=True)
class _Survey:
    ends_at: float
    fresh: list[str | None] = field(default_factory=list)


class ClusterChoice:
    """Thread-safe. It has no timers, so the calls that pass through it start and end the surveys."""

    def __init__(self, addresses: Sequence[str], on_decided: Callable[[bool], None]) -> None:
        """`on_decided` runs after each count, and receives True if the client has left its cluster."""
        self.header: tuple[tuple[str, str], ...] = ()
        self.foreign: frozenset[int] = frozenset()
        """The endpoints that are known to belong to another cluster than the majority."""
        self.ask: Callable[[int, Vote], None] = lambda _index, vote: vote("")
        """Starts a probe of an endpoint."""
        self.timeout = math.inf
        """The timeout of the client's calls, of which a survey's grace period may use half."""
        self._addresses = addresses
        self._on_decided = on_decided
        self._lock = threading.RLock()
        self._votes: dict[int, str] = {}
        """An endpoint that is down keeps its vote, so that an outage can't move the client."""
        self._disagreement = ""
        self._tie = ""
        self._in_doubt = False
        """True if calls must wait for a survey."""
        self._survey: _Survey | None = None
        self._due_at = 0.0 if len(addresses) > 1 else math.inf

    @property
    def is_settled(self) -> bool:
        """True if a call can skip `wait`."""
        return time.monotonic() < self._due_at and not self._tie

    @property
    def failure(self) -> Failure | None:
        """Why a call must not be sent, after `settle`."""
        problem = self._tie or (_UNDECIDED if self._in_doubt and not self.header else "")
        return Failure(grpc.StatusCode.UNAVAILABLE, problem, sent=False) if problem else None

    def forget_survey(self) -> None:
        """Lets a forked child start its own survey, because the parent's probes never end there."""
        self._survey = None

    def discovered(self) -> None:
        """A client with one endpoint needs surveys only once it has discovered other members."""
        if self._due_at == math.inf:
            self._due_at = 0.0

    def failed(self, endpoint: int, failure: Failure) -> None:
        """Makes calls wait for a new survey if a listed endpoint says that it belongs to another cluster."""
        if failure.detail is None or failure.detail.field != CLUSTER_HEADER:
            return
        with self._lock:
            if endpoint < len(self._addresses) and endpoint not in self.foreign and not self._tie:
                self._in_doubt, self._due_at = True, 0.0

    def wait(self, timeout: float, outcome: Outcome, request_id: bytes = b"") -> Steps[None]:
        """Works like `settle`, but raises an error with `outcome` if the call must not be sent."""
        code = yield from self.settle(timeout)
        if code is not None or self._tie:
            kind = DeadlineError if code is grpc.StatusCode.DEADLINE_EXCEEDED else KindredError
            code = code or grpc.StatusCode.UNAVAILABLE
            raise kind(self._tie or _UNDECIDED, code=code, outcome=outcome, request_id=request_id)

    def settle(self, timeout: float) -> Steps[grpc.StatusCode | None]:
        """Starts a survey if one is due, and waits for it if necessary. Returns a code if it gave up."""
        started_at = time.monotonic()
        if started_at < self._due_at:
            return None
        survey = self._current()
        while survey is not None and self._is_awaited(survey):
            waited = time.monotonic() - started_at
            if waited >= timeout:
                return grpc.StatusCode.DEADLINE_EXCEEDED
            if (yield Sleep(min(max(0.001, waited / 4), 0.02))):
                return grpc.StatusCode.CANCELLED
        return None

    def _current(self) -> _Survey | None:
        with self._lock:
            now = time.monotonic()
            if self._survey is not None or now < self._due_at:
                return self._survey
            self._in_doubt |= not self._votes and len(self._addresses) > 1
            survey = self._survey = _Survey(now + SURVEY_TIMEOUT_S)
        for endpoint in range(len(self._addresses)):
            self.ask(endpoint, partial(self._voted, survey, endpoint))
        return survey

    def _is_awaited(self, survey: _Survey) -> bool:
        with self._lock:
            if survey is self._survey and time.monotonic() >= survey.ends_at:
                self._survey, self._in_doubt = None, False
                self._decide()
            return survey is self._survey and self._in_doubt

    def _voted(self, survey: _Survey, endpoint: int, uid: str | None) -> None:
        with self._lock:
            count = len(self._addresses)
            survey.fresh.append(uid)
            if uid is not None:
                self._votes[endpoint] = uid
                survey.ends_at = min(survey.ends_at, time.monotonic() + min(_GRACE_S, self.timeout / 2))
                if self._survey is None:
                    self._decide()
            if len(survey.fresh) == count or (uid is not None and 2 * survey.fresh.count(uid) > count):
                survey.ends_at = 0.0
            self._is_awaited(survey)

    def _decide(self) -> None:
        votes = {endpoint: uid for endpoint, uid in sorted(self._votes.items()) if uid}
        clusters: dict[str, list[str]] = {}
        for endpoint, uid in votes.items():
            clusters.setdefault(uid, []).append(self._addresses[endpoint])
        winner = next((uid for uid, at in clusters.items() if 2 * len(at) > len(votes)), "")
        names = "; ".join(f"cluster {uid} at {', '.join(at)}" for uid, at in clusters.items())
        disagreement = f"the endpoints belong to different clusters ({names})" if len(clusters) > 1 else ""
        if winner and disagreement and disagreement != self._disagreement:
            log.warning("Kindred: %s, so this client uses only cluster %s", disagreement, winner)
        before, self._disagreement = self.header, disagreement
        self.foreign = frozenset(endpoint for endpoint, uid in votes.items() if winner and uid != winner)
        if winner or not disagreement:
            self.header = ((CLUSTER_HEADER, winner),) if winner else ()
        self._on_decided(bool(before) and before != self.header)
        self._tie = f"{disagreement}, and none has a majority" if disagreement and not winner else ""
        if self._votes and not self._in_doubt:
            self._due_at = time.monotonic() + (_DISPUTED_INTERVAL_S if disagreement else _INTERVAL_S)
