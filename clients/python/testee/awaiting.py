"""Gets results from either client."""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterable, Awaitable, Iterable
from concurrent.futures import Future
from typing import Any, TypeVar

T = TypeVar("T")


async def awaited(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def finished(future: Future[T] | Awaitable[T]) -> T:
    return future.result() if isinstance(future, Future) else await future


async def listed(results: Iterable[T] | AsyncIterable[T]) -> list[T]:
    if isinstance(results, AsyncIterable):
        return [result async for result in results]
    return list(results)
