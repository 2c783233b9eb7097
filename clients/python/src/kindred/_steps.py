"""The I/O steps of an operation. An operation is a generator that yields steps for a client to execute.

The blocking and asyncio clients run the same operations and differ only in how they execute a step.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Generator
from concurrent.futures import Future
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from google.protobuf.message import Message

from kindred._trace import Trace
from kindred.v1.kv_pb2 import DeleteRequest, PutRequest, TouchRequest
from kindred.v1.types_pb2 import CONSISTENCY_LEVEL_LINEARIZABLE

if TYPE_CHECKING:
    from kindred._streams import ResumedStream

T = TypeVar("T")


def is_for_lease(request: Message) -> bool:
    """Returns True if a request has the form in which a lock's holder renews or releases it."""
    return (
        isinstance(request, (TouchRequest, DeleteRequest))
        and bool(request.context)
        and request.options.consistency == CONSISTENCY_LEVEL_LINEARIZABLE
    )


@dataclass(slots=True)
class Call:
    """Makes a unary call. The generator receives the response or a `Failure`."""

    method: str
    """The name of the stub method."""
    request: Message
    endpoint: int
    timeout: float
    batchable: bool = False
    """True if the call may share a stream with concurrent calls."""
    trace: Trace = ()
    window: float = math.inf
    """How long the call must run before it is safe to resend."""
    prepare: Callable[[float], float] | None = None
    """Sets the start deadline again after a wait. It receives the time, and returns the new `window`."""
    may_move: bool = False
    """True if the call may get the reply `MOVED`."""
    waited: float = 0.0
    """Set to how long the call waited for its endpoint to have room."""
    grace: float = 0.0
    """How far that wait may extend the timeout."""
    extension: float = 0.0
    """Set to how far it did."""
    value_bytes: int = 0
    """The size of the values in a put or transaction."""

    @property
    def is_for_lease(self) -> bool:
        return is_for_lease(self.request)

    @property
    def takes_lock(self) -> bool:
        """The put that acquires a lock never waits, because the lease counts from before the wait."""
        return isinstance(self.request, PutRequest) and self.request.HasField("waiter_id")

    def unary_after(self, seconds: float) -> Call:
        """Returns the same attempt as a unary RPC, with the time that is left."""
        return Call(
            self.method,
            self.request,
            self.endpoint,
            self.timeout - seconds,
            trace=self.trace,
            window=self.window,
        )


@dataclass(frozen=True, slots=True)
class Probe:
    """Waits until an endpoint responds to a probe or is ejected. The generator receives None."""

    endpoint: int
    timeout: float


@dataclass(frozen=True, slots=True)
class Sleep:
    """Waits for `seconds`. The generator receives True if another thread has canceled the operation."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Wait:
    """Waits for `seconds`, or until another operation cancels `waiting`. The generator receives None."""

    waiting: Future[None]
    seconds: float


@dataclass(frozen=True, slots=True)
class Apply:
    """Calls a user callback, which may be async in `AsyncClient`. The generator receives its result."""

    function: Callable[..., Any]
    argument: Any


@dataclass(frozen=True, slots=True)
class Background:
    """Starts optional steps without waiting for them. The generator receives None."""

    steps: Steps[None]


@dataclass(frozen=True, slots=True)
class Collect:
    """Runs a stream to its end. The generator receives the list of its items, or its `KindredError`."""

    stream: ResumedStream[Any]


Step: TypeAlias = Call | Probe | Sleep | Wait | Apply | Background | Collect

Steps: TypeAlias = Generator[Step, Any, T]
"""An operation that returns T."""
