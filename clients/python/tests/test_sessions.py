"""A handler's SQLAlchemy session, with the hooks and the state that applications attach to it."""

from collections.abc import Iterator

import psycopg
import pytest
import sqlalchemy
from frameworks import column, url_for
from inboxes import BILLING, FAILED, create_record, open_inbox, receive
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from test_emit import Effect

import walpost.sqlalchemy
from walpost import Event


@pytest.fixture
def sessions() -> Iterator[sessionmaker[Session]]:
    engine = sqlalchemy.create_engine(url_for("psycopg"))
    yield sessionmaker(engine)
    engine.dispose()


@pytest.mark.parametrize("is_scoped", [False, True])
def test_hooks_and_info_end_with_their_transaction(
    db: psycopg.Connection, sessions: sessionmaker[Session], is_scoped: bool
) -> None:
    scoped = scoped_session(sessions)
    billing = walpost.sqlalchemy.Consumer(scoped if is_scoped else sessions, **BILLING)
    mailed, inherited = [], []

    @billing.on("Placed")
    def bill(event: Event, session: Session) -> None:
        assert (session is scoped()) == is_scoped
        inherited.extend(session.info)
        session.info["tenant"] = event.aggregate_id
        sqlalchemy.event.listen(session, "after_commit", lambda _: mailed.append(event.aggregate_id))
        assert event.aggregate_id != "fails"

    with open_inbox(billing) as inbox:
        for key in "first", "fails", "last":
            receive(inbox, key)
    assert (mailed, inherited, column(db, FAILED)) == (["first", "last"], [], ["fails"])


@pytest.mark.parametrize("size", [1, 3])
def test_a_before_commit_hook_sees_every_handlers_objects(
    db: psycopg.Connection, sessions: sessionmaker[Session], size: int
) -> None:
    @sqlalchemy.event.listens_for(sessions, "before_commit")
    def announce(session: Session) -> None:
        for effect in list(session):
            walpost.sqlalchemy.emit(session, "effect", effect.id, "Created", {})

    billing = walpost.sqlalchemy.Consumer(sessions, **BILLING)
    billing.on("Placed")(lambda event, session: session.add(Effect(id=event.aggregate_id)))
    records = [create_record(str(offset), offset) for offset in range(size)]
    with open_inbox(billing) as inbox:
        if size == 1 or not inbox.receive_batch(0, records):
            for record in records:
                inbox.receive(0, record)
    assert column(db, "select aggregate_id::int from outbox_events order by seq") == list(range(size))
