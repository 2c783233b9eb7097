"""Decides whether and when to retry an operation, and determines its final outcome."""

from __future__ import annotations

import grpc

from kindred._failure import Failure
from kindred._steps import Steps, T
from kindred.errors import ClientClosedError, DeadlineError, KindredError, Outcome, Reason

FIRST_DELAY_S = 0.025
DELAY_MAX_S = 1.0
# Don't start an attempt with less time left than this, because it would just time out.
_ATTEMPT_MIN_S = 0.005
_FINAL_CODES = (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.FAILED_PRECONDITION)


class Attempts:
    """The retry state of one operation. All attempts of a write share one request ID."""

    __slots__ = ("_error", "_limit", "_maybe_applied", "_request_id", "_write", "deadline", "made")

    def __init__(self, limit: int, deadline: float, *, write: bool, request_id: bytes = b"") -> None:
        self.deadline = deadline
        self.made = 0
        self._limit = limit
        self._write = write
        self._request_id = request_id
        self._maybe_applied = False
        self._error: tuple[Failure, str] | None = None

    def failed(
        self,
        failure: Failure,
        endpoint: str,
        now: float,
        jitter: float,
        *,
        retry: bool | None = None,
        hold: float = 0.0,
    ) -> float | None:
        """Records a failed attempt. Returns the delay before the next one in seconds, or None to give up.

        `jitter` is uniform between 0 and 1. Full jitter prevents clients that failed together from
        retrying together. `retry` overrides `failure.transient`. The delay is at least `hold`.
        """
        if failure.closed:
            # Closing the client doesn't change the outcome of earlier attempts.
            self._error = (failure, self._error[1] if self._error else "")
            return None
        self.made += 1
        if failure.over_quota and self._limit > 1:
            self._limit += 1  # Waiting for a quota costs only time.
        self._maybe_applied = self._maybe_applied or failure.maybe_applied
        if self._error is None or not _is_less_informative(failure, self._error[0]):
            self._error = (failure, endpoint)
        if not (failure.transient if retry is None else retry) or self.made >= self._limit:
            return None
        backoff = min(DELAY_MAX_S, FIRST_DELAY_S * 2 ** min(self.made - 1, 10))
        delay = max(failure.retry_after, hold, jitter * backoff)
        return delay if now + delay + _ATTEMPT_MIN_S < self.deadline else None

    @property
    def left(self) -> int:
        """The number of attempts that may still start."""
        return self._limit - self.made

    def error(self) -> KindredError:
        """Returns the error to raise. Call this only after an attempt fails or the client is closed."""
        assert self._error is not None
        failure, endpoint = self._error
        if failure.closed:
            return ClientClosedError(
                "client",
                outcome=self.outcome,
                attempts=self.made,
                endpoint=endpoint,
                request_id=self._request_id,
            )
        unreachable = failure.no_connection
        kind = DeadlineError if failure.code is grpc.StatusCode.DEADLINE_EXCEEDED else KindredError
        error = kind(
            unreachable.message(endpoint) if unreachable else failure.message or failure.code.name,
            code=failure.code,
            outcome=self.outcome,
            detail=failure.detail,
            safe_to_retry=failure.detail.safe_to_retry if failure.detail else True,
            attempts=self.made,
            endpoint=endpoint,
            request_id=self._request_id,
        )
        error.__cause__ = failure.cause
        return error

    @property
    def outcome(self) -> Outcome:
        """The outcome of the write. If any attempt may have been applied, the outcome stays UNKNOWN."""
        if not self._write:
            return Outcome.NONE
        return Outcome.UNKNOWN if self._maybe_applied else Outcome.NOT_APPLIED


def after_earlier_call(error: KindredError, is_resent: bool) -> KindredError:
    """Makes the outcome UNKNOWN if the caller supplied the request ID, unless the failure is final."""
    if is_resent and error.outcome is Outcome.NOT_APPLIED and not _is_final(error):
        error.outcome = Outcome.UNKNOWN
    return error


def resending(steps: Steps[T]) -> Steps[T]:
    """Runs a write whose request ID came from the caller, so an earlier call may have applied it."""
    try:
        return (yield from steps)
    except KindredError as error:
        after_earlier_call(error, is_resent=True)
        raise


def _is_final(error: KindredError) -> bool:
    """Returns True if a rejection also covers earlier calls with the same request ID.

    If a node can't rule out an earlier call, it reports these rejections with the outcome UNKNOWN.
    """
    if error.code is grpc.StatusCode.INVALID_ARGUMENT:
        return True
    if error.detail is None:
        return False
    # Without a field, TOO_LARGE means that the bucket has reached its storage quota.
    return error.code in _FINAL_CODES or (error.reason is Reason.TOO_LARGE and bool(error.detail.field))


def _is_less_informative(failure: Failure, before: Failure) -> bool:
    """Returns True if the previous failure is more useful to the caller than the new one."""
    if failure.no_connection and before.no_connection:
        # A configuration error is more useful than a report that another node is down.
        return before.no_connection.misconfigured and not failure.no_connection.misconfigured
    # A client-side timeout gives no information about the cause, so keep the previous failure.
    return failure.code is grpc.StatusCode.DEADLINE_EXCEEDED and failure.detail is None
