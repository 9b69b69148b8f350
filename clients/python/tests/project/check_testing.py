"""What a service's own tests see. The tests that commit rely on their order."""

import io

import pytest
from django.core.management import call_command
from django.db import transaction
from django.test import TestCase
from shop.consumers import billing

from walpost import Event, NoTransactionError
from walpost.django import OutboxTester, emit

PLACED = ("order", 1, "OrderPlaced", {})


class TestWithTestCase(TestCase):
    def setUp(self):
        emit(*PLACED)

    def test_the_tests_transaction_does_not_count(self):
        tester = OutboxTester()
        with self.assertRaises(NoTransactionError):
            emit(*PLACED)
        with transaction.atomic():
            emit(*PLACED)
        self.assertEqual(len(tester.emitted()), 2)

    def test_without_a_tester_it_counts(self):
        emit(*PLACED)


@pytest.fixture
def order(db):
    emit(*PLACED)
    yield
    emit(*PLACED)


def test_the_check_covers_only_the_body(outbox_tester, order):
    with pytest.raises(NoTransactionError):
        emit(*PLACED)
    assert len(outbox_tester.emitted()) == 1


@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize("turn", [1, 2])
def test_the_tables_are_reset_after_a_commit(outbox_tester, turn):
    with transaction.atomic():
        emit(*PLACED, version=1)
    [event] = outbox_tester.emitted()
    assert outbox_tester.deliver(billing, event) == "apply"


def test_the_model_disturbs_no_command(outbox_tester):
    call_command("makemigrations", check=True, dry_run=True)
    assert outbox_tester.deliver(billing, Event.of(*PLACED, version=2)) == "gap"
    call_command("dumpdata", "walpost_consumer", stdout=(dump := io.StringIO()))
    assert dump.getvalue().strip() == "[]"
