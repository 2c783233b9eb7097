"""Shares one client among the cache objects of a process, and closes it before a fork.

Django creates a cache object for each thread and for each asynchronous request.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from kindred import Client

# If calls are still running after this long, the fork proceeds, and the child may get a ForkError.
_FORK_WAIT_S = 10.0


class _Clients:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._changed = threading.Condition()
        self._open: list[tuple[object, Client]] = []
        self._users = 0
        self._forks = 0

    @contextmanager
    def use(self, location: Any, options: dict[str, Any]) -> Iterator[Client]:
        # A server that forks in C, such as uWSGI, may not run Python's hooks.
        wanted = (os.getpid(), location, options)
        with self._changed:
            self._changed.wait_for(lambda: not self._forks)
            client = next((client for settings, client in self._open if settings == wanted), None)
            if client is None:
                client = Client.from_env(location or None, **options)
                self._open.append((wanted, client))
            self._users += 1
        try:
            yield client
        finally:
            with self._changed:
                self._users -= 1
                self._changed.notify_all()

    def before_fork(self) -> None:
        """Holds back new calls, and closes the clients once the running calls have ended."""
        with self._changed:
            self._forks += 1
            if self._changed.wait_for(lambda: not self._users, _FORK_WAIT_S):
                while self._open:
                    self._open.pop()[1].close()

    def after_fork(self) -> None:
        with self._changed:
            self._forks -= 1
            self._changed.notify_all()


clients = _Clients()

if hasattr(os, "register_at_fork"):  # Windows has no fork.
    # Python runs the latest `before` hook first, so this one precedes the client's own check.
    os.register_at_fork(
        before=clients.before_fork, after_in_parent=clients.after_fork, after_in_child=clients.reset
    )
