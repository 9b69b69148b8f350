"""The admin's pages for parked events, with the actions Retry and Skip."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from django import forms
from django.contrib import admin
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME
from django.contrib.admin.templatetags.admin_urls import add_preserved_filters
from django.contrib.admin.utils import display_for_value
from django.contrib.admin.views.main import PAGE_VAR
from django.core.exceptions import BadRequest, PermissionDenied
from django.db import router
from django.db.models import DateTimeField, Q, QuerySet, TextField, Value
from django.db.models.expressions import RawSQL
from django.db.models.functions import Concat
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect
from django.template.response import TemplateResponse
from django.urls import URLPattern, path, reverse
from django.utils.html import format_html
from django.utils.http import urlencode
from django.utils.module_loading import autodiscover_modules
from django.views.decorators.http import require_POST

from walpost._errors import shorten
from walpost._repairs import NEXT_ATTEMPT, RISKY, WAITING, Repairs, format_payload
from walpost.django._consumer import consumers, get_schema
from walpost.django._database import AliasDatabase
from walpost.django.consumer import _text
from walpost.django.consumer._report import Report
from walpost.django.consumer.models import ParkedEvent

if TYPE_CHECKING:
    ModelAdmin = admin.ModelAdmin[ParkedEvent]
else:
    ModelAdmin = admin.ModelAdmin


class _SkipForm(forms.Form):
    why = forms.CharField(label="Reason", max_length=1000, widget=forms.TextInput({"autofocus": True, "size": 60}))


@admin.register(ParkedEvent)
class ParkedEventAdmin(ModelAdmin):
    list_display = [
        *("short_type", "consumer", "short_aggregate", "aggregate_version", "reason", "summary"),
        *("attempts", "next_attempt", "parked_at"),
    ]
    list_filter = ["consumer", "event_type", "reason"]
    search_fields = ["=aggregate_id", "=event_id", "error"]
    search_help_text = "An aggregate or its id, an event's id, or words of the error"
    ordering = ["seq"]
    actions = ["retry", "skip"]
    fields = readonly_fields = (
        *("state", "consumer", "event_id", "event_type", "aggregate", "aggregate_version", "schema_version"),
        *("tenant_id", "topic", "reason", "attempts", "next_attempt", "parked_at", "full_error", "payload"),
    )

    def get_queryset(self, request: HttpRequest) -> QuerySet[ParkedEvent]:
        return _query_events().filter(resolved_at=None)

    def get_object(self, request: HttpRequest, object_id: str, from_field: str | None = None) -> ParkedEvent | None:
        """Also find a resolved event, because the admin's log links to its page and its history."""
        return _query_events().filter(seq=object_id).first() if _is_seq(object_id) else None

    def get_search_results(
        self, request: HttpRequest, queryset: QuerySet[ParkedEvent], search_term: str
    ) -> tuple[QuerySet[ParkedEvent], bool]:
        """Return only an aggregate's events if the term names one. Its words could also occur in others' errors."""
        if term := search_term.strip():
            printed = Q(label__istartswith=term[:-1]) if term.endswith("…") else Q(label__iexact=term)
            named = printed | Q(aggregate_id__iexact=term, resolved_at=None)
            if _query_events().filter(named).exists():
                return queryset.filter(named), False
        return super().get_search_results(request, queryset, search_term)

    def get_urls(self) -> list[URLPattern]:
        view = self.admin_site.admin_view(require_POST(self.retry_view))
        return [path("<int:seq>/retry/", view, name="walpost_consumer_parkedevent_retry"), *super().get_urls()]

    def changelist_view(self, request: Any, extra_context: dict[str, Any] | None = None) -> HttpResponse:
        if request.method == "POST":  # Django would silently drop an action on a page that has vanished meanwhile
            request.GET = request.GET.copy()
            request.GET.pop(PAGE_VAR, None)
        return super().changelist_view(request, extra_context)

    def render_change_form(self, request: HttpRequest, context: dict[str, Any], *args: Any, **kwargs: Any) -> Any:
        event = context["original"]
        context["subtitle"] = _text.format_name(event)
        context["can_retry"] = _has_failed(event) and self.has_retry_permission(request)
        context["can_skip"] = _has_failed(event) and self.has_skip_permission(request)
        return super().render_change_form(request, context, *args, **kwargs)

    def has_add_permission(self, request: HttpRequest, obj: object = None) -> bool:
        return False

    has_change_permission = has_delete_permission = has_add_permission

    def has_retry_permission(self, request: Any) -> bool:
        return bool(request.user.has_perm("walpost_consumer.retry_parkedevent"))

    def has_skip_permission(self, request: Any) -> bool:
        return bool(request.user.has_perm("walpost_consumer.skip_parkedevent"))

    @admin.display(description="event type", ordering="event_type")
    def short_type(self, event: ParkedEvent) -> str:
        return shorten(event.event_type, 60)

    @admin.display(description="aggregate", ordering="aggregate_id")
    def short_aggregate(self, event: ParkedEvent) -> str:
        return _text.format_aggregate(event)

    @admin.display(description="error", ordering="error")
    def summary(self, event: ParkedEvent) -> str:
        return _text.summarize_error(event)

    @admin.display(ordering="next_attempt")
    def next_attempt(self, event: ParkedEvent) -> str:
        return str(display_for_value(event.next_attempt, self.get_empty_value_display()))

    def state(self, event: ParkedEvent) -> str:
        sentence = f"This event {_text.explain_state(event)}."
        if event.resolved_at is not None:
            return f"{sentence} Its resolution is “{event.resolution}”."
        if event.reason in ("gap", "held") and (wait := _open_repairs(event).explain_wait(event.event_id)):
            return f"{sentence} The database reports: {_text.format_refusal(wait)}."
        return sentence

    def aggregate(self, event: ParkedEvent) -> str:
        query = urlencode({"consumer": event.consumer, "q": _text.format_aggregate(event)})
        link = '<a href="{}?{}">{} {}</a>'
        return format_html(link, self._get_list_url(), query, event.aggregate_type, event.aggregate_id)

    @admin.display(description="error")
    def full_error(self, event: ParkedEvent) -> str:
        return format_html("<pre>{}</pre>", event.error or "-")

    def payload(self, event: ParkedEvent) -> str:
        return format_html("<pre>{}</pre>", _text.indent_json(format_payload(event.value)))

    @admin.action(description="Retry", permissions=["retry"])
    def retry(self, request: HttpRequest, events: QuerySet[ParkedEvent]) -> None:
        self._retry(request, _read_selection(request, events), force=False)

    def retry_view(self, request: HttpRequest, seq: int) -> HttpResponse:
        """Retry the event of an event's page. If that can do harm, ask for a confirmation first."""
        if not (self.has_view_permission(request) and self.has_retry_permission(request)):
            raise PermissionDenied
        filters: Any = {"preserved_filters": self.get_preserved_filters(request), "opts": self.opts}
        list_url = add_preserved_filters(filters, self._get_list_url())
        event = self.get_object(request, str(seq))
        is_risky = event is not None and _text.get_state(event) in RISKY
        if event is not None and is_risky and request.POST.get("warned") != event.reason:
            context = {"event": event, "name": _text.format_name(event), "warning": _text.explain_state(event)}
            return self._render(request, "retry.html", title="Retry this event?", list_url=list_url, **context)
        self._retry(request, {seq}, force=is_risky)
        return HttpResponseRedirect(list_url)

    @admin.action(description="Skip", permissions=["skip"])
    def skip(self, request: HttpRequest, events: QuerySet[ParkedEvent]) -> HttpResponse | None:
        """Ask for a confirmation and a reason, and then skip the events that the confirmation has counted.

        The confirmation has all its events in two fields, because Django accepts only 1,000 fields in a request.
        """
        counted = _parse_seqs(request.POST.get("counted", "").split())
        left = _parse_seqs(request.POST.get("left", "").split())
        selected = counted | left or _read_selection(request, events)
        form = _SkipForm(request.POST if counted else None)
        if form.is_valid():
            self._skip(request, selected, counted, form.cleaned_data["why"])
            return None
        found = list(_query_events().filter(seq__in=selected))
        if any(map(_has_failed, found)):
            return self._confirm_skip(request, form, selected, found)
        self._skip(request, selected, set(), "")
        return None

    def _confirm_skip(
        self, request: HttpRequest, form: _SkipForm, selected: set[int], found: list[ParkedEvent]
    ) -> HttpResponse:
        counted = [event for event in found if _has_failed(event)]
        left = [event for event in found if not _has_failed(event)]
        return self._render(
            request,
            "skip.html",
            title=f"Skip {_text.format_count(len(counted))}?",
            list_url=request.get_full_path(),
            form=form,
            counted=_to_rows(counted),
            left=_to_rows(left),
            counted_seqs=[str(event.seq) for event in counted],
            left_seqs=[str(seq) for seq in selected - {event.seq for event in counted}],
        )

    def _retry(self, request: HttpRequest, selected: set[int], force: bool) -> None:
        report = Report()
        for event in _load_events(selected, report):
            if not _has_failed(event):
                report.add_left(event)
                continue
            try:
                is_due = _open_repairs(event).retry_events(event.event_id, force=force) > 0
            except (LookupError, ValueError):  # the event's state says why
                is_due = False
            if is_due:
                report.add_done(event)
                self.log_change(request, event, f"Released from {event.reason}." if force else "Scheduled for a retry.")
            else:
                for current in _load_events({event.seq}, report):
                    report.add_left(current)
        report.show(request, "Scheduled for a retry")

    def _skip(self, request: HttpRequest, selected: set[int], counted: set[int], why: str) -> None:
        report = Report()
        for event in _load_events(selected, report):
            if not _has_failed(event):
                report.add_left(event)
            elif event.seq not in counted:
                report.add_uncounted(event)
            else:
                self._skip_event(request, event, why, report)
        report.show(request, "Skipped")

    def _skip_event(self, request: HttpRequest, event: ParkedEvent, why: str, report: Report) -> None:
        try:
            _open_repairs(event).skip_event(event.event_id, f"{why} ({request.user.get_username()})")
        except (LookupError, ValueError) as error:
            for current in _load_events({event.seq}, report):
                if _has_failed(current):
                    report.add_refused(current, str(error))
                else:
                    report.add_left(current)
        else:
            report.add_done(event)
            self.log_change(request, event, f"Skipped: {why}")

    def _get_list_url(self) -> str:
        return reverse("admin:walpost_consumer_parkedevent_changelist", current_app=self.admin_site.name)

    def _render(self, request: HttpRequest, template: str, **context: object) -> HttpResponse:
        request.current_app = self.admin_site.name
        context = {**self.admin_site.each_context(request), "opts": self.opts, **context}
        return TemplateResponse(request, f"admin/walpost_consumer/{template}", context)


