"""Keeps the parts of a stored JSON value that a codec doesn't know, such as a field that a dataclass lacks.

This is a three-way merge. The base is a stored value after a round trip through the codec. Whatever differs
between the base and the result of an update is the caller's change, and the rest keeps its stored form.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from typing import Any

from kindred._json import exact_text, parse_exactly


class LossError(Exception):
    """The update can't keep everything that is stored."""


def keep_unknown(
    result: bytes, stored: Sequence[bytes], decode: Callable[[bytes], Any], encode: Callable[[Any], bytes]
) -> bytes:
    """Returns `result` with what the codec has dropped from the stored values, which are oldest first."""
    try:
        trees, merged = [parse_exactly(data) for data in stored], parse_exactly(result)
    except ValueError:
        return result  # The codec doesn't write JSON, although that is its default content type.
    bases = [parse_exactly(encode(decode(data))) for data in stored]
    if len(stored) > 1:
        for data, base in zip(reversed(stored), reversed(bases), strict=True):
            if exact_text(base) == exact_text(merged):
                return data  # The resolver has picked this sibling.
    wanted = merged
    for index in reversed(range(len(stored))):
        others = [
            tree for at, pair in enumerate(zip(trees, bases, strict=True)) if at != index for tree in pair
        ]
        before = merged
        merge = _Merge({_identity(item) for tree in others for item in _array_items(tree)})
        merged = merge.values(trees[index], bases[index], before, "$")
        if exact_text(merged) != exact_text(before) and not _reads_as(merged, result, decode, encode):
            # A field that changes what the codec reads isn't unknown. It is an alias of a known field.
            for name in merge.restored.copy():
                alone = _Merge(merge.foreign, only={name}).values(trees[index], bases[index], before, "$")
                if not _reads_as(alone, result, decode, encode):
                    merge.restored.discard(name)
            merged = _Merge(merge.foreign, only=merge.restored).values(
                trees[index], bases[index], before, "$"
            )
            if not _reads_as(merged, result, decode, encode):
                raise LossError("the stored value has data that the codec can't keep")
    return (
        result
        if exact_text(merged) == exact_text(wanted)
        else exact_text(merged).encode(errors="backslashreplace")
    )


def _reads_as(
    tree: Any, result: bytes, decode: Callable[[bytes], Any], encode: Callable[[Any], bytes]
) -> bool:
    try:
        read, wanted = decode(exact_text(tree).encode(errors="backslashreplace")), decode(result)
    except Exception:
        return False  # A codec can raise anything for data that it rejects.
    return encode(read) == encode(wanted) or read == wanted


class _Merge:
    def __init__(self, foreign: set[str], only: set[str] | None = None) -> None:
        self.foreign = foreign
        """The array items of the other siblings, which aren't edits of this sibling's items."""
        self.restored: set[str] = set()
        self._only = only

    def values(self, stored: Any, base: Any, result: Any, path: str) -> Any:
        if isinstance(stored, dict) and isinstance(base, dict) and isinstance(result, dict):
            return self._objects(stored, base, result, path)
        if _identity(base) == _identity(result):
            return stored
        if isinstance(stored, list) and isinstance(base, list) and isinstance(result, list):
            if len(stored) == len(base):
                return self._arrays(stored, base, result, path)
            if any(_identity(item) not in map(_identity, base) for item in stored):
                raise LossError(f"the codec drops items of {path}")
        return result

    def _objects(self, stored: Any, base: Any, result: Any, path: str) -> dict[str, Any]:
        merged = dict(result)
        for name, value in stored.items():
            if name in result and (name in base or isinstance(value, dict)):
                # A codec may omit an object while its known fields have their defaults.
                merged[name] = self.values(value, base.get(name, {}), result[name], f"{path}.{name}")
            elif name not in base and name not in result and (self._only is None or name in self._only):
                self.restored.add(name)
                merged[name] = value
        return merged

    def _arrays(self, stored: list[Any], base: list[Any], result: list[Any], path: str) -> list[Any]:
        merged, is_aligned = list(result), len(stored) == len(result)
        known, written = [_identity(item) for item in base], [_identity(item) for item in result]
        # Equal items can differ in their unknown fields, so an item that is still in its place goes first.
        stayed = {at for at in range(len(stored)) if is_aligned and known[at] == written[at]}
        free: dict[str, list[int]] = defaultdict(list)
        for at, identity in enumerate(written):
            if at not in stayed:
                free[identity].append(at)
        gone: list[int] = []
        placed: dict[str, set[str]] = defaultdict(set)
        for at, item in enumerate(stored):
            # The item may also have been restored from another sibling already.
            places = [at] if at in stayed else free[known[at]] or free[_identity(item)]
            if places:
                merged[places.pop(0)] = item
                placed[known[at]].add(_identity(item))
            else:
                gone.append(at)
        new = {at for places in free.values() for at in places if written[at] not in self.foreign}
        edited = new.intersection(gone) if is_aligned else set()
        for at in gone:
            if at in edited:
                merged[at] = self.values(stored[at], base[at], result[at], f"{path}[{at}]")
            elif placed[known[at]] - {_identity(stored[at])}:
                raise LossError(
                    f"{path}[{at}] differs from another item only in content that the codec doesn't know"
                )
            elif new - edited and _loses(stored[at], base[at]):
                raise LossError(
                    f"{path}[{at}] has content that the codec doesn't know, and was either edited or removed"
                )
        return merged


def _loses(stored: Any, base: Any) -> bool:
    """Returns True if the base lacks or has changed a part of the stored value."""
    if isinstance(stored, dict):
        fields = base if isinstance(base, dict) else {}
        return any(_loses(value, fields.get(name)) for name, value in stored.items())
    if isinstance(stored, list):
        return not isinstance(base, list) or len(stored) != len(base) or any(map(_loses, stored, base))
    numbers = [json.loads(exact_text(each), parse_float=Decimal) for each in (stored, base)]
    return stored is not None and bool(numbers[0] != numbers[1])


def _identity(tree: Any) -> str:
    return exact_text(tree, sort_keys=True)


def _array_items(tree: Any) -> Iterator[Any]:
    if isinstance(tree, list):
        yield from tree
    for child in tree.values() if isinstance(tree, dict) else tree if isinstance(tree, list) else ():
        yield from _array_items(child)
