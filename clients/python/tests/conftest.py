"""Fixtures for a scripted node, its clients, and a real three-node cluster."""

from __future__ import annotations

import os
import socket
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest
from both_clients import MakeClient, awaited
from scripted_node import ScriptedNode

from kindred import AsyncClient, Client

ROOT = Path(__file__).parents[3]
READY_WITHIN_S = 120.0
ENDS_WITHIN_S = 30.0


@pytest.fixture(scope="session", autouse=True)
def _checkout_server() -> Iterator[None]:
    """Makes the test server run the checkout's code on the checkout's Node.js."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KINDRED_BIN", str(ROOT / "bin" / "kindred.js"))
        patch.setenv("PATH", str(ROOT / "node_modules" / ".bin"), prepend=os.pathsep)
        yield


@pytest.fixture
def node() -> Iterator[ScriptedNode]:
    with ScriptedNode() as node:
        yield node


@pytest.fixture(params=[Client, AsyncClient])
async def make_client(request: pytest.FixtureRequest) -> AsyncIterator[MakeClient]:
    clients: list[Any] = []

    def make(*nodes: ScriptedNode | str, **options: Any) -> Any:
        addresses = [node if isinstance(node, str) else node.address for node in nodes]
        clients.append(request.param(addresses, **options))
        return clients[-1]

    yield make
    for client in clients:
        await awaited(client.close())


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[str]]:
    """Yields the endpoints in KINDRED_ENDPOINTS, or starts a cluster and yields its endpoints."""
    given = os.environ.get("KINDRED_ENDPOINTS")
    if given:
        yield given.split(",")
        return
    node = ROOT / "node_modules" / ".bin" / "node"
    if not node.exists():
        pytest.fail(f"{node} does not exist: run npm ci in {ROOT}, or set KINDRED_ENDPOINTS")
    port = _free_ports()
    log = tmp_path_factory.mktemp("cluster") / "log"
    with log.open("w") as output:
        process = subprocess.Popen(
            [
                *(node, "src/main.ts", "dev", "--ephemeral", "--engine", "memory", "--port-base", str(port)),
                *("--set", "buckets=[{name: locks, conflict_policy: linearizable}]"),
                # Don't treat a busy test machine as overload.
                *("--set", "limits.queue_ms_max=5000"),
            ],
            cwd=ROOT,
            env=os.environ | {"PATH": f"{node.parent}{os.pathsep}{os.environ['PATH']}"},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        )
    try:
        _wait_until_ready(process, port, log)
        yield [f"127.0.0.1:{port + number}" for number in range(3)]
    finally:
        process.terminate()
        process.wait(ENDS_WITHIN_S)


def _wait_until_ready(process: subprocess.Popen[bytes], port: int, log: Path) -> None:
    deadline = time.monotonic() + READY_WITHIN_S
    while not all(_is_ready(port + number) for number in range(3)):
        if process.poll() is not None or time.monotonic() > deadline:
            pytest.fail(f"the cluster did not start:\n{log.read_text()[-5_000:]}")
        time.sleep(0.1)


def _is_ready(port: int) -> bool:
    """Returns True if the node with this client port reports that it is ready."""
    try:
        with socket.create_connection(("127.0.0.1", port + 200), timeout=1) as connection:
            connection.sendall(b"GET /readyz HTTP/1.0\r\n\r\n")
            return b" 200 " in connection.recv(100)
    except OSError:
        return False


def _free_ports() -> int:
    """Returns a free base port for three nodes. Peer ports are 100 higher, and HTTP ports are 200 higher."""
    for base in range(22_300, 22_990, 10):
        sockets = [socket.socket() for _ in range(9)]
        try:
            for index, each in enumerate(sockets):
                each.bind(("127.0.0.1", base + 100 * (index // 3) + index % 3))
            return base
        except OSError:
            continue
        finally:
            for each in sockets:
                each.close()
    pytest.fail("no free ports at or above 22300")
