"""The idioms of psycopg's chapters on transactions, cursors, COPY and the pipeline mode."""

from contextlib import suppress
from typing import Any

import psycopg
import pytest
from frameworks import URL
from idioms import Excepted, Idiom, Idioms, calls, choose_tenant, compare, tenant
from psycopg import Connection, sql
from psycopg.errors import UniqueViolation
from psycopg.rows import dict_row

from walpost.psycopg import Consumer, emit

pytestmark = pytest.mark.usefixtures("clock")

idioms = Idioms()
INSERT = "insert into item values (%s)"


@idioms.add(autocommit=True)
def transaction_block(db: Connection, number: int) -> None:
    with db.transaction():
        db.execute(INSERT, [number])
        emit(db, "item", number, "Added", {})


@idioms.add()
def nested_block_for_a_duplicate(db: Connection, number: int) -> None:
    with db.transaction():
        for key in number, 1:
            with suppress(UniqueViolation), db.transaction():
                db.execute(INSERT, [key])


@idioms.add()
def rollback_of_the_outer_block(db: Connection, number: int) -> None:
    with db.transaction() as outer:
        db.execute(INSERT, [number])
        with db.transaction():
            raise psycopg.Rollback(outer)
    db.execute(INSERT, [-number])


@idioms.add(parked="connection.transaction()")
def explicit_commit(db: Connection, number: int) -> None:
    db.execute(INSERT, [number])
    db.commit()


@idioms.add(parked="ended its transaction")
def commit_through_libpq(db: Connection, number: int) -> None:
    db.execute(INSERT, [number])
    db.pgconn.exec_(b"commit")
    db.execute(INSERT, [-number])


@idioms.add(parked="must not commit")
def commit_amid_a_script(db: Connection, number: int) -> None:
    db.execute(f"insert into item values ({number}); commit; insert into item values (-{number})")


@idioms.add(parked="connection.transaction()")
def explicit_rollback(db: Connection, number: int) -> None:
    db.execute(INSERT, [number])
    db.rollback()
    db.execute(INSERT, [-number])


@idioms.add(autocommit=True, parked="connection.transaction()")
def duplicate_caught_in_autocommit(db: Connection, number: int) -> None:
    db.execute(INSERT, [number])
    with suppress(UniqueViolation):
        db.execute(INSERT, [number])


@idioms.add(parked="isolation_level")
def isolation_of_one_transaction(db: Connection, number: int) -> None:
    db.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
    db.execute(INSERT, [number])


@idioms.add(isolation_level=psycopg.IsolationLevel.REPEATABLE_READ, refused="read_committed")
def isolation_of_the_connection(db: Connection, number: int) -> None:
    db.execute(INSERT, [number])


@idioms.add()
def pipeline(db: Connection, number: int) -> None:
    with db.pipeline():
        db.execute(INSERT, [number])
        with db.transaction():
            db.cursor().executemany(INSERT, [[-number], [10 * number]])


@idioms.add()
def copy_and_a_named_cursor(db: Connection, number: int) -> None:
    with db.cursor().copy("copy item (id) from stdin") as copy:
        copy.write_row([number])
    with db.cursor("items") as cursor:
        calls.append(list(cursor.execute("select id from item order by id")))


@idioms.add()
def row_factory_of_the_connection(db: Connection, number: int) -> None:
    if number == 2:
        db.row_factory = dict_row
    calls.append(db.execute("select 1 as one").fetchone())


@idioms.add()
def tenant_in_a_context_variable(db: Connection, number: int) -> None:
    choose_tenant(number)
    db.execute(sql.SQL("insert into {} values (%s)").format(sql.Identifier(tenant.get() or "public", "item")), [number])


@idioms.add(excepted=Excepted.BATCH_SHARES_SET_LOCAL)
def search_path_of_the_connection(db: Connection, number: int) -> None:
    if number == 2:
        db.execute(sql.SQL("set search_path = {}, public").format(sql.Identifier("other")))
    db.execute(INSERT, [number])


@idioms.add(one_by_one=True)
def temporary_table(db: Connection, number: int) -> None:
    db.execute("create temporary table staging (id int)")
    db.execute("insert into staging values (%s)", [number])
    db.execute("insert into item table staging")


@idioms.add(excepted=Excepted.BATCH_SHARES_NOW)
def time_of_the_transaction(db: Connection, number: int) -> None:
    db.execute("create table if not exists visit (at timestamptz)")
    db.execute("insert into visit values (now())")
    calls.append(db.execute("select count(*) from visit where at = now()").fetchone())


@pytest.mark.parametrize("idiom", idioms)
def test_psycopg(db: Connection, idiom: Idiom) -> None:
    def connect() -> Connection:
        connection = psycopg.connect(URL)
        for name, value in idiom.setup.items():
            setattr(connection, name, value)
        return connection

    def request(number: int) -> None:
        with connect() as connection:
            idiom.function(connection, number)

    def create_consumer(**options: Any) -> Consumer:
        consumer = Consumer(connect, **options)
        consumer.on("Placed")(lambda event, connection: idiom.function(connection, int(event.aggregate_id)))
        return consumer

    compare(db, idiom, request, create_consumer)
