"""The admin's page for parked events, with the actions Retry and Skip."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from django.contrib import admin, messages
from django.db import router
from django.db.models import QuerySet
from django.http import HttpRequest, HttpResponse
from django.template.response import TemplateResponse
from django.utils.html import format_html
from django.utils.module_loading import autodiscover_modules
from django.utils.text import Truncator

from walpost._repairs import Repairs, format_payload
from walpost.django._consumer import consumers, get_schema
from walpost.django._database import AliasDatabase
from walpost.django.consumer.models import ParkedEvent

if TYPE_CHECKING:
    ModelAdmin = admin.ModelAdmin[ParkedEvent]
else:
    ModelAdmin = admin.ModelAdmin

_PREFORMATTED = '<pre style="margin: 0; padding: 0; white-space: pre-wrap; overflow-wrap: anywhere">{}</pre>'


@admin.register(ParkedEvent)
class ParkedEventAdmin(ModelAdmin):
    list_display = ["event_type", "consumer", "aggregate", "aggregate_version", "reason", "summary", "parked_at"]
    list_filter = ["consumer", "event_type", "reason"]
    search_fields = ["=aggregate_id", "=event_id", "error"]
    search_help_text = "An aggregate's id, an event's id, or words of the error"
    ordering = ["seq"]
    actions = ["retry", "skip"]
    fields = readonly_fields = (
        *("consumer", "event_id", "event_type", "aggregate", "aggregate_version", "schema_version", "tenant_id"),
        *("topic", "reason", "attempts", "parked_at", "full_error", "payload"),
    )

    def get_queryset(self, request: HttpRequest) -> QuerySet[ParkedEvent]:
        """Return the unresolved events in the consumers' database. If they have several, the routers choose."""
        autodiscover_modules("consumers")
        aliases = {consumer._alias for consumer in consumers}
        alias = aliases.pop() if len(aliases) == 1 else router.db_for_write(ParkedEvent)
        events: QuerySet[ParkedEvent] = ParkedEvent.objects.using(alias)
        return events.filter(resolved_at=None).defer("value").order_by("seq")

    def has_add_permission(self, request: HttpRequest, obj: object = None) -> bool:
        return False

    has_change_permission = has_delete_permission = has_add_permission

    def has_retry_permission(self, request: Any) -> bool:
        return bool(request.user.has_perm("walpost_consumer.retry_parkedevent"))

    def has_skip_permission(self, request: Any) -> bool:
        return bool(request.user.has_perm("walpost_consumer.skip_parkedevent"))

    @admin.display(ordering="aggregate_id")
    def aggregate(self, event: ParkedEvent) -> str:
        return f"{event.aggregate_type} {event.aggregate_id}"

    @admin.display(description="error", ordering="error")
    def summary(self, event: ParkedEvent) -> str:
        return Truncator(event.error).chars(80)

    @admin.display(description="error")
    def full_error(self, event: ParkedEvent) -> str:
        return format_html(_PREFORMATTED, event.error)

    def payload(self, event: ParkedEvent) -> str:
        return format_html(_PREFORMATTED, format_payload(event.value))

    @admin.action(description="Retry", permissions=["retry"])
    def retry(self, request: HttpRequest, events: QuerySet[ParkedEvent]) -> None:
        def make_due(repairs: Repairs, event: ParkedEvent) -> None:
            if not repairs.retry_events(event.event_id):
                raise ValueError(f"event {event.event_id} waits for an earlier event, or a retry cannot apply it")

        self._repair(request, events, make_due, "Scheduled for a retry")

    @admin.action(description="Skip", permissions=["skip"])
    def skip(self, request: HttpRequest, events: QuerySet[ParkedEvent]) -> HttpResponse | None:
        """Ask for a confirmation and a reason, and then skip the events."""
        reason = request.POST.get("why", "").strip()
        if not reason:
            context = {
                **self.admin_site.each_context(request),
                "title": "Skip these events?",
                "opts": self.opts,
                "events": events,
            }
            return TemplateResponse(request, "admin/walpost_consumer/skip.html", context)
        why = f"{reason} ({request.user.get_username()})"
        self._repair(request, events, lambda repairs, event: repairs.skip_event(event.event_id, why), "Skipped")
        return None

    def _repair(
        self,
        request: HttpRequest,
        events: QuerySet[ParkedEvent],
        repair: Callable[[Repairs, ParkedEvent], None],
        result: str,
    ) -> None:
        """Repair each event in its aggregate's order, log that, and show the first refusal."""
        database = AliasDatabase(events.db)
        repaired = 0
        refusals = []
        for event in events.order_by("aggregate_version", "seq"):
            try:
                repair(Repairs(database, event.consumer, get_schema()), event)
            except (LookupError, ValueError) as error:
                refusals.append(str(error).partition("\n")[0])
            else:
                repaired += 1
                self.log_change(request, event, f"{result}.")
        if repaired:
            self.message_user(request, f"{result}: {_count(repaired)}.", messages.SUCCESS)
        if refusals:
            self.message_user(request, f"Left unchanged: {_count(len(refusals))} ({refusals[0]}).", messages.WARNING)


def _count(events: int) -> str:
    return "1 event" if events == 1 else f"{events} events"
