"""walpost for Django. The apps walpost.django.outbox and walpost.django.consumer have the migrations."""

from walpost.django._consumer import Consumer
from walpost.django._emit import aemit, emit
from walpost.django._testing import OutboxTester

__all__ = ["Consumer", "OutboxTester", "aemit", "emit"]
