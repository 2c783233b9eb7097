"""Runs the calls that call.ts describes."""

import os
import sys
import time
from collections.abc import Iterable
from datetime import datetime, timezone

from kindred import BYTES_CODEC, Changed, Client, NotApplied, RevertOutcome, Synced, ValueChanged

start = 0.0


def size_of(values: Iterable[bytes | None]) -> int:
    return sum(len(value or b"") for value in values)


def call(client: Client, name: str, bucket: str, prefix: str, number: int, value: bytes) -> int:
    global start
    key = f"{prefix}{0:08}"
    typed = client.bucket(bucket, codec=BYTES_CODEC)

    def keys() -> list[str]:
        return [f"{prefix}{at:08}" for at in range(number)]

    def entries() -> dict[str, bytes]:
        size = len(value) // number
        return {each: value[at * size : (at + 1) * size] for at, each in enumerate(keys())}

    match name:
        case "get":
            return size_of([typed.get(key)])
        case "has":
            return int(typed.has(key))
        case "put":
            typed.put(key, value)
        case "delete":
            typed.delete(key)
        case "take":
            return size_of([typed.take(key)])
        case "touch":
            return int(typed.touch(key, ttl=86_400))
        case "update":
            typed.update(key, lambda _: value)
        case "put-if-absent":
            return int(typed.put_if_absent(key, value))
        case "compare-and-set":
            return int(
                not isinstance(client.compare_and_set(bucket, key, value, revision=number), NotApplied)
            )
        case "get-many":
            return size_of(typed.get_many(keys()))
        case "get-together":
            return size_of(each.value for each in typed.get_together(keys()))
        case "put-many":
            typed.put_many(entries())
            return number
        case "delete-many":
            typed.delete_many(keys())
            return number
        case "pipeline":
            with client.pipeline() as pipeline:
                puts = [pipeline.put(bucket, *entry) for entry in entries().items()]
            return len([put.result() for put in puts])
        case "transact":
            transaction = client.transaction(bucket)
            for each, part in entries().items():
                transaction.check(each, absent=True).put(each, part)
            return len(transaction.commit().revisions)
        case "add":
            return client.counter(bucket, key).add(1)
        case "add-field":
            return client.counter(bucket, key, path="0").add(1)
        case "add-members":
            client.set(bucket, key).update(f"{number}-{at}" for at in range(number))
            return number
        case "members":
            return len(client.set(bucket, key).members())
        case "assign":
            client.register(bucket, key).assign(value)
        case "lock":
            with client.lock(bucket, prefix) as lock:
                if number == 0:
                    return int(lock.held)
                transaction = client.transaction(bucket).attach_to(lock)
                for entry in entries().items():
                    transaction.put(*entry)
                return int(lock.held) + len(transaction.commit().revisions)
        case "watch":
            changes = 0
            for event in client.watch(bucket, prefix=prefix, include_current=True):
                if isinstance(event, Synced):
                    break
                changes += isinstance(event, Changed)
            return changes
        case "notify":
            for typed_event in typed.watch(prefix):
                if isinstance(typed_event, ValueChanged):
                    return size_of([typed_event.value])
                if isinstance(typed_event, Synced):
                    start = time.perf_counter()
                    typed.put(key, value)
            return 0
        case "mirror":
            with typed.mirror(prefix) as mirror:
                return size_of(each for _, each in mirror.entries())
        case "list":
            return size_of(each for _, each in typed.list(prefix))
        case "keys" | "values":
            scan = client.scan if name == "keys" else client.scan_values
            return sum(1 for _ in scan(bucket, prefix=prefix, limit=number or None))
        case "folders":
            return sum(1 for _ in typed.children(prefix))
        case "count":
            return client.count(bucket, prefix=prefix)
        case "delete-prefix":
            return client.delete_prefix(bucket, prefix).deleted
        case "history":
            return size_of(entry.value for entry in typed.history(key).entries)
        case "get-at":
            return size_of([typed.get_at(key, str(number))])
        case "revert":
            return int(typed.revert(key).outcome is RevertOutcome.RESTORED)
        case "revert-prefix":
            return typed.revert_prefix(
                prefix, to=datetime.fromtimestamp(number / 1000, timezone.utc)
            ).restored
        case _:
            raise ValueError(f"unknown call {name}")
    return 1


with Client(sys.argv[1], timeout=600) as connected:
    for line in sys.stdin:
        words = line.split()
        data = os.urandom(int(words[4]))
        start = time.perf_counter()
        result = call(connected, words[0], words[1], words[2], int(words[3]), data)
        print(result, (time.perf_counter() - start) * 1000, flush=True)
