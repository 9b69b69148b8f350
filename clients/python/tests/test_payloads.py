import json
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any
from uuid import UUID

import psycopg
import pytest
from frameworks import URL, Framework, column
from inboxes import BILLING, FAILED, open_inbox, receive
from pydantic import BaseModel, Field

import walpost.psycopg
from walpost._payloads import create_decoder

COMPAT = Path(__file__).parents[3] / "test/compat/testdata"


class Size(Enum):
    LARGE = "large"


class Line(BaseModel):
    unit_price: Decimal = Field(alias="unitPrice")


@dataclass
class Placed:
    id: UUID
    total: Decimal
    at: datetime
    day: date
    term: timedelta
    size: Size
    lines: list[Line]


LINE = Line(unitPrice=Decimal("0.10"))
NOON = datetime(2026, 1, 2, 12, tzinfo=UTC)
PLACED = Placed(UUID(int=1), Decimal("1.10"), NOON, NOON.date(), timedelta(days=2, seconds=1.5), Size.LARGE, [LINE])


def test_typed_payloads_reach_the_handler(framework: Framework) -> None:
    billing = framework.consumer(**BILLING)
    received = []
    billing.on("Placed", payload=Placed)(lambda event, *_: received.append(event.payload))
    billing.on("Added", payload=Line)(lambda event, *_: received.append(event.payload))
    with framework.transaction():
        framework.emit("order", 1, "Placed", PLACED)
        framework.emit("order", 1, "Placed", vars(PLACED))
        framework.emit("order", 1, "Added", LINE)
    for event in framework.tester().emitted():
        framework.tester().deliver(billing, event)
    assert received == [PLACED, PLACED, LINE]


def test_an_invalid_payload_is_parked(db: psycopg.Connection) -> None:
    billing = walpost.psycopg.Consumer(URL, **BILLING)
    billing.on("Placed", payload=Line)(print)
    values = {"empty": b"{}", "none": None, "text": b"\xff", "valid": b'{"unitPrice": 1}'}
    with open_inbox(billing) as inbox:
        for key, value in values.items():
            receive(inbox, key, value=value)
    assert column(db, FAILED) == ["empty", "none", "text"]


@pytest.mark.parametrize(
    ("case", "field", "expected"),
    [
        ("default-string", "aa", 2),
        ("default-json-plain", "aa", 2),
        ("default-json-schemas", "aa", 2),
        ("expand-json-plain", "fullName", "John Doe"),
        ("expand-json-schemas", "fullName", "John Doe"),
    ],
)
def test_a_converters_json_is_unwrapped(case: str, field: str, expected: object) -> None:
    lines = (COMPAT / f"{case}.txt").read_text("utf-8").partition("-- records.jsonl --\n")[2].split("\n")
    [value] = [json.loads(line)["value"].encode() for line in lines if f'"{field}\\' in line]
    model = type("Model", (BaseModel,), {"__annotations__": {field: Any}, field: None})
    assert getattr(create_decoder(model)(value), field) == expected
    assert getattr(create_decoder(model | None)(value), field) == expected


def test_other_types_get_the_value_as_it_is() -> None:
    class Envelope(BaseModel):
        payload: str

    value = b'{"schema": null, "payload": "{}"}'
    assert create_decoder(Envelope)(value) == Envelope(payload="{}")
    assert create_decoder(dict[str, Any])(value) == json.loads(value)
    assert (create_decoder(bytes)(value), create_decoder(str)(value)) == (value, value.decode())
    assert create_decoder(Line)(b'{"schema": 1, "payload": 2, "unitPrice": 3}').unit_price == 3
