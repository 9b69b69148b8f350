"""Alembic's environment for a service with one table."""

import os

from alembic import context
from sqlalchemy import Column, MetaData, Table, Text, Uuid, create_engine, make_url

metadata = MetaData()
Table("account", metadata, Column("id", Text, primary_key=True))
# The service maps only some columns of the outbox.
Table("outbox_events", metadata, Column("event_id", Uuid, primary_key=True))

url = make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+psycopg")
with create_engine(url).connect() as connection:
    context.configure(
        connection=connection,
        target_metadata=metadata,
        include_schemas=True,
    )
    with context.begin_transaction():
        context.run_migrations()
