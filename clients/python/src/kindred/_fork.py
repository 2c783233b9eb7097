"""Turns a fork that gRPC can't survive into an error instead of a segmentation fault.

gRPC prepares itself for a fork only if no other thread is inside it. Otherwise, even a new channel can crash
the child process. gRPC doesn't report which case occurred, so this module looks at the threads itself.
"""

from __future__ import annotations

import os
import sys
import threading
import time
import traceback
from collections.abc import Callable

from kindred.errors import ForkError

# How long a fork waits for probes and other background work to end.
_IDLE_WITHIN_S = 0.5

_used = False
_busy_at_fork = False
_unusable = False
_background: dict[object, Callable[[], None]] = {}
"""For each of the client's background threads, a function that asks the thread to end soon."""


def before_connecting() -> None:
    """Raises if gRPC is unusable in this process."""
    global _used
    if _unusable:
        raise ForkError
    _used = True


def start_thread(run: Callable[[], None], hurry: Callable[[], None] = lambda: None) -> bool:
    """Runs optional work on a daemon thread. A fork calls `hurry`, and briefly waits for the work to end.

    Returns False if the process can't start a thread, for example because the interpreter is exiting.
    """

    def work() -> None:
        try:
            run()
        finally:
            _background.pop(work, None)

    _background[work] = hurry
    try:
        threading.Thread(target=work, name="kindred background", daemon=True).start()
    except RuntimeError:
        del _background[work]
        return False
    return True


def _is_busy() -> bool:
    if _background:
        return True
    frames = sys._current_frames()
    del frames[threading.get_ident()]
    # A thread can be deeper in the stack than gRPC's frame, for example while it waits for a lock.
    callers = (frame for top in frames.values() for frame, _ in traceback.walk_stack(top))
    if any(frame.f_globals.get("__name__") == "grpc._channel" for frame in callers):
        return True
    # The polling thread of grpc.aio runs compiled code, so it has no frame of its own.
    return any(thread.name.endswith("(_poll_wrapper)") for thread in threading.enumerate())


def _before_fork() -> None:
    global _busy_at_fork
    for hurry in _background.copy().values():
        hurry()
    deadline = time.monotonic() + _IDLE_WITHIN_S
    while (_busy_at_fork := _used and _is_busy()) and time.monotonic() < deadline:
        time.sleep(0.01)


def _in_child() -> None:
    global _unusable
    _unusable = _unusable or _busy_at_fork
    _background.clear()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(before=_before_fork, after_in_child=_in_child)
