"""Sends the gets that main.ts measures."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor

from kindred import AsyncClient, Client


def with_threads(client: Client) -> None:
    def caller(keys: range) -> None:
        for key in keys:
            client.get("default", str(key))

    # The pool keeps its threads between rounds, because starting one costs more than a get.
    with client, ThreadPoolExecutor(10_000) as threads:
        for callers in map(int, sys.stdin):
            list(threads.map(caller, [range(first, 10_000, callers) for first in range(callers)]))
            print(flush=True)


async def with_tasks(client: AsyncClient) -> None:
    async def caller(keys: range) -> None:
        for key in keys:
            await client.get("default", str(key))

    async with client:
        for callers in map(int, sys.stdin):
            await asyncio.gather(*(caller(range(first, 10_000, callers)) for first in range(callers)))
            print(flush=True)


if sys.argv[1] == "threads":
    with_threads(Client(sys.argv[2], timeout=120))
else:
    asyncio.run(with_tasks(AsyncClient(sys.argv[2], timeout=120)))
