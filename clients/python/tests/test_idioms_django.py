"""The idioms of Django's chapters on transactions, multiple databases and asynchronous support."""

from contextlib import nullcontext, suppress
from functools import partial
from typing import Any

import psycopg
import pytest
from asgiref.sync import async_to_sync
from django.db import IntegrityError, connection, connections, models, transaction
from django.test import override_settings
from django.utils import timezone
from idioms import Excepted, Idiom, Idioms, calls, choose_tenant, compare, note_visibility, tenant

from walpost.django import Consumer, emit

pytestmark = pytest.mark.usefixtures("clock")

idioms = Idioms()


class Item(models.Model):
    id = models.IntegerField(primary_key=True)
    n = models.IntegerField(default=0)

    class Meta:
        app_label = "idioms"
        db_table = "item"


@idioms.add()
def atomic_with_an_event(number: int) -> None:
    with transaction.atomic():
        Item.objects.create(id=number)
        emit("item", number, "Added", {})


@idioms.add()
def nested_atomic_for_a_duplicate(number: int) -> None:
    for key in number, 1:
        with suppress(IntegrityError), transaction.atomic():
            Item.objects.create(id=key)


@idioms.add(parked="atomic")
def duplicate_caught_in_autocommit(number: int) -> None:
    Item.objects.create(id=number)
    with suppress(IntegrityError):
        Item.objects.create(id=number)


@idioms.add(atomic_requests=True)
def savepoint_by_hand(number: int) -> None:
    Item.objects.create(id=number)
    savepoint = transaction.savepoint()
    Item.objects.update(n=1)
    transaction.savepoint_rollback(savepoint)


@idioms.add()
def dry_run_with_set_rollback(number: int) -> None:
    with transaction.atomic():
        Item.objects.create(id=number)
        calls.append(Item.objects.count())
        transaction.set_rollback(True)


@idioms.add(parked="durable")
def durable_atomic(number: int) -> None:
    with transaction.atomic(durable=True):
        Item.objects.create(id=number)


@idioms.add(parked="atomic")
def manual_commit(number: int) -> None:
    transaction.set_autocommit(False)
    Item.objects.create(id=number)
    transaction.commit()
    transaction.set_autocommit(True)


@idioms.add(parked="ended its transaction")
def commit_on_the_drivers_connection(number: int) -> None:
    Item.objects.create(id=number)
    connection.connection.commit()
    Item.objects.create(id=-number)


@idioms.add(parked="must not commit")
def commit_on_the_drivers_cursor(number: int) -> None:
    Item.objects.create(id=number)
    connection.connection.cursor().execute("commit")
    Item.objects.create(id=-number)


@idioms.add(parked="ended its transaction")
def rollback_on_the_drivers_connection(number: int) -> None:
    Item.objects.create(id=number)
    connection.connection.rollback()
    connection.connection.execute("insert into item values (%s)", [-number])


@idioms.add(atomic_requests=True)
def select_for_update(number: int) -> None:
    item, _ = Item.objects.select_for_update().get_or_create(id=1)
    item.n += number
    item.save()


@idioms.add()
def on_commit_sees_the_row(number: int) -> None:
    with transaction.atomic():
        Item.objects.create(id=number)
        transaction.on_commit(partial(note_visibility, number))


@idioms.add(atomic_requests=True)
def on_commit_of_a_failed_savepoint(number: int) -> None:
    transaction.on_commit(lambda: calls.append(("first", number)))
    with suppress(ZeroDivisionError), transaction.atomic():
        transaction.on_commit(lambda: calls.append("undone"))
        raise ZeroDivisionError
    transaction.on_commit(lambda: 1 / 0, robust=True)
    transaction.on_commit(lambda: calls.append(("last", number)))


@idioms.add(atomic_requests=True)
def on_commit_opens_a_transaction(number: int) -> None:
    @transaction.atomic
    def add() -> None:
        Item.objects.create(id=number)
        transaction.on_commit(partial(note_visibility, number))

    transaction.on_commit(add)


@idioms.add()
def on_commit_within_a_tenants_block(number: int) -> None:
    token = tenant.set("other")
    with transaction.atomic():
        transaction.on_commit(lambda: calls.append(tenant.get()))
    tenant.reset(token)


class TenantRouter:
    def db_for_write(self, model: type, **_: object) -> str | None:
        return tenant.get()


@idioms.add(settings={"DATABASE_ROUTERS": [TenantRouter()]})
def router_by_tenant(number: int) -> None:
    choose_tenant(number)
    Item.objects.create(id=number)


@idioms.add()
def active_time_zone(number: int) -> None:
    if number == 2:
        timezone.activate("Asia/Tokyo")
    calls.append(timezone.get_current_timezone_name())


@idioms.add(excepted=Excepted.BATCH_SHARES_SET_LOCAL)
def search_path_of_the_connection(number: int) -> None:
    if number == 2:
        connection.cursor().execute("set search_path = other, public")
    Item.objects.create(id=number)


@idioms.add()
def execute_wrapper(number: int) -> None:
    def note(execute: Any, sql: str, *others: Any) -> Any:
        calls.append(sql)
        return execute(sql, *others)

    with connection.execute_wrapper(note):
        Item.objects.create(id=number)


@idioms.add()
def coroutine_with_async_to_sync(number: int) -> None:
    async def add() -> None:
        await Item.objects.acreate(id=number)

    async_to_sync(add)()


@idioms.add()
def iterator_with_a_server_side_cursor(number: int) -> None:
    Item.objects.create(id=number)
    calls.append([item.id for item in Item.objects.order_by("id").iterator(chunk_size=1)])


@idioms.add(excepted=Excepted.COMMIT_SHOWS_NOTHING)
def atomic_and_then_call_a_worker(number: int) -> None:
    with transaction.atomic():
        Item.objects.create(id=number)
    note_visibility(number)


@idioms.add(options={"isolation_level": psycopg.IsolationLevel.SERIALIZABLE}, refused="read_committed")
def serializable_option(number: int) -> None:
    Item.objects.create(id=number)


@pytest.mark.parametrize("idiom", idioms)
def test_django(db: psycopg.Connection, idiom: Idiom, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in idiom.setup.get("options", {}).items():
        monkeypatch.setitem(connection.settings_dict["OPTIONS"], name, value)

    def request(number: int) -> None:
        with transaction.atomic() if idiom.setup.get("atomic_requests") else nullcontext():
            idiom.function(number)
        connections.close_all()

    def create_consumer(**options: Any) -> Consumer:
        consumer = Consumer(**options)
        consumer.on("Placed")(lambda event: idiom.function(int(event.aggregate_id)))
        return consumer

    with override_settings(**idiom.setup.get("settings", {})):
        compare(db, idiom, request, create_consumer)
