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
from walpost import Event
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


def test_the_annotation_chooses_the_payloads_class(db: psycopg.Connection) -> None:
    def model(event: Event[Line], _: object) -> None:
        received.append(event.payload)

    def quoted(event: "Event[list[Line] | None]", _: "OnlyForTypeCheckers") -> None:  # noqa: F821
        received.append(event.payload)

    def record(event: Event["Placed"], _: object) -> None:
        received.append(event.payload)

    def plain(event: Event[dict[str, str]], _: object) -> None:
        received.append(event.payload)

    received: list[object] = []
    billing = walpost.psycopg.Consumer(URL, **BILLING)
    for handler, payload in (model, LINE), (quoted, [LINE]), (record, PLACED), (plain, LINE):
        assert billing.on(handler.__name__)(handler) is handler
        walpost.psycopg.OutboxTester(db).deliver(billing, Event.of("order", 1, handler.__name__, payload))
    assert received == [LINE, [LINE], PLACED, {"unitPrice": "0.10"}]


def test_an_annotation_must_be_known_and_agree_with_the_argument() -> None:
    def model(event: Event[Line], _: object) -> None: ...

    def unknown(event: "Event[Later]", _: object) -> None: ...  # noqa: F821

    billing = walpost.psycopg.Consumer(URL, **BILLING)
    for handler, payload in (model, Placed), (model, dict), (unknown, None):
        with pytest.raises(TypeError, match="payload="):
            billing.on("Placed", payload=payload)(handler)
    billing.on("Placed", payload=Line)(model)
    billing.on("Paid", payload=Line)(unknown)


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