def _query_events() -> QuerySet[ParkedEvent]:
    """Return all rows in the consumers' database. If they have several databases, the routers choose."""
    autodiscover_modules("consumers")
    aliases = {consumer._alias for consumer in consumers}
    alias = aliases.pop() if len(aliases) == 1 else router.db_for_write(ParkedEvent)
    events: QuerySet[ParkedEvent] = (
        ParkedEvent.objects.using(alias)
        .annotate(next_attempt=RawSQL(NEXT_ATTEMPT, (), DateTimeField()))
        .alias(label=Concat("aggregate_type", Value(" "), "aggregate_id", output_field=TextField()))
    )
    return events.defer("value").order_by("seq")


def _load_events(seqs: set[int], report: Report) -> list[ParkedEvent]:
    """Return the events in their aggregates' order, and report those whose rows are gone."""
    events = list(_query_events().filter(seq__in=seqs).order_by("aggregate_version", "seq"))
    for seq in sorted(seqs - {event.seq for event in events}):
        report.add_missing(seq)
    return events


def _read_selection(request: HttpRequest, events: QuerySet[ParkedEvent]) -> set[int]:
    """Return an action's events. Django's queryset omits the ticked events that have left the list meanwhile."""
    if forms.BooleanField(required=False).clean(request.POST.get("select_across")):
        return set(events.values_list("seq", flat=True))
    return _parse_seqs(request.POST.getlist(ACTION_CHECKBOX_NAME))


def _parse_seqs(texts: list[str]) -> set[int]:
    if not all(map(_is_seq, texts)):
        raise BadRequest("the selection must consist of the numbers of parked events")
    return set(map(int, texts))


def _is_seq(text: str) -> bool:
    return text.isdecimal() and len(text) <= 18


def _has_failed(event: ParkedEvent) -> bool:
    return event.resolved_at is None and event.reason not in WAITING


def _open_repairs(event: ParkedEvent) -> Repairs:
    return Repairs(AliasDatabase(str(event._state.db)), event.consumer, get_schema())


def _to_rows(events: Iterable[ParkedEvent]) -> list[dict[str, object]]:
    return [
        {
            "event": event,
            "aggregate": _text.format_aggregate(event),
            "state": _text.get_state(event),
            "error": _text.summarize_error(event),
        }
        for event in events
    ]
