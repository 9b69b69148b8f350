from argparse import ArgumentParser

from django.core.management.base import BaseCommand
from django.db import transaction

from bank.models import Account
from walpost.django import emit


def deposit(account_id: str, n: int) -> None:
    # The lock makes the account's events commit in the order of their versions.
    account = Account.objects.select_for_update().get(id=account_id)
    account.balance += 1
    account.version += 1
    account.save()
    emit("account", account.id, "Deposited", {"amount": 1, "n": n}, version=account.version)


class Command(BaseCommand):
    help = "Makes deposits, and rolls back every tenth."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("count", type=int)
        parser.add_argument("start", type=int)

    def handle(self, count: int, start: int, **options: object) -> None:
        for n in range(start, start + count):
            with transaction.atomic():
                deposit(f"acct-{n % 7}", n)
                if n % 10 == 9:
                    transaction.set_rollback(True)  # rolls back the event too
