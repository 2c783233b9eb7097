"""The results of conditional writes."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from kindred.errors import Outcome
from kindred.values import Context, GetResult, PutResult


@dataclass(frozen=True, slots=True)
class NotApplied:
    """The result of a write whose condition was false. It is falsy, whereas a `PutResult` is truthy::

    if not client.put_if_absent("names", "captain", "ann"):
        print("taken")
    """

    revision: int
    """The key's current revision, which you can use as the condition of the next attempt."""
    current: GetResult | None
    """The key's current state, if `return_current` was set."""
    context: Context
    """A context that covers the key's current state."""
    outcome: Outcome
    """UNKNOWN if an earlier attempt got no response, and NOT_APPLIED otherwise.

    An attempt that got no response may have been applied and then overwritten. However, the outcome is
    never UNKNOWN if the condition is a revision.
    """

    def __bool__(self) -> bool:
        return False


CompareResult: TypeAlias = PutResult | NotApplied
