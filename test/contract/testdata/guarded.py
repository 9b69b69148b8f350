"""One correct deposit with SQLAlchemy, and three that require-event must refuse."""

import sys

from sqlalchemy import event
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import Session
from sqlalchemy_example import Account, deposit, engine

from walpost.sqlalchemy import emit


def announce_separately():
    with Session(engine) as other, other.begin():
        emit(other, "account", "acct-0", "Deposited", {})


def after_commit(session):
    session.get_one(Account, "acct-0").balance += 1
    event.listen(session, "after_commit", lambda _: announce_separately())


def second_connection(session):
    session.get_one(Account, "acct-0").balance += 1
    session.flush()
    announce_separately()


def autocommit(session):
    session.connection(execution_options={"isolation_level": "AUTOCOMMIT"})
    session.get_one(Account, "acct-0").balance += 1


with Session(engine) as session, session.begin():
    deposit(session, "acct-0", 0)

for mistake in after_commit, second_connection, autocommit:
    try:
        with Session(engine) as session, session.begin():
            mistake(session)
    except IntegrityError as error:
        assert error.orig.sqlstate == "23000", error
    else:
        sys.exit(f"{mistake.__name__} has committed")
