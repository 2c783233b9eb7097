"""Sends load through the blocking Python client of Kindred or etcd. ../typescript/main.ts describes the protocol."""

import itertools
import json
import os
import struct
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

Put = Callable[[str, str, bytes], object]
Get = Callable[[str, str], bool]


def connect(store: str, endpoints: list[str]) -> tuple[Put, Get]:
    if store == "etcd":
        import pyetcd

        # This client sends every call to one member.
        host, port = endpoints[0].split(":")
        etcd = pyetcd.client(host, int(port))
        return (lambda _, key, value: etcd.put(key, value)), (lambda _, key: etcd.get(key)[0] is not None)
    sys.path.insert(0, str(Path(__file__).parents[3] / "clients/python/src"))
    from kindred import Absent, Client

    client = Client(endpoints)
    return client.put, (lambda bucket, key: not isinstance(client.get(bucket, key), Absent))


def run(put: Put, get: Get, job: dict[str, Any]) -> dict[str, Any]:
    keys = Path(job["keysPath"]).read_bytes()
    numbers = itertools.count()
    times: list[float] = []
    errors: list[str] = []
    ended_ms: dict[str, list[int]] = {name: [] for name in job.get("operations", [])}

    def call(number: int, operation: str | None) -> None:
        key = f"{job['keyPrefix']}{struct.unpack_from('<I', keys, number * 4 % len(keys))[0]:08d}"
        if operation == "put" or number * job["putPercent"] % 100 < job["putPercent"]:
            put(job["bucket"], key, os.urandom(job["valueBytes"]))
        elif not get(job["bucket"], key):
            raise LookupError(f"{key} was not found")

    def caller(operation: str | None) -> None:
        while (began := time.perf_counter()) - start < job["seconds"]:
            try:
                call(next(numbers), operation)
                times.append(time.perf_counter() - began)
                if operation:
                    ended_ms[operation].append(int((time.perf_counter() - start) * 1000))
            except Exception as error:
                errors.append(repr(error))
            if job.get("pauseMs"):
                time.sleep(job["pauseMs"] / 1000)

    operations = itertools.cycle(job.get("operations", [None]))
    threads = [threading.Thread(target=caller, args=[next(operations)]) for _ in range(job["callers"])]
    start, cpu = time.perf_counter(), time.process_time()
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    seconds, cpu = time.perf_counter() - start, time.process_time() - cpu
    times.sort()
    return {
        "calls": len(times),
        "seconds": seconds,
        "p50Ms": times[len(times) // 2] * 1000 if times else 0,
        "p99Ms": times[len(times) * 99 // 100] * 1000 if times else 0,
        "cpuMicros": cpu * 1e6,
        "endedMs": ended_ms,
        "failures": len(errors),
        "firstError": errors[0] if errors else "",
    }


if __name__ == "__main__":
    put, get = connect(sys.argv[1], sys.argv[2].split(","))
    for line in sys.stdin:
        print(json.dumps(run(put, get, json.loads(line))), flush=True)
