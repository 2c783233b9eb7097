"""Runs the examples and the README's Python code against a real cluster."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kindred import Client, Consistency, Found, ReadOptions

HERE = Path(__file__).parents[1]
README = (HERE / "README.md").read_text()
BLOCKS = [
    block
    for block in re.findall(r"^```python\n(.*?)^```", README, re.MULTILINE | re.DOTALL)
    # The package doesn't depend on OpenTelemetry.
    if "opentelemetry" not in block
]
PRINTED = {
    "quickstart": ["{'name': 'Ann', 'visits': 1}", "None"],
    "cache": ["{'name': 'Ann'}", "[{'name': 'Ann'}, None]"],
    "cart": ["conflict: milk, bread | milk, eggs", "resolved: bread, eggs, milk"],
    "update_with_resolver": ["Ann, Ben, Cat, Dan, Eve"],
    "locks": ["Ann is captain", "Ben lost to Ann", "transferred: True", "has a fencing token: True"],
    "read_your_writes": ["100 of 100 writes were read back at ONE"],
    "pipeline": ["1000 stored, 1000 found"],
    "asyncio_client": ["read: a b c d e", "piped: a b c d e"],
}


def run(code: str | Path, cluster: list[str]) -> list[str]:
    script = ["-c", code] if isinstance(code, str) else [str(code)]
    environment = os.environ | {"KINDRED_ENDPOINT": ",".join(cluster)}
    done = subprocess.run(
        [sys.executable, *script, *cluster], env=environment, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def test_every_example_has_a_test() -> None:
    assert {path.stem for path in (HERE / "examples").glob("*.py")} == set(PRINTED)


@pytest.mark.parametrize("name", PRINTED)
def test_example_prints_the_expected_output(name: str, cluster: list[str]) -> None:
    assert run(HERE / "examples" / f"{name}.py", cluster) == PRINTED[name]


def test_readme_quickstart_matches_its_example() -> None:
    assert BLOCKS[0] == (HERE / "examples" / "quickstart.py").read_text()
    (printed,) = re.findall(r"^```text\n(.*?)^```", README, re.MULTILINE | re.DOTALL)
    assert printed.splitlines() == PRINTED["quickstart"]


def test_cache_example_is_as_short_as_with_redis_py() -> None:
    code = (HERE / "examples" / "cache.py").read_text().rpartition('"""')[2]
    assert len([line for line in code.splitlines() if line]) <= 7


def test_readme_test_passes_with_the_plugin(tmp_path: Path) -> None:
    (block,) = (block for block in BLOCKS if "def test_" in block)
    (tmp_path / "test_readme.py").write_text(block)
    done = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True)
    assert "1 passed" in done.stdout, done.stdout


def on(cluster: list[str], code: str) -> str:
    for number, endpoint in enumerate(cluster):
        code = code.replace(f"127.0.0.1:{7400 + number}", endpoint)
    return code


def test_remaining_readme_code_runs(cluster: list[str]) -> None:
    """The blocks run as one program, because later blocks depend on earlier ones."""
    printed = run(on(cluster, "\n".join(BLOCKS[1:])), cluster)
    assert any(line.startswith("text/html ") for line in printed)
    assert "1000" in printed


@pytest.fixture
def client(cluster: list[str]) -> Iterator[Client]:
    with Client(cluster, direct_routing=True) as client:
        yield client


def test_direct_routing_sends_requests_to_a_replica(client: Client) -> None:
    """With N = 3, all three nodes are replicas, so this checks that the first replica coordinates."""
    one = ReadOptions(consistency=Consistency.ONE)
    client.put("default", "routed", b"x")
    homes = client.homes("default", "routed")
    assert sorted(homes) == ["n1", "n2", "n3"]

    def coordinator() -> str:
        result = client.get("default", "routed", read=one)
        assert isinstance(result, Found)
        return result.report.coordinator

    assert {coordinator() for _ in range(20)} == {homes[0]}
