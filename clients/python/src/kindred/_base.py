"""The base class of the blocking and asyncio clients."""

from __future__ import annotations

import copy
import os
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, TypedDict

from kindred import _environment
from kindred._address import cut_regions, parse_endpoints
from kindred._channels import Transport
from kindred._checks import check_function, check_given, wrong_type
from kindred._discovery import TURNED_OFF
from kindred._endpoints import Endpoints
from kindred._operations import Operations
from kindred._placement import ListedReplicas, Placements
from kindred._settings import DEFAULT_TIMEOUT, Settings
from kindred._trace import TraceSource
from kindred._wire import bucket_name
from kindred.errors import InvalidRequestError
from kindred.options import ReadOptions, Tls, WriteOptions
from kindred.resolvers import Resolver

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


class ClientOptions(TypedDict, total=False):
    """The options of `Client.from_env`, which are the keyword arguments of `Client`."""

    timeout: float
    attempts: int
    read: ReadOptions | None
    write: WriteOptions | None
    tls: Tls | None
    token: str | Callable[[], str] | None
    allow_plaintext_token: bool
    direct_routing: bool | None
    batching: bool | None
    resolvers: Mapping[str, Resolver] | None
    update_attempts: int | None
    trace_context: TraceSource | None
    region: str | None
    failover: Sequence[str] | None
    on_region_change: Callable[[str, str], object] | None


