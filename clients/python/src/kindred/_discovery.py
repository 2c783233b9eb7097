"""Explains why a client uses only its own endpoints."""

from __future__ import annotations

import time

from kindred._channels import log
from kindred.v1.topology_pb2 import GetPlacementResponse

TURNED_OFF = "direct routing is turned off in this client"
_NO_REASON = "the cluster offers no members"
_UNREACHABLE_AFTER_S = 3.0


class Discovery:
    """What a client has learned about the members that it wasn't given."""

    def __init__(self) -> None:
        self.has_verified_member = False
        self._off_reason: str | None = None
        self._dialed_at: dict[str, float] = {}
        self._warned = False

    @property
    def problem(self) -> str | None:
        return self._off_reason or self._unreachable()

    def received(self, table: GetPlacementResponse) -> None:
        if any(node.identity for node in table.nodes):
            self._off_reason = None
            return
        self._off_reason = table.discovery_off_reason or _NO_REASON
        if table.discovery_warning:
            self._warn(self._off_reason)

    def dialing(self, address: str) -> bool:
        """Records an attempt to connect. Returns True if the member's result could clear the problem."""
        if self.has_verified_member or address in self._dialed_at:
            return False
        self._dialed_at[address] = time.monotonic()
        return True

    def member_was_unusable(self) -> None:
        if not self._warned and (problem := self._unreachable()):
            self._warn(problem)

    def _unreachable(self) -> str | None:
        if self.has_verified_member or not self._dialed_at:
            return None
        address, dialed_at = next(iter(self._dialed_at.copy().items()))
        if time.monotonic() - dialed_at < _UNREACHABLE_AFTER_S:
            return None
        return (
            f"no discovered member is reachable, such as {address}; allow connections to the members' client "
            "ports, including the shards' ports"
        )

    def _warn(self, problem: str) -> None:
        warned, self._warned = self._warned, True
        if not warned:
            log.warning("Kindred discovery is off, so this client uses only its endpoints: %s", problem)
