"""Runs the ejection cases that all clients share."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from kindred._ejection_policy import EndpointHealth, due_for_probe, judge

CASES = json.loads((Path(__file__).parents[2] / "conformance" / "ejection-policy.json").read_text())


@pytest.mark.parametrize("case", CASES, ids=[case["name"] for case in CASES])
def test_ejection_policy(case: Any) -> None:
    named = {name: EndpointHealth() for name in case["endpoints"]}
    for count, tick in enumerate(each for each in case["ticks"] for _ in range(each["times"])):
        now = count / 10
        for name, health in named.items():
            health.has_waiting_call, health.has_stream = name in tick["calls"], name in tick["streams"]
            health.has_watch = name in tick.get("watches", "")
        judge(now, [*named.values()])
        due = due_for_probe(now, [*named.values()], needs_other=False)
        for name, health in named.items():
            expected = [
                name in tick.get(field, "") for field in ("ejected", "unresponsive", "down", "probes")
            ]
            assert [health.ejected, health.unresponsive, health.down, health in due] == expected, (
                count,
                name,
            )
            assert "busy" not in tick or health.busy == (name in tick["busy"])
            if name in tick.get("successes", ""):
                health.progress_at = now
            if health in due:
                health.probe_sent(now)
            if name in tick["roundTripsMs"]:
                health.probe_ended(health.sent_at + tick["roundTripsMs"][name] / 1000, responded=True)
