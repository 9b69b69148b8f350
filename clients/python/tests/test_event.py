import time
from datetime import UTC, datetime
from typing import Any
from uuid import RFC_4122, UUID

import pytest

from walpost import Event, uuid7


def test_generated_ids_have_the_current_time() -> None:
    before = time.time_ns() // 1_000_000
    new = uuid7()
    assert (new.version, new.variant) == (7, RFC_4122)
    assert before <= new.int >> 80 <= time.time_ns() // 1_000_000


@pytest.mark.parametrize(
    ("at", "from_go"),
    [
        (datetime(2026, 3, 4, 5, 6, 7, 891234, UTC), "019cb73d-3593-89f1-bbde-5e655e381223"),
        (None, "c77cedd3-2800-89f1-bbde-5e655e381223"),
    ],
)
def test_derived_ids_equal_those_of_go(at: datetime | None, from_go: str) -> None:
    cause = UUID("0195f3a0-0000-7000-8000-000000000001")
    event = Event(id=cause, aggregate_type="order", aggregate_id="1", type="Placed", value=None, occurred_at=at)
    assert str(event.derive_id("billing/é")) == from_go


@pytest.mark.parametrize(
    "mistake",
    [
        {"aggregate_id": None},
        {"payload": None},
        {"payload": ' {"amount": 1}'},
        {"version": 0},
        {"verison": 1},
        {"headers": {"attempt": 1}},
    ],
)
def test_common_mistakes_are_refused(mistake: dict[str, Any]) -> None:
    arguments = {"aggregate_type": "order", "aggregate_id": 1, "event_type": "Placed", "payload": {}}
    Event.of(**arguments)
    with pytest.raises((TypeError, ValueError)):
        Event.of(**arguments | mistake)
