"""The blocking client's locks."""

from __future__ import annotations

import threading
from contextlib import nullcontext
from types import TracebackType
from typing import TYPE_CHECKING

from kindred import _lock
from kindred._blocking import Cancellation, Connections
from kindred._lock import Holding, Turn
from kindred.errors import KindredError
from kindred.transaction import attach
from kindred.values import ValueLike

if TYPE_CHECKING:
    from typing_extensions import Self


class Lock:
    """A lock that is held until it is released or lost. By default, background threads renew it.

    A paused process can lose the lock without noticing. To stay safe, send `token` with every request to
    the protected resource. The resource must remember the highest token it has seen and reject lower ones.
    """

    def __init__(self, connections: Connections, holding: Holding) -> None:
        self.token = holding.token
        """The fencing token, which is greater than that of every previous holder."""
        self.lost = threading.Event()
        """An event that is set when the lock is lost or released. Stop the protected work when it is set."""
        self._connections = connections
        self._holding = holding
        self._released = Cancellation()
        if holding.renews:
            connections.connect_for_renewals()
        for age in _lock.RENEWAL_AGES:
            threading.Thread(
                target=self._renew, args=(age,), name=f"kindred lock {holding.name}", daemon=True
            ).start()

    @property
    def held(self) -> bool:
        """True if no other client can hold the lock at this moment."""
        return self._holding.held and not self.lost.is_set()

    def put(self, key: str | bytes, value: ValueLike) -> None:
        """Stores a value in the lock's bucket and attaches the key to the lock.

        The key vanishes when the lock is released or expires. If that has already happened, this method
        raises a `KindredError` with the reason CONFLICT.
        """
        self._connections.run(attach(self, key, value), None)

    def release(self) -> None:
        """Releases the lock. This is safe even if the lock was lost.

        If the release fails, the lock expires after its TTL.
        """
        self._holding.released = True
        self._released.cancel()
        self.lost.set()
        self._connections.run(_lock.release(self._holding), None)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.release()

    def _renew(self, age: float) -> None:
        try:
            with self._connections.following(self._holding.operations, self._holding.bucket):
                self._connections.run(_lock.keep(self._holding, age), self._released)
        finally:
            self.lost.set()
            self._released.cancel()


def _wait_for_turn(connections: Connections, cancellation: Cancellation | None, turn: Turn) -> bool:
    ended = Cancellation()
    timer = threading.Timer(min(turn.within or 0, threading.TIMEOUT_MAX), ended.cancel)
    timer.daemon = True
    try:
        if turn.within is not None:
            timer.start()
        with cancellation._covers(ended) if cancellation and not turn.leaves else nullcontext():
            for _ in connections.run_stream(turn, ended):
                pass
    except KindredError:
        return False  # The next put reports any problem that lasts.
    finally:
        timer.cancel()
    return True
