"""Interprets a failed attempt and determines whether it can be retried."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import grpc
from google.rpc.status_pb2 import Status

from kindred._no_connection import NoConnection, no_connection
from kindred._wire import error_detail, status_code
from kindred.errors import ErrorDetail, Outcome, Reason
from kindred.v1 import types_pb2

_DETAILS_KEY = "grpc-status-details-bin"
_OVER_QUOTA = "wait-for-quota"

_TRANSIENT = frozenset(
    {
        Reason.NOT_ENOUGH_REPLICAS,
        Reason.QUORUM_TIMEOUT,
        Reason.REPLICA_FAILURE,
        Reason.CONTEXT_NOT_REACHED,
        Reason.NODE_OVERLOADED,
        Reason.DISK_FULL,
        Reason.NODE_DRAINING,
        Reason.STORAGE_FAILED,
        Reason.RETRY_UNSAFE,
        Reason.CONTENTION,
    }
)

# gRPC has no dedicated code for a connection that breaks during a call. The code is usually, but not always,
# UNAVAILABLE. grpc.aio reports "Internal error from Core" if it was writing to a stream at the time.
_BROKEN = re.compile(
    "Internal error from Core|RST_STREAM|Stream removed|GOAWAY|[Ss]ocket|[Cc]onnection|[Tt]ransport"
    "|Broken pipe|recvmsg"
)
# A probe with any other status has reached the node.
SILENT_CODES = frozenset({"UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "UNKNOWN"})
_TOO_LARGE_FOR_PROXY = re.compile(r"status\D{0,10}413\b")
_SOMETIMES_BROKEN = frozenset({grpc.StatusCode.CANCELLED, grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN})


@dataclass(frozen=True, slots=True)
class Failure:
    """The failure of one attempt."""

    code: grpc.StatusCode
    message: str
    detail: ErrorDetail | None = None
    sent: bool = True
    """False only if no part of the request left this process."""
    cause: BaseException | None = None
    no_connection: NoConnection | None = None
    """The reason why the client couldn't connect, if that was the failure."""
    closed: bool = False
    """True if the client was already closed, so the attempt doesn't count."""

    token_expired: bool = False
    """True if the stream's access token expired while the stream was open."""
    over_quota: bool = False
    """True if a rate quota rejected the attempt."""

    @property
    def reason(self) -> Reason:
        return self.detail.reason if self.detail else Reason.UNSPECIFIED

    @property
    def broken(self) -> bool:
        """True if the connection failed, as opposed to a node returning an error."""
        if self.detail is not None:
            return False
        if self.code is grpc.StatusCode.UNAVAILABLE:
            return True
        return self.code in _SOMETIMES_BROKEN and _BROKEN.search(self.message) is not None

    @property
    def transient(self) -> bool:
        """True if a retry is safe and may succeed. Request IDs make all writes safe to retry."""
        if self.token_expired:
            return True
        if self.detail is not None:
            if self.detail.reason is Reason.UNSPECIFIED:
                # The reason is missing or unknown to this client, so fall back on the status code.
                return self.detail.safe_to_retry and self.code is grpc.StatusCode.UNAVAILABLE
            return self.detail.safe_to_retry and self.detail.reason in _TRANSIENT
        return self.broken

    @property
    def maybe_applied(self) -> bool:
        """True if this attempt may have been applied. Only meaningful for writes."""
        if self.detail is not None:
            return self.detail.outcome is not Outcome.NOT_APPLIED
        return self.sent

    @property
    def retry_after(self) -> float:
        """The minimum delay before the next attempt, in seconds."""
        if self.detail is None or self.detail.retry_after is None:
            return 0.0
        return self.detail.retry_after.total_seconds()


def client_closed(cause: BaseException | None = None) -> Failure:
    """Returns the failure for a call that wasn't made because the client is closed."""
    return Failure(grpc.StatusCode.CANCELLED, "the client is closed", sent=False, cause=cause, closed=True)


def no_token(cause: Exception) -> Failure:
    """Returns the failure for a stream that wasn't opened because the token function raised `cause`."""
    return Failure(grpc.StatusCode.UNAUTHENTICATED, f"no token: {cause}", sent=False, cause=cause)


def from_rpc_error(error: grpc.RpcError) -> Failure:
    """Converts an error from a blocking or asyncio gRPC call."""
    code = error.code()
    message = error.details() or ""
    packed = _detail_in(error.trailing_metadata())
    detail = None if packed is None else error_detail(packed)
    over_quota = packed is not None and packed.remedy == _OVER_QUOTA
    if detail is None and _TOO_LARGE_FOR_PROXY.search(message):
        message += (
            ": a proxy limits the size of a request, and counts a whole pipeline as one request. "
            "In nginx, set client_max_body_size to 0"
        )
    unreachable = no_connection(message) if code is grpc.StatusCode.UNAVAILABLE else None
    return Failure(code, message, detail, unreachable is None, error, unreachable, over_quota=over_quota)


def from_item_status(status: types_pb2.ItemStatus) -> Failure:
    """Converts the error status of a batch item or a pipelined operation."""
    detail = error_detail(status.detail) if status.HasField("detail") else None
    return Failure(
        status_code(status.code), status.message, detail, over_quota=status.detail.remedy == _OVER_QUOTA
    )


def _detail_in(trailers: Iterable[Any] | None) -> types_pb2.ErrorDetail | None:
    for key, value in trailers or ():
        if key == _DETAILS_KEY:
            for packed in Status.FromString(value).details:
                detail = types_pb2.ErrorDetail()
                if packed.Unpack(detail):
                    return detail
    return None
