"""Runs `kindred test-server` for the tests of an application."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import threading
from contextlib import suppress
from datetime import timedelta
from types import TracebackType
from typing import TYPE_CHECKING, Any, overload

from kindred._checks import duration
from kindred._typed import V
from kindred.async_bucket import AsyncBucket
from kindred.bucket import Bucket
from kindred.client import Client
from kindred.errors import InvalidRequestError
from kindred.options import Blind
from kindred.values import ValueLike

if TYPE_CHECKING:
    from typing_extensions import Self

# These limits only catch a server that hangs.
_RESPONDS_WITHIN_S = 60.0
_EXITS_WITHIN_S = 5.0


class TestServer:
    """An in-memory node on a free port, which runs until `close` is called or this process exits.

    The executable is ``$KINDRED_BIN``, or ``kindred`` from PATH. With pytest, use the `kindred_server`
    fixture instead of creating a server yourself.
    """

    __test__ = False  # Prevents pytest from collecting this class.

    def __init__(self) -> None:
        command = os.environ.get("KINDRED_BIN") or "kindred"
        self._lock = threading.Lock()
        self._stderr = tempfile.TemporaryFile("w+", errors="replace")  # noqa: SIM115
        try:
            self._process = subprocess.Popen(
                [command, "test-server"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._stderr,
                bufsize=0,
            )
        except OSError as error:
            self._stderr.close()
            raise RuntimeError(
                f"cannot run {command}: {error.strerror}. Run `npm ci` in a checkout of Kindred, and set "
                "KINDRED_BIN to its bin/kindred.js or put the kindred command on PATH"
            ) from error
        try:
            self.endpoint: str = self._response()["endpoint"]
            """The node's ``host:port`` address. Pass it to `Client` or `AsyncClient`."""
        except BaseException:
            self._stop()
            raise
        self.client = Client(self.endpoint, timeout=_RESPONDS_WITHIN_S)
        """A client that is connected to the node. Its timeout is 60 seconds, to allow for a busy machine."""

    def advance_clock(self, by: timedelta | float) -> None:
        """Moves the node's clock forward by a timedelta or a number of seconds, so that keys expire."""
        request = json.dumps({"advanceMs": round(duration("by", by) / timedelta(milliseconds=1))})
        assert self._process.stdin is not None
        with self._lock:
            # If the server has exited, `_response` reports why.
            with suppress(BrokenPipeError):
                self._process.stdin.write(f"{request}\n".encode())
            response = self._response()
        if "error" in response:
            raise InvalidRequestError(response["error"])

    @overload
    def create_siblings(self, bucket: str, key: str | bytes, *values: ValueLike) -> None: ...

    @overload
    def create_siblings(self, bucket: Bucket[V] | AsyncBucket[V], key: str | bytes, *values: V) -> None: ...

    def create_siblings(
        self, bucket: str | Bucket[Any] | AsyncBucket[Any], key: str | bytes, *values: Any
    ) -> None:
        """Replaces a key with concurrent values, oldest first. A typed bucket encodes them with its codec."""
        if len(values) < 2:
            raise InvalidRequestError(f"create_siblings needs at least two values, got {len(values)}")
        if not isinstance(bucket, str):
            values = tuple(map(bucket._typed.encode, values))
            bucket = bucket.name
        self.client.put(bucket, key, values[0], blind=Blind.OVERWRITE)
        for value in values[1:]:
            held = self.client.put(bucket, key, value, blind=Blind.ADD_SIBLING).versions_held
        if held < len(values):
            raise InvalidRequestError(f'bucket "{bucket}" keeps no siblings; use ConflictPolicy.SIBLINGS')

    def close(self) -> None:
        """Closes the client and stops the node, which discards all data."""
        self.client.close()
        self._stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _response(self) -> Any:
        assert self._process.stdout is not None
        watchdog = threading.Timer(_RESPONDS_WITHIN_S, self._process.kill)
        watchdog.start()
        try:
            line = self._process.stdout.readline()
        finally:
            watchdog.cancel()
        try:
            return json.loads(line)
        except ValueError:
            self._stderr.seek(0)
            output = line.decode(errors="replace") + self._stderr.read()
            raise RuntimeError(f"kindred test-server did not respond. Its output was:\n{output}") from None

    def _stop(self) -> None:
        # Leaving the block closes the pipes and waits for the process.
        with self._stderr, self._process as process:
            assert process.stdin is not None
            process.stdin.close()
            try:
                process.wait(_EXITS_WITHIN_S)
            except subprocess.TimeoutExpired:
                # A forked child of the test may still hold the pipe open.
                process.kill()
