from django.db import models


class Account(models.Model):
    balance = models.IntegerField(default=0)
    note = models.TextField(null=True)


class Event(models.Model):
    """A row of the outbox."""
