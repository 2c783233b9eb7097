"""Runs the monitor on the timers of an event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import grpc

from kindred._batching_asyncio import Spawn
from kindred._endpoints import Endpoints
from kindred._monitor import PROBE_TIMEOUT_S, Monitor
from kindred.v1.topology_pb2 import ProbeRequest


class AsyncMonitor(Monitor):
    def __init__(self, endpoints: Endpoints, methods: Callable[[int], dict[str, Any]], spawn: Spawn) -> None:
        super().__init__(endpoints, methods)
        self._spawn = spawn
        self._probing: set[int] = set()
        self._closed = False

    def close(self) -> None:
        """Stops the ticks. If the loop is closed, its probes never end, so this records their failure."""
        self._closed = True
        while self._probing:
            self._probed(self._probing.pop(), grpc.StatusCode.CANCELLED)

    def _start(self) -> bool:
        asyncio.get_running_loop().call_later(self._pause(), self._run)
        return True

    def _run(self) -> None:
        if not self._closed and self._tick():
            self._start()

    def _send(self, endpoint: int) -> None:
        self._probing.add(endpoint)
        self._spawn(self._call(endpoint))

    async def _call(self, endpoint: int) -> None:
        code, response = grpc.StatusCode.CANCELLED, None
        try:
            response = await self._methods(endpoint)["Probe"](ProbeRequest(), timeout=PROBE_TIMEOUT_S)
            code = grpc.StatusCode.OK
        except grpc.RpcError as error:
            code = error.code()
        finally:
            self._probing.discard(endpoint)
            self._probed(endpoint, code, response)
