import os
from datetime import timedelta

from bank.models import AccountView
from walpost import Event
from walpost.django import Consumer

view = Consumer(
    group=os.environ["CONSUMER"],
    topics=os.environ["TOPIC"].split(","),
    batch=int(os.environ.get("BATCH", 1)),
    sweep_keep=timedelta(days=30),
    sweep_interval=timedelta(seconds=int(os.environ.get("SWEEP_SECONDS", 3600))),
)


# A record without a type counts as a deposit, the bank's only event.
@view.on("Deposited", "")
def update_view(event: Event) -> None:
    row = AccountView.objects.filter(id=event.aggregate_id).first() or AccountView(id=event.aggregate_id)
    row.balance += int(event.payload["amount"])
    row.events += 1
    row.save()
