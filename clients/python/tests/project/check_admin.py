"""The admin's pages. WALPOST_TEST_SCREENSHOTS names a directory for the browser's pictures."""

import os
import re
import shutil
from html import unescape
from pathlib import Path

import psycopg
import pytest
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import Permission
from django.contrib.messages import get_messages
from django.db import connection
from django.utils import timezone
from django.utils.html import strip_tags
from playwright.sync_api import expect, sync_playwright
from shop.consumers import billing, shipping

from walpost import Event
from walpost._functions import Functions
from walpost._repairs import REASONS
from walpost._testing import _to_record
from walpost.django._database import AliasDatabase
from walpost.django.consumer.models import ParkedEvent

PAGE = "/admin/walpost_consumer/parkedevent/"
MARKUP = "<img src=x onerror=document.title=1>"


def park(consumer, key, event_type, error, version=1, note=MARKUP):
    event = Event.of("order", key, event_type, {"amount": 100, "note": note}, version=version)
    sql = Functions(AliasDatabase("default"), consumer._settings)
    with sql.database.transaction():
        if error:
            sql.park_record(event.id, error, _to_record(event, "orders"))
            postpone = "set next_attempt_at = now() + '1 hour' where event_id = %s"  # so that only Retry makes it due
            sql.database.query(f'update "In box".parked_events {postpone}', [event.id])
        else:
            sql.receive_one(None, _to_record(event, "orders"))
    return ParkedEvent.objects.get(event_id=event.id)


def update(event, change, *parameters):
    with connection.cursor() as cursor:
        cursor.execute(f'update "In box".parked_events set {change} where seq = %s', [*parameters, event.pk])
    event.refresh_from_db()
    return event


def park_as(reason, key):
    return update(park(billing, key, "OrderPlaced", "an error"), "reason = %s", reason)


def park_many(count):
    with connection.cursor() as cursor:
        cursor.execute(
            """insert into "In box".parked_events (consumer, event_id, aggregate_type, aggregate_id, event_type,
                 schema_version, topic, kafka_partition, kafka_offset, reason)
               select 'billing', gen_random_uuid(), 'order', n, 'Noted', 1, 'orders', 0, n, 'failed'
                 from generate_series(1, %s) n""",
            [count],
        )


def act(client, action, *events, query=""):
    """Run an action of the list on the events, or without any, on all that match the query."""
    ticked = [event.pk for event in events or [ParkedEvent.objects.first()]]
    fields = {"action": action, "index": 0, "select_across": int(not events), "_selected_action": ticked}
    return client.post(PAGE + query, fields)


def submit(client, page, button, **typed):
    """Press a button of a page's last form."""
    form = page.content.decode().rpartition("<form ")[2]
    pressed = re.search(f'<input type="submit" value="{button}"[^>]*>', form)[0]
    target = re.search(r'action="(.*?)"', pressed + form.partition(">")[0])
    fields = dict(re.findall(r'<input type="hidden" name="(\w+)" value="(.*?)"', form))
    return client.post(unescape(target[1]) if target else page.wsgi_request.get_full_path(), fields | typed)


def count_outcomes(response):
    """Return the number of events in each of an action's messages, by the message's code."""
    assert response.status_code == 302
    response.client.get(PAGE)  # shows the messages, so that the next response has only its own
    counts = {
        each.extra_tags: re.search(r"([\d,]+) event", each.message)[1] for each in get_messages(response.wsgi_request)
    }
    return {code: int(count.replace(",", "")) for code, count in counts.items()}


def open_page(client, event):
    return client.get(f"{PAGE}{event.pk}/change/")


def read_field(page, name):
    return unescape(strip_tags(re.search(f' field-{name}.*?"readonly">(.*?)</div>', page.content.decode(), re.S)[1]))


def list_unresolved(field="reason"):
    return list(ParkedEvent.objects.filter(resolved_at=None).order_by("seq").values_list(field, flat=True))


@pytest.fixture
def parked(outbox_tester):
    park(billing, 1042, "OrderPlaced", "KeyError: 'currency'")
    park(billing, 1042, "OrderPaid", None, version=2)
    park(billing, 1057, "OrderPaid", "ValueError: the invoice is already closed")
    park(shipping, 1063, "OrderPlaced", "TimeoutError: the carrier did not respond")


def list_due():
    failed = billing.parked_events(reason="failed")
    return sorted(event.aggregate_id for event in failed if event.next_attempt_at <= timezone.now())


