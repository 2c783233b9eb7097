"""Resolvers, which merge the siblings of a key into one value.

A resolver receives all siblings, including deletions, and returns the value to keep or None for no value.
Its result must not depend on the order of the siblings or on which of them were merged earlier. In other
words, it must be commutative, associative and idempotent. Use `kindred.testing.check_resolver` to test
this.

The resolver of a typed bucket receives the decoded values instead. `latest` is such a resolver.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeAlias, TypeVar

from kindred._json import canonical_members
from kindred.values import Value, ValueLike, Version

Resolver: TypeAlias = Callable[[Sequence[Version]], ValueLike | None]
"""A function that merges siblings into one value, or returns None for no value."""


_V = TypeVar("_V")


def latest(values: Sequence[_V]) -> _V:
    """A resolver for typed buckets that keeps the most recently written value and discards the rest."""
    return values[-1]


def last_writer(versions: Sequence[Version]) -> Value | None:
    """Keeps the most recently written version and discards the rest. Breaks ties by dot."""
    return max(versions, key=lambda version: (version.written_at, version.dot)).value


def json_set_union(versions: Sequence[Version]) -> Value | None:
    """Merges JSON arrays as sets, so that no addition is lost. A deletion counts as an empty set.

    The result is a sorted JSON array. As with any union, a member that one writer removed reappears if
    another sibling still contains it.
    """
    values = [version.value for version in versions if version.value is not None]
    if not values:
        return None
    members = {member for value in values for member in canonical_members(value.data)}
    # Sort the serialized members, so that every client encodes equal sets as the same bytes.
    text = "[" + ",".join(sorted(members)) + "]"
    return Value(text.encode(), "application/json", _joined_metadata(values))


def _joined_metadata(values: Sequence[Value]) -> dict[str, str]:
    joined: dict[str, str] = {}
    for value in values:
        for name, text in value.metadata.items():
            joined[name] = max(text, joined.get(name, text))
    return dict(sorted(joined.items()))
