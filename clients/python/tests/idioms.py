"""The differential test's judge: a function that is right in a request does the same in a handler, or fails loudly.

An idiom is a function of a number. It runs for each of NUMBERS as a request, as single events, and as one batch.
"""

from collections.abc import Callable
from contextvars import ContextVar, copy_context
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

import psycopg
import pytest
from frameworks import URL, column
from inboxes import BILLING, create_record, open_inbox

from walpost import BaseConsumer, ConsumerStoppedError

NUMBERS = (1, 2, 3)
TABLES = ("item", "audit", "other.item")
SCHEMA = """
create table item (id int primary key, n int not null default 0);
create table audit (id int primary key, item_id int references item deferrable initially deferred);
create schema other create table item (like public.item including all)"""

# Only the second number has a tenant, so the third shows whether it has inherited that one.
tenant: ContextVar[str | None] = ContextVar("tenant", default=None)
# What the idioms and their hooks have seen.
calls: list[object] = []


class Excepted(Enum):
    """The differences that the manual names, and the runs in which they show."""

    BATCH_SHARES_NOW = "batch shares now()"
    BATCH_SHARES_SET_LOCAL = "batch shares SET LOCAL"
    COMMIT_RELEASES_NO_LOCK = "commit releases no lock"
    COMMIT_ENDS_NO_SET_LOCAL = "commit ends no SET LOCAL"
    COMMIT_SHOWS_NOTHING = "commit shows nothing to other connections"

    def applies(self, is_batch: bool) -> bool:
        return is_batch or self.name.startswith("COMMIT")


@dataclass(frozen=True)
class Idiom:
    """A function, and what a consumer does with it unless that is the same as in a request."""

    function: Callable[..., Any]
    parked: str | None = None  # a word of the error, which names the cause
    refused: str | None = None  # likewise, for the start
    excepted: Excepted | None = None
    one_by_one: bool = False
    setup: dict[str, Any] = field(default_factory=dict)


class Idioms(list[Any]):
    """The parameters of one framework's test."""

    def add(self, **options: Any) -> Callable[[Callable[..., Any]], None]:
        """Register the decorated idiom. The options that are not fields of Idiom are its setup."""
        known = {name: options.pop(name) for name in Idiom.__annotations__ if name in options}
        return lambda function: self.append(pytest.param(Idiom(function, **known, setup=options), id=function.__name__))


def choose_tenant(number: int) -> None:
    if number == 2:
        tenant.set("other")


def query_outside(sql: str) -> Any:
    """Return a value as another connection sees it."""
    with psycopg.connect(URL) as other:
        return column(other, sql)[0]


def note_visibility(number: int) -> None:
    calls.append((number, query_outside(f"select count(*) from item where id = {number}")))


def compare(
    db: psycopg.Connection,
    idiom: Idiom,
    request: Callable[[int], None],
    create_consumer: Callable[..., BaseConsumer[...]],
) -> None:
    """Run the idiom in all three ways. create_consumer takes the options, and registers the handler of Placed."""
    db.execute(SCHEMA)
    nothing = _take_result(db)
    for number in NUMBERS:
        copy_context().run(request, number)
    right = _take_result(db)
    assert right != nothing, "the idiom shows nothing in a request"

    for is_batch in False, True:
        consumer = create_consumer(**BILLING | {"group": f"batch={is_batch}"})
        if idiom.refused:
            with pytest.raises(ConsumerStoppedError, match=idiom.refused):
                open_inbox(consumer)
            continue
        records = [create_record(str(number), offset) for offset, number in enumerate(NUMBERS)]
        with open_inbox(consumer) as inbox:
            is_applied = is_batch and inbox.receive_batch(0, records)
            for record in () if is_applied else records:
                inbox.receive(0, record)
        errors = column(db, "delete from parked_events returning error")
        result = _take_result(db)
        if idiom.parked:
            assert [idiom.parked in error for error in errors] == [True] * len(NUMBERS), errors
            assert result["rows"] == nothing["rows"]
            continue
        assert errors == []
        assert is_applied == (is_batch and not idiom.one_by_one)
        if idiom.excepted and idiom.excepted.applies(is_batch):
            assert result != right, "the manual names a difference that does not exist"
        else:
            assert result == right


def _take_result(db: psycopg.Connection) -> dict[str, object]:
    """Return the rows and the calls, and delete them."""
    rows = {table: db.execute(f"select * from {table} order by id").fetchall() for table in TABLES}
    rows["outbox"] = db.execute("select aggregate_id, event_type from outbox_events order by seq").fetchall()
    db.execute("; ".join(f"delete from {table}" for table in (*TABLES, "outbox_events")))
    result = {"rows": rows, "calls": calls.copy()}
    calls.clear()
    return result
