"""A session engine that stores sessions in a `KindredCache`, under a hash of their keys.

Unlike Django's cache engine, it saves only the attributes that a request has changed, and it doesn't mistake
a failed read for a session that has ended. A logout also ends the sessions that `cycle_key` has replaced a
session with. It finds the sessions that Django's engine has stored, but that engine can't find its sessions.
"""

from __future__ import annotations

import logging
import pickle
from contextlib import suppress
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.sessions.backends import cache
from django.contrib.sessions.backends.base import VALID_KEY_CHARS, CreateError, UpdateError
from django.contrib.sessions.exceptions import SessionInterrupted
from django.core.exceptions import ImproperlyConfigured
from django.utils.crypto import get_random_string

from kindred import KindredError, Outcome
from kindred.django._cache import KindredCache, MissingKeyError
from kindred.django._session_links import SessionLinks, hashed, links_until, outlives_links

_EXPIRY = "_session_expiry"
# When the links from the session's earlier keys expire. The application doesn't see this attribute.
_LINKS_UNTIL = "_kindred_links_until"


class SessionStore(cache.SessionStore):
    """The store that Django loads for ``SESSION_ENGINE = "kindred.django.sessions"``."""

    _cache: KindredCache
    _session_key: str | None

    def __init__(self, session_key: str | None = None) -> None:
        super().__init__(session_key)
        self._saved: dict[Any, bytes] | None = None
        """The pickled attributes as this object last loaded or saved them."""
        self._missing_key: str | None = None
        """The key that the browser sent, if it has no session. It may have successors."""
        self._was_replaced = False
        """True if the missing key has successors."""
        self._names: dict[str | None, str] = {}
        """The name in the cache of each session key that this object has found or created."""
        self._links = SessionLinks(self._cache, self.cache_key_prefix)
        alias, backend = settings.SESSION_CACHE_ALIAS, type(self._cache)
        if not issubclass(backend, KindredCache):
            raise ImproperlyConfigured(
                f"SESSION_CACHE_ALIAS must name a KindredCache, but {alias!r} is a {backend.__name__}"
            )

    @property
    def cache_key(self) -> str:
        key = self._get_or_create_session_key()
        if key not in self._names:
            self._names[key] = self._find(key) or self._new_name(key)
        return self._names[key]

    def load(self) -> dict[Any, Any]:
        key = self._get_or_create_session_key()
        data: dict[Any, Any] | None = None
        try:
            for name in self._possible_names(key):
                if (data := self._cache._get_unexpired(name)) is not None:
                    self._names[key] = name
                    data.pop(_LINKS_UNTIL, None)
                    break
        except KindredError:
            # An empty session would log the user out, and would make a logout skip the deletion.
            raise
        except Exception:
            logging.getLogger("kindred").warning("A session can't be unpickled, so it ends", exc_info=True)
            data = None
        if data is None:
            self._was_replaced = self._links.was_replaced(self.cache_key_prefix + key)
            self._missing_key, self._session_key, data = self.session_key, None, {}
        self._saved = _snapshot(data)
        return data

    def is_empty(self) -> bool:
        # Django deletes the cookie of an empty session, but the browser may have just received the new key.
        return not self._was_replaced and bool(super().is_empty())

    def exists(self, session_key: str | None) -> bool:
        return bool(session_key and self._find(session_key))

    def create(self) -> None:
        self._create({})

    def save(self, must_create: bool = False) -> None:
        if self.session_key is None:
            self.create()
        elif must_create:
            if self.exists(self.session_key) or not self._insert(self.session_key, {}):
                raise CreateError
        else:
            try:
                self._save_changes()
            except KindredError as error:
                if error.outcome is not Outcome.UNKNOWN:
                    raise
                # A node has failed during the write. Saving the same changes twice is harmless.
                self._save_changes()
        self._saved = _snapshot(self._session)

    def cycle_key(self) -> None:
        data, saved = self._session, self._saved
        if not self.session_key:
            self.create()
            return
        old, until = self.cache_key, links_until(self.get_expiry_age())
        self._create({_LINKS_UNTIL: until})
        self._links.add(old, self.cache_key, until)
        try:
            last = self._cache._update(old, lambda stored: stored, 0)
        except MissingKeyError:
            # The session must not survive a logout under its new key. Another request may have replaced it
            # instead, as when a login form is submitted twice or SECRET_KEY has changed.
            if saved and not self._links.was_replaced(old, self.cache_key):
                self.flush()
                raise SessionInterrupted("The session was deleted before the request completed.") from None
            self._links.renew(old, until)
            return
        if (earlier := last.pop(_LINKS_UNTIL, until)) < until:  # The earlier links expire first.
            self._keep_links(earlier, self.get_expiry_age(), recorded=until)
        if _snapshot(last) != saved:  # A concurrent request has changed the session under its old key.
            self._session_cache = _merged(last, saved, data)
            self.save()

    def delete(self, session_key: str | None = None) -> None:
        key = self.session_key if session_key is None else session_key
        if key is not None:
            self._links.log_out(self.cache_key_prefix + key)

    def flush(self) -> None:
        super().flush()
        self._was_replaced = False
        if self._missing_key is not None:
            self.delete(self._missing_key)

    async def acache_key(self) -> Any:
        return await sync_to_async(lambda: self.cache_key)()

    async def aexists(self, session_key: str | None) -> Any:
        return await sync_to_async(self.exists)(session_key)

    async def acreate(self) -> None:
        await sync_to_async(self.create)()

    async def aload(self) -> Any:
        return await sync_to_async(self.load)()

    async def asave(self, must_create: bool = False) -> None:
        await sync_to_async(self.save)(must_create)

    async def acycle_key(self) -> None:
        await sync_to_async(self.cycle_key)()

    async def adelete(self, session_key: str | None = None) -> None:
        await sync_to_async(self.delete)(session_key)

    async def aflush(self) -> None:
        await sync_to_async(self.flush)()

    def _possible_names(self, key: str) -> tuple[str, str]:
        return hashed(self.cache_key_prefix + key), self.cache_key_prefix + key

    def _new_name(self, key: str) -> str:
        name = self.cache_key_prefix + key
        return hashed(name) if getattr(settings, "KINDRED_SESSION_HASH_IDS", True) else name

    def _find(self, key: str) -> str | None:
        return next(filter(self._cache.has_key, self._possible_names(key)), None)

    def _get_new_session_key(self) -> str:
        # Django would look the key up, which sends it unhashed. `_insert` detects a collision.
        return str(get_random_string(32, VALID_KEY_CHARS))

    def _create(self, hidden: dict[str, float]) -> None:
        self._session_key = key = self._get_new_session_key()
        if not self._insert(key, hidden):
            raise CreateError
        self._saved = _snapshot(self._session)
        self.modified = True

    def _insert(self, key: str, hidden: dict[str, float]) -> bool:
        self._names[key] = name = self._new_name(key)
        return self._cache._add(name, self._get_session(no_load=True) | hidden, self.get_expiry_age())

    def _keep_links(self, until: float, ttl: float, recorded: float) -> None:
        """Renews the links if they would expire before the session, and records when they expire."""
        if outlives_links(ttl, until):
            until = links_until(ttl)
            self._links.renew(self.cache_key, until)
        if until != recorded:
            # If a logout has ended the session, its next save reports that.
            with suppress(MissingKeyError):
                self._cache._update(self.cache_key, lambda stored: stored | {_LINKS_UNTIL: until}, None)

    def _save_changes(self) -> None:
        data, saved = self._session, self._saved
        if self.session_key is None:  # The session has just been loaded, and it has ended.
            raise UpdateError
        ttl = self._cache.get_backend_timeout(self.get_expiry_age())
        if ttl == 0:
            if saved is None or _snapshot(data).get(_EXPIRY) != saved.get(_EXPIRY):
                self.delete()
                return
            # The date that this request loaded has passed, but another request may have extended the session.
            ttl = None
        try:
            merged = self._cache._update(self.cache_key, lambda stored: _merged(stored, saved, data), ttl)
        except MissingKeyError:
            raise UpdateError from None
        age = self.get_expiry_age(expiry=merged.get(_EXPIRY))
        if _LINKS_UNTIL in merged:
            self._keep_links(merged[_LINKS_UNTIL], age, recorded=merged[_LINKS_UNTIL])
        if merged.get(_EXPIRY) != data.get(_EXPIRY):  # A concurrent request has called set_expiry.
            self._cache.touch(self.cache_key, age)


def _merged(stored: dict[Any, Any], saved: dict[Any, bytes] | None, data: dict[Any, Any]) -> dict[Any, Any]:
    """Applies the changes between `saved` and `data` to `stored`."""
    if saved is None:  # The session was cleared without being loaded.
        return data | {name: stored[name] for name in stored.keys() & {_LINKS_UNTIL}}
    removed = saved.keys() - data.keys()
    changed = {name: data[name] for name, now in _snapshot(data).items() if now != saved.get(name)}
    return {name: value for name, value in stored.items() if name not in removed} | changed


def _snapshot(data: dict[Any, Any]) -> dict[Any, bytes]:
    # Unlike equality, pickles reveal a change to an object that compares by its ID, such as a model.
    return {name: pickle.dumps(value) for name, value in data.items()}