@pytest.mark.parametrize("granted", [[], ["view"], ["view", "retry"], ["view", "skip"]], ids=str)
def test_permissions(parked, client, django_user_model, granted):
    user = django_user_model.objects.create_user("staff", is_staff=True)
    user.user_permissions.set(Permission.objects.filter(codename__in=[f"{name}_parkedevent" for name in granted]))
    client.force_login(user)
    event = ParkedEvent.objects.get(aggregate_id="1057")
    for path in PAGE, f"{PAGE}{event.pk}/change/":
        assert client.get(path).status_code == (200 if granted else 403)

    act(client, "retry", event)
    assert list_due() == (["1057"] if "retry" in granted else [])
    assert client.post(f"{PAGE}{event.pk}/retry/").status_code == (302 if "retry" in granted else 403)
    for action in "retry", "skip":
        assert (f'value="{action.title()}"' in open_page(client, event).content.decode()) == (action in granted)
    client.post(PAGE, {"action": "skip", "_selected_action": event.pk, "counted": event.pk, "why": "a test"})
    assert len(billing.parked_events()) == (2 if "skip" in granted else 3)


def test_even_a_superuser_cannot_edit_a_row(parked, admin_client):
    event = ParkedEvent.objects.first()
    for path in "add/", f"{event.pk}/change/", f"{event.pk}/delete/":
        assert admin_client.post(PAGE + path).status_code == 403
    assert admin_client.get(PAGE, {"q": str(event.event_id)}).context["cl"].result_count == 1


def test_the_lists_retry_leaves_what_can_do_harm_or_only_waits(admin_client):
    reasons = ["failed", "too_old", "too_old", "crash", "gap", "held", "unhandled"]
    for key, reason in enumerate(reasons):
        park_as(reason, key)
    outcomes = count_outcomes(act(admin_client, "retry", query="?event_type=OrderPlaced"))
    assert outcomes == {"done": 1, "too_old": 2, "crash": 1, "gap": 1, "held": 1, "unhandled": 1}
    assert (list_unresolved(), list_due()) == (reasons, ["0"])


@pytest.mark.parametrize("reason", ["too_old", "crash"])
def test_an_events_page_releases_it_after_a_warning(admin_client, reason):
    event = park_as(reason, 1)
    assert admin_client.get(f"{PAGE}{event.pk}/retry/", {"warned": reason}).status_code == 405
    warning = submit(admin_client, open_page(admin_client, event), "Retry")
    assert REASONS[reason] in unescape(warning.content.decode())
    assert list_unresolved() == [reason]
    assert count_outcomes(submit(admin_client, warning, "Retry")) == {"done": 1}
    assert list_due() == ["1"]
    assert reason in LogEntry.objects.get().change_message


def test_an_events_page_retries_and_skips(admin_client):
    event = park_as("failed", 1)
    page = admin_client.get(f"{PAGE}{event.pk}/change/?_changelist_filters=consumer%3Dbilling")
    response = submit(admin_client, page, "Retry")
    assert (count_outcomes(response), response.url, list_due()) == ({"done": 1}, PAGE + "?consumer=billing", ["1"])
    assert count_outcomes(submit(admin_client, submit(admin_client, page, "Skip"), "Skip", why="paid")) == {"done": 1}
    assert count_outcomes(submit(admin_client, page, "Retry")) == {"discarded": 1}


@pytest.mark.parametrize("versions", [[1, 2, 3, 4], [None] * 4], ids=["gap", "held"])
def test_skip_leaves_the_events_that_wait(admin_client, versions):
    failed = park(billing, 1, "OrderPlaced", "KeyError: 'currency'\n  at shop.py:1 in bill", versions[0])
    waiting = [park(billing, 1, "OrderPaid", None, version) for version in versions[1:]]
    reason = waiting[0].reason
    park_as("unhandled", 2)
    confirmation = act(admin_client, "skip")
    assert "1 event" in confirmation.context["title"]
    cells = [unescape(cell) for cell in re.findall(r"<td.*?>(.*?)</td>", confirmation.content.decode())]
    assert cells[-30:-24] == [
        "OrderPlaced",
        "billing",
        "order 1",
        str(versions[0] or "-"),
        "failed",
        "KeyError: 'currency'",
    ]
    assert cells[-20::6] == [reason] * 3 + ["unhandled"]

    assert count_outcomes(submit(admin_client, confirmation, "Skip", why="paid")) == {
        "done": 1,
        reason: 3,
        "unhandled": 1,
    }
    assert count_outcomes(act(admin_client, "skip", failed, waiting[0])) == {"discarded": 1, reason: 1}
    assert list_unresolved() == [reason] * 3 + ["unhandled"]


