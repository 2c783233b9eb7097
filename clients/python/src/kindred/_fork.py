"""Keeps gRPC usable in a forked child, or raises an error there instead of a segmentation fault.

gRPC prepares itself for a fork only if no other thread is inside it. Otherwise, even a new channel can crash
the child process. gRPC doesn't report which case occurred, so this module looks at the threads itself.
Before a fork, it ends the clients' own background work.
"""

from __future__ import annotations

import os
import sys
import threading
import time
import traceback
import weakref
from collections.abc import Callable
from typing import Any, Protocol

from kindred.errors import ForkError

# How long a fork waits for probes and other background work to end.
_IDLE_WITHIN_S = 0.5


class _Idler(Protocol):
    def before_fork(self) -> None:
        """Ends the work that keeps gRPC busy although no caller is waiting for it."""

    def after_fork_in_parent(self) -> None:
        """Resumes that work."""


idlers: weakref.WeakSet[_Idler] = weakref.WeakSet()
_used = False
_busy_at_fork = False
_unusable = False
_background: dict[object, Callable[[], None]] = {}
"""For each of the client's background threads, a function that asks the thread to end soon."""
_inherited: list[object] = []
"""The parent's connections. A child must never finalize them, because the parent may still use them."""
_locks: dict[int, threading.Lock] = {}
"""A lock for each process, because a child inherits a lock in whichever state it was."""


class Owner:
    """Notices a fork by the process ID, because a server that forks in C may not run Python's hooks."""

    def __init__(self) -> None:
        self._process = os.getpid()

    @property
    def has_forked(self) -> bool:
        return self._process != os.getpid()

    def take_over(self, holder: Any, start_over: Callable[[], None]) -> None:
        """Calls `start_over` once in a child, and keeps the old attributes of `holder` alive."""
        before_connecting()
        with _locks.setdefault(os.getpid(), threading.Lock()):
            if self.has_forked:
                _inherited.append(vars(holder).copy())
                start_over()
                self._process = os.getpid()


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
    deadline = time.monotonic() + _IDLE_WITHIN_S
    while (_busy_at_fork := _used and _is_busy()) and time.monotonic() < deadline:
        # Background work can start more of it, so ask again in every round.
        for hurry in [*_background.copy().values(), *(idler.before_fork for idler in list(idlers))]:
            hurry()
        time.sleep(0.01)


def _in_parent() -> None:
    for idler in list(idlers):
        idler.after_fork_in_parent()


def _in_child() -> None:
    global _unusable
    _unusable = _unusable or _busy_at_fork
    _background.clear()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(before=_before_fork, after_in_parent=_in_parent, after_in_child=_in_child)
