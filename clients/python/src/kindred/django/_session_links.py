"""Links the sessions that `cycle_key` has replaced, so that a logout with any of their keys ends them all.

`cycle_key` links the new session before it deletes the old one, and a logout reads the links after its own
deletion, which it records. So either the logout finds the new session, or `cycle_key` finds the logout. No
session is loaded through a link, so an old key never gives access to the new session.

Links must outlive their sessions, but renewing them in every request would be slow. They get a longer TTL
instead. A session records when its links expire, and renews them before it would outlive them.

A session's *name* is its key in the cache. It is a hash of the session key, so that its readers can't
take over the session. Release 0.8.0 and Django's cache engine use the prefixed session key as the name. A
session never changes its name, because moving it would race with a logout.
"""

from __future__ import annotations

import hashlib
import time
from typing import NamedTuple

from kindred import KindredError
from kindred.django._cache import _NO_SPACE, _TTL_MAX_S, KindredCache

_HASHED = "sha256/"
_HOUR_S = 3600
# How long to remember the logout of a session that has no links, for the requests that are still running.
_LOGOUT_TTL_S = 300
# Limits the walk back through earlier keys, because an application may change the key in every request.
_PREDECESSORS_MAX = 100


class _Links(NamedTuple):
    before: frozenset[str] = frozenset()
    """The hashed name of the session that this one replaced, if there was one."""
    after: frozenset[str] = frozenset()
    """The names of the sessions that replaced this one."""
    ended: bool = False
    """Setting this doesn't make the value longer, so a full bucket accepts that write."""
    until: float = 0.0


def hashed(name: str) -> str:
    """A browser chooses only what follows the prefix, so it can't present a hashed name."""
    if name.startswith(_HASHED):
        return name
    return _HASHED + hashlib.sha256(name.encode(errors="surrogatepass")).hexdigest()


def links_until(ttl: float) -> float:
    """Returns when the links of a session with this TTL should expire."""
    return time.time() + 2 * min(max(ttl, 0), _TTL_MAX_S) + 24 * _HOUR_S


def outlives_links(ttl: float, until: float) -> bool:
    """The margin allows for clock skew."""
    return time.time() + min(ttl, _TTL_MAX_S) + _HOUR_S > until


class SessionLinks:
    """Also keeps the lists of release 0.8.0 for unhashed sessions, so that both releases can log them out."""

    def __init__(self, cache: KindredCache, prefix: str) -> None:
        self._cache = cache
        self._prefix = prefix

    def add(self, old: str, new: str, until: float) -> None:
        self._change(old, _Links(after=frozenset([new]), until=until))
        self._change(new, _Links(before=frozenset([hashed(old)]), until=until))
        if old != hashed(old) and new != hashed(new):
            key = new.removeprefix(self._prefix)
            self._cache._update(f"successors/{old}", lambda keys: keys | {key}, _LOGOUT_TTL_S, initial=set())

    def was_replaced(self, name: str, own: str | None = None) -> bool:
        """True if a session other than `own` has replaced the named one, and there has been no logout."""
        links = self._read(name)
        if links.ended:
            return False
        if name == hashed(name):
            return bool(links.after - {own})
        names = [name]
        for each in names:
            names += self._unhashed_successors(each)
        has_others = bool(links.after.union(names) - {name, own})
        return has_others and not self._cache.get_many(f"logout/{each}" for each in names)

    def renew(self, name: str, until: float) -> None:
        """Extends the links that lead to a session."""
        for _ in range(_PREDECESSORS_MAX + 1):
            links = self._read(name)
            if not links.until:
                return
            self._change(name, _Links(until=until))
            if not links.before:
                return
            name = min(links.before)

    def log_out(self, start: str) -> None:
        """Deletes a session and all that are linked to it.

        That includes the other successors of its predecessors, because a slow response could still give the
        browser one of those.
        """
        pending, seen, predecessors = [start], {start, hashed(start)}, 0
        for name in pending:
            linked: set[str] = set()
            if not self._cache.delete(hashed(name)) and name != hashed(name):
                linked.update(self._end_unhashed(name))
            links = self._end(name)
            linked |= links.after
            if links.before - seen and predecessors < _PREDECESSORS_MAX:
                linked |= links.before
                predecessors += 1
            pending += linked - seen
            seen |= linked | set(map(hashed, linked))

    def _end(self, name: str) -> _Links:
        try:
            return self._change(name, _Links(ended=True, until=time.time() + _LOGOUT_TTL_S))
        except KindredError as error:
            if error.reason not in _NO_SPACE:
                raise
            # Without the record, `cycle_key` still finds that no other session has replaced this one.
            return self._read(name)

    def _end_unhashed(self, name: str) -> list[str]:
        """Writes the name to the cache only if the cache already has it."""
        if not (self._cache.has_key(name) and self._cache.delete(name)) and not self._unhashed_successors(
            name
        ):
            return []
        self._cache.set(f"logout/{name}", True, _LOGOUT_TTL_S)
        return self._unhashed_successors(name)

    def _unhashed_successors(self, name: str) -> list[str]:
        return [self._prefix + key for key in self._cache.get(f"successors/{name}", ())]

    def _read(self, name: str) -> _Links:
        return _Links(*self._cache.get(f"links/{hashed(name)}", ()))

    def _change(self, name: str, added: _Links) -> _Links:
        """Merges `added` into the links, and never shortens their TTL."""

        def merge(stored: tuple[frozenset[str], frozenset[str], bool, float]) -> tuple[object, ...]:
            before, after, ended, until = stored
            return (before | added.before, after | added.after, ended or added.ended, max(until, added.until))

        def ttl_of(stored: tuple[frozenset[str], frozenset[str], bool, float]) -> float:
            return min(max(stored[-1] - time.time(), _LOGOUT_TTL_S), _TTL_MAX_S)

        # A plain tuple keeps the name of this class out of the pickle.
        return _Links(*self._cache._update(f"links/{hashed(name)}", merge, ttl_of, initial=tuple(_Links())))
