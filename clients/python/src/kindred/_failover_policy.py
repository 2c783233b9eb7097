"""Decides which region a client uses. Every client runs the cases in conformance/failover-policy.json."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

_SWITCH_AFTER_S = 2.0
_RETURN_AFTER_S = 60.0
_LAG_MAX_S = 30.0


class NodeHealth(NamedTuple):
    """The state of a node that responded to a probe."""

    region: str
    ready: bool
    lag: float
    """The node's largest replication lag in seconds. It is infinite if a lag is unproven."""


class FailoverPolicy:
    def __init__(self, regions: Sequence[str]) -> None:
        """`regions` holds the home region, followed by the failover regions."""
        self.regions = regions
        self.region = regions[0]
        self.switching = False
        """True if the current region has no ready node, and another region is about to take over."""
        self._down_since: float | None = None
        self._healthy_since: float | None = None

    def observe(self, now: float, nodes: Sequence[NodeHealth]) -> None:
        """Takes the responses to one round of probes."""
        home = self.regions[0]
        ready = [node for node in nodes if node.ready]
        usable = [region for region in self.regions if any(node.region == region for node in ready)]
        if home not in usable or any(node.region == home and node.lag >= _LAG_MAX_S for node in ready):
            self._healthy_since = None
        elif self._healthy_since is None:
            self._healthy_since = now
        if self._down_since is None:
            self._down_since = now
        if self._healthy_since is not None and now - self._healthy_since >= _RETURN_AFTER_S:
            self.region = home
        elif usable and self.region not in usable and now - self._down_since >= _SWITCH_AFTER_S:
            self.region = usable[0]
        # The two seconds don't run while no region is usable, because the client's own network may be down.
        self.switching = bool(usable) and self.region not in usable
        if not self.switching:
            self._down_since = None
