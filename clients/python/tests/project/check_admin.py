"""The admin's page. WALPOST_TEST_SCREENSHOTS names a directory for the browser's pictures."""

import os
import shutil
from pathlib import Path

import pytest
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission
from django.utils import timezone
from playwright.sync_api import expect, sync_playwright
from shop.consumers import billing, shipping

from walpost import Event
from walpost._functions import Functions
from walpost._testing import _to_record
from walpost.django._database import AliasDatabase
from walpost.django.consumer.models import ParkedEvent

PAGE = "/admin/walpost_consumer/parkedevent/"
MARKUP = "<img src=x onerror=document.title=1>"


def park(consumer, key, event_type, error, version=1):
    event = Event.of("order", key, event_type, {"amount": 100, "note": MARKUP}, version=version)
    sql = Functions(AliasDatabase("default"), consumer._settings)
    with sql.database.transaction():
        if error:
            sql.park_record(event.id, error, _to_record(event, "orders"))
        else:
            sql.receive_one(None, _to_record(event, "orders"))


@pytest.fixture
def parked(outbox_tester):
    park(billing, 1042, "OrderPlaced", "KeyError: 'currency'")
    park(billing, 1042, "OrderPaid", None, version=2)
    park(billing, 1057, "OrderPaid", "ValueError: the invoice is already closed")
    park(shipping, 1063, "OrderPlaced", "TimeoutError: the carrier did not respond")


def list_due():
    return sorted(event.aggregate_id for event in billing.parked_events() if event.next_attempt_at <= timezone.now())


@pytest.mark.parametrize("granted", [[], ["view"], ["view", "retry"], ["view", "skip"]], ids=str)
def test_permissions(parked, client, django_user_model, granted):
    user = django_user_model.objects.create_user("staff", is_staff=True)
    user.user_permissions.set(Permission.objects.filter(codename__in=[f"{name}_parkedevent" for name in granted]))
    client.force_login(user)
    event = ParkedEvent.objects.get(aggregate_id="1057")
    for path in PAGE, f"{PAGE}{event.pk}/change/":
        assert client.get(path).status_code == (200 if granted else 403)

    client.post(PAGE, {"action": "retry", "_selected_action": [event.pk]})
    assert ParkedEvent.objects.raw(
        'select seq, next_attempt_at <= now() as is_due from "In box".parked_events where seq = %s', [event.pk]
    )[0].is_due == ("retry" in granted)
    client.post(PAGE, {"action": "skip", "_selected_action": [event.pk], "why": "a test"})
    assert len(billing.parked_events()) == (2 if "skip" in granted else 3)


def test_even_a_superuser_cannot_edit_a_row(parked, admin_client):
    event = ParkedEvent.objects.first()
    for path in "add/", f"{event.pk}/change/", f"{event.pk}/delete/":
        assert admin_client.post(PAGE + path).status_code == 403
    assert admin_client.get(PAGE, {"q": str(event.event_id)}).context["cl"].result_count == 1


@pytest.mark.django_db(transaction=True)
def test_in_a_browser(parked, live_server, admin_user, tmp_path, monkeypatch):
    chromium = shutil.which("chromium")
    assert chromium, "this test needs chromium"
    pictures = Path(os.environ.get("WALPOST_TEST_SCREENSHOTS", tmp_path))
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "true")  # Playwright runs an event loop in this thread
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-quic"])
        page = browser.new_page(viewport={"width": 1440, "height": 620})
        page.set_default_timeout(120_000)
        expect.set_options(timeout=60_000)
        rows = page.locator("#result_list tbody tr")

        def act(action, *texts):
            for text in texts:
                rows.filter(has_text=text).get_by_role("checkbox").check()
            page.locator("select[name=action]").select_option(action)
            page.locator("button[name=index]").click()

        page.goto(live_server.url + PAGE)
        page.get_by_label("Username").fill(admin_user.username)
        page.get_by_label("Password").fill("password")
        page.get_by_role("button", name="Log in").click()
        expect(rows).to_have_count(4)
        page.locator("#toggle-nav-sidebar").click()
        act("retry", "already closed")
        expect(page.locator(".messagelist .success")).to_contain_text("1 event")
        assert list_due() == ["1057"]
        page.screenshot(path=pictures / "django-admin.png")

        for choice, count in ("billing", 3), ("OrderPaid", 2), ("gap", 1):
            page.locator("#changelist-filter").get_by_role("link", name=choice).click()
            expect(rows).to_have_count(count)
        act("skip", "gap")
        page.get_by_label("Reason").fill("too early")
        page.get_by_role("button", name="Skip").click()
        expect(page.locator(".messagelist .warning")).to_contain_text("waits for")

        page.goto(live_server.url + PAGE)
        act("skip", "currency", "gap")
        page.get_by_label("Reason").fill("invoiced by hand")
        page.screenshot(path=pictures / "django-admin-skip.png")
        page.get_by_role("button", name="Skip").click()
        expect(rows).to_have_count(2)

        park(billing, MARKUP, "OrderPlaced", MARKUP)
        page.goto(live_server.url + PAGE)
        expect(page.locator("#result_list img[src=x]")).to_have_count(0)
        rows.filter(has_text=MARKUP).get_by_role("link").click()
        for field in "payload", "full_error", "aggregate":
            expect(page.locator(f".field-{field}")).to_contain_text(MARKUP)
        page.screenshot(path=pictures / "django-admin-event.png", full_page=True)
        browser.close()

    resolutions = ParkedEvent.objects.raw('select seq, resolution from "In box".parked_events order by seq limit 2')
    assert [event.resolution for event in resolutions] == ["discarded: invoiced by hand (admin)"] * 2
    assert LogEntry.objects.count() == 3
