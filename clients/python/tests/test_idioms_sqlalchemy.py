"""The idioms of SQLAlchemy's chapters on sessions, transactions, events, partitioning and asyncio."""

import asyncio
import inspect
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from frameworks import url_for
from idioms import Excepted, Idiom, Idioms, calls, choose_tenant, compare, note_visibility, query_outside, tenant
from sqlalchemy import event, orm, text
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, create_async_engine
from sqlalchemy.orm import Mapped, Session, mapped_column
from sqlalchemy.util import await_only, greenlet_spawn

from walpost import Event
from walpost.sqlalchemy import Consumer, aemit, emit

pytestmark = pytest.mark.usefixtures("clock")

idioms = Idioms()
# The running test's engines, and its scoped session.
app = SimpleNamespace()
OTHER_SCHEMA = {"schema_translate_map": {None: "other"}}


class Base(orm.DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "item"

    id: Mapped[int] = mapped_column(primary_key=True)
    n: Mapped[int] = mapped_column(default=0)
    audits: Mapped[list["Audit"]] = orm.relationship()


class Audit(Base):
    __tablename__ = "audit"

    id: Mapped[int] = mapped_column(primary_key=True)
    item_id: Mapped[int | None] = mapped_column(sa.ForeignKey("item.id"))


# Session basics


@idioms.add()
def commit_as_you_go(session: Session, number: int) -> None:
    session.add(Item(id=number))
    session.commit()
    session.add(Audit(id=number))
    session.commit()


@idioms.add(autobegin=False)
def two_begin_blocks(session: Session, number: int) -> None:
    with session.begin():
        session.add(Item(id=number))
    with session.begin():
        session.get(Item, number).n += 1


@idioms.add()
def begin_unless_in_a_transaction(session: Session, number: int) -> None:
    calls.append(session.in_transaction())
    with session, session.begin():
        session.add(Item(id=number))


@idioms.add()
def commit_expires_a_collection(session: Session, number: int) -> None:
    session.add(item := Item(id=number, audits=[]))
    session.flush()
    session.add(Audit(id=number, item_id=number))
    session.commit()
    item.n = len(item.audits)


@idioms.add(expire_on_commit=False)
def commit_keeps_objects(session: Session, number: int) -> None:
    session.add(item := Item(id=number, n=1))
    session.flush()
    session.execute(text(f"update item set n = 5 where id = {number}"))
    session.commit()
    item.n += 1


@idioms.add(autoflush=False)
def no_autoflush(session: Session, number: int) -> None:
    session.add(Item(id=number))
    calls.append(session.scalar(sa.select(sa.func.count(Item.id))))


@idioms.add()
def identity_map_starts_empty(session: Session, number: int) -> None:
    if number == 1:
        session.add(Item(id=1))
        session.commit()
    app.kept = item = session.get(Item, 1)
    calls.append(item.n)
    session.execute(text("update item set n = n + 1"))


@idioms.add(info={"source": "web"})
def info_starts_as_configured(session: Session, number: int) -> None:
    calls.append(dict(session.info))
    session.info["number"] = number


@idioms.add()
def emit_first_and_after_a_commit(session: Session, number: int) -> None:
    with session.begin():
        emit(session, "item", number, "Requested", {})
    session.add(Item(id=number))
    emit(session, "item", number, "Added", {})


@idioms.add(expire_on_commit=False)
def second_block_reads_again(session: Session, number: int) -> None:
    with session:
        session.add(first := Item(id=number))
        session.flush()
        session.execute(text(f"update item set n = 5 where id = {number}"))
        session.commit()
    with session:
        calls.append((first.n, session.get(Item, number).n))


@idioms.add()
def block_that_reads_and_block_that_writes(session: Session, number: int) -> None:
    session.add(Item(id=number))
    session.commit()
    with session:
        first = session.get(Item, number)
    with session, session.begin():
        session.execute(text(f"update item set n = 5 where id = {number}"))
        calls.append((first.n, session.get(Item, number).n))


@idioms.add()
def detached_object_is_added_again(session: Session, number: int) -> None:
    with session:
        session.add(item := Item(id=number))
        session.commit()
    item.n = 5
    session.add(item)


# Transactions and savepoints


@idioms.add()
def savepoint_for_a_duplicate(session: Session, number: int) -> None:
    for key in number, 1:
        with suppress(sa.exc.IntegrityError), session.begin_nested():
            session.execute(sa.insert(Item).values(id=key))
    session.add(Audit(id=number))


@idioms.add()
def savepoint_around_a_failing_flush(session: Session, number: int) -> None:
    session.execute(sa.insert(Item).values(id=number))
    with suppress(sa.exc.IntegrityError), session.begin_nested():
        session.add(Item(id=number))
    session.get(Item, number).n = 1


@idioms.add()
def commit_ends_an_open_savepoint(session: Session, number: int) -> None:
    session.begin_nested()
    session.add(Item(id=number))
    session.commit()
    calls.append(session.in_nested_transaction())


@idioms.add(parked="begin_nested()")
def rollback_after_a_duplicate(session: Session, number: int) -> None:
    try:
        session.execute(sa.insert(Item).values([{"id": number}, {"id": number}]))
    except sa.exc.IntegrityError:
        session.rollback()
    session.merge(Item(id=number))


@idioms.add(parked="begin_nested()")
def failed_begin_block_and_then_a_note(session: Session, number: int) -> None:
    with suppress(ZeroDivisionError), session.begin():
        session.add(Item(id=number))
        raise ZeroDivisionError
    session.add(Audit(id=number))


@idioms.add(parked="ended its transaction")
def invalidate_discards_changes(session: Session, number: int) -> None:
    session.execute(sa.insert(Item).values(id=number))
    session.invalidate()
    session.add(Audit(id=number))


@idioms.add(parked="ended its transaction")
def commit_on_the_connection(session: Session, number: int) -> None:
    session.execute(sa.insert(Item).values(id=number))
    session.connection().commit()
    session.close()


@idioms.add(parked="ended its transaction")
def commit_on_the_drivers_connection(session: Session, number: int) -> None:
    raw = session.connection().connection
    raw.cursor().execute(f"insert into item values ({number})")
    raw.commit()
    session.add(Audit(id=number))


@idioms.add(parked="get_bind()")
def transaction_of_the_bind(session: Session, number: int) -> None:
    with session.get_bind().begin() as connection:
        connection.execute(sa.insert(Item).values(id=number))


@idioms.add(parked="get_bind()")
def connection_of_the_bind(session: Session, number: int) -> None:
    with session.get_bind().connect() as connection:
        calls.append(connection.scalar(text("select 1")))


@idioms.add(parked="must not commit")
def commit_on_the_drivers_cursor(session: Session, number: int) -> None:
    session.execute(sa.insert(Item).values(id=number))
    session.connection().connection.cursor().execute("commit")
    session.execute(sa.insert(Item).values(id=-number))


@idioms.add(parked="ended its transaction", only="sync")
def commit_beneath_the_pools_proxy(session: Session, number: int) -> None:
    session.execute(sa.insert(Item).values(id=number))
    session.connection().connection.driver_connection.commit()
    session.add(Audit(id=number))


@idioms.add(excepted=Excepted.COMMIT_SHOWS_NOTHING)
def commit_and_then_call_a_worker(session: Session, number: int) -> None:
    session.add(Item(id=number))
    session.commit()
    note_visibility(number)


@idioms.add(excepted=Excepted.COMMIT_RELEASES_NO_LOCK)
def commit_to_release_a_lock(session: Session, number: int) -> None:
    session.execute(text(f"select pg_advisory_xact_lock({number})"))
    session.commit()
    calls.append(query_outside(f"select pg_try_advisory_lock({number})"))


@idioms.add(excepted=Excepted.COMMIT_ENDS_NO_SET_LOCAL)
def commit_to_end_a_setting(session: Session, number: int) -> None:
    session.execute(text("set local search_path = other, public"))
    session.commit()
    session.add(Item(id=number))


# Isolation levels


@idioms.add(engine={"isolation_level": "SERIALIZABLE"}, refused="read_committed")
def serializable_engine(session: Session, number: int) -> None:
    session.add(Item(id=number))


@idioms.add(parked="isolation_level")
def isolation_of_one_transaction(session: Session, number: int) -> None:
    session.connection(execution_options={"isolation_level": "SERIALIZABLE"})
    session.add(Item(id=number))


@idioms.add(parked="isolation level")
def bind_with_another_isolation(session: Session, number: int) -> None:
    session.bind = app.primary.execution_options(isolation_level="REPEATABLE READ")
    session.add(Item(id=number))


# Hooks


@idioms.add()
def after_commit_sees_the_row(session: Session, number: int) -> None:
    event.listen(session, "after_commit", lambda _: note_visibility(number))
    with session.begin():
        session.add(Item(id=number))


@idioms.add()
def after_commit_reads_an_object(session: Session, number: int) -> None:
    choose_tenant(number)
    session.add(item := Item(id=number, n=7))
    event.listen(session, "after_commit", lambda _: calls.append((item.n, tenant.get())))
    session.commit()


@idioms.add()
def after_commit_reads_a_tenants_object(session: Session, number: int) -> None:
    item = Item(id=number)
    event.listen(session, "after_commit", lambda _: calls.append(item.n))
    for n in 1, 2:
        session.connection(execution_options=OTHER_SCHEMA)
        item.n = n
        session.add(item)
        session.commit()


@idioms.add()
def after_commit_reads_a_closed_session(session: Session, number: int) -> None:
    item = Item(id=number, audits=[])
    event.listen(session, "after_commit", lambda _: calls.extend((each.id, len(each.audits)) for each in session))
    with session, session.begin():
        session.add(item)


@idioms.add(hooks={"after_commit": lambda _: calls.append("committed")})
def refresh_after_the_commit(session: Session, number: int) -> None:
    with session:
        session.add(item := Item(id=number))
        session.commit()
        session.refresh(item)


@idioms.add()
def listener_for_one_commit(session: Session, number: int) -> None:
    def note(_: Session) -> None:
        calls.append(number)

    session.commit()
    event.listen(session, "after_commit", note)
    session.commit()
    event.remove(session, "after_commit", note)
    session.commit()


@idioms.add(
    hooks={
        "after_commit": lambda session: calls.extend(session.info.get("tasks", ())),
        "after_transaction_end": lambda session, transaction: transaction.parent or session.info.pop("tasks", None),
    }
)
def tasks_queued_in_info(session: Session, number: int) -> None:
    for task in "mail", "index":
        with session.begin():
            session.info.setdefault("tasks", []).append((task, number))


@idioms.add(
    hooks={
        "before_commit": lambda session: session.info.update(added=[each.id for each in session.new]),
        "after_commit": lambda session: calls.append(session.info.pop("added")),
    }
)
def search_index_follows_each_commit(session: Session, number: int) -> None:
    session.add(Item(id=number))
    session.commit()
    session.add(Item(id=-number))


@idioms.add(hooks={"after_commit": lambda session: calls.append(tenant.get())})
def after_commit_within_a_tenants_block(session: Session, number: int) -> None:
    token = tenant.set("other")
    session.commit()
    tenant.reset(token)
    session.add(Item(id=number))


@idioms.add(hooks={"after_rollback": lambda session: calls.append("undone")})
def after_rollback_of_a_savepoint(session: Session, number: int) -> None:
    session.add(Item(id=number))
    session.begin_nested().rollback()


def audit_new_items(session: Session, *_: object) -> None:
    session.add_all([Audit(id=each.id) for each in session.new if isinstance(each, Item)])


@idioms.add(hooks={"before_commit": audit_new_items})
def before_commit_adds_rows(session: Session, number: int) -> None:
    session.add(Item(id=number))


@idioms.add(hooks={"before_flush": audit_new_items})
def before_flush_adds_rows(session: Session, number: int) -> None:
    session.add(Item(id=number))


@idioms.add()
def loader_criteria_for_one_session(session: Session, number: int) -> None:
    def hide_others(state: orm.ORMExecuteState) -> None:
        state.statement = state.statement.options(orm.with_loader_criteria(Item, Item.id == 2))

    if number == 2:
        event.listen(session, "do_orm_execute", hide_others)
    session.add(Item(id=number))
    calls.append(len(session.scalars(sa.select(Item)).all()))


# Tenants


def set_search_path(*arguments: Any) -> None:
    if name := tenant.get():
        arguments[-1].exec_driver_sql(f"set local search_path = {name}, public")


@idioms.add(hooks={"after_begin": set_search_path}, one_by_one=True)
def tenant_in_after_begin(session: Session, number: int) -> None:
    choose_tenant(number)
    session.add(Item(id=number))


@idioms.add(one_by_one=True)
def after_begin_of_one_session(session: Session, number: int) -> None:
    choose_tenant(number)
    event.listen(session, "after_begin", set_search_path)
    session.add(Item(id=number))


@idioms.add(engine_hooks={"begin": set_search_path}, one_by_one=True)
def tenant_in_the_engines_begin(session: Session, number: int) -> None:
    choose_tenant(number)
    session.add(Item(id=number))


def set_path_at_checkout(connection: Any, *_: object) -> None:
    connection.cursor().execute(f"set search_path = {tenant.get() or 'public'}, public")


@idioms.add(engine_hooks={"checkout": set_path_at_checkout}, parked="after_begin")
def tenant_at_checkout(session: Session, number: int) -> None:
    tenant.set("other")
    session.add(Item(id=number))


@idioms.add(engine_hooks={"checkout": lambda connection, *_: set_path_at_checkout(connection)}, parked="after_begin")
def tenant_at_checkout_through_a_helper(session: Session, number: int) -> None:
    tenant.set("other")
    session.add(Item(id=number))


@idioms.add()
def schema_translate_map_lasts_for_a_transaction(session: Session, number: int) -> None:
    if number == 2:
        session.connection(execution_options=OTHER_SCHEMA)
    session.add(Item(id=number))
    session.commit()
    session.add(Item(id=-number))


@idioms.add()
def schema_translate_map_ends_with_its_block(session: Session, number: int) -> None:
    with session:
        session.connection(execution_options=OTHER_SCHEMA)
        session.get(Item, number)
    session.add(Item(id=number))


@idioms.add()
def options_of_the_sessions_connection(session: Session, number: int) -> None:
    connection = session.connection()
    session.add(Item(id=number))
    emit(session, "item", number, "Added", {})
    connection.execution_options(**OTHER_SCHEMA)
    session.add(Item(id=-number))


@idioms.add(parked="get_bind()")
def options_of_the_bind(session: Session, number: int) -> None:
    session.get(Item, number)
    session.get_bind().execution_options(**OTHER_SCHEMA)
    session.add(Item(id=number))


@idioms.add(scoped=True, only="sync", parked="get_bind()")
def options_of_a_scoped_sessions_bind(session: Session, number: int) -> None:
    app.scoped.get_bind().execution_options(**OTHER_SCHEMA)
    session.add(Item(id=number))


@idioms.add(hooks={"after_begin": lambda *arguments: arguments[-1].execution_options(**OTHER_SCHEMA)}, one_by_one=True)
def dialect_of_the_bind_and_then_options(session: Session, number: int) -> None:
    calls.append(session.get_bind().dialect.name)
    session.connection(execution_options={"logging_token": "billing"})
    session.add(Item(id=number))


class TenantSession(Session):
    def get_bind(self, mapper: Any = None, clause: Any = None, **_: Any) -> sa.Engine:
        return app.translating if tenant.get() else app.primary


@idioms.add(class_=TenantSession)
def engine_for_each_tenant(session: Session, number: int) -> None:
    session.add(Item(id=number))
    session.flush()
    choose_tenant(number)
    session.add(Item(id=-number))
    emit(session, "item", number, "Added", {})


@idioms.add(class_=TenantSession, hooks={"after_begin": set_search_path}, parked="session.commit()")
def two_engines_with_after_begin(session: Session, number: int) -> None:
    session.execute(text(f"insert into item values ({number})"))
    tenant.set("other")
    session.execute(text(f"insert into item values ({number})"))


@idioms.add(excepted=Excepted.BATCH_SHARES_SET_LOCAL)
def tenant_with_set_local(session: Session, number: int) -> None:
    choose_tenant(number)
    set_search_path(session.connection())
    session.add(Item(id=number))


# Several engines


class RoutingSession(Session):
    def get_bind(self, mapper: Any = None, clause: Any = None) -> sa.Engine:
        return app.primary if self._flushing or isinstance(clause, sa.Update | sa.Delete) else app.replica


@idioms.add(class_=RoutingSession)
def replica_reads_after_a_commit(session: Session, number: int) -> None:
    session.add(item := Item(id=number))
    emit(session, "item", number, "Added", {})
    session.commit()
    item.n = session.scalar(sa.select(sa.func.count(Item.id)))


@idioms.add()
def second_database(session: Session, number: int) -> None:
    session.bind_mapper(Item, app.replica.execution_options(**OTHER_SCHEMA))
    session.add_all([Item(id=number), Audit(id=number)])


@idioms.add(parked="second connection")
def connection_with_an_explicit_bind(session: Session, number: int) -> None:
    session.connection({"bind": app.primary}).execute(sa.insert(Item).values(id=number))


# Scoped sessions, and asyncio


@idioms.add(scoped=True, only="sync")
def scoped_session_with_remove(session: Session, number: int) -> None:
    app.scoped.add(Item(id=number))
    app.scoped.commit()
    app.scoped.remove()


@idioms.add(scoped=True, only="sync", parked="second scoped session")
def scoped_session_after_remove(session: Session, number: int) -> None:
    app.scoped.remove()
    app.scoped.add(Item(id=number))
    calls.append(app.scoped.scalar(sa.select(Item.id)))
    session.add(Audit(id=number))


@idioms.add(scoped=True, only="async")
async def session_scoped_by_task(session: AsyncSession, number: int) -> None:
    async with app.scoped() as own, own.begin():
        own.add(Item(id=number))
        await aemit(app.scoped, "item", number, "Added", {})
    await app.scoped.remove()


@idioms.add(hooks={"after_begin": set_search_path}, one_by_one=True, only="async")
async def tenant_of_a_coroutine(session: AsyncSession, number: int) -> None:
    await asyncio.sleep(0)
    choose_tenant(number)
    session.add(Item(id=number))


@idioms.add(only="async")
async def savepoint_and_stream(session: AsyncSession, number: int) -> None:
    async with session.begin_nested():
        session.add(Item(id=number))
    await session.commit()
    calls.append([key async for key in await session.stream_scalars(sa.select(Item.id).order_by(Item.id))])


def create_sessions(
    create_engine: Callable[..., sa.Engine],
    engine: Any = (),
    engine_hooks: Any = (),
    hooks: Any = (),
    scoped: bool = False,
    only: str | None = None,
    **options: Any,
) -> Callable[[], Any]:
    """Set the application up as an idiom asks, and return its factory of sessions."""
    app.primary = create_engine(**dict(engine))
    app.replica = create_engine()
    app.translating = app.primary.execution_options(**OTHER_SCHEMA)
    sessions = orm.sessionmaker(app.primary, **options)
    for target, listeners in (app.primary, engine_hooks), (sessions, hooks):
        for name, listener in dict(listeners).items():
            event.listen(target, name, listener)
    if app.primary.dialect.is_async:
        factory: Any = partial(AsyncSession, sync_session_class=lambda **_: sessions())
        app.scoped = async_scoped_session(factory, asyncio.current_task)
    else:
        factory = sessions
        app.scoped = orm.scoped_session(sessions)
    return app.scoped if scoped else factory


def select_idioms(kind: str) -> list[Any]:
    return [each for each in idioms if each.values[0].setup.get("only", kind) == kind]


@pytest.mark.parametrize("idiom", select_idioms("sync"))
def test_session(db: psycopg.Connection, idiom: Idiom) -> None:
    sessions = create_sessions(partial(sa.create_engine, url_for("psycopg")), **idiom.setup)

    def request(number: int) -> None:
        with sessions() as session:
            idiom.function(session, number)
            if session.in_transaction():
                session.commit()
        app.scoped.remove()

    def create_consumer(**options: Any) -> Consumer:
        consumer = Consumer(sessions, **options)
        consumer.on("Placed")(lambda event, session: idiom.function(session, int(event.aggregate_id)))
        return consumer

    try:
        compare(db, idiom, request, create_consumer)
    finally:
        app.primary.dispose()
        app.replica.dispose()


@pytest.mark.parametrize("idiom", select_idioms("async"))
def test_async_session(db: psycopg.Connection, idiom: Idiom) -> None:
    url = url_for("asyncpg").set(query={})
    sessions = create_sessions(lambda **options: create_async_engine(url, **options).sync_engine, **idiom.setup)

    async def call(session: AsyncSession, number: int) -> None:
        if inspect.iscoroutinefunction(idiom.function):
            await idiom.function(session, number)
        else:
            await session.run_sync(idiom.function, number)

    async def request(number: int) -> None:
        async with sessions() as session:
            await call(session, number)
            if session.in_transaction():
                await session.commit()

    async def handle(event: Event, session: AsyncSession) -> None:
        await call(session, int(event.aggregate_id))

    def create_consumer(**options: Any) -> Consumer:
        consumer = Consumer(sessions, **options)
        consumer.on("Placed")(handle)
        return consumer

    def run() -> None:
        try:
            compare(db, idiom, lambda number: await_only(asyncio.create_task(request(number))), create_consumer)
        finally:
            app.primary.dispose()
            app.replica.dispose()

    asyncio.run(greenlet_spawn(run))
