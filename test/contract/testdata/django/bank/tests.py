from contextlib import contextmanager

from django.db import IntegrityError, connection, transaction
from django.test import TestCase, TransactionTestCase

from bank.models import Account, Event


class Waived(TestCase):
    @classmethod
    def setUpTestData(cls):
        connection.cursor().execute("set local walpost.require_event = off")
        Account.objects.create(balance=1)

    def test_rows_of_migration_and_setup(self):
        self.assertCountEqual(Account.objects.values_list("balance", flat=True), [7, 1])

    def test_waiver_lasts_for_each_test(self):
        self.assertEqual(Account.objects.update(balance=2), 2)


class Guarded(TransactionTestCase):
    databases = {"default", "second"}

    @contextmanager
    def assertRefused(self):
        with self.assertRaises(IntegrityError) as caught:
            yield
        self.assertEqual(caught.exception.__cause__.sqlstate, "23000")

    def test_correct(self):
        with transaction.atomic():
            account = Account.objects.create(balance=3)
            Event.objects.create()
        account.save()  # assigns every column, and changes none
        self.assertTrue(Account.objects.using("second").filter(balance=3).exists())

    def test_on_commit(self):
        with self.assertRefused(), transaction.atomic():
            Account.objects.create()
            transaction.on_commit(Event.objects.create)

    def test_second_connection(self):
        with self.assertRefused(), transaction.atomic():
            Account.objects.create()
            Event.objects.using("second").create()

    def test_autocommit(self):
        Event.objects.create()
        with self.assertRefused():
            Account.objects.create()
