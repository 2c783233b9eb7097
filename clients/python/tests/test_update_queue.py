"""The limits on how long an update waits for another one."""

from __future__ import annotations

import pytest
from play import World

from kindred._steps import Sleep, Steps


def update() -> Steps[None]:
    yield Sleep(0)


@pytest.mark.parametrize(("outer", "inner", "wait"), [(60, 60, 1), (2, 60, 0.5), (60, 0.5, 0.25)])
def test_a_nested_update_waits_for_a_limited_time(outer: float, inner: float, wait: float) -> None:
    world = World()
    queue = world.operations.updates
    world.run(queue.run("a", outer, queue.run("a", inner, update(), lambda: False), lambda: True))
    assert world.pauses == [wait, 0]
    assert not queue._by_key
