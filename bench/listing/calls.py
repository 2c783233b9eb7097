"""Runs the calls that listers.ts describes."""

import sys
import time

from kindred import Client


def call(client: Client, name: str, bucket: str, prefix: str, limit: str) -> int:
    if name == "count":
        return client.count(bucket, prefix=prefix)
    if name == "delete":
        return client.delete_prefix(bucket, prefix).deleted
    scan = client.scan if name == "keys" else client.scan_values
    rows = scan(bucket, prefix=prefix) if limit == "0" else scan(bucket, prefix=prefix, limit=int(limit))
    return sum(1 for _ in rows)


with Client(sys.argv[1], timeout=600) as connected:
    for line in sys.stdin:
        start = time.perf_counter()
        keys = call(connected, *line.split())
        print(keys, (time.perf_counter() - start) * 1000, flush=True)
