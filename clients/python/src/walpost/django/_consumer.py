"""The consumer for Django."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Unpack

from django.conf import settings
from django.db import DEFAULT_DB_ALIAS, connections

from walpost._consumer import BaseConsumer
from walpost._database import Database
from walpost._event import Event
from walpost._settings import ConsumerOptions
from walpost.django._database import AliasDatabase, ConsumerDatabase

# Every Consumer that has been created, for the command consume, the admin and the pytest fixture.
consumers: list["Consumer"] = []


def get_schema() -> str | None:
    """Return the schema of the consumer's tables, or None for the search path."""
    return getattr(settings, "WALPOST_SCHEMA", None)


class Consumer(BaseConsumer[[Event]]):
    """A consumer whose handlers take the event, and run in transaction.atomic(using).

    Its Kafka settings add to the setting WALPOST_KAFKA. Create it in an app's consumers.py.
    """

    def __init__(self, *, using: str | None = None, **options: Unpack[ConsumerOptions]) -> None:
        options["kafka"] = {**getattr(settings, "WALPOST_KAFKA", {}), **options.get("kafka", {})}
        options.setdefault("schema", get_schema())
        super().__init__(**options)
        self._alias = using or DEFAULT_DB_ALIAS
        consumers.append(self)

    def _check(self) -> None:
        if self._alias not in connections or connections[self._alias].vendor != "postgresql":
            raise ValueError(f"consumer {self.group} needs a PostgreSQL database named {self._alias!r} in DATABASES")
        super()._check()

    @contextmanager
    def _connect(self) -> Iterator[Database]:
        try:
            yield ConsumerDatabase(self._alias, may_lower_isolation=self._settings.read_committed)
        finally:
            connections.close_all()

    def _borrow(self) -> AbstractContextManager[Database]:
        return nullcontext(AliasDatabase(self._alias))
