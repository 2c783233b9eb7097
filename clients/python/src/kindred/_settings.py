"""The client's settings and gRPC channel options."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from kindred._call_window import GRACE_S
from kindred._checks import check, check_function, check_given
from kindred.errors import InvalidRequestError
from kindred.options import ReadOptions, WriteOptions
from kindred.resolvers import Resolver

# This is the size of the largest protobuf message.
# Replicas never reject a merge, so a lower limit could make a key unreadable.
_RECEIVE_BYTES_MAX = 2**31 - 1

Token = str | Callable[[], str]
Metadata = tuple[tuple[str, str], ...] | None

CHANNEL_OPTIONS: tuple[tuple[str, int], ...] = (
    # Only this client knows which requests are safe to retry.
    ("grpc.enable_retries", 0),
    ("grpc.max_receive_message_length", _RECEIVE_BYTES_MAX),
    # Detect an unresponsive connection within 15 seconds during a call.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    # Current versions of gRPC core time out keepalive pings with this option instead of
    # `keepalive_timeout_ms`. The default is 60 seconds.
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 2_000),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    # By default, gRPC would keep trying the old address of a name for 30 seconds.
    ("grpc.dns_min_time_between_resolutions_ms", 1_000),
    # Don't share connections or reconnect backoff with other clients.
    ("grpc.use_local_subchannel_pool", 1),
)


class _DefaultTimeout(float):
    """Tells the default apart from the same timeout that a program has set."""


DEFAULT_TIMEOUT: float = _DefaultTimeout(5.0)


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings that apply to operations. Times are in seconds."""

    timeout: float = DEFAULT_TIMEOUT
    attempts: int = 4
    read: ReadOptions | None = None
    write: WriteOptions = field(default_factory=WriteOptions)
    resolvers: Mapping[str, Resolver] = field(default_factory=dict)
    update_attempts: int | None = None
    batching: bool | None = None

    @property
    def grace(self) -> float:
        """How far waiting behind the client's other calls may extend the timeout."""
        return GRACE_S if isinstance(self.timeout, _DefaultTimeout) else 0.0

    def __post_init__(self) -> None:
        check("timeout", self.timeout)
        check("attempts", self.attempts)
        check_given(read=self.read, write=self.write, update_attempts=self.update_attempts)
        check_given(batching=self.batching)
        for bucket, resolver in self.resolvers.items():
            check_function(f"the resolver for {bucket!r}", resolver)
        if not self.timeout > 0:
            raise InvalidRequestError(f"timeout must be greater than 0 seconds, got {self.timeout}")
        if self.attempts < 1:
            raise InvalidRequestError(f"attempts must be at least 1, got {self.attempts}")
        if self.update_attempts is not None and self.update_attempts < 1:
            raise InvalidRequestError(f"update_attempts must be at least 1, got {self.update_attempts}")
