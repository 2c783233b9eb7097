"""Fixtures that pytest finds automatically when this package is installed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kindred.testing import TestServer


@pytest.fixture
def kindred_server() -> Iterator[TestServer]:
    """An empty in-memory Kindred node for one test."""
    with TestServer() as server:
        yield server


@pytest.fixture(scope="session")
def kindred_shared_server() -> Iterator[TestServer]:
    """An in-memory Kindred node that all tests share, along with its data and its clock."""
    with TestServer() as server:
        yield server
