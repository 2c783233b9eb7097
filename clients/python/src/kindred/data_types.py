"""CRDTs for the blocking client: counters, sets, flags and registers, including max and min registers.

A change is sent as an operation, such as "add 1", rather than as the resulting value. Each change takes
one call and needs no prior read. Concurrent changes don't create siblings.
"""

# tools/unasync.py generates the methods that async_data_types.py also has, except for constructors and
# those marked as handwritten. To change one, edit that file and run run/generate.

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator
from concurrent.futures import Future

import grpc

from kindred._blocking import Cancellation, Connections
from kindred._data_types import Extreme, Field, Sum, int64
from kindred.errors import KindredError, Outcome
from kindred.values import CounterReading, Value, ValueLike


class _DataType:
    def __init__(self, field: Field, connections: Connections, cancellation: Cancellation | None) -> None:
        self._field = field
        self._connections = connections
        self._cancellation = cancellation


class Counter(_DataType):
    """A CRDT counter. Concurrent additions are never lost.

    Share one object between threads. While a call is in flight, the counter combines further additions
    into the next call. Each addition still returns the value right after its own amount.
    """

    def __init__(self, field: Field, connections: Connections, cancellation: Cancellation | None) -> None:
        super().__init__(field, connections, cancellation)
        self._lock = threading.Lock()
        self._last: Sum[Future[int]] | None = None

    # Handwritten, because it synchronizes threads.
    def add(self, amount: int = 1) -> int:
        """Adds to the counter and returns the new value."""
        amount = int64(amount)
        with self._lock:
            before = self._last
            joined = before if before is not None and before.take(amount) else None
            total = self._last = joined or Sum(amount, Future())
            position = total.last_position
        if joined is None:
            self._send(total, before)
        return total.value_after(position, total.future.result())

    def add_once(self, amount: int, request_id: bytes) -> int:
        """Adds to the counter in a call of its own, with your request ID of 16 random bytes.

        If the outcome is unknown, call it again with the same arguments. For 10 minutes, the amount counts
        at most once.
        """
        return self._connections.run(self._field.add_once(amount, request_id), self._cancellation)

    def subtract(self, amount: int = 1) -> int:
        """Subtracts from the counter and returns the new value."""
        return self.add(-amount)

    def value(self) -> int:
        """Reads the counter. Returns 0 if it has never been changed."""
        return self._connections.run(self._field.count(), self._cancellation)

    def read(self) -> CounterReading:
        """Reads the counter's value together with its expiration time."""
        return self._connections.run(self._field.reading(), self._cancellation)

    def _send(self, total: Sum[Future[int]], before: Sum[Future[int]] | None) -> None:
        try:
            if before is not None:
                before.future.exception()  # Waits for the previous call without raising its error.
        except BaseException:
            # Only this thread was interrupted. Other threads may be waiting for this call, so make the call
            # from a new thread.
            threading.Thread(target=self._send, args=(total, before), daemon=True).start()
            raise
        try:
            with self._lock:
                amount = total.send()
            total.future.set_result(self._connections.run(self._field.add(amount), self._cancellation))
        except Exception as error:
            total.future.set_exception(error)
        except BaseException:
            # The interruption applies only to this thread, so give the other threads that share the call an
            # ordinary `KindredError`.
            with self._lock:
                total.send()
            total.future.set_exception(
                KindredError(
                    "the thread that made the call was interrupted",
                    code=grpc.StatusCode.CANCELLED,
                    outcome=Outcome.UNKNOWN,
                )
            )
            raise


class SharedSet(_DataType):
    """A set of strings. An addition wins over a concurrent removal.

    Each method makes one call, regardless of the number of members. `in`, `len`, ``if tags:`` and a loop
    each make one call that reads the whole set. ``list(tags)`` and ``sorted(tags)`` make two, because they
    get the length first. To query the set repeatedly, fetch it once with `members()`.
    """

    def add(self, member: str) -> None:
        """Adds a member, which must be 1 to 1,024 bytes long in UTF-8."""
        self.update([member])

    def discard(self, member: str) -> None:
        """Removes a member if it is present."""
        self.difference_update([member])

    def update(self, members: Iterable[str]) -> None:
        """Adds all the given members."""
        self._connections.run(self._field.change_members(add=members), self._cancellation)

    def difference_update(self, members: Iterable[str]) -> None:
        """Removes all the given members."""
        self._connections.run(self._field.change_members(remove=members), self._cancellation)

    def members(self) -> frozenset[str]:
        """Reads the set."""
        return self._connections.run(self._field.members(), self._cancellation)

    def __contains__(self, member: object) -> bool:
        return member in self.members()

    # Handwritten, because it reads the set at once instead of on the first iteration.
    def __iter__(self) -> Iterator[str]:
        return iter(self.members())

    def __len__(self) -> int:
        return len(self.members())


class Flag(_DataType):
    """A Boolean flag. Enabling it wins over a concurrent `disable`."""

    def enable(self) -> None:
        """Sets the flag to true."""
        self._connections.run(self._field.switch(True), self._cancellation)

    def disable(self) -> None:
        """Sets the flag to false."""
        self._connections.run(self._field.switch(False), self._cancellation)

    def is_enabled(self) -> bool:
        """Reads the flag. Returns False if it has never been enabled."""
        return self._connections.run(self._field.is_on(), self._cancellation)


class Register(_DataType):
    """A register, which holds the most recently assigned value."""

    def assign(self, value: ValueLike) -> None:
        """Replaces the value of the register."""
        self._connections.run(self._field.assign(value), self._cancellation)

    def value(self) -> Value | None:
        """Reads the register. Returns None if no value has been assigned."""
        return self._connections.run(self._field.assigned(), self._cancellation)


class Extremum(_DataType):
    """A max or min register, which keeps the largest or smallest number written by any client."""

    def __init__(
        self, field: Field, connections: Connections, cancellation: Cancellation | None, extreme: Extreme
    ) -> None:
        super().__init__(field, connections, cancellation)
        self._extreme = extreme

    def offer(self, number: int) -> int:
        """Stores `number` if it is a new maximum (or minimum), and returns the resulting value."""
        return self._connections.run(self._field.offer(self._extreme, number), self._cancellation)

    def value(self) -> int | None:
        """Reads the register. Returns None if no number has been written."""
        return self._connections.run(self._field.extreme(self._extreme), self._cancellation)
