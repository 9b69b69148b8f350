"""Writes and consumes events with walpost and SQLAlchemy."""

import os
import sys
from datetime import timedelta

from sqlalchemy import BigInteger, create_engine, make_url
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from walpost import Event
from walpost.sqlalchemy import Consumer, emit

engine = create_engine(make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+psycopg"))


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


def deposit(session: Session, account_id: str, n: int) -> None:
    # The lock makes the account's events commit in the order of their versions.
    # populate_existing reads the row again if the session already has the account.
    account = session.get_one(Account, account_id, with_for_update=True, populate_existing=True)
    account.balance += 1
    account.version += 1
    emit(session, "account", account.id, "Deposited", {"amount": 1, "n": n}, version=account.version)


def write(count: int, start: int) -> None:
    for n in range(start, start + count):
        with Session(engine) as session, session.begin():
            deposit(session, f"acct-{n % 7}", n)
            if n % 10 == 9:
                session.rollback()  # rolls back the event too


view = Consumer(
    engine,
    group=os.environ["CONSUMER"],
    topics=os.environ["TOPIC"].split(","),
    kafka={"bootstrap.servers": os.environ["KAFKA_BROKERS"]},
    batch=int(os.environ.get("BATCH", 1)),
    sweep_keep=timedelta(days=30),
    sweep_interval=timedelta(seconds=int(os.environ.get("SWEEP_SECONDS", 3600))),
)


# A record without a type counts as a deposit, the bank's only event.
@view.on("Deposited", "")
def update_view(event: Event, session: Session) -> None:
    row = session.get(AccountView, event.aggregate_id) or AccountView(id=event.aggregate_id, balance=0, events=0)
    row.balance += int(event.payload["amount"])
    row.events += 1
    session.add(row)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["write", count, start]:
            write(int(count), int(start))
        case ["consume"]:
            port = os.environ.get("METRICS_PORT")
            view.run(listen=f"127.0.0.1:{port}" if port else None)
        case _:
            sys.exit("usage: sqlalchemy_example.py write N START | consume")
