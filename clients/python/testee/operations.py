"""Maps the conformance suite's requests to client calls.

Both clients share this code, so every result that may be awaitable goes through `awaited`. The blocking
client never returns an awaitable, so with it these coroutines complete without an event loop.
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import kindred
from kindred import resolvers
from kindred._placement import token_of
from testee import adding, buckets, codec, history, iterations, linearizable, listing, transactions
from testee.awaiting import awaited, finished, listed
from testee.codec import Json

WRITES = frozenset(
    {"put", "delete", "touch", "update", "merge", "batchWrite", "pipelined", *linearizable.WRITES}
)


class UnknownOperationError(Exception):
    """The suite requested an operation that this testee doesn't support."""


def own_tls() -> kindred.Tls:
    """Loads the client's TLS files from the paths in the environment variables."""
    ca, certificate, key = (
        Path(os.environ[name]).read_bytes() for name in ("KINDRED_CA", "KINDRED_CERT", "KINDRED_KEY")
    )
    return kindred.Tls(ca, certificate, key)


class Testee:
    """The clients, sessions and pipelines that the suite has opened, by name."""

    def __init__(self, language: str, client_class: type[kindred.Client | kindred.AsyncClient]) -> None:
        self._language = language
        self._client_class = client_class
        self._clients: dict[str, Any] = {}
        self._sessions: dict[str, Any] = {}
        self._pipelines: dict[str, Any] = {}
        self._locks: dict[str, Any] = {}
        self._exact_counters: dict[tuple[str, ...], Any] = {}
        self._iterations: dict[str, iterations.Iteration] = {}
        self._mirrors: dict[str, listing.Mirrored] = {}
        self._adders: dict[str, Any] = {}
        self._operations: dict[str, Callable[[Json, Callable[[Any], Any]], Awaitable[Json]]] = {
            "hello": self._hello,
            "connect": self._connect,
            "close": self._close,
            "get": self._get,
            "put": self._put,
            "delete": self._delete,
            "touch": self._touch,
            "batchGet": self._batch_get,
            "batchWrite": self._batch_write,
            "writeOutcome": self._write_outcome,
            "update": self._update,
            "merge": self._merge,
            "beginAdding": self._begin_adding,
            "endAdding": self._end_adding,
            "compareAndSet": self._compare,
            "compareAndDelete": self._compare,
            "lock": self._lock,
            "unlock": self._unlock,
            "attach": self._attach,
            "transact": self._with_client(self._transact),
            "getTogether": self._with_client(transactions.get_together),
            "held": self._held,
            "lost": self._lost,
            "session": self._session,
            "pipeline": self._pipeline,
            "pipelined": self._pipelined,
            "closePipeline": self._close_pipeline,
            "placement": self._placement,
            "discovery": self._discovery,
            "scan": self._scan,
            "count": self._count,
            "deletePrefix": self._delete_prefix,
            "watch": self._watch,
            "take": self._take,
            "leave": self._retire,
            "ensureBucket": self._with_client(buckets.ensure),
            "typed": self._with_client(buckets.typed),
            "groups": self._with_client(listing.groups),
            "deleteRange": self._with_client(listing.delete_range),
            "history": self._with_client(history.history),
            "revert": self._with_client(history.revert),
            "revertPrefix": self._with_client(history.revert_prefix),
            "burst": self._with_client(adding.burst),
            "connected": self._connected,
            "mirror": self._with_client(self._mirror),
            "mirrored": self._mirrored,
            "holdWatches": self._with_client(buckets.hold_watches),
        }

    async def execute(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        """Returns the response's `ok` field. `cancellable` makes a client or session cancelable."""
        operation = self._operations.get(request["op"])
        if operation is None:
            raise UnknownOperationError(request["op"])
        return await operation(request, cancellable)

    async def end(self) -> None:
        for client in self._clients.values():
            await awaited(client.close())

    def _with_client(
        self, operation: Callable[[Any, Json], Awaitable[Json]]
    ) -> Callable[[Json, Callable[[Any], Any]], Awaitable[Json]]:
        return lambda request, cancellable: operation(cancellable(self._clients[request["client"]]), request)

    async def _hello(self, request: Json, _: object) -> Json:
        return {"language": self._language, "version": kindred.__version__, "features": []}

    async def _connect(self, request: Json, _: object) -> Json:
        options: Json = {"resolvers": {}, "direct_routing": request.get("directRouting")}
        if "timeoutMs" in request:
            options["timeout"] = int(request["timeoutMs"]) / 1_000
        if "attempts" in request:
            options["attempts"] = request["attempts"]
        if "KINDRED_CA" in os.environ:
            options["tls"] = own_tls()
        options |= {"read": codec.read(request), "write": codec.write(request)}
        endpoints = request["url"] if "url" in request else request["endpoints"]
        self._clients[request["client"]] = self._client_class(endpoints, **options)
        return {}

    async def _discovery(self, request: Json, _: object) -> Json:
        return {"problem": self._clients[request["client"]].discovery_problem or ""}

    async def _close(self, request: Json, _: object) -> Json:
        await awaited(self._clients.pop(request["client"]).close())
        return {}

    async def _get(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        keyed = cancellable(self._keyed(request))
        return codec.encode_result(await awaited(keyed.get(*codec.key(request), read=codec.read(request))))

    async def _put(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        keyed = cancellable(self._keyed(request))
        options = codec.expiry(request) | {"write": codec.write(request)}
        if "session" not in request:
            options |= codec.causality(request) | {"return_previous": request.get("returnPrevious", False)}
        stored = codec.value(request.get("value", {}))
        return codec.encode_result(await awaited(keyed.put(*codec.key(request), stored, **options)))

    async def _delete(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        keyed = cancellable(self._keyed(request))
        options: Json = {"write": codec.write(request)}
        if "session" not in request:
            options |= codec.causality(request) | {"return_previous": request.get("returnPrevious", False)}
            options["purge"] = request.get("purge", False)
        return codec.encode_result(await awaited(keyed.delete(*codec.key(request), **options)))

    async def _touch(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        client = cancellable(self._clients[request["client"]])
        options = codec.expiry(request) | {"return_value": request.get("returnValue", False)}
        result = await awaited(
            client.touch(
                *codec.key(request), **options, context=codec.context(request), write=codec.write(request)
            )
        )
        return codec.encode_result(result)

    async def _batch_get(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        client = cancellable(self._clients[request["client"]])
        keys = [codec.key(key) for key in request["keys"]]
        return _by_index(await listed(client.batch_get(keys, read=codec.read(request))))

    async def _batch_write(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        client = cancellable(self._clients[request["client"]])
        mutations = [codec.mutation(mutation) for mutation in request["mutations"]]
        return _by_index(await listed(client.batch_write(mutations, write=codec.write(request))))

    async def _write_outcome(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        client = cancellable(self._clients[request["client"]])
        request_id = codec.to_bytes(request["requestId"])
        result = await awaited(
            client.write_outcome(*codec.key(request), request_id, read=codec.read(request))
        )
        return codec.encode_result(result)

    async def _update(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        keyed = cancellable(self._keyed(request))
        result = await awaited(
            keyed.update(
                *codec.key(request),
                self._paused(_change(request["fn"]), int(request.get("pauseMs", 0)) / 1_000),
                keep_expiry=request.get("keepExpiry", False),
                resolver=_RESOLVERS[request.get("resolver")],
                read=codec.read(request),
                write=codec.write(request),
            )
        )
        return codec.encode_result(result)

    def _paused(self, change: kindred.Change, seconds: float) -> kindred.AsyncChange:
        """Returns a function that waits before it calls `change` for the first time."""
        pauses = iter([seconds])

        def blocking(current: kindred.Value | None) -> Any:
            time.sleep(next(pauses, 0))
            return change(current)

        async def suspending(current: kindred.Value | None) -> Any:
            await asyncio.sleep(next(pauses, 0))
            return change(current)

        return suspending if self._client_class is kindred.AsyncClient else blocking

    async def _merge(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        if request.get("exact"):
            return await merge(self._exact_counter(request), request)
        client = cancellable(self._clients[request["client"]])
        make = getattr(client, request["type"])
        return await merge(make(*codec.key(request), **codec.data_type_options(request)), request)

    def _exact_counter(self, request: Json) -> Any:
        """Returns a cached counter, because the stored counter tracks each object as a separate writer."""
        name = (request["client"], *map(str, codec.key(request)))
        if name not in self._exact_counters:
            client = self._clients[request["client"]]
            self._exact_counters[name] = client.counter(*codec.key(request), exact=True)
        return self._exact_counters[name]

    async def _begin_adding(self, request: Json, _: object) -> Json:
        client = self._clients[request["client"]]
        counter = client.counter(*codec.key(request), exact=True)
        make = adding.TaskAdder if isinstance(client, kindred.AsyncClient) else adding.ThreadAdder
        self._adders[request["adder"]] = make(counter, request["inProgress"])
        return {}

    async def _end_adding(self, request: Json, _: object) -> Json:
        adder = self._adders[request["adder"]]
        await awaited(adder.end())
        return {"acknowledged": str(adder.acknowledged), "unknown": str(adder.unknown)}

    async def _compare(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        client = cancellable(self._clients[request["client"]])
        return linearizable.encode_result(await awaited(linearizable.compare(client, request)))

    async def _lock(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        client = cancellable(self._clients[request["client"]])
        lock = await awaited(linearizable.lock(client, request))
        self._locks[request["lock"]] = lock
        return {"token": str(lock.token)}

    async def _unlock(self, request: Json, _: object) -> Json:
        await awaited(self._locks[request["lock"]].release())
        return {}

    async def _attach(self, request: Json, _: object) -> Json:
        lock = self._locks[request["lock"]]
        await awaited(lock.put(codec.to_bytes(request["key"]), codec.value(request["value"])))
        return {}

    async def _transact(self, client: Any, request: Json) -> Json:
        return await transactions.transact(client, request, self._locks.get(request.get("lock", "")))

    async def _held(self, request: Json, _: object) -> Json:
        return {"held": self._locks[request["lock"]].held}

    async def _lost(self, request: Json, _: object) -> Json:
        """Returns when the holder is notified that the lock is lost."""
        await awaited(self._locks[request["lock"]].lost.wait())
        return {}

    async def _session(self, request: Json, _: object) -> Json:
        self._sessions[request["session"]] = self._clients[request["client"]].session()
        return {}

    async def _pipeline(self, request: Json, _: object) -> Json:
        in_flight = {"in_flight": request["inFlight"]} if "inFlight" in request else {}
        self._pipelines[request["pipeline"]] = self._clients[request["client"]].pipeline(**in_flight)
        return {}

    async def _pipelined(self, request: Json, _: object) -> Json:
        pipeline = self._pipelines[request["pipeline"]]
        futures = [await _submitted(pipeline, operation) for operation in request["operations"]]
        return {"results": [await _result_of(future) for future in futures]}

    async def _close_pipeline(self, request: Json, _: object) -> Json:
        await awaited(self._pipelines.pop(request["pipeline"]).close())
        return {}

    async def _placement(self, request: Json, _: object) -> Json:
        client = self._clients[request["client"]]
        keys = [codec.key(key) for key in request["keys"]]
        return {
            "homes": [await awaited(client.homes(bucket, key)) for bucket, key in keys],
            "tokens": [f"{token_of(bucket, key):016x}" for bucket, key in keys],
        }

    async def _scan(self, request: Json, _: object) -> Json:
        self._iterations[request["scan"]] = iterations.scan(self._clients[request["client"]], request)
        return {}

    async def _count(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        client = cancellable(self._clients[request["client"]])
        return {"count": str(await awaited(iterations.count(client, request)))}

    async def _delete_prefix(self, request: Json, cancellable: Callable[[Any], Any]) -> Json:
        client = cancellable(self._clients[request["client"]])
        options = {"everything": request.get("all", False), "ungrouped": request.get("ungrouped", False)}
        prefix = codec.to_bytes(request.get("prefix", ""))
        result = await awaited(client.delete_prefix(request["bucket"], prefix, **options))
        return {"deleted": result.deleted, "skipped": result.skipped}

    async def _watch(self, request: Json, _: object) -> Json:
        self._iterations[request["watch"]] = iterations.watch(self._clients[request["client"]], request)
        return {}

    async def _take(self, request: Json, _: object) -> Json:
        return await self._iterations[request.get("scan") or request["watch"]].take(request)

    async def _connected(self, request: Json, _: object) -> Json:
        return {"connected": self._iterations[request["watch"]].is_connected}

    async def _mirror(self, client: Any, request: Json) -> Json:
        bucket = client.bucket(request["bucket"], codec=kindred.TEXT_CODEC)
        mirror = await awaited(bucket.mirror(codec.to_bytes(request["prefix"])))
        self._mirrors[request["mirror"]] = listing.Mirrored(mirror)
        return {}

    async def _mirrored(self, request: Json, _: object) -> Json:
        return self._mirrors[request["mirror"]].report(request)

    async def _retire(self, request: Json, _: object) -> Json:
        if "mirror" in request:
            await awaited(self._mirrors[request["mirror"]].mirror.close())
            return {}
        return await self._iterations[request.get("scan") or request["watch"]].leave()

    def _keyed(self, request: Json) -> Any:
        """Returns the session or client that a get, put, delete or update should use."""
        return (
            self._sessions[request["session"]] if "session" in request else self._clients[request["client"]]
        )


async def merge(value: Any, request: Json) -> Json:
    """Changes or reads a CRDT."""
    match request:
        case {"type": "counter", "number": number, "requestId": given}:
            return {"value": str(await awaited(value.add_once(int(number), codec.to_bytes(given))))}
        case {"type": "counter", "number": number}:
            return {"value": str(await awaited(value.add(int(number))))}
        case {"type": "counter", "withExpiry": True}:
            return codec.counter_reading(await awaited(value.read()))
        case {"type": "maximum" | "minimum", "number": number}:
            return {"value": str(await awaited(value.offer(int(number))))}
        case {"type": "set", "add": members}:
            await awaited(value.update(members))
            return {}
        case {"type": "set", "remove": members}:
            await awaited(value.difference_update(members))
            return {}
        case {"type": "flag", "enable": enable}:
            await awaited(value.enable() if enable else value.disable())
            return {}
        case {"type": "register", "value": assigned}:
            await awaited(value.assign(codec.value(assigned)))
            return {}
        case {"type": "set"}:
            return {"value": sorted(await awaited(value.members()))}
        case {"type": "flag"}:
            return {"value": await awaited(value.is_enabled())}
    found = await awaited(value.value())
    return {} if found is None else {"value": codec.merged(found)}


async def _submitted(pipeline: Any, operation: Json) -> Any:
    try:
        return await awaited(_submit(pipeline, operation))
    except kindred.KindredError as error:
        return error


async def _result_of(future: Future[Any] | Awaitable[Any] | kindred.KindredError) -> Json:
    if isinstance(future, kindred.KindredError):
        return codec.item(future)
    try:
        return codec.item(await finished(future))
    except kindred.KindredError as error:
        return codec.item(error)


def _by_index(items: list[kindred.BatchItem[Any]]) -> Json:
    in_order = sorted(items, key=lambda item: item.index)
    return {"results": [{"index": item.index, **codec.item(item.result)} for item in in_order]}


def _submit(pipeline: Any, operation: Json) -> Any:
    (kind, arguments), *_ = operation.items()
    bucket, key = codec.key(arguments)
    match kind:
        case "get":
            return pipeline.get(bucket, key, read=codec.read(arguments))
        case "put":
            return pipeline.put(
                bucket,
                key,
                codec.value(arguments.get("value", {})),
                **codec.causality(arguments),
                **codec.expiry(arguments),
                write=codec.write(arguments),
            )
        case "delete":
            return pipeline.delete(bucket, key, **codec.causality(arguments), write=codec.write(arguments))
        case "touch":
            return pipeline.touch(
                bucket,
                key,
                **codec.expiry(arguments),
                context=codec.context(arguments),
                write=codec.write(arguments),
            )
    raise UnknownOperationError(kind)


def _change(fn: Json) -> kindred.Change:
    def append(current: kindred.Value | None) -> kindred.ValueLike:
        text: str = fn["append"]
        return (current.data if current else b"") + text.encode()

    def add(current: kindred.Value | None) -> kindred.ValueLike:
        members = set(json.loads(current.data)) if current else set()
        return json.dumps(sorted(members | {fn["add"]}), separators=(",", ":"), ensure_ascii=False)

    def keep(current: kindred.Value | None) -> kindred.Verdict:
        return kindred.KEEP

    return append if "append" in fn else add if "add" in fn else keep


_RESOLVERS: dict[str | None, kindred.Resolver | None] = {
    "union": resolvers.json_set_union,
    "lastWriter": resolvers.last_writer,
    None: None,
}
