"""Test helpers: `TestServer` runs an in-memory node, and `check_resolver` tests a resolver.

A resolver must be commutative, associative and idempotent::

    from kindred.testing import check_resolver

    def test_carts_merge():
        check_resolver(merge_carts, [b'["milk"]', b'["eggs"]', b'["milk","tea"]'])

Any client can merge siblings, in pairs or all at once, and two clients can do so concurrently. A resolver
produces the same value in all these cases only if it obeys the three laws.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, TypeAlias

from kindred import _wire
from kindred._test_server import TestServer
from kindred.errors import _PicklableError
from kindred.resolvers import Resolver
from kindred.values import Dot, Value, ValueLike, Version

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

__all__ = ["ResolverLawError", "TestServer", "Values", "check_resolver"]

Values: TypeAlias = Sequence[ValueLike]
"""Sample values that writers might store."""

_BEGIN = datetime(2026, 1, 1, tzinfo=timezone.utc)
_SIBLINGS_MAX = 4


class ResolverLawError(_PicklableError, AssertionError):
    """A counterexample that shows that a resolver violates a law."""

    def __init__(
        self,
        law: str,
        versions: Sequence[Version],
        one_way: str,
        one: Value | None,
        other_way: str,
        other: Value | None,
    ) -> None:
        self.law = law
        """The violated law: ``commutative``, ``associative`` or ``idempotent``."""
        self.versions = tuple(versions)
        names = "\n".join(
            f"  {name} = {_show(version.value)}" for name, version in zip("abcd", versions, strict=False)
        )
        super().__init__(
            f"the resolver is not {law}. With\n{names}\n"
            f"  {one_way} gives {_show(one)}\n  {other_way} gives {_show(other)}"
        )


def check_resolver(
    resolver: Resolver,
    values: Values | SearchStrategy[ValueLike],
    *,
    cases: int = 300,
    seed: int = 0,
) -> None:
    """Tests a resolver with generated siblings. Raises `ResolverLawError` if it finds a counterexample.

    :param values: sample values or a Hypothesis strategy for values. The generated siblings also include
        deletions and equal timestamps. With a strategy, Hypothesis shrinks the counterexample.
    :param cases: the number of sibling sets to try.
    :param seed: the random seed for choosing from the sample values.
    """
    if isinstance(values, Sequence):
        examples: list[ValueLike | None] = [*values, None]
        if len(examples) < 3:
            raise ValueError("check_resolver requires at least two sample values")
        rng = random.Random(seed)
        for _ in range(cases):
            drawn = [rng.choice(examples) for _ in range(rng.randint(2, _SIBLINGS_MAX))]
            _check_case(resolver, [(value, rng.randint(0, 2)) for value in drawn])
    else:
        _check_strategy(resolver, values, cases)


def _check_strategy(resolver: Resolver, values: SearchStrategy[ValueLike], cases: int) -> None:
    from hypothesis import HealthCheck, given, settings
    from hypothesis import strategies as st

    sibling = st.tuples(st.one_of(values, st.none()), st.integers(0, 2))

    @settings(max_examples=cases, database=None, deadline=None, suppress_health_check=list(HealthCheck))
    @given(st.lists(sibling, min_size=2, max_size=_SIBLINGS_MAX))
    def search(drawn: list[tuple[ValueLike | None, int]]) -> None:
        _check_case(resolver, drawn)

    search()


def _check_case(resolver: Resolver, drawn: Sequence[tuple[ValueLike | None, int]]) -> None:
    """Checks the laws for siblings given as (value, timestamp in seconds) pairs. None is a deletion."""
    versions = [
        Version(
            None if value is None else _wire.value_of(value),
            Dot(replica, 1, 1),
            (),
            _BEGIN + timedelta(seconds=second),
        )
        for replica, (value, second) in enumerate(drawn, start=1)
    ]

    def resolve(*siblings: Version) -> Version:
        """Returns the merged version, which has the timestamp of the latest sibling."""
        last = max(siblings, key=lambda version: (version.written_at, version.dot))
        if all(version.deleted for version in siblings):
            return last  # All siblings are deletions, so there is nothing to merge.
        value = resolver(siblings)
        return last._replace(value=None if value is None else _wire.value_of(value))

    def expect(law: str, one_way: str, one: Version, other_way: str, other: Version) -> None:
        if one.value != other.value:
            raise ResolverLawError(law, versions, one_way, one.value, other_way, other.value)

    everything = resolve(*versions)
    for order in itertools.permutations(range(len(versions))):
        names = ", ".join("abcd"[index] for index in order)
        one = resolve(*(versions[index] for index in order))
        expect("commutative", f"resolve({names})", one, "resolve(a, b, ...)", everything)
    step_by_step = _fold(resolve, versions)
    expect(
        "associative",
        "resolve(resolve(a, b), ...)",
        step_by_step,
        "resolve(a, b, ...)",
        everything,
    )
    backwards = _fold(lambda left, right: resolve(right, left), versions[::-1])
    expect("associative", "resolve(a, resolve(b, ...))", backwards, "resolve(a, b, ...)", everything)
    duplicate = everything._replace(dot=Dot(len(versions) + 1, 1, 1))
    again = resolve(everything, duplicate)
    expect("idempotent", "resolve(r, r) for r = resolve(a, b, ...)", again, "r itself", everything)


def _fold(resolve: Callable[[Version, Version], Version], versions: Sequence[Version]) -> Version:
    result = versions[0]
    for version in versions[1:]:
        result = resolve(result, version)
    return result


def _show(value: Value | None) -> str:
    return "a deletion" if value is None else repr(value.data)
