"""Waits for a condition, so that tests don't sleep for a fixed time."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

_LIMIT_S = 60


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + _LIMIT_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.001)


async def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + _LIMIT_S
    while not condition():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.001)
