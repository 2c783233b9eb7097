"""Checks the names and types of arguments, for callers that no type checker covers."""

from __future__ import annotations

import enum
import inspect
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any

from kindred.errors import InvalidRequestError, InvalidTypeError
from kindred.options import (
    Blind,
    ConflictPolicy,
    Consistency,
    Durability,
    Handoff,
    OnConflict,
    ReadOptions,
    Tls,
    WriteOptions,
)
from kindred.values import Context

_Rule = tuple[tuple[type, ...], str]
"""The accepted types, and the words that describe them."""


def _member(kind: type[enum.Enum]) -> _Rule:
    return (kind,), f"a member of {kind.__name__}, such as {next(iter(kind))}"


_FLAG: _Rule = (bool,), "True or False"
_INTEGER: _Rule = (int,), "an int"
_KEY: _Rule = (str, bytes), "a str or bytes"
_DURATION: _Rule = (timedelta, int, float), "a timedelta or a number of seconds"

# An argument has the same type in every method that accepts it.
_RULES: dict[str, _Rule] = {
    **dict.fromkeys(("absent", "present", "return_current", "keep_expiry", "reverse", "exact"), _FLAG),
    **dict.fromkeys(("include_current", "report_expiry", "omit_data", "everything", "local", "renew"), _FLAG),
    **dict.fromkeys(("direct_routing", "batching", "allow_plaintext_token"), _FLAG),
    **dict.fromkeys(("ungrouped", "values", "return_previous", "return_value", "purge"), _FLAG),
    **dict.fromkeys(("dry_run", "deletions_only"), _FLAG),
    **dict.fromkeys(("attempts", "update_attempts", "limit", "revision", "in_flight", "keys_max"), _INTEGER),
    **dict.fromkeys(("replication", "warn_siblings", "max_siblings", "max_value_bytes", "history"), _INTEGER),
    **dict.fromkeys(("key", "prefix", "start", "end", "data", "delimiter"), _KEY),
    **dict.fromkeys(("ttl", "default_ttl", "wait", "by", "history_age"), _DURATION),
    **dict.fromkeys(("bucket", "resume_token", "holder", "member", "author"), ((str,), "a str")),
    **dict.fromkeys(("context", "min_context"), ((Context, str), "a Context, or the text from str(context)")),
    **dict.fromkeys(("blind", "default_blind_write"), _member(Blind)),
    **dict.fromkeys(("handoff", "default_handoff"), _member(Handoff)),
    **dict.fromkeys(("durability", "default_durability"), _member(Durability)),
    **dict.fromkeys(("default_read", "default_write"), _member(Consistency)),
    "consistency": ((Consistency, int), "a member of Consistency or a number of replicas"),
    "conflict_policy": _member(ConflictPolicy),
    "on_conflict": _member(OnConflict),
    "fallback": ((Consistency,), "a sequence of Consistency members"),
    **dict.fromkeys(("expire_time", "written_before", "to"), ((datetime,), "a datetime with a time zone")),
    "point": ((datetime, str), "a datetime with a time zone, or the version of a history entry"),
    "on_connection_change": ((Callable,), "a function"),  # type: ignore[dict-item]
    "request_id": ((bytes,), "16 bytes"),
    "timeout": ((int, float), "a number of seconds"),
    "path": ((Sequence,), "a str or a sequence of names"),
    "read": ((ReadOptions,), "a ReadOptions"),
    "write": ((WriteOptions,), "a WriteOptions"),
    "tls": ((Tls,), "a Tls, such as Tls(ca=...)"),
    **dict.fromkeys(("region", "leader_region"), ((str,), "a str")),
    "copies": ((Mapping,), "a mapping from regions to numbers of replicas"),
    "resolvers": ((Mapping,), "a mapping from bucket names to resolvers"),
}


def check(name: str, value: object) -> None:
    """Raises unless the value has the type of the argument with this name."""
    kinds, expected = _RULES[name]
    # A bool is an int, but `ttl=True` is a mistake. Conversely, 0 and 1 are common spellings of a flag.
    valid = bool in kinds if isinstance(value, bool) else isinstance(value, kinds)
    if not valid and not (bool in kinds and value in (0, 1)):
        raise wrong_type(name, expected, value)


def check_given(**arguments: object) -> None:
    """Checks the arguments that aren't None."""
    for name, value in arguments.items():
        if value is not None:
            check(name, value)


def check_options(options: Mapping[str, object], kind: Any) -> None:
    """Checks keyword arguments against the TypedDict that declares them."""
    for name in options:
        if name not in kind.__optional_keys__:
            known = ", ".join(sorted(kind.__optional_keys__))
            raise InvalidTypeError(f"unknown option {name!r}; the options are {known}")
    check_given(**options)


def check_function(name: str, value: object) -> None:
    if not callable(value):
        raise wrong_type(name, "a function", value)


def check_regular_function(name: str, value: object) -> None:
    """Also rejects an async function, which would never run because the client doesn't await it."""
    check_function(name, value)
    if inspect.iscoroutinefunction(value):
        raise InvalidTypeError(f"{name} must be a regular function, not an async function")


def wrong_type(name: str, expected: str, value: object) -> InvalidTypeError:
    return InvalidTypeError(f"{name} must be {expected}, got {type(value).__name__}")


def duration(name: str, value: timedelta | float) -> timedelta:
    """Converts a number of seconds to a timedelta."""
    check(name, value)
    try:
        return value if isinstance(value, timedelta) else timedelta(seconds=value)
    except (OverflowError, ValueError):
        raise InvalidRequestError(f"{name} is out of range: {value} seconds") from None


def context_token(name: str, context: Context | str) -> bytes:
    """Returns the token of a context or of its text form."""
    check(name, context)
    return (Context.parse(context) if isinstance(context, str) else context).token
