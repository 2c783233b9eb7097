"""Tests URLs, environment variables, forks and event loops."""

from __future__ import annotations

import asyncio
import importlib
import math
import os
import subprocess
import sys
import threading
from datetime import timedelta
from pathlib import Path
from typing import Any

import grpc
import pytest
from both_clients import MakeClient, awaited, finished
from scripted_node import ScriptedNode

from kindred import Absent, AsyncClient, Client, Context, InvalidRequestError, KindredError, Tls
from kindred._address import parse_endpoints
from kindred._lock import Holding, release
from kindred.v1 import topology_pb2

PEM = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"


@pytest.fixture(autouse=True)
def _clean_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("ENDPOINT", "CLUSTER", "CA", "CERT", "KEY", "TOKEN"):
        monkeypatch.setenv(f"KINDRED_{name}", "")


@pytest.mark.parametrize(
    ("given", "addresses", "secure"),
    [
        ("kindred://a:1, b/", ["a:1", "b:7400"], False),
        ("kindreds://[::1],[::1]:2", ["[::1]:7400", "[::1]:2"], True),
        ("a:1,b:2", ["a:1", "b:2"], False),
        (["a:1,b:2", "c:3"], ["a:1", "b:2", "c:3"], False),
        ("dns:7400,b:2", ["dns:7400", "b:2"], False),
        ("dns:///a:1", ["dns:///a:1"], False),
    ],
)
def test_parses_endpoints(given: object, addresses: list[str], secure: bool) -> None:
    assert parse_endpoints(given) == (addresses, secure)


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ("kindred://ann:secret@a:1", "KINDRED_TOKEN"),
        ("kindred://a:1?token=secret", "path or a query"),
        ("kindred://a:1/carts", "path or a query"),
        ("http://a:1", "scheme"),
        ("kindred://", "host:port"),
        ("kindred://a:70000", "host:port"),
        ("kindred://a,,b", "host:port"),
        ("localhost", "host:port"),
        (["kindreds://a", "b:1"], "single URL"),
        (None, "endpoints must be"),
        ([("a", 1)], "an endpoint must be"),
    ],
)
def test_rejects_invalid_endpoints(given: Any, message: str) -> None:
    with pytest.raises(InvalidRequestError, match=message) as raised:
        Client(given)
    assert "secret" not in str(raised.value)


async def test_secure_url_never_falls_back_to_plaintext(node: ScriptedNode, make_client: MakeClient) -> None:
    with pytest.raises(KindredError, match="no connection"):
        await awaited(make_client(f"kindreds://{node.address}", attempts=1).get("carts", "ann"))
    assert node.received == []


def test_reads_the_environment_and_a_rotated_token(
    node: ScriptedNode, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    file = tmp_path / "token"
    file.write_bytes(b"\xef\xbb\xbffirst\r\n")
    monkeypatch.setenv("KINDRED_ENDPOINT", f"kindred://{node.address}")
    monkeypatch.setenv("KINDRED_TOKEN", f"@{file}")
    with Client.from_env() as client, Client.from_env(token="explicit") as other:
        for text in ("", "second", ""):
            client.get("carts", "ann")
            file.write_text(text)
        other.get("carts", "ann")
    sent = [metadata["authorization"] for metadata in node.metadata]
    assert sent == ["Bearer first", "Bearer first", "Bearer second", "Bearer explicit"]


def test_reads_tls_files_from_the_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("CA", "CERT", "KEY"):
        (tmp_path / name).write_text(PEM + name)
        monkeypatch.setenv(f"KINDRED_{name}", str(tmp_path / name))
    expected = Tls(*(f"{PEM}{name}".encode() for name in ("CA", "CERT", "KEY")))
    assert Client.from_env()._connections._transport._tls == expected
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "CA"))
    monkeypatch.setenv("KINDRED_CA", "system")
    assert Client.from_env()._connections._transport._tls == expected


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("KINDRED_CLUSTER", "production", "set KINDRED_ENDPOINT"),
        ("KINDRED_CERT", __file__, "must be set together"),
        ("KINDRED_CA", os.devnull, "not in PEM format"),
        ("KINDRED_CA", PEM, "must be a path"),
        ("KINDRED_TOKEN", "@missing", "cannot read missing"),
        ("KINDRED_TOKEN", "two words", "one token"),
        ("KINDRED_TOKEN", __file__, "names a file"),
    ],
)
def test_rejects_an_invalid_environment(
    monkeypatch: pytest.MonkeyPatch, name: str, value: str, message: str
) -> None:
    monkeypatch.setenv(name, value)
    with pytest.raises(InvalidRequestError, match=message):
        AsyncClient.from_env()


def test_warns_once_about_a_plaintext_token(caplog: pytest.LogCaptureFixture) -> None:
    """These clients are never used, so they don't connect."""
    Client("localhost:1,127.0.0.2:1,[::1]:1", token="secret")
    Client("kindreds://a.invalid", token="secret")
    Client("a.invalid:1", token="secret", allow_plaintext_token=True)
    Client("a.invalid:1")
    assert caplog.messages == []
    Client("a.invalid:1,b.invalid:1", token="secret")
    (message,) = caplog.messages
    assert "a.invalid:1 without TLS" in message
    assert "secret" not in message


