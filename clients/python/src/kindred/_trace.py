"""Passes the caller's W3C trace context to the server, in headers or in the fields of an operation."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import TypeAlias, TypeGuard

from kindred._checks import wrong_type
from kindred._settings import Metadata

TraceSource: TypeAlias = Callable[[], Mapping[str, str] | None]

Trace: TypeAlias = tuple[tuple[str, str], ...]
"""The headers of a trace context, if any. They have the same names as the fields of an `Operation`."""

# gRPC rejects other characters in a header, and the W3C format doesn't require forwarding longer values.
_VALUE = re.compile(r"[ -~]{1,512}")


def current_trace(source: TraceSource) -> Trace:
    """Drops the values that can't be sent, so that a malformed upstream context can't fail a call."""
    context: object = source()
    if context is None:
        return ()
    if not isinstance(context, Mapping):
        raise wrong_type("the result of trace_context", "a mapping or None", context)
    parent, state = context.get("traceparent"), context.get("tracestate")
    if not _is_value(parent):
        return ()
    if not _is_value(state):
        return (("traceparent", parent),)
    return (("traceparent", parent), ("tracestate", state))


def with_trace(metadata: Metadata, trace: Trace) -> Metadata:
    return (metadata or ()) + trace if trace else metadata


def _is_value(value: object) -> TypeGuard[str]:
    return isinstance(value, str) and _VALUE.fullmatch(value) is not None
