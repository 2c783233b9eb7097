"""The tool that generates the blocking methods."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent


@pytest.fixture
def package(tmp_path: Path) -> Path:
    """A copy of the package, next to a copy of the tool."""
    for folder in ("src", "tools"):
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns("v1", "__pycache__"))
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    return tmp_path / "src" / "kindred"


def run(package: Path, *arguments: str) -> int:
    return subprocess.call([sys.executable, package.parent.parent / "tools" / "unasync.py", *arguments])


def test_a_change_to_either_version_fails_the_check(package: Path) -> None:
    assert run(package, "--check") == 0
    for path in (package / "async_client.py", package / "client.py"):
        source = path.read_text()
        path.write_text(source.replace('"at_least"', '"at_most"'))
        assert run(package, "--check") == 1
        path.write_text(source)


def test_new_methods_are_added_in_order_and_can_be_canceled(package: Path) -> None:
    before = (package / "bucket.py").read_text()
    with (package / "async_bucket.py").open("a") as file:
        for name in ("size", "age"):
            file.write(f"\n    async def {name}(self) -> int:\n")
            file.write(f"        return await self._connections.run(self._typed.{name}())\n")
    assert run(package) == 0
    assert (package / "bucket.py").read_text() == before + "".join(
        f"\n    def {name}(self) -> int:\n"
        f"        return self._connections.run(self._typed.{name}(), self._cancellation)\n"
        for name in ("size", "age")
    )
