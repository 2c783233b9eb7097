"""The base class of the blocking and asyncio clients."""

from __future__ import annotations

import copy
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from kindred._endpoints import Endpoints
from kindred._operations import Operations
from kindred._placement import Placements
from kindred._settings import Settings, Token
from kindred._wire import bucket_name
from kindred.options import ReadOptions, Tls, WriteOptions
from kindred.resolvers import Resolver

if TYPE_CHECKING:
    from typing_extensions import Self


class BaseClient(ABC):
    """A client for a Kindred cluster. Any node can serve any request, so one endpoint is enough to start.

    Wherever a method takes a bucket, you can pass ``"bucket/group"`` to address a key group.

    :param endpoints: one or more ``"host:port"`` addresses, used in round-robin order. The client skips a
        failed endpoint while others work.
    :param timeout: the time limit of an operation in seconds, including retries.
    :param attempts: the maximum number of attempts of an operation that is safe to retry.
    :param read: the default options for reads.
    :param write: the default options for writes.
    :param tls: the TLS settings. Without them, the client connects in plaintext.
    :param token: an access token, sent with each call as ``authorization: Bearer ...``. To renew it, pass
        a function, which the client calls for every request. Pipelines also pick up the new token.
    :param direct_routing: sends each request straight to a replica of its key, which saves a network hop.
        The client must be able to reach every node's address.
    :param resolvers: a mapping from bucket names to the functions that merge siblings in `update`.
    :param update_attempts: the maximum number of attempts that `update` makes when it races with other
        writers. If None, `update` retries until `timeout` elapses.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        timeout: float = 5.0,
        attempts: int = 4,
        read: ReadOptions | None = None,
        write: WriteOptions | None = None,
        tls: Tls | None = None,
        token: str | Callable[[], str] | None = None,
        direct_routing: bool = False,
        resolvers: Mapping[str, Resolver] | None = None,
        update_attempts: int | None = None,
    ) -> None:
        settings = Settings(
            timeout,
            attempts,
            read,
            write or WriteOptions(),
            {bucket_name(bucket): resolver for bucket, resolver in (resolvers or {}).items()},
            update_attempts,
        )
        known = Endpoints([endpoints] if isinstance(endpoints, str) else endpoints)
        placements = Placements(known.index_of) if direct_routing else None
        self._operations = Operations(settings, known, placements, time.monotonic, random.random)
        self._connect(known, tls, token)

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
    def _connect(self, endpoints: Endpoints, tls: Tls | None, token: Token | None) -> None: ...
