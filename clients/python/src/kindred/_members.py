"""Keeps a client that only watches or holds a lock up to date on the cluster's members.

A busy client learns them from its placement tables. Without this, a quiet one would lose its cluster once all
of its endpoints had been replaced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from kindred._channels import Transport
from kindred._operations import Operations
from kindred._steps import Collect, Sleep, Steps
from kindred._streams import OneStream
from kindred.errors import KindredError
from kindred.v1 import topology_pb2

# A short watch or lock isn't worth a request.
_FIRST_ASK_AFTER_S = 1.0
_RETRY_AFTER_S = 1.0
_NO_MEMBERS_PAUSE_S = 60.0
_ASK_INTERVAL_MIN_S = 0.1


class _NextChange(OneStream[None]):
    """Ends when the topology differs from the one that this object has last seen."""

    _method = "WatchTopology"
    _is_watch = True
    # The nodes' identities can change without a message, so the client asks again after this long.
    _silence_max = 30.0

    def __init__(self, operations: Operations) -> None:
        super().__init__(operations, topology_pb2.WatchTopologyRequest())
        self._seen: object = None

    def _pick(self, load: Callable[[str], int]) -> int:
        # Nodes can disagree about each other's states, so moving between them would look like a change.
        return self._operations.endpoints.pick(() if self._seen is None else (self._endpoint,))

    def _items_of(self, message: topology_pb2.WatchTopologyResponse) -> Iterable[None]:
        topology = message.topology
        seen = (topology.epoch, [(node.id, node.address, node.state) for node in topology.nodes])
        self._over, self._seen = seen != self._seen, seen
        return [None] if self._over else []


def follow_members(users: Mapping[object, tuple[Operations, str]], transport: Transport) -> Steps[None]:
    """Runs until it is canceled. `users` has the operations and the bucket of each watch and lock."""
    pause, change = _FIRST_ASK_AFTER_S, None
    while not (yield Sleep(pause)) and (current := list(users.values())):
        operations, bucket = current[0]
        if transport.instrumented and operations.placements is None:
            return
        try:
            yield from operations.endpoints.regions.wait(operations.settings.timeout)
        except KindredError:
            pause = _RETRY_AFTER_S  # The watch or the lock reports why the client has no cluster.
            continue
        is_offered = yield from operations.learn_members(bucket)
        if is_offered:
            change = change or _NextChange(operations)
            pause = _ASK_INTERVAL_MIN_S if (yield Collect(change)) == [None] else _RETRY_AFTER_S
        else:
            pause = _RETRY_AFTER_S if is_offered is None else _NO_MEMBERS_PAUSE_S
