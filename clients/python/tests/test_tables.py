import io
import re
from datetime import timedelta
from pathlib import Path

import psycopg
import pytest
import sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations
from django.core.management import call_command
from django.db import connections
from django.test import override_settings
from frameworks import Framework, column, url_for
from inboxes import BILLING, open_inbox, receive

import walpost.alembic
from walpost._tables import CONSUMER_VERSION

TABLES = """select schemaname || '.' || tablename from pg_tables
             where tablename in ('outbox_events', 'processed_events') order by 1"""
BOTH = ["public.outbox_events", "public.processed_events"]


def test_the_scripts_version_is_required_and_has_a_django_migration() -> None:
    assert (
        max(map(int, re.findall(r"function {schema}walpost_version_(\d+)", walpost.consumer_sql()))) == CONSUMER_VERSION
    )
    assert list(Path(walpost.__file__).parent.glob(f"django/consumer/migrations/*_version_{CONSUMER_VERSION}.py"))


class Router:
    def allow_migrate(self, db: str, app_label: str, **hints: object) -> bool:
        return db == {"walpost_outbox": "default", "walpost_consumer": "other"}[app_label]


def test_django_migrations_obey_routers(empty: psycopg.Connection) -> None:
    empty.execute("create schema other")
    with override_settings(DATABASE_ROUTERS=[Router()]):
        for alias in "default", "other":
            call_command("migrate", database=alias, verbosity=0)
    assert column(empty, TABLES) == ["other.processed_events", "public.outbox_events"]


def test_the_hint_creates_tables_that_a_router_had_refused(empty: psycopg.Connection) -> None:
    with override_settings(DATABASE_ROUTERS=[Router()]):
        call_command("migrate", verbosity=0)
    billing = walpost.django.Consumer(group="billing", topics=["orders"])
    with pytest.raises(walpost.ConsumerStoppedError) as stopped:
        walpost.django.OutboxTester().deliver(billing, walpost.Event.of("order", 1, "Placed", {}))
    [command] = re.findall(r"manage.py (sqlmigrate .*) \|", str(stopped.value))
    empty.execute(call_command(*command.split(), stdout=io.StringIO()))
    assert column(empty, TABLES) == BOTH


def test_django_migrations_skip_other_kinds_of_database() -> None:
    call_command("migrate", database="sqlite", verbosity=0)
    assert connections["sqlite"].introspection.table_names() == ["django_migrations"]


def test_django_migrations_keep_existing_tables(db: psycopg.Connection) -> None:
    with db.transaction():
        walpost.psycopg.emit(db, "order", 1, "Placed", {})
    for target in [], ["walpost_outbox", "zero"], []:
        call_command("migrate", *target, verbosity=0)
    assert column(db, "select event_type from outbox_events") == ["Placed"]


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2", "offline"])
def test_alembic_runs_the_scripts_unchanged(empty: psycopg.Connection, driver: str) -> None:
    def upgrade(context: MigrationContext) -> None:
        with Operations.context(context):
            walpost.alembic.create_outbox()
            walpost.alembic.create_consumer_tables()

    if driver == "offline":
        script = io.StringIO()
        options = {"as_sql": True, "output_buffer": script}
        upgrade(MigrationContext.configure(url=url_for("psycopg"), dialect_opts={"paramstyle": "named"}, opts=options))
        empty.execute(script.getvalue())
    else:
        with sqlalchemy.create_engine(url_for(driver)).begin() as connection:
            upgrade(MigrationContext.configure(connection))
    assert column(empty, TABLES) == BOTH
    scripts = walpost.outbox_sql() + walpost.consumer_sql().replace("{schema}", "")
    for body in column(
        empty, "select prosrc from pg_proc where pronamespace::regnamespace::text in ('public', 'walpost')"
    ):
        assert body in scripts


def test_autogenerate_ignores_every_table(db: psycopg.Connection) -> None:
    tables = column(db, "select tablename from pg_tables where schemaname = 'public'")
    assert [name for name in tables if walpost.alembic.include_object(None, name, "table", True, None)] == ["effect"]


@pytest.mark.parametrize("include_schemas", [False, True])
def test_autogenerate_tells_walposts_tables_from_the_services(empty: psycopg.Connection, include_schemas: bool) -> None:
    metadata = sqlalchemy.MetaData()
    sqlalchemy.Table("outbox_events", metadata, sqlalchemy.Column("event_id", sqlalchemy.Uuid, primary_key=True))
    empty.execute("create table processed_events (id int)")
    empty.execute(walpost.outbox_sql().replace("outbox_events", "second_outbox"))
    with sqlalchemy.create_engine(url_for("psycopg2")).begin() as connection:
        context = MigrationContext.configure(connection, opts={"include_schemas": include_schemas})
        with Operations.context(context):
            walpost.alembic.create_outbox()
            walpost.alembic.create_consumer_tables(schema="In box")
        changes = compare_metadata(context, metadata)
    assert [(change, table.fullname) for change, table in changes] == [("remove_table", "processed_events")]


def test_a_schema_outside_the_search_path(framework: Framework, db: psycopg.Connection) -> None:
    db.execute("drop schema public cascade; create schema public; create table processed_events (id int)")
    framework.tester().create_tables("In box")
    lost = framework.consumer(**BILLING)
    with pytest.raises(walpost.ConsumerStoppedError, match="In box"):
        framework.tester().deliver(lost, walpost.Event.of("order", 1, "Placed", {}))

    billing = framework.consumer(**BILLING, schema="In box", sweep_keep=timedelta(days=1))
    billing.on("Placed")(lambda event, *_: 1 / int(event.aggregate_id))
    with open_inbox(billing) as inbox:
        for key in "0", "1":
            receive(inbox, key)
        with inbox.sql.database.transaction():
            assert [row[:2] for row in inbox.sql.count_unapplied()] == [("failed", 1)]
        inbox.sql.sweep()
    [failed] = billing.parked_events()
    assert billing.retry_events() == 1
    billing.skip_event(failed.id, "a test")
    assert column(db, 'select count(*) from "In box".processed_events, "In box".consumer_floors') == [2]


def test_the_hint_creates_the_tables_in_the_consumers_schema(framework: Framework, empty: psycopg.Connection) -> None:
    billing = framework.consumer(**BILLING, schema="In box")
    event = walpost.Event.of("order", 1, "Placed", {})
    with pytest.raises(walpost.ConsumerStoppedError) as stopped:
        framework.tester().deliver(billing, event)
    [schema] = re.findall(r"(?:schema=|WALPOST_SCHEMA = )'(.*?)'", str(stopped.value))
    empty.execute(walpost.consumer_sql(schema))
    assert framework.tester().deliver(billing, event) == "ignored"


def test_the_tester_creates_the_tables(framework: Framework, db: psycopg.Connection) -> None:
    db.execute("drop schema public cascade; create schema public")
    framework.tester().create_tables()
    assert column(db, TABLES) == BOTH