async def test_hints_at_an_http_port(make_client: MakeClient) -> None:
    serve = (
        "import http.server as h; h.BaseHTTPRequestHandler.default_request_version = 'HTTP/1.1';"
        "s = h.HTTPServer(('127.0.0.1', 0), h.BaseHTTPRequestHandler);"
        "print(s.server_port, flush=True); s.serve_forever()"
    )
    server = await asyncio.create_subprocess_exec(sys.executable, "-c", serve, stdout=subprocess.PIPE)
    try:
        assert server.stdout is not None
        client = make_client(f"127.0.0.1:{int(await server.stdout.readline())}")
        with pytest.raises(KindredError, match="HTTP port"):
            await awaited(client.get("carts", "ann"))
    finally:
        server.kill()
        await server.communicate()


async def test_hints_at_the_body_limit_of_a_proxy(node: ScriptedNode, make_client: MakeClient) -> None:
    node.script = [lambda call: call.abort(grpc.StatusCode.UNKNOWN, "Received http2 header with status: 413")]
    pipeline = make_client(node).pipeline()
    with pytest.raises(KindredError, match="client_max_body_size"):
        await finished(await awaited(pipeline.put("carts", "ann", b"milk")))
    await awaited(pipeline.close())


def test_async_client_works_in_successive_event_loops(node: ScriptedNode) -> None:
    client = AsyncClient(node.address)
    for _ in range(3):
        assert isinstance(asyncio.run(client.get("carts", "ann")), Absent)
        assert len(client._connections._loops) == 1
    asyncio.run(client.close())


def test_closing_never_races_with_a_polling_thread(
    node: ScriptedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    internals: Any = importlib.import_module("grpc._channel")
    poll, closed, errors = internals._poll_connectivity, threading.Event(), []
    threads = []

    def poll_after_close(*arguments: Any) -> None:
        threads.append(threading.current_thread())
        closed.wait()
        try:
            poll(*arguments)
        except ValueError as error:
            errors.append(error)

    monkeypatch.setattr(internals, "_poll_connectivity", poll_after_close)
    with Client(node.address) as client:
        client.get("carts", "ann")
    closed.set()
    for thread in threads:
        thread.join()
    assert errors == []


def test_reports_a_swapped_certificate_and_key() -> None:
    with pytest.raises(InvalidRequestError, match="swapped"):
        Client("a:1", tls=Tls(certificate=b"-----BEGIN PRIVATE KEY-----", key=PEM.encode()))


FORKING = """
import asyncio, inspect, os, sys, threading, grpc, kindred

client = getattr(kindred, sys.argv[1])(sys.argv[2])

def read():
    try:
        result = client.get("carts", "ann")
        result = asyncio.run(result) if inspect.isawaitable(result) else result
    except kindred.KindredError as error:
        result = error
    print(type(result).__name__, flush=True)

def read_in_child():
    if (child := os.fork()) == 0:
        read()
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0

assert threading.active_count() == 1
read_in_child()
read()
read_in_child()
read()

# A new client must not crash the child either, even if another thread is inside gRPC during the fork.
monitor = grpc.insecure_channel(sys.argv[2])
polling = threading.Event()
# The callback blocks, so gRPC's frames are below the top of its thread's stack.
monitor.subscribe(lambda _: (polling.set(), threading.Event().wait()))
polling.wait()
client = kindred.Client(sys.argv[2])
read_in_child()
os._exit(0)
"""


@pytest.mark.parametrize("kind", ["Client", "AsyncClient"])
def test_child_process_connects_or_names_the_fork(node: ScriptedNode, kind: str) -> None:
    command = [sys.executable, "-c", FORKING, kind, node.address]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.stdout.split() == ["Absent", "Absent", "Absent", "Absent", "ForkError"], done.stderr


PRELOADING = """
import os, sys, kindred

client = kindred.Client(sys.argv[1].split(","), region=sys.argv[2] or None, failover=sys.argv[3:], timeout=60)
carts = client.bucket("carts")
carts.get("ann")
children = []
for _ in range(3):
    if (child := os.fork()) == 0:
        assert carts.get("ann") is None
        client.close()
        sys.exit(0)
    children.append(child)
assert [os.waitpid(child, 0)[1] for child in children] == [0, 0, 0]
assert carts.get("ann") is None
"""


@pytest.mark.parametrize("regions", [[""], ["eu", "us"]])
def test_children_connect_although_the_parent_probes_an_endpoint_that_is_down(
    node: ScriptedNode, regions: list[str]
) -> None:
    node.region_status = topology_pb2.RegionStatus(region="eu", ready=True)
    with ScriptedNode() as stopped:
        command = [sys.executable, "-c", PRELOADING, f"{stopped.address},{node.address}", *regions]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr


def test_a_child_neither_holds_nor_releases_its_parents_lock(node: ScriptedNode) -> None:
    with Client(node.address) as client:
        holding = Holding(client._operations, "locks", "a", timedelta(60), Context(b"held"), 1, math.inf)
        assert holding.held
        holding.process += 1
        client._connections.run(release(holding), None)
    assert (holding.held, node.received) == (False, [])
