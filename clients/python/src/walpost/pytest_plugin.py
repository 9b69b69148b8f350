"""The fixture outbox_tester, for pytest-django. pytest loads this module in any project, so it imports Django late."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from walpost.django import OutboxTester


@pytest.fixture
def outbox_tester(db: None) -> Iterator["OutboxTester"]:
    """A walpost.django.OutboxTester. After a test that commits, it empties the outbox and resets the consumers."""
    from walpost.django import OutboxTester
    from walpost.django._emit import test_blocks
    from walpost.django._testing import reset_committed_tables

    tester = OutboxTester()
    test_blocks.clear()  # other fixtures may emit in the test's transaction
    yield tester
    reset_committed_tables()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Check emit's transactions during the body of a test that has the fixture."""
    if "outbox_tester" not in getattr(item, "fixturenames", ()):
        yield
        return
    from walpost.django._emit import test_blocks
    from walpost.django._testing import discount_test_transactions

    discount_test_transactions()
    yield
    test_blocks.clear()
