"""Resumes an interrupted server stream, on another node if one is available."""

from __future__ import annotations

import base64
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, Generic, TypeVar

import grpc

from kindred import _wire
from kindred._attempts import DELAY_MAX_S, Attempts
from kindred._failure import Failure
from kindred._operations import Operations
from kindred._steps import Steps
from kindred.errors import InvalidRequestError
from kindred.options import RangeOptions
from kindred.v1 import types_pb2

R = TypeVar("R")


class ResumedStream(ABC, Generic[R]):
    """A sequence of items that can span several streaming calls.

    Call `_start` whenever the caller starts iterating. Until `_over` is true, send the request that
    `_begin` returns to `_endpoint`. Pass each message to `_items`, and then to `_used` after the caller
    has consumed those items. When the call ends, call `_ended`, which returns the delay before the next
    call. Finally, run `_conclude`.
    """

    _method: str
    """The name of the stub method."""
    _silence_max: float
    """How many seconds to wait for a message before reconnecting.

    A proxy responds to keepalive pings itself, so only silence reveals a frozen node behind it.
    """

    _is_watch = False
    """True if the stream waits out a few seconds of silence before it leaves its node."""
    _lasts_in: str | None = None
    """The bucket of a stream that lasts indefinitely, during which the client follows the members."""

    def __init__(self, operations: Operations, request: Any) -> None:
        self._operations = operations
        self._request = request
        self._attempts: Attempts | None = None
        self._tried: list[int] = []
        self._endpoint = 0
        self._switches = 0
        self._over = False
        self._delivered = False

    @property
    def resume_token(self) -> str:
        """A token for resuming after the items that you have consumed. It works on any node.

        A scan repeats no key. A watch may deliver its last few changes again.
        """
        return base64.urlsafe_b64encode(self._request.resume_token).decode().rstrip("=")

    def _start(self) -> None:
        """Resets the retry state, so that each new iterator gets the full timeout."""
        self._attempts = None
        self._tried = []

    def _wait_for_region(self) -> Steps[None]:
        return self._operations.endpoints.regions.wait(self._operations.settings.timeout)

    def _begin(self, load: Callable[[str], int]) -> Any:
        """Returns the next request. `load` returns the number of this client's streams to an address."""
        self._switches = self._operations.endpoints.regions.switches
        self._endpoint = self._pick(load)
        self._delivered = False
        return self._request

    def _has_moved(self) -> bool:
        """Returns True if the client has left the call's cluster or region, which cancels the call."""
        regions = self._operations.endpoints.regions
        return regions.switches != self._switches or not regions.allows(self._endpoint)

    def _pick(self, load: Callable[[str], int]) -> int:
        return self._operations.endpoints.pick((), self._tried)

    def _items(self, message: Any) -> Iterable[R]:
        self._start()
        self._delivered = True
        return self._items_of(message)

    @abstractmethod
    def _items_of(self, message: Any) -> Iterable[R]: ...

    def _used(self, message: Any) -> None:
        self._request.resume_token = message.resume_token

    def _conclude(self) -> Steps[None]:
        """Raises any error that had to wait for the last item."""
        yield from ()

    def _resume_within(self) -> float:
        """Returns how long the stream may take to resume."""
        return self._operations.settings.timeout

    def _ended(self, failure: Failure | None) -> float:
        """Returns the delay before resuming. Raises on a permanent failure or when it takes too long."""
        operations = self._operations
        if failure and not failure.closed and self._has_moved():
            failure = None
        failure = failure or Failure(grpc.StatusCode.UNAVAILABLE, "the server ended the stream")
        # A node ends a stream when the stream's access token expires. If the stream has delivered a message,
        # its token was valid at first, so reopen the stream with the client's current token. If the token is
        # rejected before the first message, the failure is permanent.
        if self._delivered and failure.code is grpc.StatusCode.UNAUTHENTICATED:
            failure = replace(failure, token_expired=True)
        operations.endpoints.cluster.failed(self._endpoint, failure)
        if failure.broken:
            operations.endpoints.broke(self._endpoint)
        now = operations.clock()
        if self._attempts is None:
            self._attempts = Attempts(sys.maxsize, now + self._resume_within(), write=False)
        if failure.over_quota:
            self._attempts.deadline = now + max(failure.retry_after, DELAY_MAX_S) + self._resume_within()
        address = operations.endpoints.addresses[self._endpoint]
        delay = self._attempts.failed(failure, address, now, operations.jitter())
        if delay is None:
            raise self._attempts.error()
        # An endless stream must be able to return to a member that it has tried before.
        self._tried = [*self._tried, self._endpoint][-operations.endpoints.configured :]
        return delay


class OneStream(ResumedStream[R]):
    """A stream that isn't resumed. Each iteration makes one call, and raises if that call fails."""

    def _start(self) -> None:
        super()._start()
        self._over = False

    def _resume_within(self) -> float:
        return 0.0

    def _used(self, message: Any) -> None:
        pass


def key_range(bucket: str, bounds: RangeOptions) -> types_pb2.KeyRange:
    prefix, start, end = bounds.get("prefix") or b"", bounds.get("start") or b"", bounds.get("end") or b""
    key = _wire.key_bytes
    name, group = _wire.split_place(bucket)
    # An empty group selects the ungrouped keys, and no group selects the whole bucket.
    is_whole = not (group or prefix or start or end or bounds.get("ungrouped"))
    return types_pb2.KeyRange(
        bucket=name,
        group=None if is_whole else group.encode(),
        prefix=key(prefix),
        start=key(start),
        end=key(end),
    )


def token_bytes(text: str | None) -> bytes:
    if text is None:
        return b""
    try:
        return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
    except ValueError as error:
        raise InvalidRequestError(f"invalid resume_token for a scan or watch: {text!r}") from error
