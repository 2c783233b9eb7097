"""The blocking client's typed buckets."""

# tools/unasync.py generates the methods that async_bucket.py also has, except for constructors and
# those marked as handwritten. To change one, edit that file and run run/generate.

from __future__ import annotations

import builtins
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Generic, overload

from kindred._blocking import Cancellation, Connections
from kindred._typed import BucketEvent, Child, D, TypedOperations, V, key_bytes
from kindred._write_many import WriteMany
from kindred.errors import KindredError
from kindred.history import History, HistoryPoint, RevertPrefixResult, RevertResult, revert, revert_prefix
from kindred.listing import BucketWatch, Listing
from kindred.mirror import Mirror
from kindred.options import Consistency, ListOptions, RevertPrefixOptions, WatchOptions
from kindred.transaction import Snapshot, Transaction

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Bucket(Generic[V]):
    """A bucket whose values have one type. Create it with `Client.bucket`.

    Every read merges siblings with the resolver, and raises `ConflictError` if a key has siblings and there
    is no resolver. A value that the codec can't decode raises `DecodeError`.
    """

    def __init__(
        self, typed: TypedOperations[V], connections: Connections, cancellation: Cancellation | None
    ) -> None:
        self.name = typed.name
        self._typed = typed
        self._connections = connections
        self._cancellation = cancellation

    @overload
    def get(self, key: str | bytes) -> V | None: ...

    @overload
    def get(self, key: str | bytes, default: D) -> V | D: ...

    def get(self, key: str | bytes, default: Any = None) -> Any:
        """Returns the value of a key, or `default` if the key is absent. It never writes."""
        return self._connections.run(self._typed.get(key, default), self._cancellation)

    def has(self, key: str | bytes) -> bool:
        """Returns True if a key exists, without fetching or decoding its value."""
        return self._connections.run(self._typed.has(key), self._cancellation)

    # Handwritten, because it reads the batch without collecting it first.
    @overload
    def get_many(self, keys: Iterable[str | bytes]) -> builtins.list[V | None]: ...

    @overload
    def get_many(self, keys: Iterable[str | bytes], default: D) -> builtins.list[V | D]: ...

    def get_many(self, keys: Iterable[str | bytes], default: Any = None) -> builtins.list[Any]:
        """Returns the values of any number of keys in the same order, with `default` for absent keys."""
        values: list[Any] = []
        for part, batch in self._typed.get_many(keys):
            items = self._connections.run_batch(batch, self._cancellation)
            values += self._typed.in_order(part, items, default)
        return values

    def get_together(self, keys: Iterable[str | bytes]) -> builtins.list[Snapshot[V]]:
        """Reads 1 to 100 keys of a linearizable bucket as they were at a single instant."""
        return self._connections.run(self._typed.get_together(keys), self._cancellation)

    def transaction(self) -> Transaction[V]:
        """Starts building a transaction that encodes its values with the bucket's codec."""
        return Transaction(
            self._typed.operations, self.name, self._typed.encode, self._connections, self._cancellation
        )

    def put(self, key: str | bytes, value: V, *, ttl: timedelta | float | None = None) -> None:
        """Overwrites a key. `ttl` is a timedelta or a number of seconds, and defaults to the bucket's TTL."""
        self._connections.run(self._typed.put(key, value, ttl), self._cancellation)

    def put_if_absent(self, key: str | bytes, value: V, *, ttl: timedelta | float | None = None) -> bool:
        """Stores a value and returns True, unless the key exists. The bucket must be linearizable."""
        return self._connections.run(self._typed.put_if_absent(key, value, ttl), self._cancellation)

    def put_many(
        self,
        entries: Mapping[str, V] | Mapping[bytes, V] | Iterable[tuple[str | bytes, V]],
        *,
        ttl: timedelta | float | None = None,
    ) -> None:
        """Overwrites any number of keys, in batches that each have the client's timeout. It isn't atomic.

        It stops after the first batch that has a failure, and raises `WriteManyError`.
        """
        pairs: Iterable[Any] = entries.items() if isinstance(entries, Mapping) else entries
        self._write_many(self._typed.put_many(pairs, ttl))

    def touch(
        self, key: str | bytes, *, ttl: timedelta | float | None = None, expire_time: datetime | None = None
    ) -> bool:
        """Changes when a key expires, after merging any siblings. Returns False if the key is absent.

        Without `ttl` or `expire_time`, the key never expires.
        """
        return self._connections.run(self._typed.touch(key, ttl, expire_time), self._cancellation)

    def update(
        self,
        key: str | bytes,
        change: Callable[[V | None], V],
        *,
        ttl: timedelta | float | None = None,
    ) -> V:
        """Reads, modifies and writes a key as `Client.update` does, and returns the new value.

        `change` receives the current value or None, and returns the new value. It may be called more than
        once, and can raise to abandon the update. Without `ttl`, the key keeps its expiration time, and a new
        key gets the bucket's TTL.
        """
        return self._connections.run(self._typed.update(key, change, ttl), self._cancellation)

    def delete(self, key: str | bytes, *, purge: bool = False) -> None:
        """Deletes a key, and succeeds even if it is absent. With `purge`, it also erases its history."""
        self._connections.run(self._typed.delete(key, purge), self._cancellation)

    def delete_many(self, keys: Iterable[str | bytes]) -> None:
        """Deletes any number of keys. It sends batches and reports failures as `put_many` does."""
        self._write_many(self._typed.delete_many(keys))

    def take(self, key: str | bytes, default: D | None = None) -> V | D | None:
        """Deletes a key, and returns the value that it had, or `default`.

        In a linearizable bucket, exactly one of several concurrent callers gets the value.
        """
        return self._connections.run(self._typed.take(key, default), self._cancellation)

    def get_and_touch(
        self,
        key: str | bytes,
        default: D | None = None,
        *,
        ttl: timedelta | float | None = None,
        expire_time: datetime | None = None,
    ) -> V | D | None:
        """Works like `touch`, but returns the key's value, or `default` if the key is absent."""
        return self._connections.run(
            self._typed.get_and_touch(key, default, ttl, expire_time), self._cancellation
        )

    def delete_prefix(
        self, prefix: str | bytes, *, everything: bool = False, local: bool = False, ungrouped: bool = False
    ) -> int:
        """Deletes the keys that have a prefix, waits until the server is done, and returns their number.

        An empty prefix requires `everything=True`, and covers the groups unless you pass `ungrouped`.
        A key that is written during the call may survive. If some keys can't be deleted, this method raises a
        `KindredError` with the outcome UNKNOWN. A node limits its range deletions, so this method may wait
        for an earlier one. Canceling the call doesn't stop a deletion that has started.

        With `local=True`, the deletion works at LOCAL_QUORUM instead of EACH_QUORUM, so writes that haven't
        arrived from other regions survive.
        """
        return self._connections.run(
            self._typed.delete_prefix(prefix, everything, local, ungrouped), self._cancellation
        )

    def delete_range(self, *, start: str | bytes = "", end: str | bytes = "", local: bool = False) -> int:
        """Works like `delete_prefix` for the keys from `start` up to, but not including, `end`."""
        return self._connections.run(self._typed.delete_range(start, end, local), self._cancellation)

    def keys(self, prefix: str | bytes = "", **options: Unpack[ListOptions]) -> Listing[str]:
        """Yields the keys under a prefix as `list` does, without fetching their values."""
        return Listing(self._typed.keys(prefix, options), self._connections, self._cancellation)

    def list(self, prefix: str | bytes = "", **options: Unpack[ListOptions]) -> Listing[tuple[str, V]]:
        """Yields the (key, value) pairs under a prefix, in the byte order of their keys.

        If some values can't be decoded or resolved, it yields all the others and then raises the first error.
        Without a prefix or a bound, it raises if the bucket has groups, unless you pass `ungrouped`.
        """
        return Listing(self._typed.entries(prefix, options), self._connections, self._cancellation)

    def children(
        self, prefix: str | bytes = "", *, delimiter: str | bytes = "/", **options: Unpack[ListOptions]
    ) -> Listing[Child]:
        """Yields one level of a tree: the keys and folders directly under a prefix, such as ``"prod/"``."""
        return Listing(
            self._typed.children(prefix, delimiter, options), self._connections, self._cancellation
        )

    def groups(self) -> Listing[str]:
        """Yields the names of the bucket's key groups."""
        return Listing(self._typed.groups(), self._connections, self._cancellation)

    def watch(
        self,
        prefix: str | bytes = "",
        *,
        include_current: bool = False,
        report_expiry: bool = False,
        consistency: Consistency | None = None,
        ungrouped: bool = False,
        resume_token: str | None = None,
        on_connection_change: Callable[[KindredError | None], object] | None = None,
    ) -> BucketWatch[BucketEvent[V]]:
        """Yields a `ValueChanged` for each change under a prefix, as well as `Gap` and `Synced` notices.

        If a value can't be decoded or resolved, the watch yields `ValueUnreadable` and continues. See
        `WatchOptions` for the options. To keep a copy of the keys, use `mirror` instead.
        """
        options: WatchOptions = {
            "prefix": key_bytes(prefix),
            "include_current": include_current,
            "report_expiry": report_expiry,
            "consistency": consistency,
            "ungrouped": ungrouped,
            "resume_token": resume_token,
            "on_connection_change": on_connection_change,
        }
        return BucketWatch(self._typed.watch(options), self._connections, self._cancellation)

    # Handwritten, because the constructor of a blocking mirror waits for the keys.
    def mirror(self, prefix: str | bytes = "", *, ungrouped: bool = False) -> Mirror[V]:
        """Loads the keys under a prefix into memory, and keeps them up to date until you close the mirror."""
        return Mirror(self._typed, prefix, ungrouped, self._connections, self._cancellation)

    def history(
        self, key: str | bytes, *, limit: int | None = None, at: HistoryPoint | None = None
    ) -> History[V]:
        """Returns the writes of a key, newest first, or only those that made up its state at a point."""
        return self._connections.run(self._typed.history(key, limit, at), self._cancellation)

    def get_at(self, key: str | bytes, point: HistoryPoint, default: D | None = None) -> V | D | None:
        """Returns the value that a key had at a time or a version, or `default` if it had none."""
        return self._connections.run(self._typed.get_at(key, point, default), self._cancellation)

    def revert(
        self, key: str | bytes, *, to: HistoryPoint | None = None, dry_run: bool = False
    ) -> RevertResult:
        """Restores a key to a time or a version, or else to its state before the latest write."""
        return self._connections.run(
            revert(self._typed.operations, self.name, key_bytes(key), to, dry_run), self._cancellation
        )

    def revert_prefix(
        self, prefix: str | bytes, *, to: datetime, **options: Unpack[RevertPrefixOptions]
    ) -> RevertPrefixResult:
        """Works like `Client.revert_prefix`."""
        steps = revert_prefix(self._typed.operations, self.name, key_bytes(prefix), to, options)
        return self._connections.run(steps, self._cancellation)

    def _write_many(self, writes: WriteMany) -> None:
        for batch in writes.batches():
            try:
                for item in self._connections.run_batch(batch, self._cancellation):
                    writes.item_ended(item)
            except KindredError as error:
                writes.batch_failed(error)
