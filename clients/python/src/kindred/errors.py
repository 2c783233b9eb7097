"""Errors, their reasons, and the outcomes of failed writes."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, fields
from datetime import timedelta
from typing import TYPE_CHECKING, Any, TypeVar

import grpc

if TYPE_CHECKING:
    from kindred.values import Context, PutResult, Version

_T = TypeVar("_T")


class Reason(enum.Enum):
    """The server's reason for a failure. See docs/reference/errors.md for how to handle each one."""

    UNSPECIFIED = 0
    """The server gave no reason, or one that this client doesn't recognize. Use the status code instead."""
    NOT_ENOUGH_REPLICAS = 1
    QUORUM_TIMEOUT = 2
    REPLICA_FAILURE = 3
    CONTEXT_NOT_REACHED = 4
    CONTEXT_INVALID = 5
    CONFLICT = 6
    TOO_MANY_SIBLINGS = 7
    TYPE_MISMATCH = 8
    """The key holds a CRDT and the call expects a plain value, or vice versa."""
    REQUEST_ID_REUSED = 9
    TOO_LARGE = 10
    NODE_OVERLOADED = 13
    DISK_FULL = 14
    CONTENTION = 15
    KEY_EXISTS = 20
    INVALID_REQUEST = 21
    BUCKET_UNKNOWN = 22
    NODE_DRAINING = 23
    STORAGE_FAILED = 24
    RETRY_UNSAFE = 25
    OPERATION_UNKNOWN = 26
    OPERATION_RUNNING = 27
    NOT_READY = 28
    """The node isn't serving requests yet. Only the HTTP API returns this reason."""
    RESUME_INVALID = 29
    REQUEST_FORGOTTEN = 30
    """The retry came too late to determine whether the first attempt was applied."""
    WRITER_EXPIRED = 31
    """The server has discarded this client's running total for an exact counter."""

    @classmethod
    def _missing_(cls, value: object) -> Reason:
        return cls.UNSPECIFIED


class Outcome(enum.Enum):
    """Whether a write that failed may have been applied."""

    NONE = 0
    """No write failed.

    The call was a read, or an `update` whose write was applied (see `ConflictError.applied`).
    """
    NOT_APPLIED = 1
    """The write did not happen and will never become visible."""
    UNKNOWN = 2
    """The write may be visible now or later. Retry it with the same request ID, or call `write_outcome`."""
    APPLIED = 3
    """The write succeeded, but the client can't return the previous or current value that you asked for."""


@dataclass(frozen=True, slots=True)
class ReplicaFailure:
    """The failure of one replica."""

    node_id: str
    reason: Reason


@dataclass(frozen=True, slots=True)
class ErrorDetail:
    """The server's details about a failure."""

    reason: Reason
    outcome: Outcome
    safe_to_retry: bool
    retry_after: timedelta | None
    required: int
    """The number of replicas that the consistency level requires, or 0 if not applicable."""
    alive: int
    answered: int
    failures: tuple[ReplicaFailure, ...]
    topology_epoch: int
    context: Context | None
    """The context of the stored state. Set for CONFLICT, KEY_EXISTS, TOO_MANY_SIBLINGS and TYPE_MISMATCH."""
    field: str
    """The path of the rejected field."""

    @property
    def region(self) -> str:
        """The region that has too few replicas, if the level counts them by region."""
        return getattr(self, "_region", "")


class RegionalErrorDetail(ErrorDetail):
    """Holds the region outside the dataclass's fields, which programs may unpack or store."""

    _region: str = ""

    def __reduce__(self) -> tuple[Any, ...]:
        return in_region, (type(self), tuple(getattr(self, each.name) for each in fields(self)), self.region)


def in_region(kind: Callable[..., _T], values: Iterable[object], region: str) -> _T:
    """Creates a report or an error detail that has a region."""
    made = kind(*values)
    vars(made)["_region"] = region
    return made


class _PicklableError(Exception):
    """An exception that survives pickling, whatever arguments its constructor takes."""

    def __reduce__(self) -> tuple[Any, ...]:
        return _unpickled, (type(self), self.args), self.__dict__


def _unpickled(kind: type[Exception], args: tuple[Any, ...]) -> Exception:
    error = kind.__new__(kind)
    error.args = args
    return error


class KindredError(_PicklableError):
    """A request failed. The client has already retried it if that was safe and time allowed."""

    def __init__(
        self,
        message: str,
        *,
        code: grpc.StatusCode,
        outcome: Outcome = Outcome.NONE,
        detail: ErrorDetail | None = None,
        safe_to_retry: bool = True,
        attempts: int = 0,
        endpoint: str = "",
        request_id: bytes = b"",
    ) -> None:
        super().__init__(message)
        self.message = message
        self.code = code
        """The gRPC status code."""
        self.outcome = outcome
        """The outcome of the write. It is UNKNOWN whenever the client can't be certain."""
        self.detail = detail
        """The server's details, or None if the error didn't come from the server."""
        self.safe_to_retry = safe_to_retry
        """True if resending the request with the same request ID can't apply it twice."""
        self.attempts = attempts
        """The number of attempts, or 0 if the client rejected the request."""
        self.endpoint = endpoint
        """The address that the last attempt was sent to, or empty if no attempt was made."""
        self.request_id = request_id
        """The write's request ID, for use with `write_outcome`. Empty for a read or a whole batch."""

    @property
    def reason(self) -> Reason:
        """The server's reason for the failure."""
        return self.detail.reason if self.detail else Reason.UNSPECIFIED

    def __str__(self) -> str:
        facts = [self.code.name]
        if self.reason is not Reason.UNSPECIFIED:
            facts.append(self.reason.name)
        if self.outcome is not Outcome.NONE:
            facts.append(f"outcome {self.outcome.name}")
        if self.attempts > 1:
            facts.append(f"{self.attempts} attempts")
        if self.endpoint:
            facts.append(self.endpoint)
        return f"{self.message} ({', '.join(facts)})"