def test_skip_acts_only_on_what_its_confirmation_has_counted(admin_client):
    skipped, applied, swept, released = (park_as("failed", key) for key in range(4))
    waiting = park_as("held", "waiting")
    confirmation = act(admin_client, "skip")
    update(applied, "resolved_at = now(), resolution = 'applied'")
    ParkedEvent.objects.filter(pk=swept.pk).delete()
    update(released, "reason = 'gap'")
    update(waiting, "reason = 'failed'")
    park_as("failed", "new")
    outcomes = count_outcomes(submit(admin_client, confirmation, "Skip", why="paid"))
    assert outcomes == {"done": 1, "applied": 1, "missing": 1, "gap": 1, "uncounted": 1}
    assert list_unresolved("aggregate_id") == ["3", "waiting", "new"]
    assert LogEntry.objects.get().object_id == str(skipped.pk)


@pytest.mark.parametrize("action", ["retry", "skip"])
def test_an_action_reports_an_event_that_has_left_the_list(admin_client, action):
    event = update(park_as("failed", "x"), "resolved_at = now(), resolution = 'applied'")
    park_many(101)
    assert count_outcomes(act(admin_client, action, event, query="?p=3")) == {"applied": 1}


def test_the_databases_refusals_are_reported(admin_client):
    first = update(park_as("failed", 1), "next_attempt_at = 'infinity'")
    second = update(park(billing, 1, "OrderPaid", None, 2), "reason = 'failed'")
    assert count_outcomes(act(admin_client, "retry", first)) == {"failed": 1}
    response = submit(admin_client, act(admin_client, "skip", second), "Skip", why="paid")
    assert count_outcomes(response) == {"refused": 1}
    assert str(first.event_id) in str(*get_messages(response.wsgi_request))


def test_skip_takes_more_events_than_a_request_has_fields(admin_client):
    park_many(1100)
    assert count_outcomes(submit(admin_client, act(admin_client, "skip"), "Skip", why="paid")) == {"done": 1100}
    assert list_unresolved() == []


def test_skip_refuses_bad_input(admin_client):
    event = park_as("failed", 1)
    confirmation = act(admin_client, "skip", event)
    for why in " ", "a\0b":
        assert submit(admin_client, confirmation, "Skip", why=why).context["form"].errors
    assert submit(admin_client, confirmation, "Skip", why="paid", counted="all").status_code == 400
    assert list_unresolved() == ["failed"]


@pytest.mark.parametrize(
    ("term", "found"),
    [
        ("order 42", ["42", "42"]),
        (" 42 ", ["42", "42"]),
        ('Acme "North" 7', ['Acme "North" 7']),
        ('order Acme "North" 7', ['Acme "North" 7']),
        ("order " + "x" * 53 + "…", ["x" * 100]),
        ("missing order", ["421"]),
        ("order 43", []),
    ],
)
def test_search(admin_client, term, found):
    for key in 42, 'Acme "North" 7', "x" * 100:
        park_as("failed", key)
    park(billing, 42, "OrderPaid", None, 2)
    park(billing, 421, "OrderPaid", "order 421 is missing")
    assert [event.aggregate_id for event in admin_client.get(PAGE, {"q": term}).context["cl"].result_list] == found


def test_the_list_shows_the_attempts_and_the_next_one(admin_client):
    def read_column(name):
        return re.findall(f'<td class="field-{name}.*?>(.*?)</td>', admin_client.get(PAGE).content.decode())

    event = update(park_as("failed", 1), "next_attempt_at = '2091-01-01'")
    update(park_as("failed", 2), "next_attempt_at = 'infinity'")
    park_as("too_old", 3)
    assert read_column("attempts") == ["1", "1", "1"]
    assert [text.partition(", m")[0] for text in read_column("next_attempt")] == ["Jan. 1, 2091", "-", "-"]
    assert read_field(open_page(admin_client, event), "next_attempt").startswith("Jan. 1, 2091")
    act(admin_client, "retry", event)
    Functions(AliasDatabase("default"), billing._settings).park_record(event.event_id, "again", None)
    assert read_column("attempts") == ["2", "1", "1"]
    assert str(timezone.now().year) in read_column("next_attempt")[0]


def test_a_skips_reason_is_in_the_log(admin_client):
    event = park_as("failed", 1)
    submit(admin_client, act(admin_client, "skip", event), "Skip", why="invoiced by hand")
    for page in "history", "change":
        assert "invoiced by hand" in admin_client.get(f"{PAGE}{event.pk}/{page}/").content.decode()


