from datetime import timedelta
from typing import Any

from django.apps import AppConfig
from django.db import connections
from django.db.models.signals import post_migrate
from django.utils.module_loading import autodiscover_modules

from walpost._errors import describe, logger
from walpost._functions import Functions
from walpost.django._consumer import consumers

# A release's web processes can write events of a new type long before its consumers start.
_KEEP = timedelta(hours=1)
_WARNING = "Could not store the types of %s, so start the consumer before you write events of a new type: %s"


class ConsumerConfig(AppConfig):
    name = "walpost.django.consumer"
    label = "walpost_consumer"
    verbose_name = "Walpost"

    def ready(self) -> None:
        post_migrate.connect(_store_types, self)


def _store_types(using: str, **signal: Any) -> None:
    """Store the types that the migrated database's consumers handle, so that older instances keep those events."""
    if "plan" not in signal:  # flush sends the signal too
        return
    if connections[using].vendor != "postgresql":  # a service's tests may run on SQLite
        return
    try:
        autodiscover_modules("consumers")
    except Exception as error:
        logger.warning(_WARNING, "every consumers.py", describe(error))
    for consumer in consumers:
        if consumer._alias != using:
            continue
        try:
            with consumer._borrow() as database, database.transaction():
                Functions(database, consumer._settings).store_handlers(consumer._handlers.to_json(), _KEEP)
        except Exception as error:
            logger.warning(_WARNING, f"consumer {consumer.group}", describe(error))
