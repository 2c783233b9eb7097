"""Single-key operations, written as generators that the blocking and asyncio clients share."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any, NamedTuple, cast

import grpc

from kindred import _wire
from kindred._attempts import Attempts, resending
from kindred._batching import FIELDS, MOVED
from kindred._checks import check, check_options
from kindred._default_levels import LinearizableBuckets
from kindred._endpoints import Endpoints
from kindred._failure import Failure
from kindred._pacer import Pacer
from kindred._placement import ListedReplicas, Placements
from kindred._requests import Requests
from kindred._settings import Settings
from kindred._start_deadline import CLOCK_LIFETIME_S, KEY_WRITES, StartDeadline
from kindred._steps import Apply, Background, Call, Probe, Sleep, Steps, is_for_lease
from kindred._update_queue import UpdateQueue
from kindred.conditions import CompareResult, NotApplied
from kindred.errors import KindredError, Outcome
from kindred.options import (
    Blind,
    CompareAndDeleteOptions,
    CompareAndSetOptions,
    Consistency,
    Durability,
    Handoff,
    PutIfAbsentOptions,
    ReadOptions,
    WriteOptions,
)
from kindred.v1 import kv_pb2, topology_pb2, types_pb2
from kindred.values import Context, GetResult, PutResult, TouchResult, ValueLike, WriteOutcome

# The write options for linearizable buckets. They override the client's defaults.
EXACT = WriteOptions(Consistency.LINEARIZABLE, Handoff.STRICT, Durability.SYNC_QUORUM)

# The time limit for fetching a bucket's placement table. Without the table, routing is round-robin.
_PLACEMENT_TIMEOUT_S = 1.0
_LINEARIZABLE = types_pb2.CONSISTENCY_LEVEL_LINEARIZABLE


class FirstAttempt(NamedTuple):
    """The attempt that a pipeline made before it needed the retry loop."""

    endpoint: int
    deadline: float


class Operations:
    """Key operations with retries. The clock and the source of randomness are injected."""

    def __init__(
        self,
        settings: Settings,
        endpoints: Endpoints,
        placements: Placements | None,
        clock: Callable[[], float],
        jitter: Callable[[], float],
    ) -> None:
        self.settings = settings
        self.requests = Requests(settings)
        self.endpoints = endpoints
        endpoints.regions.users.add(self)
        self.placements = placements
        self.clock = clock
        self.jitter = jitter
        self.linearizable = LinearizableBuckets(clock)
        self.updates = UpdateQueue(clock)
        self.listed: ListedReplicas | None = None
        # Without retries, a failed stream could fail a call that would have succeeded as a unary RPC.
        self._batching = settings.attempts > 1 if settings.batching is None else bool(settings.batching)

    def with_settings(self, settings: Settings) -> Operations:
        """Returns a copy that has different settings and shares the endpoint state."""
        other = Operations(settings, self.endpoints, self.placements, self.clock, self.jitter)
        other.linearizable = self.linearizable
        other.updates = self.updates
        other.listed = self.listed
        return other

    def get(
        self,
        bucket: str,
        key: str | bytes,
        read: ReadOptions | None = None,
        min_context: Context | None = None,
    ) -> Steps[GetResult]:
        name = _wire.key_bytes(key)
        request = self.requests.get(bucket, name, read)
        if min_context is not None:
            request.options.min_context = min_context.token
        response: kv_pb2.GetResponse = yield from self._unary(
            "Get", request, bucket, name, inherited=read is None
        )
        if self.placements is not None:
            self.placements.saw(bucket, response.report.topology_epoch)
        return _wire.get_result(response)

    def put(
        self,
        bucket: str,
        key: str | bytes,
        value: ValueLike,
        *,
        context: Context | str | None = None,
        blind: Blind | None = None,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        keep_expiry: bool = False,
        inherits_expiry: bool = False,
        prefers_default_ttl: bool = False,
        return_previous: bool = False,
        write: WriteOptions | None = None,
    ) -> Steps[PutResult]:
        request = self.requests.put(bucket, key, value, context, blind, ttl, expire_time, keep_expiry, write)
        if inherits_expiry:
            request.inherits_expiry = True
        if prefers_default_ttl:
            request.prefers_default_ttl = True
        if return_previous is not False:
            _set_flag(request, "return_previous", return_previous)
        response: kv_pb2.PutResponse = yield from self._write(
            "Put", request, bucket, request.key.key, inherited=write is None
        )
        if self.placements is not None:
            self.placements.saw(bucket, response.report.topology_epoch)
        if return_previous:
            _wire.require_state(response, "previous")
        return _wire.put_result(response)

    def delete(
        self,
        bucket: str,
        key: str | bytes,
        *,
        context: Context | str | None = None,
        blind: Blind | None = None,
        return_previous: bool = False,
        purge: bool = False,
        write: WriteOptions | None = None,
    ) -> Steps[PutResult]:
        request = self.requests.delete(bucket, key, context, blind, write)
        _set_flag(request, "return_previous", return_previous)
        _set_flag(request, "purge", purge)
        response: kv_pb2.DeleteResponse = yield from self._write(
            "Delete", request, bucket, request.key.key, inherited=write is None
        )
        if self.placements is not None:
            self.placements.saw(bucket, response.report.topology_epoch)
        if return_previous:
            _wire.require_state(response, "previous")
        return _wire.put_result(response)

    def put_if_absent(
        self, bucket: str, key: str | bytes, value: ValueLike, options: PutIfAbsentOptions
    ) -> Steps[CompareResult]:
        check_options(options, PutIfAbsentOptions)
        put = cast("CompareAndSetOptions", {**options, "absent": True})
        return self.compare_and_set(bucket, key, value, put)

    def compare_and_set(
        self, bucket: str, key: str | bytes, value: ValueLike, options: CompareAndSetOptions
    ) -> Steps[CompareResult]:
        check_options(options, CompareAndSetOptions)
        request = self.requests.put(
            bucket,
            key,
            value,
            None,
            None,
            options.get("ttl"),
            options.get("expire_time"),
            options.get("keep_expiry", False),
            replace(EXACT, request_id=options.get("request_id")),
        )
        _wire.set_condition(request, options)
        return (yield from self._compare("Put", request, bucket))

    def compare_and_delete(
        self, bucket: str, key: str | bytes, options: CompareAndDeleteOptions
    ) -> Steps[CompareResult]:
        check_options(options, CompareAndDeleteOptions)
        write = replace(EXACT, request_id=options.get("request_id"))
        request = self.requests.delete(bucket, key, None, None, write)
        _wire.set_condition(request, options)
        return (yield from self._compare("Delete", request, bucket))

    def _compare(
        self, method: str, request: kv_pb2.PutRequest | kv_pb2.DeleteRequest, bucket: str
    ) -> Steps[CompareResult]:
        request_id = request.options.request_id
        deadline = self.clock() + self.settings.timeout
        attempts = Attempts(self.settings.attempts, deadline, write=True, request_id=request_id)
        response: kv_pb2.PutResponse | kv_pb2.DeleteResponse = yield from self._write(
            method, request, bucket, request.key.key, attempts
        )
        if response.applied:
            return _wire.put_result(response)
        # With a revision condition, the server knows for certain whether an earlier attempt was applied.
        certain = request.condition.HasField("revision")
        outcome = Outcome.NOT_APPLIED if certain else attempts.outcome
        try:
            current = _wire.get_result(response.current) if response.HasField("current") else None
        except KindredError as error:
            error.outcome = outcome
            raise
        return NotApplied(response.revision, current, Context(response.context), outcome)

    def touch(
        self,
        bucket: str,
        key: str | bytes,
        *,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
        context: Context | str | None = None,
        return_value: bool = False,
        write: WriteOptions | None = None,
    ) -> Steps[TouchResult]:
        request = self.requests.touch(bucket, key, ttl, expire_time, context, write)
        _set_flag(request, "return_value", return_value)
        response: kv_pb2.TouchResponse = yield from self._write(
            "Touch", request, bucket, request.key.key, inherited=write is None
        )
        if return_value and response.applied:
            _wire.require_state(response, "current")
        return _wire.touch_result(response)

    def change(
        self,
        bucket: str,
        key: str | bytes,
        changes: Sequence[kv_pb2.Change],
        ttl: timedelta | float | None,
        write: WriteOptions | None,
        request_id: bytes | None = None,
    ) -> Steps[kv_pb2.UpdateResponse]:
        """Applies changes to a CRDT."""
        request = self.requests.update(bucket, key, changes, ttl, write, request_id)
        response: kv_pb2.UpdateResponse = yield from self._write(
            "Update", request, bucket, request.key.key, inherited=write is None
        )
        if self.placements is not None:
            self.placements.saw(bucket, response.report.topology_epoch)
        return response

    def merged(
        self, bucket: str, key: str | bytes, read: ReadOptions | None, min_context: bytes = b""
    ) -> Steps[kv_pb2.GetResponse]:
        """Reads a CRDT."""
        request = self.requests.get(bucket, key, read)
        if min_context:
            request.options.min_context = min_context
        if request.options.omit_data:
            # Ignore `omit_data`, which would make a counter read as 0.
            request.options.omit_data = False
        response: kv_pb2.GetResponse = yield from self._unary(
            "Get", request, bucket, request.key.key, inherited=read is None
        )
        if self.placements is not None:
            self.placements.saw(bucket, response.report.topology_epoch)
        return response

    def write_outcome(
        self, bucket: str, key: str | bytes, request_id: bytes, read: ReadOptions | None = None
    ) -> Steps[WriteOutcome]:
        request = self.requests.write_outcome(bucket, key, request_id, read)
        response: kv_pb2.GetWriteOutcomeResponse = yield from self._unary(
            "GetWriteOutcome", request, bucket, request.key.key, inherited=read is None
        )
        return _wire.write_outcome(response)

    def replicas(self, bucket: str, key: str | bytes) -> Steps[list[str]]:
        """Returns the IDs of a key's replicas, or [] if routing is off or the placement is unknown."""
        if self.placements is None:
            return []
        yield from self.endpoints.regions.wait(self.settings.timeout)
        if self.placements.should_fetch(bucket, self.clock()):
            yield from self.fetch_placement(bucket)
        return self.placements.replica_ids(bucket, _wire.key_bytes(key))

    def transact(
        self, request: kv_pb2.TransactRequest, bucket: str, key: bytes | None
    ) -> Steps[kv_pb2.TransactResponse]:
        """Sends a transaction to the leader of the first key that it writes, if it writes any."""
        steps = self._unary("Transact", request, bucket, key, request.options.request_id)
        return resending(steps) if request.options.retry and request.mutations else steps

    def read(self, method: str, request: Any, bucket: str = "", *, inherited: bool = False) -> Steps[Any]:
        """Makes a read-only call that any node can serve."""
        return self._unary(method, request, bucket, None, inherited=inherited)

    def revert(self, request: Any, bucket: str, *, inherited: bool) -> Steps[Any]:
        return self._write("Revert", request, bucket, None, inherited=inherited)

    def retry_pipelined(
        self, method: str, request: Any, bucket: str, inherited: bool, first: FirstAttempt
    ) -> Steps[Any]:
        """Returns the retry loop of a pipelined operation. Its first step is the attempt in progress.

        The pipeline itself waits for the region, fetches placements and reports broken connections.
        """
        key = request.key.key
        if method == "Get":
            return self._unary(method, request, bucket, key, inherited=inherited, pipelined=first)
        return self._write(method, request, bucket, key, inherited=inherited, pipelined=first)

    def _write(
        self,
        method: str,
        request: Any,
        bucket: str,
        key: bytes | None,
        attempts: Attempts | None = None,
        *,
        inherited: bool = False,
        pipelined: FirstAttempt | None = None,
    ) -> Steps[Any]:
        options = request.options
        steps = self._unary(
            method,
            request,
            bucket,
            key,
            options.request_id,
            attempts,
            inherited=inherited,
            pipelined=pipelined,
        )
        # Before the first attempt, the flag is set only if the caller supplied the request ID.
        return resending(steps) if options.retry else steps

    def _unary(
        self,
        method: str,
        request: Any,
        bucket: str,
        key: bytes | None,
        request_id: bytes = b"",
        attempts: Attempts | None = None,
        *,
        inherited: bool = False,
        pipelined: FirstAttempt | None = None,
    ) -> Steps[Any]:
        """Makes a call with retries. `inherited` is true if the request has the client's default options."""
        if inherited and not pipelined:
            self.linearizable.prepare(bucket, request.options)
        settings = self.settings
        now = self.clock()
        grace = settings.grace
        if grace and not pipelined and self.endpoints.pacer.is_crowded:
            yield Apply(Pacer.wait, self.endpoints.pacer)
            waited = self.clock() - now
            now, grace = now + waited, max(0.0, grace - waited)
            if attempts:
                attempts.deadline += waited
        deadline = pipelined.deadline if pipelined else now + settings.timeout
        regions = self.endpoints.regions
        if not pipelined and (regions.policy is not None or not self.endpoints.cluster.is_settled):
            outcome = Outcome.NOT_APPLIED if request_id else Outcome.NONE
            yield from regions.wait(settings.timeout, outcome, request_id)
            now = self.clock()
        replicas: Sequence[int] = ()
        if self.placements is not None and key is not None:
            if not pipelined and self.placements.should_fetch(bucket, now):
                yield from self.fetch_placement(bucket, min(_PLACEMENT_TIMEOUT_S, settings.timeout / 2))
                now = self.clock()
            replicas = self.placements.replicas(bucket, key)
        name, tables = _wire.bucket_name(bucket), self.placements or self.listed
        is_routed = not pipelined and key is not None and method != "GetWriteOutcome"
        to_leader = bool(is_routed and request_id and tables and tables.led.get(name))
        is_transaction = method == "Transact"
        batchable = self._batching and is_routed and method in FIELDS
        listed = self.listed if is_routed else None
        if listed is not None and key is not None:
            if listed.should_fetch(name, now):
                yield Background(self._fetch_listed(listed, name))
            replicas = listed.replicas(name, bucket, key, batchable, to_leader)
        tried: list[int] = []
        # A waiting call leaves a failed endpoint only once, because every endpoint may have failed.
        left: Sequence[int] = ()
        origin: int | None = None
        # Backpressure can delay a pipelined write, so it has no start deadline and is never abandoned.
        monitored = self.endpoints.monitored and not (pipelined and request_id)
        cluster_clock = self.endpoints.clock
        start = StartDeadline(cluster_clock, method, request) if monitored and method in KEY_WRITES else None
        value_bytes = _value_bytes(method, request)
        size = value_bytes if monitored else 0
        while True:
            if pipelined and not tried:
                endpoint = pipelined.endpoint
            elif to_leader and replicas and not (tried or left) and self.endpoints.may_lead(replicas[0]):
                endpoint = replicas[0]
            else:
                endpoint = self.endpoints.pick(replicas, [*tried, *left] if left else tried, batchable)
            health = self.endpoints.health[endpoint]
            is_unchecked = start is not None and now - health.ended_at > CLOCK_LIFETIME_S
            needs_probe = is_unchecked or cluster_clock.uploads.is_long(size)
            if needs_probe and not health.ejected and not is_for_lease(request):
                # Without the cluster's clock, or with a long deadline, a write couldn't leave a frozen node.
                yield Probe(endpoint, (deadline - now) / 2)
                now = self.clock()
                if self.endpoints.health[endpoint].ejected:
                    continue
            if origin is not None:
                endpoint = yield from regions.near(origin, endpoint, deadline - now)
                now = self.clock()
            upload = cluster_clock.uploads.begin(size, now, deadline - now) if size else None
            call = Call(
                method,
                request,
                endpoint,
                deadline - now,
                batchable,
                may_move=not left,
                grace=grace,
                value_bytes=value_bytes,
            )
            if monitored and method != "Revert" and (attempts.left if attempts else settings.attempts) > 1:
                # Reads and transactions are safe to resend at once.
                call.window = 0.0
                if start:
                    call.prepare = partial(start.prepare, upload=upload.allowance if upload else 0.0)
                    call.window = call.prepare(now)
            try:
                reply = yield call
            finally:
                if upload:
                    cluster_clock.uploads.end(upload)
            now += call.waited
            if call.extension:
                deadline, grace = deadline + call.extension, grace - call.extension
                if attempts:
                    attempts.deadline += call.extension
            if reply is MOVED:
                left = (endpoint,)
                continue
            if start and health.may_lead:
                cluster_clock.slowest = max(cluster_clock.slowest, self.clock() - now)
            if not isinstance(reply, Failure):
                self.endpoints.health[endpoint].progress_at = self.clock()
                if upload:
                    cluster_clock.uploads.succeeded(upload, self.clock())
                if listed is not None:
                    if not is_transaction:
                        listed.saw(name, reply.report.topology_epoch)
                    has_leader = is_transaction or (request_id and reply.report.achieved == _LINEARIZABLE)
                    if has_leader and listed.wrote_linearizable(name, now):
                        yield Background(self._fetch_listed(listed, name))
                return reply
            hold = start.failed(reply, self.clock()) if start else 0.0
            if inherited and self.linearizable.corrects(bucket, request.options, reply):
                inherited, now = False, self.clock()
                continue
            self.endpoints.cluster.failed(endpoint, reply)
            if reply.broken and not pipelined:
                self.endpoints.broke(endpoint)
            if attempts is None:
                # Created lazily, because most operations succeed on the first attempt.
                attempts = Attempts(
                    settings.attempts, deadline, write=bool(request_id), request_id=request_id
                )
            address = self.endpoints.addresses[endpoint]
            delay = attempts.failed(reply, address, self.clock(), self.jitter(), hold=hold)
            if delay is None:
                raise attempts.error()
            tried.append(endpoint)
            batchable = False
            if method == "Transact" or attempts.outcome is Outcome.UNKNOWN:
                # This flag makes the next node check for an earlier attempt before it writes.
                request.options.retry = True
            if origin is None and method == "Update" and attempts.outcome is Outcome.UNKNOWN:
                origin = endpoint
            yield Sleep(delay)
            yield from regions.wait(deadline - self.clock(), attempts.outcome, request_id)
            now = self.clock()

    def learn_members(self, bucket: str) -> Steps[bool | None]:
        """Fetches a bucket's placement. Returns whether it offers members, or None if a retry may help."""
        if self.listed is None:
            reply = yield from self._ask_placement(bucket, (), self.settings.timeout)
            self._store_placement(bucket, reply)
        else:
            reply = yield from self._ask_listed(self.listed, _wire.bucket_name(bucket))
        if isinstance(reply, Failure):
            return None if reply.transient or reply.code is grpc.StatusCode.DEADLINE_EXCEEDED else False
        return any(node.identity for node in reply.nodes)

    def _fetch_listed(self, listed: ListedReplicas, bucket: str) -> Steps[None]:
        yield from self._ask_listed(listed, bucket)

    def _ask_listed(self, listed: ListedReplicas, bucket: str) -> Steps[Any]:
        reply = yield from self._ask_placement(bucket, listed.addresses, self.settings.timeout)
        if not isinstance(reply, Failure) and (members := listed.successors(reply)):
            reply = yield from self._ask_placement(bucket, members, self.settings.timeout)
        if not isinstance(reply, Failure):
            listed.store(bucket, reply, self.clock())
        return reply

    def fetch_placement(self, bucket: str, timeout: float = _PLACEMENT_TIMEOUT_S) -> Steps[None]:
        """Fetches the placement of a bucket. Keeps the cached placement if the request fails."""
        self._store_placement(bucket, (yield from self._ask_placement(bucket, (), timeout)))

    def _ask_placement(self, bucket: str, addresses: Sequence[str], timeout: float) -> Steps[Any]:
        request = topology_pb2.GetPlacementRequest(bucket=_wire.bucket_name(bucket), endpoints=addresses)
        endpoint = self.endpoints.pick()
        reply = yield Call("GetPlacement", request, endpoint, timeout, window=0.0)
        if isinstance(reply, Failure) and reply.no_connection:
            self.endpoints.broke(endpoint)
        return reply

    def _store_placement(self, bucket: str, reply: Any) -> None:
        if self.placements is not None and not isinstance(reply, Failure):
            self.endpoints.expect(reply.nodes)
            self.placements.store(bucket, reply, self.clock())


def _set_flag(request: Any, name: str, value: bool) -> None:
    check(name, value)
    if value:
        setattr(request, name, True)


def _value_bytes(method: str, request: Any) -> int:
    if method == "Transact":
        return sum(len(each.put.value.data) for each in request.mutations)
    return len(request.value.data) if method == "Put" else 0
