"""Runs the services of the manual that need no Django. TestPythonPage builds the one for Django."""

import re
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from pathlib import Path
from typing import Any

import confluent_kafka
import psycopg
import pytest
import sqlalchemy
from fastapi.testclient import TestClient
from frameworks import URL, column, url_for, wait_until
from inboxes import BILLING, open_inbox, receive
from sqlalchemy.ext.automap import automap_base
from sqlalchemy.orm import Session, sessionmaker
from test_kafka import KAFKA, create_topic

import walpost.psycopg
import walpost.sqlalchemy

DOCS = Path(__file__).parents[3] / "docs"


def read_code(page: str, heading: str) -> str:
    """Return the section's first code block."""
    return re.findall(rf"^## {heading}$.*?```python(.*?)```", (DOCS / page).read_text("utf-8"), re.M | re.S)[0]


def build_service(db: psycopg.Connection, page: str, heading: str, url: object, **names: str) -> dict[str, Any]:
    """Run the section's first code block with other names, and return its globals."""
    db.execute("create table orders (id serial primary key, amount int)")
    db.execute("create table invoice (order_id int primary key, amount int)")
    engine = sqlalchemy.create_engine(url_for("psycopg"))
    base = automap_base()
    base.prepare(autoload_with=engine, reflection_options={"only": ["orders", "invoice"]})
    service: dict[str, Any] = {"DATABASE_URL": url, "engine": engine}
    service |= {"Order": base.classes.orders, "Invoice": base.classes.invoice}
    code = read_code(page, heading)
    for old, new in names.items():
        code = code.replace(old, new)
    exec(code, service)
    return service


def test_fastapi_bills_an_order_and_retries_a_failure(db: psycopg.Connection) -> None:
    topic = create_topic()
    names = {"localhost:9092": KAFKA["bootstrap.servers"], "outbox.event.order": topic, '"billing"': f'"{topic}"'}
    service = build_service(db, "python.md", "FastAPI", url_for("asyncpg").set(query={}), **names)
    db.execute("alter table invoice add constraint bug check (false)")
    with TestClient(service["app"]) as client:
        client.post("/orders", json={"amount": 100}).raise_for_status()
        [event] = walpost.psycopg.OutboxTester(db).emitted()
        producer = confluent_kafka.Producer(KAFKA)
        producer.produce(topic, event.value, event.aggregate_id, headers={"id": str(event.id), "type": event.type})
        assert producer.flush(60) == 0
        wait_until(lambda: client.get("/parked").json())
        [parked] = client.get("/parked").json()
        assert "bug" in parked["error"] and service["billing"].healthy
        assert client.post(f"/parked/{walpost.uuid7()}/retry").status_code == 404
        db.execute("update parked_events set reason = 'crash'")
        assert client.post(f"/parked/{parked['id']}/retry").status_code == 409
        db.execute("update parked_events set reason = 'failed'")
        db.execute("alter table invoice drop constraint bug")
        assert client.post(f"/parked/{parked['id']}/retry").json() == 1
        wait_until(lambda: not client.get("/parked").json())
    assert not service["billing"].healthy
    assert db.execute("table invoice").fetchall() == [(1, 100)]


@pytest.mark.parametrize(("page", "heading"), [("python.md", "SQLAlchemy"), ("reference/python.md", "psycopg")])
def test_an_order_gets_its_invoice(db: psycopg.Connection, page: str, heading: str) -> None:
    service = build_service(db, page, heading, URL)
    with Session(service["engine"]) as session:
        if heading == "psycopg":
            service["place_order"](db, 100)
            tester = walpost.psycopg.OutboxTester(db)
        else:
            service["place_order"](100)
            tester = walpost.sqlalchemy.OutboxTester(session)
        assert tester.deliver(service["billing"], *tester.emitted()) == "apply"
    assert db.execute("table invoice").fetchall() == [(1, 100)]


def test_flask_bills_in_the_consumers_transaction(db: psycopg.Connection) -> None:
    from flask import Flask, has_app_context
    from flask_sqlalchemy import SQLAlchemy

    app = Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = url_for("psycopg")
    extension = SQLAlchemy(app)

    class Invoice(extension.Model):
        order_id = sqlalchemy.Column(sqlalchemy.Text, primary_key=True)
        amount = sqlalchemy.Column(sqlalchemy.Integer)

    db.execute("create table invoice (order_id text primary key, amount int)")
    service: dict[str, Any] = {"app": app, "db": extension, "Invoice": Invoice}
    exec(read_code("python.md", "Flask"), service)
    billing = service["billing"]
    billing._check()
    with open_inbox(billing) as inbox, ThreadPoolExecutor(1) as thread:
        thread.submit(receive, inbox, "1", value=b'{"amount": 100}', event_type="OrderPlaced").result()
        receive(inbox, "2", value=b'{"amount": 100}', event_type="OrderPlaced")
    applied = column(db, "select xmin::text from processed_events order by 1")
    assert len(applied) == 2 and column(db, "select xmin::text from invoice order by 1") == applied
    assert not has_app_context() and not extension.session.registry.registry

    with app.app_context():
        placed = walpost.Event.of("order", 3, "OrderPlaced", {"amount": 100})
        assert walpost.sqlalchemy.OutboxTester(extension.session).deliver(billing, placed) == "apply"
        assert Invoice.query.count() == 3


def test_each_tenant_gets_its_invoice(db: psycopg.Connection) -> None:
    service = build_service(db, "python.md", "SQLAlchemy", URL)
    db.execute("""create schema other create table invoice (like public.invoice);
                  create schema "In box" create table invoice (like public.invoice)""")
    sessions = sessionmaker(service["engine"])
    billing = walpost.sqlalchemy.Consumer(sessions, **BILLING)
    service |= {"sessions": sessions, "billing": billing, "tenant": ContextVar("tenant")}
    exec(read_code("python.md", "Tenants"), service | {"sqlalchemy": sqlalchemy, "text": sqlalchemy.text})
    with open_inbox(billing) as inbox:
        for key, tenant in ("1", "other"), ("2", "In box"):
            receive(inbox, key, value=b'{"amount": 100}', event_type="OrderPlaced", tenant_id=tenant)
    tables = "invoice", "other.invoice", '"In box".invoice'
    assert [column(db, f"select order_id from {table}") for table in tables] == [[], [1], [2]]