class BaseClient(ABC):
    """A client for a Kindred cluster. Any node can serve any request, so one endpoint is enough to start.

    Wherever a method takes a bucket, you can pass ``"bucket/group"`` to address a key group.

    The client connects at its first use, and again in a forked child, so you can create it at module level.

    :param endpoints: a URL such as ``"kindred://a:7400,b:7400"`` (``kindreds://`` for TLS), or one or more
        ``"host:port"`` addresses. The client uses them in round-robin order, and skips a failed endpoint
        while others work.
    :param timeout: the time limit of an operation in seconds, including retries. The default is 5 seconds,
        plus up to a minute in which the call waits for the client's other calls to succeed.
    :param attempts: the maximum number of attempts of an operation that is safe to retry.
    :param read: the default options for reads.
    :param write: the default options for writes.
    :param tls: the TLS settings. Without them or a ``kindreds://`` URL, the client connects in plaintext.
    :param token: an access token, sent with each call as ``authorization: Bearer ...``. To renew it, pass
        a function, which the client calls for every request. Pipelines also pick up the new token.
    :param allow_plaintext_token: turns off the warning about sending the token to another host without TLS.
    :param direct_routing: sends each request straight to a replica of its key, which saves a network hop.
        The client must be able to reach every node's address. By default, the client discovers the
        other nodes only if the cluster recognizes its `endpoints` or permits it, and routes to replicas only
        if that keeps its batches large. With False, it uses only its `endpoints`.
    :param batching: whether concurrent calls share a stream to each node, which saves CPU time. By default,
        they do unless `attempts` is 1 or a tracing library has instrumented gRPC.
    :param resolvers: a mapping from bucket names to the functions that merge siblings in `update`.
    :param update_attempts: the maximum number of attempts that `update` makes when it races with other
        writers. If None, `update` retries until `timeout` elapses.
    :param trace_context: a function that returns the caller's W3C trace context, so that the server continues
        the caller's trace. It returns a mapping with ``traceparent`` and optionally ``tracestate``, or None.
        The client drops a value that is empty, longer than 512 characters or not printable ASCII.
    :param region: uses only the endpoints in this region. Defaults to the URL's ``region``.
    :param failover: the regions to switch to, in order, after two seconds without a ready node in the current
        region. The endpoints must include nodes of these regions. Defaults to the URL's ``failover``.
    :param on_region_change: a function that a background thread calls with the old and the new region.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        timeout: float = DEFAULT_TIMEOUT,
        attempts: int = 4,
        read: ReadOptions | None = None,
        write: WriteOptions | None = None,
        tls: Tls | None = None,
        token: str | Callable[[], str] | None = None,
        allow_plaintext_token: bool = False,
        direct_routing: bool | None = None,
        batching: bool | None = None,
        resolvers: Mapping[str, Resolver] | None = None,
        update_attempts: int | None = None,
        trace_context: TraceSource | None = None,
        region: str | None = None,
        failover: Sequence[str] | None = None,
        on_region_change: Callable[[str, str], object] | None = None,
    ) -> None:
        check_given(tls=tls, write=write, resolvers=resolvers)
        check_given(direct_routing=direct_routing, allow_plaintext_token=allow_plaintext_token)
        _check_credentials(tls, token)
        if trace_context is not None:
            check_function("trace_context", trace_context)
        settings = Settings(
            timeout,
            attempts,
            read,
            write or WriteOptions(),
            {bucket_name(bucket): resolver for bucket, resolver in (resolvers or {}).items()},
            update_attempts,
            batching,
        )
        hosts, url_region, url_failover = cut_regions(endpoints)
        addresses, secure = parse_endpoints(hosts)
        if secure and (tls is None or tls.ca is None):
            tls = replace(tls or Tls(), ca=_environment.system_cas())
        known = Endpoints(addresses)
        known.cluster.timeout = timeout
        known.monitored = known.configured > 1 or bool(direct_routing)
        known.routes_directly = bool(direct_routing)
        transport = Transport(tls, token, allow_plaintext_token, batching, trace_context)
        for address in addresses:
            transport.warn_if_exposed(address)
        placements = Placements(known.index_of) if direct_routing else None
        self._operations = Operations(settings, known, placements, time.monotonic, random.random)
        if direct_routing is None:
            self._operations.listed = ListedReplicas(known)
        known.regions.restrict(
            url_region if region is None else region,
            url_failover if failover is None else failover,
            on_region_change,
            transport,
        )
        # A placement table lists only the replicas in one region.
        known.regions.on_switch.update(
            tables.clear for tables in (placements, self._operations.listed) if tables
        )
        self._transport = transport
        self._connect(known, transport)

    @classmethod
    def from_env(cls, endpoints: str | Iterable[str] | None = None, **options: Unpack[ClientOptions]) -> Self:
        """Creates a client from the ``kindred`` command's environment variables. Arguments override them.

        - ``KINDRED_ENDPOINT`` is a URL or a list of addresses, and defaults to ``127.0.0.1:7400``.
        - ``KINDRED_CA`` is a PEM file, or ``system`` for the system's CAs.
        - ``KINDRED_CERT`` and ``KINDRED_KEY`` are the PEM files of a client certificate.
        - ``KINDRED_TOKEN`` is an access token, or ``@FILE`` for a file that is reread when it changes.
        - ``KINDRED_REGION`` is the client's region, and ``KINDRED_FAILOVER`` is a comma-separated list.
        """
        options.setdefault("region", os.environ.get("KINDRED_REGION") or None)
        if failover := os.environ.get("KINDRED_FAILOVER"):
            options.setdefault("failover", [name.strip() for name in failover.split(",")])
        if "tls" not in options:
            options["tls"] = _environment.tls()
        if "token" not in options:
            options["token"] = _environment.token()
        return cls(_environment.endpoints() if endpoints is None else endpoints, **options)

    @property
    def discovery_problem(self) -> str | None:
        """Why the client uses only its `endpoints`. None if discovery works, or hasn't been tried yet.

        If the cause is probably a mistake, the client also logs one warning to the ``kindred`` logger.
        """
        operations = self._operations
        if operations.placements is None and (operations.listed is None or self._transport.instrumented):
            return TURNED_OFF
        return operations.endpoints.discovery.problem

    def with_options(
        self,
        *,
        timeout: float | None = None,
        attempts: int | None = None,
        read: ReadOptions | None = None,
        write: WriteOptions | None = None,
    ) -> Self:
        """Returns a client that has different defaults and shares this client's connections."""
        settings = self._operations.settings
        other = copy.copy(self)
        other._operations = self._operations.with_settings(
            replace(
                settings,
                timeout=settings.timeout if timeout is None else timeout,
                attempts=settings.attempts if attempts is None else attempts,
                read=settings.read if read is None else read,
                write=settings.write if write is None else write,
            )
        )
        return other

    @abstractmethod
    def _connect(self, endpoints: Endpoints, transport: Transport) -> None: ...


def _check_credentials(tls: Tls | None, token: object) -> None:
    if not (token is None or isinstance(token, str) or callable(token)):
        raise wrong_type("token", "a str, or a function that returns one", token)
    for name in ("ca", "certificate", "key"):
        pem = getattr(tls, name, None)
        if not (pem is None or isinstance(pem, bytes) or (isinstance(pem, str) and "-----BEGIN" in pem)):
            raise wrong_type(f"tls.{name}", "PEM data, as in Path(...).read_bytes()", pem)
    if tls and tls.key and "PRIVATE KEY" not in repr(tls.key) and "PRIVATE KEY" in repr(tls.certificate):
        raise InvalidRequestError("the client certificate and its private key are swapped")
