"""A gRPC server that returns scripted responses over a real connection."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import TracebackType
from typing import TYPE_CHECKING, Any

import grpc
from google.protobuf import any_pb2
from google.protobuf.message import Message
from google.rpc.status_pb2 import Status

from kindred.v1 import kv_pb2, kv_pb2_grpc, topology_pb2, types_pb2, watch_pb2, watch_pb2_grpc

ABSENT = kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_ABSENT, context=b"seen")
STORED = kv_pb2.PutResponse(context=b"written", versions_held=1)
DELETED = kv_pb2.DeleteResponse(context=b"written", versions_held=1)

if TYPE_CHECKING:
    from typing_extensions import Self

Behavior = Callable[[grpc.ServicerContext], None]


def fail(
    code: grpc.StatusCode,
    reason: types_pb2.ErrorReason.ValueType,
    outcome: types_pb2.WriteOutcome.ValueType = types_pb2.WRITE_OUTCOME_NOT_APPLIED,
) -> Behavior:
    """Fails one call with an error detail, as a real node does."""

    def behave(context: grpc.ServicerContext) -> None:
        detail = any_pb2.Any()
        detail.Pack(types_pb2.ErrorDetail(reason=reason, write_outcome=outcome, safe_to_retry=True))
        status = Status(code=code.value[0], message="scripted failure", details=[detail])
        context.set_trailing_metadata((("grpc-status-details-bin", status.SerializeToString()),))
        context.abort(code, "scripted failure")

    return behave


class ScriptedNode(kv_pb2_grpc.KeyValueServiceServicer, watch_pb2_grpc.WatchServiceServicer):
    """Runs one behavior from `script` per call. Calls succeed after the script is exhausted."""

    def __init__(self, port: int = 0) -> None:
        self.script: list[Behavior] = []
        self.streams: list[list[Any]] = []
        """The messages and behaviors for each successive scan or watch."""
        self.received: list[tuple[str, Message]] = []
        self.metadata: list[dict[str, str | bytes]] = []
        self.streams_cut = 0
        self.held: types_pb2.Version | None = None
        """The value that reads return and Update changes."""
        self.returns_value = True
        """True if Update includes the value in its response."""
        self.token: str | None = None
        """If set, the only access token that pipelines accept."""
        self.arrived = threading.Event()
        """Set when a call or a pipeline message arrives."""
        self.region_status: topology_pb2.RegionStatus | None = None
        self.report: types_pb2.ReadReport | None = None
        """The report of every Get."""
        self._server = grpc.server(ThreadPoolExecutor(16), options=[("grpc.so_reuseport", 0)])
        kv_pb2_grpc.add_KeyValueServiceServicer_to_server(self, self._server)
        watch_pb2_grpc.add_WatchServiceServicer_to_server(self, self._server)
        nodes = [topology_pb2.Node(datacenter=region) for region in ("us", "eu", "us")]
        get_topology: Any = grpc.unary_unary_rpc_method_handler(
            lambda _request, _context: topology_pb2.GetTopologyResponse(
                topology=topology_pb2.Topology(nodes=nodes),
                region_status=self.region_status,
            ).SerializeToString()
        )
        self._server.add_generic_rpc_handlers(
            [
                grpc.method_handlers_generic_handler(
                    "kindred.v1.TopologyService", {"GetTopology": get_topology}
                )
            ]
        )
        self.port = self._server.add_insecure_port(f"127.0.0.1:{port}")
        self.address = f"127.0.0.1:{self.port}"
        self._server.start()

    def stop(self) -> None:
        self._server.stop(None).wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    def Get(self, request: kv_pb2.GetRequest, context: grpc.ServicerContext) -> kv_pb2.GetResponse:
        self._take("Get", request, context)
        response = kv_pb2.GetResponse(report=self.report)
        response.MergeFrom(self._found())
        return response

    def Update(self, request: kv_pb2.UpdateRequest, context: grpc.ServicerContext) -> kv_pb2.UpdateResponse:
        self._take("Update", request, context)
        self.held = self.held or types_pb2.Version(merged=types_pb2.MergedValue())
        for change in request.changes:
            _make(change, self.held.merged)
        return kv_pb2.UpdateResponse(
            value=self.held.merged if self.returns_value else None, context=b"written"
        )

    def Put(self, request: kv_pb2.PutRequest, context: grpc.ServicerContext) -> kv_pb2.PutResponse:
        self._take("Put", request, context)
        return STORED

    def Delete(self, request: kv_pb2.DeleteRequest, context: grpc.ServicerContext) -> kv_pb2.DeleteResponse:
        self._take("Delete", request, context)
        return DELETED

    def BatchGet(
        self, request: kv_pb2.BatchGetRequest, context: grpc.ServicerContext
    ) -> Iterator[kv_pb2.BatchGetResponse]:
        self._take("BatchGet", request, context)
        for index in range(len(request.keys)):
            yield kv_pb2.BatchGetResponse(index=index, result=self._found())

    def Pipeline(
        self, request_iterator: Iterator[kv_pb2.PipelineRequest], context: grpc.ServicerContext
    ) -> Iterator[kv_pb2.PipelineResponse]:
        for request in request_iterator:
            self._take("Pipeline", request, context)
            if self.token and self.metadata[-1]["authorization"] != f"Bearer {self.token}":
                rejected = types_pb2.ItemStatus(
                    code=16, detail=types_pb2.ErrorDetail(write_outcome=types_pb2.WRITE_OUTCOME_NOT_APPLIED)
                )
                yield kv_pb2.PipelineResponse(
                    results=[
                        kv_pb2.OperationResult(id=operation.id, status=rejected)
                        for operation in request.operations
                    ]
                )
                continue
            yield kv_pb2.PipelineResponse(
                results=[self._result(operation) for operation in request.operations]
            )

    def Touch(self, request: kv_pb2.TouchRequest, context: grpc.ServicerContext) -> kv_pb2.TouchResponse:
        self._take("Touch", request, context)
        return kv_pb2.TouchResponse(applied=False, context=b"seen")

    def BatchWrite(
        self, request: kv_pb2.BatchWriteRequest, context: grpc.ServicerContext
    ) -> Iterator[kv_pb2.BatchWriteResponse]:
        self._take("BatchWrite", request, context)
        for index in range(len(request.mutations)):
            yield kv_pb2.BatchWriteResponse(index=index, put=STORED)

    def Watch(
        self, request: watch_pb2.WatchRequest, context: grpc.ServicerContext
    ) -> Iterator[watch_pb2.WatchResponse]:
        self._take("Watch", request, context)
        return self._stream(context)

    def _stream(self, context: grpc.ServicerContext) -> Iterator[Any]:
        for action in self.streams.pop(0):
            if callable(action):
                action(context)
            else:
                yield action

    def GetWriteOutcome(
        self, request: kv_pb2.GetWriteOutcomeRequest, context: grpc.ServicerContext
    ) -> kv_pb2.GetWriteOutcomeResponse:
        self._take("GetWriteOutcome", request, context)
        return kv_pb2.GetWriteOutcomeResponse(
            outcome=kv_pb2.GetWriteOutcomeResponse.OUTCOME_NOT_SEEN, context=b"seen"
        )

    def Scan(
        self, request: kv_pb2.ScanRequest, context: grpc.ServicerContext
    ) -> Iterator[kv_pb2.ScanResponse]:
        self._take("Scan", request, context)
        return self._stream(context)

    def _found(self) -> kv_pb2.GetResponse:
        if self.held is None:
            return ABSENT
        return kv_pb2.GetResponse(state=kv_pb2.GetResponse.STATE_FOUND, versions=[self.held], context=b"seen")

    def _result(self, operation: kv_pb2.Operation) -> kv_pb2.OperationResult:
        match operation.WhichOneof("op"):
            case "get":
                return kv_pb2.OperationResult(id=operation.id, get=self._found())
            case "put":
                return kv_pb2.OperationResult(id=operation.id, put=STORED)
        return kv_pb2.OperationResult(id=operation.id, delete=DELETED)

    def _take(self, method: str, request: Message, context: grpc.ServicerContext) -> None:
        self.received.append((method, request))
        self.metadata.append(dict(context.invocation_metadata()))
        self.arrived.set()
        if self.script:
            self.script.pop(0)(context)


def hold(release: threading.Event) -> Behavior:
    """Delays the response to one call until `release` is set."""
    return lambda context: _wait(release)


def _wait(release: threading.Event) -> None:
    release.wait(10)


def _make(change: kv_pb2.Change, value: types_pb2.MergedValue) -> None:
    """Applies a change as a node does when there are no concurrent writes."""
    for name in change.path:
        value = value.fields[name]
    match change.WhichOneof("change"):
        case "count":
            value.count += change.count
        case "at_least":
            value.at_least = max(change.at_least, value.at_least if value.HasField("at_least") else -(2**63))
        case "at_most":
            value.at_most = min(change.at_most, value.at_most if value.HasField("at_most") else 2**63 - 1)
        case "flag":
            value.flag = change.flag
        case "assign":
            value.assign.CopyFrom(change.assign)
        case "set":
            members = {*value.set.members} - {*change.set.remove} | {*change.set.add}
            value.set.CopyFrom(types_pb2.Members(members=sorted(members)))