@pytest.mark.parametrize("reason", REASONS)
def test_an_events_page_explains_its_reason(admin_client, reason):
    page = open_page(admin_client, park_as(reason, 1))
    assert REASONS[reason] in read_field(page, "state")
    assert ('value="Skip"' in page.content.decode()) == (reason in ("failed", "too_old", "crash"))
    assert list_unresolved() == [reason]
    with connection.cursor() as cursor:
        cursor.execute('select count(*) from "In box".processed_events')
        assert cursor.fetchone() == (0,)


def test_a_waiting_events_page_has_the_databases_hint(admin_client):
    failed = park(billing, 1, "OrderPlaced", "an error", None)
    held = park(billing, 1, "OrderPaid", None, None)
    assert str(failed.event_id) in read_field(open_page(admin_client, held), "state")
    state = read_field(open_page(admin_client, park(billing, 2, "OrderPaid", None, 7)), "state")
    assert "version 1" in state and "continue_at" in state


@pytest.mark.django_db(transaction=True)
def test_an_events_page_does_not_wait_for_a_handler(admin_client, outbox_tester):
    event = park(billing, 1, "OrderPaid", None, 2)
    with psycopg.connect(os.environ["DATABASE_URL"], dbname=connection.settings_dict["NAME"]) as handler:
        handler.execute('select from "In box".consumer_positions for update')
        assert REASONS["gap"] in read_field(open_page(admin_client, event), "state")
    outbox_tester.reset_consumer(billing)


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (b'{"a":[1.10,1e999, {}],"a":"\\",{"}', '{\n  "a": [\n    1.10,\n    1e999,\n    {}\n  ],\n  "a": "\\",{"\n}'),
        (b'{"a": <b>\xff', '{"a": <b>\\xff'),
        (b"[" * 100_000, "[" * 100_000),
    ],
    ids=["JSON", "other bytes", "too deep"],
)
def test_only_json_is_indented(admin_client, value, shown):
    assert read_field(open_page(admin_client, update(park_as("failed", 1), "value = %s", value)), "payload") == shown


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

        def choose(action, *texts):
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
        choose("retry", "already closed")
        expect(page.locator(".messagelist .success")).to_contain_text("1 event")
        assert list_due() == ["1057"]
        page.screenshot(path=pictures / "django-admin.png")

        for choice, count in ("billing", 3), ("OrderPaid", 2), ("gap", 1):
            page.locator("#changelist-filter").get_by_role("link", name=choice).click()
            expect(rows).to_have_count(count)
        rows.get_by_role("link").click()
        expect(page.locator(".field-state")).to_contain_text(REASONS["gap"])
        page.screenshot(path=pictures / "django-admin-gap.png")

        page.goto(live_server.url + PAGE)
        choose("skip", "currency", "gap")
        page.get_by_label("Reason").fill("invoiced by hand")
        page.screenshot(path=pictures / "django-admin-skip.png")
        page.get_by_role("button", name="Skip").click()
        expect(rows).to_have_count(3)
        page.screenshot(path=pictures / "django-admin-skipped.png")

        update(park(billing, "x" * 1000, "T" * 200, "e" * 2000, note="n" * 100_000), "reason = 'too_old'")
        page.goto(live_server.url + PAGE)
        expect(rows.last.locator(".field-parked_at")).to_be_in_viewport(ratio=0.9)
        page.screenshot(path=pictures / "django-admin-long.png")
        rows.last.get_by_role("link").click()
        expect(page.locator(".field-payload")).to_be_visible()
        page.screenshot(path=pictures / "django-admin-long-event.png", full_page=True)
        size = page.locator("html").evaluate("html => [html.scrollWidth, html.scrollHeight]")
        assert size[0] <= 1440 and size[1] < 2000
        page.get_by_role("button", name="Retry").click()
        expect(page.locator(".errornote")).to_contain_text(REASONS["too_old"])
        page.screenshot(path=pictures / "django-admin-retry.png")
        page.get_by_role("button", name="Retry").click()
        expect(page.locator(".messagelist .success")).to_contain_text("1 event")

        park(billing, MARKUP, "OrderPlaced", MARKUP)
        page.goto(live_server.url + PAGE)
        expect(page.locator("#result_list img[src=x]")).to_have_count(0)
        rows.filter(has_text=MARKUP).get_by_role("link").click()
        for field in "payload", "full_error", "aggregate":
            expect(page.locator(f".field-{field}")).to_contain_text(MARKUP)
        page.screenshot(path=pictures / "django-admin-event.png", full_page=True)
        browser.close()

    resolved = ParkedEvent.objects.exclude(resolved_at=None)
    assert [event.resolution for event in resolved] == ["discarded: invoiced by hand (admin)"]
    assert LogEntry.objects.count() == 3
