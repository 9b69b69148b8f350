import asyncio

import psycopg
import pytest
import sqlalchemy
from frameworks import Framework, column, create_async, url_for
from inboxes import BILLING, open_inbox, receive

import walpost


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
        while inbox.retry(None):
            pass
    assert (sorted(applied), billing.parked_events()) == ([("1", 2), ("2", None)], [])
    assert "discarded: by hand" in column(db, "select resolution from parked_events")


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
