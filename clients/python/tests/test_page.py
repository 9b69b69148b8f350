"""Runs the services of docs/python.md that need no Django. TestPythonPage builds the one for Django."""

import re
from pathlib import Path
from typing import Any

import psycopg
import pytest
import sqlalchemy
from frameworks import URL, url_for
from sqlalchemy.ext.automap import automap_base
from sqlalchemy.orm import Session

import walpost.psycopg
import walpost.sqlalchemy

PAGE = Path(__file__).parents[3] / "docs/python.md"


@pytest.mark.parametrize("heading", ["SQLAlchemy", "psycopg"])
def test_an_order_gets_its_invoice(db: psycopg.Connection, heading: str) -> None:
    db.execute("create table orders (id serial primary key, amount int)")
    db.execute("create table invoice (order_id text primary key, amount int)")
    engine = sqlalchemy.create_engine(url_for("psycopg"))
    base = automap_base()
    base.prepare(autoload_with=engine, reflection_options={"only": ["orders", "invoice"]})
    service: dict[str, Any] = {"DATABASE_URL": URL, "engine": engine}
    service |= {"Order": base.classes.orders, "Invoice": base.classes.invoice}
    exec(re.findall(rf"^## {heading}$.*?```python(.*?)```", PAGE.read_text("utf-8"), re.M | re.S)[0], service)

    with Session(engine) as session:
        if heading == "psycopg":
            service["place_order"](db, 100)
            tester = walpost.psycopg.OutboxTester(db)
        else:
            service["place_order"](100)
            tester = walpost.sqlalchemy.OutboxTester(session)
        assert tester.deliver(service["billing"], *tester.emitted()) == "apply"
    assert db.execute("table invoice").fetchall() == [("1", 100)]
