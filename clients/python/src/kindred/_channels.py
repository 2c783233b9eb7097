"""Opens gRPC channels, and keeps long-lived streams off the channels that unary calls use."""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterable
from typing import Any

import grpc

from kindred import _fork, _gevent
from kindred._address import is_loopback
from kindred._settings import CHANNEL_OPTIONS, Metadata, Token
from kindred._trace import TraceSource
from kindred.options import Tls
from kindred.v1.bucket_pb2_grpc import BucketServiceStub
from kindred.v1.cluster_pb2_grpc import ClusterServiceStub
from kindred.v1.history_pb2_grpc import HistoryServiceStub
from kindred.v1.kv_pb2_grpc import KeyValueServiceStub
from kindred.v1.operation_pb2_grpc import OperationServiceStub
from kindred.v1.topology_pb2_grpc import ProbeServiceStub, TopologyServiceStub
from kindred.v1.watch_pb2_grpc import WatchServiceStub

log = logging.getLogger("kindred")

# A node allows 100 streams per connection, and gRPC silently queues any more. The margin covers streams that
# have ended here but not yet on the node.
STREAMS_MAX = 90

# gRPC closes the connection of a channel that has had no streams for this long, and reopens it on demand.
_STREAM_OPTIONS = (*CHANNEL_OPTIONS, ("grpc.client_idle_timeout_ms", 30_000))
_STREAM_STUBS: tuple[Any, ...] = (
    KeyValueServiceStub,
    ProbeServiceStub,
    TopologyServiceStub,
    OperationServiceStub,
    HistoryServiceStub,
    WatchServiceStub,
)
_UNARY_STUBS: tuple[Any, ...] = (*_STREAM_STUBS, BucketServiceStub, ClusterServiceStub)


class Channel:
    """A blocking or asyncio gRPC channel with its stub methods."""

    def __init__(self, raw: Any, stubs: Iterable[Any]) -> None:
        self.raw = raw
        self.methods: dict[str, Any] = {
            name: method for stub in stubs for name, method in vars(stub(raw)).items()
        }
        self.streams = 0
        self.broken = False
        """True if a stream has failed with a connection error. The channel then gets no new streams."""


class Transport:
    """The credentials of a client. Nothing here starts gRPC's threads before the first call to `open`."""

    def __init__(
        self,
        tls: Tls | None,
        token: Token | None,
        allow_plaintext_token: bool,
        batching: bool | None = None,
        trace_source: TraceSource | None = None,
    ) -> None:
        self._tls = tls
        self._token = token
        self._batching = batching
        self.trace_source = trace_source
        self.instrumented = False
        """True if a tracing library has wrapped gRPC's channel constructors to add its interceptors."""
        self._may_warn = bool(token) and tls is None and not allow_plaintext_token

    @property
    def metadata(self) -> Metadata:
        """The metadata for a new call, with the current access token."""
        token = self._token() if callable(self._token) else self._token
        return (("authorization", f"Bearer {token}"),) if token else None

    @property
    def may_batch(self) -> bool:
        """False if interceptors would miss the batched calls, unless the program asked for batching."""
        return bool(self._batching) or not self.instrumented

    def warn_if_exposed(self, address: str) -> None:
        """Logs one warning per client if the token would cross the network unencrypted."""
        if self._may_warn and not is_loopback(address):
            self._may_warn = False
            log.warning(
                "The Kindred access token is sent to %s without TLS. Connect with kindreds://, or pass "
                "allow_plaintext_token=True if the network is trusted.",
                address,
            )

    def open(self, api: Any, address: str, *, for_streams: bool = False) -> Channel:
        """Creates a channel with `api`, which is `grpc` or `grpc.aio`."""
        _fork.before_connecting()
        _gevent.before_connecting()
        self.warn_if_exposed(address)
        options, stubs = (_STREAM_OPTIONS, _STREAM_STUBS) if for_streams else (CHANNEL_OPTIONS, _UNARY_STUBS)
        create = api.insecure_channel if self._tls is None else api.secure_channel
        self.instrumented = hasattr(create, "__wrapped__") or not getattr(
            create, "__module__", ""
        ).startswith("grpc")
        if self._tls is None:
            return Channel(create(address, options), stubs)
        credentials = grpc.ssl_channel_credentials(self._tls.ca, self._tls.key, self._tls.certificate)
        return Channel(create(address, credentials, options), stubs)


class StreamChannels:
    """The channels for watches, scans, pipelines and second probes, opened on demand. Thread-safe."""

    def __init__(self, transport: Transport, api: Any) -> None:
        self._transport = transport
        self._api = api
        # The lock is reentrant because the garbage collector can end an abandoned stream at any point.
        self._lock = threading.RLock()
        self._channels: dict[str, list[Channel]] = {}
        self._spares: dict[str, Channel] = {}

    def load(self, address: str) -> int:
        """Returns the number of open streams to an address."""
        return sum(channel.streams for channel in self._channels.get(address, ()))

    def acquire(self, address: str) -> Channel:
        """Returns a channel that has room for one more stream."""
        with self._lock:
            channels = self._channels.setdefault(address, [])
            channel = next(
                (each for each in channels if each.streams < STREAMS_MAX and not each.broken), None
            )
            if channel is None:
                channel = self._transport.open(self._api, address, for_streams=True)
                channels.append(channel)
            channel.streams += 1
            return channel

    def open_first(self, addresses: Iterable[str]) -> list[Channel]:
        """Opens a channel to each address that has none, and returns the new channels."""
        with self._lock:
            opened = {
                address: self._transport.open(self._api, address, for_streams=True)
                for address in addresses
                if not self._channels.get(address)
            }
            self._channels.update((address, [channel]) for address, channel in opened.items())
            return list(opened.values())

    def spare(self, address: str) -> Channel:
        """Returns a channel that carries only probes."""
        with self._lock:
            if address not in self._spares:
                self._spares[address] = self._transport.open(self._api, address, for_streams=True)
            return self._spares[address]

    def release(self, address: str, channel: Channel) -> bool:
        """Records the end of a stream. Returns True if the caller must close the channel.

        A broken channel is replaced, because it would wait out its reconnect backoff even after the channel
        for unary calls has seen the node recover.
        """
        with self._lock:
            channel.streams -= 1
            channels = self._channels.get(address, [])
            if channel.streams or not channel.broken or channel not in channels:
                return False
            channels.remove(channel)
            return True

    def drain(self) -> list[Channel]:
        """Removes and returns all channels."""
        with self._lock:
            drained, self._channels = self._channels, {}
            spares, self._spares = self._spares, {}
        return [*spares.values(), *(channel for channels in drained.values() for channel in channels)]
