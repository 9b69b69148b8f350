import asyncio
import re

import psycopg
import pytest
import sqlalchemy
from frameworks import Framework, column, create_async, url_for
from inboxes import BILLING, FAILED, open_inbox, receive

import walpost
from walpost._errors import format_failure


def test_failed_events_are_listed_retried_and_skipped(framework: Framework, db: psycopg.Connection) -> None:
    billing = framework.consumer(**BILLING)
    applied = []
    faulty = {"1", "2"}

    @billing.on("Placed")
    def bill(event: walpost.Event, *_: object) -> None:
        assert event.version == 2 or event.aggregate_id not in faulty, "not yet"
        applied.append((event.aggregate_id, event.version))

    with open_inbox(billing) as inbox:
        receive(inbox, "1", aggregate_version=2)
        receive(inbox, "1", aggregate_version=1, value=b"\xff")
        receive(inbox, "2")
        first, second, waiting = billing.parked_events()
        assert (first.payload, first.reason, first.version, waiting.reason) == ("\\xff", "failed", 1, "gap")
        assert "not yet" in first.error
        assert billing.parked_events(reason="gap") == [waiting]
        assert billing.parked_events(event_type="Placed", limit=1) == [first]
        for refusal, event_id in (LookupError, walpost.uuid7()), (ValueError, waiting.id), (ValueError, "no id"):
            with pytest.raises(refusal):
                billing.skip_event(event_id, "a test")

        faulty.remove("2")
        assert (billing.retry_events(event_type="Paid"), billing.retry_events(str(second.id))) == (0, 1)
        billing.skip_event(first.id, "by hand")
        with pytest.raises(ValueError):  # it is its aggregate's next event, but has not failed
            billing.skip_event(waiting.id, "a loop over all")
        while inbox.retry(None):
            pass
    assert (sorted(applied), billing.parked_events()) == ([("1", 2), ("2", None)], [])
    assert "discarded: by hand" in column(db, "select resolution from parked_events")


@pytest.mark.parametrize("reason", ["too_old", "crash"])
def test_a_retry_that_can_do_harm_needs_force(framework: Framework, db: psycopg.Connection, reason: str) -> None:
    billing = framework.consumer(**BILLING)
    billing.on("Placed")(lambda *_: 1 / 0)
    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    db.execute("update parked_events set reason = %s", [reason])
    [event] = billing.parked_events()
    assert (event.next_attempt_at, billing.retry_events()) == (None, 0)
    for arguments in {"event_id": event.id}, {"force": True}:
        with pytest.raises(ValueError, match="force"):
            billing.retry_events(**arguments)
    assert billing.parked_events() == [event]
    assert billing.retry_events(event.id, force=True) == 1
    assert column(db, FAILED) == ["1"]


def test_a_stored_error_has_its_place_and_causes(framework: Framework, db: psycopg.Connection) -> None:
    billing = framework.consumer(**BILLING)

    @billing.on("Placed")
    def bill(event: walpost.Event, *handle: object) -> None:
        try:
            framework.execute("select 'secret' from no_such_table", *handle)
        except Exception as error:
            raise LookupError(f"no invoice: {error} {'.' * 3000}") from error

    with open_inbox(billing) as inbox:
        receive(inbox, "1")
    error, cause = billing.parked_events()[0].error.split("Caused by")
    assert error.startswith("LookupError: no invoice")
    assert re.search(r"test_repairs.py:\d+ in bill", error)
    assert "UndefinedTable" in cause and "frameworks.py" in cause
    assert "secret" not in error + cause


def test_a_stored_error_omits_parameters_that_never_reached_the_driver() -> None:
    query = sqlalchemy.select(sqlalchemy.literal("secret"), sqlalchemy.literal(1j, sqlalchemy.Boolean))
    engine = sqlalchemy.create_engine(url_for("psycopg"), poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection, pytest.raises(sqlalchemy.exc.StatementError, match="parameters") as raised:
        connection.execute(query, {"param_1": "secret"})
    assert "secret" in str(raised.value)
    assert "secret" not in format_failure(raised.value)


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg2"])
def test_repairs_can_be_awaited(db: psycopg.Connection, driver: str) -> None:
    faulty = walpost.sqlalchemy.Consumer(sqlalchemy.create_engine(url_for("psycopg")), **BILLING)
    faulty.on("Placed")(lambda *_: 1 / 0)
    with open_inbox(faulty) as inbox:
        receive(inbox, "1")
    engine = create_async(driver) if driver == "asyncpg" else sqlalchemy.create_engine(url_for(driver))
    billing = walpost.sqlalchemy.Consumer(engine, **BILLING)

    async def repair() -> None:
        [failed] = await billing.aparked_events()
        assert await billing.aretry_events(failed.id) == 1
        await billing.askip_event(failed.id, "by hand")

    asyncio.run(repair())
    assert faulty.parked_events() == []


def test_errors_keep_the_servers_hint(framework: Framework, db: psycopg.Connection) -> None:
    billing = framework.consumer(**BILLING)
    fail = "do $$ begin raise 'no credit' using hint = 'Raise the limit.'; end $$"
    billing.on("Placed")(lambda event, *handle: framework.execute(fail, *handle))
    with open_inbox(billing) as inbox:
        receive(inbox, "1")
        db.execute("update consumer_starts set began_late = true")
        with pytest.raises(walpost.ConsumerStoppedError, match="from_beginning"):
            receive(inbox, "2", aggregate_version=1)
    assert "Raise the limit." in billing.parked_events()[0].error
