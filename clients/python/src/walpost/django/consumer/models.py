"""The admin's view of the table parked_events."""

from datetime import datetime
from typing import Any

from django.db import models

from walpost._tables import qualify
from walpost.django._consumer import get_schema


def get_table() -> str:
    return qualify(get_schema(), '"parked_events"')


class _NoRows(models.Manager[Any]):
    """Keeps the rows out of dumpdata, because loaddata could not restore them."""

    def get_queryset(self) -> models.QuerySet[Any]:
        return super().get_queryset().none()


class ParkedEvent(models.Model):
    """A row of parked_events, which only the consumer's functions change. The admin cannot use its composite key."""

    seq: Any = models.BigIntegerField(primary_key=True)
    consumer: Any = models.TextField()
    event_id: Any = models.UUIDField()
    event_type: Any = models.TextField()
    aggregate_type: Any = models.TextField()
    aggregate_id: Any = models.TextField()
    aggregate_version: Any = models.BigIntegerField("version", null=True)
    schema_version: Any = models.IntegerField()
    tenant_id: Any = models.TextField(null=True)
    topic: Any = models.TextField()
    value: Any = models.BinaryField(null=True)
    reason: Any = models.TextField()
    error: Any = models.TextField()
    attempts: Any = models.IntegerField()
    parked_at: Any = models.DateTimeField()
    resolved_at: Any = models.DateTimeField(null=True)
    resolution: Any = models.TextField(null=True)
    next_attempt: datetime | None  # the admin annotates it, because the drivers cannot read the column's infinity

    dumped = _NoRows()  # the first manager is the default
    objects: Any = models.Manager()

    class Meta:
        db_table = get_table()
        managed = False
        default_permissions = ["view"]
        permissions = [("retry_parkedevent", "Can retry parked event"), ("skip_parkedevent", "Can skip parked event")]

    def __str__(self) -> str:
        return f"{self.event_type} {self.event_id}"
