"""The bank's tables, which all examples share. A service of your own would let Django manage them."""

from django.db import models


class Account(models.Model):
    id = models.TextField(primary_key=True)
    balance = models.BigIntegerField(default=0)
    version = models.BigIntegerField(default=0)

    class Meta:
        db_table = "account"
        managed = False


class AccountView(models.Model):
    id = models.TextField(primary_key=True)
    balance = models.BigIntegerField(default=0)
    events = models.BigIntegerField(default=0)

    class Meta:
        db_table = "account_view"
        managed = False
