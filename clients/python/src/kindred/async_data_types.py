"""CRDTs for the asyncio client. These are the awaitable versions of `kindred.data_types`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable

from kindred._asyncio import Connections
from kindred._data_types import Extreme, Field, Sum, int64
from kindred.errors import KindredError, Outcome
from kindred.values import CounterReading, Value, ValueLike


class _AsyncDataType:
    def __init__(self, field: Field, connections: Connections) -> None:
        self._field = field
        self._connections = connections


class AsyncCounter(_AsyncDataType):
    """A CRDT counter. Concurrent additions are never lost.

    Share one object between tasks. While a call is in flight, the counter combines further additions into
    the next call. Each addition still returns the value right after its own amount.

    Because calls are shared, canceling a waiting task doesn't undo that task's addition. An exact counter is
    the exception: its next call undoes the canceled addition.
    """

    def __init__(self, field: Field, connections: Connections) -> None:
        super().__init__(field, connections)
        self._last: Sum[asyncio.Task[int]] | None = None

    async def add(self, amount: int = 1) -> int:
        """Adds to the counter and returns the new value."""
        amount = int64(amount)
        total = self._last
        # When an event loop ends, it can cancel a call that has not been sent.
        if total is None or total.future.done() or not total.take(amount):
            total = self._last = self._begin(amount, total)
        position = total.last_position
        # Use asyncio.wait so that canceling this caller doesn't cancel the shared task.
        try:
            await asyncio.wait([total.future])
        except asyncio.CancelledError:
            if self._field.exact and not total.take_back(position):
                self._give_up(total.future, amount)
            raise
        return total.value_after(position, total.future.result())

    async def add_once(self, amount: int, request_id: bytes) -> int:
        """Adds to the counter in a call of its own, with your request ID of 16 random bytes.

        If the outcome is unknown, call it again with the same arguments. For 10 minutes, the amount counts
        at most once.
        """
        return await self._connections.run(self._field.add_once(amount, request_id))

    async def subtract(self, amount: int = 1) -> int:
        """Subtracts from the counter and returns the new value."""
        return await self.add(-amount)

    async def value(self) -> int:
        """Reads the counter. Returns 0 if it has never been changed."""
        return await self._connections.run(self._field.count())

    async def read(self) -> CounterReading:
        """Reads the counter's value together with its expiration time."""
        return await self._connections.run(self._field.reading())

    def _give_up(self, future: asyncio.Task[int], amount: int) -> None:
        def ended(_: object) -> None:
            if future.cancelled():
                return
            error = future.exception()
            # The outcome NONE means that the addition was applied, but the new value couldn't be read.
            if error is None or (isinstance(error, KindredError) and error.outcome is Outcome.NONE):
                self._field.give_up(amount)

        if future.done():
            ended(future)
        else:
            future.add_done_callback(ended)

    def _begin(self, amount: int, before: Sum[asyncio.Task[int]] | None) -> Sum[asyncio.Task[int]]:
        async def send() -> int:
            if before is not None and not before.future.done():
                await asyncio.wait([before.future])
            return await self._connections.run(self._field.add(total.send()))

        total = Sum(amount, asyncio.get_running_loop().create_task(send()))
        total.future.add_done_callback(_seen)
        return total


class AsyncSharedSet(_AsyncDataType):
    """A set of strings. An addition wins over a concurrent removal.

    Each method makes one call to the server, regardless of the number of members. An ``async for`` loop
    also makes one call. To use `in` or `len`, first fetch the set with `members()`.
    """

    async def add(self, member: str) -> None:
        """Adds a member, which must be 1 to 1,024 bytes long in UTF-8."""
        await self.update([member])

    async def discard(self, member: str) -> None:
        """Removes a member if it is present."""
        await self.difference_update([member])

    async def update(self, members: Iterable[str]) -> None:
        """Adds all the given members."""
        await self._connections.run(self._field.change_members(add=members))

    async def difference_update(self, members: Iterable[str]) -> None:
        """Removes all the given members."""
        await self._connections.run(self._field.change_members(remove=members))

    async def members(self) -> frozenset[str]:
        """Reads the set."""
        return await self._connections.run(self._field.members())

    async def __aiter__(self) -> AsyncIterator[str]:
        for member in await self.members():
            yield member


class AsyncFlag(_AsyncDataType):
    """A Boolean flag. Enabling it wins over a concurrent `disable`."""

    async def enable(self) -> None:
        """Sets the flag to true."""
        await self._connections.run(self._field.switch(True))

    async def disable(self) -> None:
        """Sets the flag to false."""
        await self._connections.run(self._field.switch(False))

    async def is_enabled(self) -> bool:
        """Reads the flag. Returns False if it has never been enabled."""
        return await self._connections.run(self._field.is_on())


class AsyncRegister(_AsyncDataType):
    """A register, which holds the most recently assigned value."""

    async def assign(self, value: ValueLike) -> None:
        """Replaces the value of the register."""
        await self._connections.run(self._field.assign(value))

    async def value(self) -> Value | None:
        """Reads the register. Returns None if no value has been assigned."""
        return await self._connections.run(self._field.assigned())


class AsyncExtremum(_AsyncDataType):
    """A max or min register, which keeps the largest or smallest number written by any client."""

    def __init__(self, field: Field, connections: Connections, extreme: Extreme) -> None:
        super().__init__(field, connections)
        self._extreme = extreme

    async def offer(self, number: int) -> int:
        """Stores `number` if it is a new maximum (or minimum), and returns the resulting value."""
        return await self._connections.run(self._field.offer(self._extreme, number))

    async def value(self) -> int | None:
        """Reads the register. Returns None if no number has been written."""
        return await self._connections.run(self._field.extreme(self._extreme))


def _seen(task: asyncio.Task[int]) -> None:
    # Retrieve the exception. Otherwise, asyncio would log it as unhandled if all callers were canceled.
    if not task.cancelled():
        task.exception()
