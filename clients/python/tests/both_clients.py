"""Helpers for tests that run against both the blocking and the asyncio client."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncIterable, Callable
from concurrent.futures import Future
from typing import Any

MakeClient = Callable[..., Any]


async def awaited(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def finished(future: Any) -> Any:
    return future.result(10) if isinstance(future, Future) else await future


async def listed(results: Any) -> list[Any]:
    if isinstance(results, AsyncIterable):
        return [result async for result in results]
    return list(results)


def start_call(function: Callable[..., Any], *arguments: Any) -> asyncio.Task[Any]:
    """Calls a method, using a thread if the method blocks."""
    if inspect.iscoroutinefunction(function):
        return asyncio.create_task(function(*arguments))
    return asyncio.create_task(asyncio.to_thread(function, *arguments))
