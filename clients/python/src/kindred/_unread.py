"""Keeps the failures that a program has dropped without reading them, so that `close` can raise them."""

from __future__ import annotations

from kindred._channels import log
from kindred.errors import KindredError


class UnreadFailures:
    """It takes no lock, because the garbage collector can call `add` at any point."""

    def __init__(self) -> None:
        self._first: KindredError | None = None
        self._count = 0

    def add(self, error: KindredError) -> None:
        log.error("The results of a Kindred batch were never read: %s", error)
        self._first = self._first or error
        self._count += 1

    def raise_first(self) -> None:
        error, count = self._first, self._count
        self._first, self._count = None, 0
        if error is not None:
            batches = "a batch failed" if count == 1 else f"{count} batches failed"
            error.message = f"{batches}, and the results were never read: {error.message}"
            raise error
