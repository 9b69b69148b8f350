"""Writes and consumes events with walpost, FastAPI, pydantic and asyncpg."""

import asyncio
import os
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta

import asyncpg
import prometheus_client
import uvicorn
from fastapi import FastAPI, Response
from pydantic import BaseModel
from sqlalchemy import BigInteger
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from walpost import Event
from walpost.sqlalchemy import Consumer, aemit

# asyncpg reads the URL itself, because SQLAlchemy does not pass on its sslmode.
engine = create_async_engine("postgresql+asyncpg://", async_creator=lambda: asyncpg.connect(os.environ["DATABASE_URL"]))
sessions = async_sessionmaker(engine)


class Base(DeclarativeBase):
    type_annotation_map = {int: BigInteger}


class Account(Base):
    __tablename__ = "account"

    id: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int]
    version: Mapped[int]


class AccountView(Base):
    __tablename__ = "account_view"

    id: Mapped[str] = mapped_column(primary_key=True)
    balance: Mapped[int]
    events: Mapped[int]


class Deposited(BaseModel):
    amount: int
    n: int | None = None


async def deposit(session: AsyncSession, account_id: str, n: int) -> None:
    # The lock makes the account's events commit in the order of their versions.
    # populate_existing reads the row again if the session already has the account.
    account = await session.get_one(Account, account_id, with_for_update=True, populate_existing=True)
    account.balance += 1
    account.version += 1
    await aemit(session, "account", account.id, "Deposited", Deposited(amount=1, n=n), version=account.version)


async def write(count: int, start: int) -> None:
    for n in range(start, start + count):
        async with sessions.begin() as session:
            await deposit(session, f"acct-{n % 7}", n)
            if n % 10 == 9:
                await session.rollback()  # rolls back the event too
    await engine.dispose()


view = Consumer(
    sessions,
    group=os.environ["CONSUMER"],
    topics=os.environ["TOPIC"].split(","),
    kafka={"bootstrap.servers": os.environ["KAFKA_BROKERS"]},
    batch=int(os.environ.get("BATCH", 1)),
    sweep_keep=timedelta(days=30),
    sweep_interval=timedelta(seconds=int(os.environ.get("SWEEP_SECONDS", 3600))),
)


# A record without a type counts as a deposit, the bank's only event.
@view.on("Deposited", "")
async def update_view(event: Event[Deposited], session: AsyncSession) -> None:
    row = await session.get(AccountView, event.aggregate_id) or AccountView(id=event.aggregate_id, balance=0, events=0)
    row.balance += event.payload.amount
    row.events += 1
    session.add(row)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    consuming = app.state.consuming = asyncio.create_task(view.serve())
    consuming.add_done_callback(exit_at_fault)
    yield
    consuming.cancel()
    await asyncio.wait([consuming])  # the running handler finishes
    await engine.dispose()


def exit_at_fault(consuming: asyncio.Task[None]) -> None:
    """Stop the server with its consumer. A service that must go on serving would alert on /healthz instead."""
    if not consuming.cancelled():
        signal.raise_signal(signal.SIGTERM)


app = FastAPI(lifespan=lifespan)


@app.get("/healthz")
async def check_health() -> Response:
    return Response(status_code=200 if view.healthy else 503)


@app.get("/metrics")
def read_metrics() -> Response:
    return Response(prometheus_client.generate_latest(), media_type=prometheus_client.CONTENT_TYPE_LATEST)


def consume() -> None:
    signal.signal(signal.SIGTERM, lambda *_: None)  # uvicorn raises the signal again after its shutdown
    uvicorn.run(app, host="127.0.0.1", port=int(os.environ.get("METRICS_PORT", 0)), access_log=False)
    sys.exit(0 if app.state.consuming.cancelled() else 1)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["write", count, start]:
            asyncio.run(write(int(count), int(start)))
        case ["consume"]:
            consume()
        case _:
            sys.exit("usage: fastapi_example.py write N START | consume")
