"""Writes and consumes events with walpost and psycopg."""

import os
import sys
from datetime import timedelta

import psycopg

from walpost import Event
from walpost.psycopg import Consumer, emit


def deposit(db: psycopg.Connection, account: str, n: int) -> None:
    # The update locks the account, so its events commit in the order of their versions.
    [(version,)] = db.execute(
        "update account set balance = balance + 1, version = version + 1 where id = %s returning version", [account]
    )
    emit(db, "account", account, "Deposited", {"amount": 1, "n": n}, version=version)


def write(count: int, start: int) -> None:
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        for n in range(start, start + count):
            with db.transaction():
                deposit(db, f"acct-{n % 7}", n)
                if n % 10 == 9:
                    raise psycopg.Rollback  # rolls back the event too


view = Consumer(
    os.environ["DATABASE_URL"],
    group=os.environ["CONSUMER"],
    topics=os.environ["TOPIC"].split(","),
    kafka={"bootstrap.servers": os.environ["KAFKA_BROKERS"]},
    batch=int(os.environ.get("BATCH", 1)),
    sweep_keep=timedelta(days=30),
    sweep_interval=timedelta(seconds=int(os.environ.get("SWEEP_SECONDS", 3600))),
)


# A record without a type counts as a deposit, the bank's only event.
@view.on("Deposited", "")
def update_view(event: Event, db: psycopg.Connection) -> None:
    db.execute(
        """insert into account_view as v (id, balance, events) values (%s, %s, 1)
           on conflict (id) do update set balance = v.balance + excluded.balance, events = v.events + 1""",
        [event.aggregate_id, int(event.payload["amount"])],
    )


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["write", count, start]:
            write(int(count), int(start))
        case ["consume"]:
            port = os.environ.get("METRICS_PORT")
            view.run(listen=f"127.0.0.1:{port}" if port else None)
        case _:
            sys.exit("usage: psycopg_example.py write N START | consume")
