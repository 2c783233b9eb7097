"""The default codec of typed buckets, which follows "JSON values" in docs/reference/clients.md."""

from __future__ import annotations

import json
import math
import re
import uuid
from decimal import Decimal
from typing import Any

from kindred.values import json_bytes

_DOUBLE_DIGITS_MAX = 17
# `json.dumps` can't write a number's own digits, so such a number travels as a string with this prefix.
_MARKER = uuid.uuid4().hex
_MARKED_NUMBERS = re.compile(f'"{_MARKER}([^"]+)"')
_DECODER = json.JSONDecoder()


class _Rounded(str):
    """The digits of a number that a float can't hold."""


def encode(value: object) -> bytes:
    """Encodes a value, or raises a ValueError that names the field that JSON would change."""
    _check(value)
    return json_bytes(value)


def decode(data: bytes) -> Any:
    """Works like `json.loads`, but takes half the time for a small value in UTF-8."""
    try:
        text = data.decode()
        value, end = _DECODER.raw_decode(text)
        if end == len(text):
            return value
    except ValueError:
        pass  # The next line handles whitespace and other encodings, and reports any error.
    return json.loads(data)


def reject_rounding(data: bytes) -> None:
    """Raises a ValueError if the data contains a decimal that would be rounded when it is written back."""
    _check(json.loads(data, parse_float=_float, parse_constant=str))


def canonical_members(data: bytes) -> list[str]:
    """Returns the JSON of each member of an array, with sorted keys and without rounding any number."""
    members = parse_exactly(data)
    if not isinstance(members, list):
        raise ValueError(f"json_set_union requires JSON arrays, got {type(members).__name__}")
    return [exact_text(member, sort_keys=True) for member in members]


def parse_exactly(data: bytes) -> Any:
    """Parses JSON into a tree that `exact_text` writes back without rounding any number."""
    return json.loads(data, parse_float=_float_or_marked)


def exact_text(tree: object, *, sort_keys: bool = False) -> str:
    text = json.dumps(tree, sort_keys=sort_keys, ensure_ascii=False, separators=(",", ":"))
    return _MARKED_NUMBERS.sub(r"\1", text)


def _float_or_marked(text: str) -> float | str:
    number = _float(text)
    return _MARKER + text if isinstance(number, _Rounded) else number


def _float(text: str) -> float | _Rounded:
    number, digits = float(text), bytes(Decimal(text).as_tuple().digits).strip(b"\0")
    fits = not digits or (len(digits) <= _DOUBLE_DIGITS_MAX and 0 < abs(number) < math.inf)
    return number if fits else _Rounded(text)


def _check(value: object) -> None:
    try:
        problem = _problem(value)
    except RecursionError:
        problem = " contains itself or is nested too deeply"
    if problem:
        raise ValueError(f"${problem}; convert it, or pass a codec")


def _problem(value: object) -> str:
    """Returns the path of the first unsupported field and the reason, or an empty string."""
    if isinstance(value, _Rounded):
        return f" is {value}, which an update would round"
    if value is None or isinstance(value, (str, int)):
        return ""
    if isinstance(value, float):
        return "" if math.isfinite(value) else f" is {value}, which JSON cannot represent"
    if isinstance(value, dict):
        for name, item in value.items():
            if not isinstance(name, str):
                if name is not None and not isinstance(name, (int, float)):
                    return f" has the key {name!r}, but JSON keys are strings"
                if (text := json.dumps(name)) in value:
                    return f" has the keys {name!r} and {text!r}, which are the same key in JSON"
            if problem := _problem(item):
                return f".{name}{problem}"
        return ""
    if isinstance(value, (list, tuple)):
        for index, item in enumerate(value):
            if problem := _problem(item):
                return f"[{index}]{problem}"
        return ""
    return f" has the type {type(value).__name__}, which is not JSON serializable"
