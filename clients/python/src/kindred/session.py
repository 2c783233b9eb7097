"""The blocking client's sessions."""

# tools/unasync.py generates the methods that async_session.py also has, except for constructors and
# those marked as handwritten. To change one, edit that file and run run/generate.

from __future__ import annotations

import copy
import threading
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

import grpc

from kindred._blocking import Cancellation
from kindred._session import SessionKey, SessionOperations, session_key
from kindred._steps import Steps, T
from kindred._update import Change
from kindred.errors import KindredError, Outcome
from kindred.options import (
    ReadOptions,
    WriteOptions,
)
from kindred.resolvers import Resolver
from kindred.values import (
    GetResult,
    PutResult,
    UpdateResult,
    ValueLike,
)

if TYPE_CHECKING:
    from typing_extensions import Self

    from kindred.client import Client


class Session:
    """A session that tracks the context of each key. Operations on the same key run one at a time.

    An operation that can't start within the client's `timeout` fails without being sent.
    """

    def __init__(self, client: Client, keys_max: int) -> None:
        self._client = client
        self._operations = SessionOperations(client._operations, keys_max)
        self._queues = _KeyQueues()

    def with_cancellation(self, cancellation: Cancellation) -> Self:
        """Returns a view of this session that can be canceled by `cancellation`."""
        other = copy.copy(self)
        other._client = self._client.with_cancellation(cancellation)
        return other

    # Handwritten, because a read that times out in the queue has the outcome NONE.
    def get(self, bucket: str, key: str | bytes, *, read: ReadOptions | None = None) -> GetResult:
        """Reads a key. The result is never older than what this session has already seen."""
        return self._run_queued(bucket, key, self._operations.get(bucket, key, read), Outcome.NONE)

    # Handwritten, because the outcome of a timeout in the queue depends on the request ID.
    def put(
        self,
        bucket: str,
        key: str | bytes,
        value: ValueLike,
        *,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        write: WriteOptions | None = None,
    ) -> PutResult:
        """Stores a value, replacing the versions that this session has seen.

        The write is blind if the session hasn't seen the key.
        """
        steps = self._operations.put(
            bucket, key, value, ttl=ttl, expire_time=expire_time, keep_expiry=keep_expiry, write=write
        )
        return self._run_queued(bucket, key, steps, _unsent_outcome(write))

    # Handwritten, because the outcome of a timeout in the queue depends on the request ID.
    def delete(self, bucket: str, key: str | bytes, *, write: WriteOptions | None = None) -> PutResult:
        """Deletes the versions of a key that this session has seen.

        The delete is blind if the session hasn't seen the key.
        """
        steps = self._operations.delete(bucket, key, write=write)
        return self._run_queued(bucket, key, steps, _unsent_outcome(write))

    def update(
        self,
        bucket: str,
        key: str | bytes,
        change: Change,
        *,
        resolver: Resolver | None = None,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        read: ReadOptions | None = None,
        write: WriteOptions | None = None,
    ) -> UpdateResult:
        """Like `Client.update`, but the read is never older than what this session has seen."""
        steps = self._operations.update(
            bucket,
            key,
            change,
            resolver=resolver,
            ttl=ttl,
            expire_time=expire_time,
            keep_expiry=keep_expiry,
            read=read,
            write=write,
        )
        return self._run_queued(bucket, key, steps)

    # Handwritten, because it synchronizes threads.
    def _run_queued(
        self, bucket: str, key: str | bytes, steps: Steps[T], unsent: Outcome = Outcome.NOT_APPLIED
    ) -> T:
        """Runs `steps` after earlier operations on the key have finished.

        `steps` is a generator, so it doesn't look up the session's context for the key until it runs.
        """
        client = self._client
        with self._queues.take(session_key(bucket, key)) as ticket:
            with client._cancellation._covers(ticket) if client._cancellation else nullcontext():
                if not ticket.wait(client._operations.settings.timeout):
                    raise KindredError(
                        "timed out waiting for the session's earlier operations on this key",
                        code=grpc.StatusCode.DEADLINE_EXCEEDED,
                        outcome=unsent,
                    )
            # A canceled operation can get here before it reaches the front of the queue. That is safe,
            # because it sends no request.
            return client._connections.run(steps, client._cancellation)


def _unsent_outcome(write: WriteOptions | None) -> Outcome:
    """If the caller supplied the request ID, an earlier call may have applied the write."""
    is_resent = isinstance(write, WriteOptions) and write.request_id is not None
    return Outcome.UNKNOWN if is_resent else Outcome.NOT_APPLIED


class _Ticket(threading.Event):
    """A position in a key's queue. The event is set when the ticket reaches the front or is canceled."""

    def cancel(self) -> None:
        self.set()


class _KeyQueues:
    """A FIFO queue for each key that is in use. Only the operation at the front can run."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._queues: dict[SessionKey, list[_Ticket]] = {}

    @contextmanager
    def take(self, key: SessionKey) -> Iterator[_Ticket]:
        """Joins a key's queue and yields a ticket to wait on. Leaves the queue on exit."""
        ticket = _Ticket()
        with self._guard:
            queue = self._queues.setdefault(key, [])
            queue.append(ticket)
            queue[0].set()
        try:
            yield ticket
        finally:
            with self._guard:
                queue.remove(ticket)
                if queue:
                    queue[0].set()
                else:
                    del self._queues[key]
