"""walpost for SQLAlchemy 2, with the driver psycopg, psycopg2 or asyncpg."""

from walpost.sqlalchemy._consumer import Consumer
from walpost.sqlalchemy._emit import aemit, emit
from walpost.sqlalchemy._testing import AsyncOutboxTester, OutboxTester

__all__ = ["AsyncOutboxTester", "Consumer", "OutboxTester", "aemit", "emit"]
