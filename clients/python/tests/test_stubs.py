"""The generated servicers, which applications subclass in their own tests."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from kindred.v1 import kv_pb2, kv_pb2_grpc


def test_a_servicer_can_leave_out_methods() -> None:
    server = grpc.server(ThreadPoolExecutor(1))
    # mypy rejects this line if the methods are abstract, which would let a new RPC break servicers.
    kv_pb2_grpc.add_KeyValueServiceServicer_to_server(kv_pb2_grpc.KeyValueServiceServicer(), server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        with grpc.insecure_channel(f"127.0.0.1:{port}") as channel, pytest.raises(grpc.RpcError) as raised:
            kv_pb2_grpc.KeyValueServiceStub(channel).Get(kv_pb2.GetRequest())
        assert raised.value.code() == grpc.StatusCode.UNIMPLEMENTED
    finally:
        server.stop(None).wait()