class DeadlineError(KindredError, TimeoutError):
    """A request timed out. Catch it as a `KindredError` or as the built-in `TimeoutError`."""


class InvalidRequestError(KindredError, ValueError):
    """The client rejected the request without sending it."""

    def __init__(self, message: str) -> None:
        super().__init__(
            message, code=grpc.StatusCode.INVALID_ARGUMENT, outcome=Outcome.NOT_APPLIED, safe_to_retry=True
        )


class InvalidTypeError(InvalidRequestError, TypeError):
    """An argument has the wrong type, or an option doesn't exist."""


class ForkError(KindredError):
    """The client can't be used in this child process, because the parent forked in the middle of a call."""

    def __init__(self) -> None:
        super().__init__(
            "the parent process forked while another thread or an event loop was using gRPC, which doesn't "
            "survive that. Start watches, mirrors and pipelines after the fork, or use the spawn method",
            code=grpc.StatusCode.FAILED_PRECONDITION,
            outcome=Outcome.NOT_APPLIED,
        )


class DecodeError(KindredError):
    """The codec of a typed bucket can't decode a stored value."""

    def __init__(self, bucket: str, key: str, problem: str) -> None:
        super().__init__(
            f'cannot decode key {key!r} in bucket "{bucket}": {problem}',
            code=grpc.StatusCode.FAILED_PRECONDITION,
        )
        self.bucket = bucket
        self.key = key


class BatchError(KindredError):
    """Some writes of a batch failed. The `code` and `detail` are those of the first failure.

    The `outcome` is NOT_APPLIED only if that is true of every write. `results` has each write's own outcome.
    """

    def __init__(self, results: Sequence[PutResult | KindredError]) -> None:
        failed = {index: result for index, result in enumerate(results) if isinstance(result, KindredError)}
        index, first = next(iter(failed.items()))
        not_applied = sum(error.outcome is Outcome.NOT_APPLIED for error in failed.values())
        super().__init__(
            f"{len(failed)} of {len(results)} writes failed, starting with item {index}: {first.message}",
            code=first.code,
            outcome=Outcome.NOT_APPLIED if not_applied == len(results) else Outcome.UNKNOWN,
            detail=first.detail,
            safe_to_retry=all(error.safe_to_retry for error in failed.values()),
            attempts=first.attempts,
            endpoint=first.endpoint,
        )
        self.results = list(results)
        """The result or the error of each write, in the order of the mutations."""


class WriteManyError(KindredError):
    """`put_many` or `delete_many` failed for some keys. The `code` and `detail` are those of the first one.

    The `outcome` is NOT_APPLIED only if that is true of every key.
    """

    def __init__(self, failed: Mapping[str | bytes, KindredError], keys: int) -> None:
        key, first = next(iter(failed.items()))
        not_applied = sum(error.outcome is Outcome.NOT_APPLIED for error in failed.values())
        super().__init__(
            f"{len(failed)} of {keys} writes failed, starting with key {key!r}: {first.message}",
            code=first.code,
            outcome=Outcome.NOT_APPLIED if not_applied == keys else Outcome.UNKNOWN,
            detail=first.detail,
            # A second call has new request IDs, so it could overwrite a later write.
            safe_to_retry=not_applied == keys,
            attempts=first.attempts,
            endpoint=first.endpoint,
        )
        self.failed = dict(failed)
        """The error of each failed key, whose outcome is NOT_APPLIED or UNKNOWN. All others were applied."""


class ClientClosedError(KindredError):
    """The client or pipeline is closed."""

    def __init__(
        self,
        what: str,
        *,
        outcome: Outcome = Outcome.NOT_APPLIED,
        attempts: int = 0,
        endpoint: str = "",
        request_id: bytes = b"",
    ) -> None:
        super().__init__(
            f"the {what} is closed",
            code=grpc.StatusCode.CANCELLED,
            outcome=outcome,
            safe_to_retry=False,
            attempts=attempts,
            endpoint=endpoint,
            request_id=request_id,
        )


class ConflictError(KindredError):
    """Siblings couldn't be resolved, or `update` kept losing races to other clients until it timed out."""

    def __init__(
        self, message: str, *, versions: tuple[Version, ...], context: Context, applied: bool = False
    ) -> None:
        super().__init__(
            message,
            code=grpc.StatusCode.FAILED_PRECONDITION,
            # The outcome describes a failed write, so it is NONE if the write was applied.
            outcome=Outcome.NONE if applied else Outcome.NOT_APPLIED,
            safe_to_retry=not applied,
        )
        self.versions = versions
        """The siblings. Merge them, and write the result back using `context`."""
        self.context = context
        self.applied = applied
        """True if the change is stored as one of the siblings. If so, merge `versions` and don't retry."""

    @property
    def reason(self) -> Reason:
        return Reason.CONFLICT
