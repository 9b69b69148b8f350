"""The messages that say what became of each event of an action."""

from collections import defaultdict
from typing import NamedTuple

from django.contrib import messages
from django.http import HttpRequest

from walpost._repairs import RISKY
from walpost.django.consumer._text import explain_state, format_count, format_name, format_refusal, get_state
from walpost.django.consumer.models import ParkedEvent

_MOST_NAMES = 10


class _Outcome(NamedTuple):
    """What became of some events. The code is their message's tag, and the cause says why they were left."""

    code: str
    cause: str


class Report:
    """Groups an action's events by their outcome, and shows one message for each group."""

    def __init__(self) -> None:
        self._done: list[str] = []
        self._left: defaultdict[_Outcome, list[str]] = defaultdict(list)

    def add_done(self, event: ParkedEvent) -> None:
        self._done.append(format_name(event))

    def add_left(self, event: ParkedEvent) -> None:
        """Add an event whose state explains why the action has left it."""
        state = get_state(event)
        advice = ". To retry one, open its own page" if state in RISKY else ""
        self._left[_Outcome(state, explain_state(event) + advice)].append(format_name(event))

    def add_refused(self, event: ParkedEvent, message: str) -> None:
        name = f"{format_name(event)} ({format_refusal(message)})"
        self._left[_Outcome("refused", "was refused by the database")].append(name)

    def add_uncounted(self, event: ParkedEvent) -> None:
        self._left[_Outcome("uncounted", "has failed only after the confirmation was shown")].append(format_name(event))

    def add_missing(self, seq: int) -> None:
        self._left[_Outcome("missing", "is no longer in the table parked_events")].append(f"row {seq}")

    def show(self, request: HttpRequest, result: str) -> None:
        if self._done:
            messages.success(request, f"{result}: {_list_names(self._done)}.", extra_tags="done")
        for outcome, names in self._left.items():
            subject = "It" if len(names) == 1 else "Each"
            text = f"Left unchanged: {_list_names(names)}. {subject} {outcome.cause}."
            messages.warning(request, text, extra_tags=outcome.code)


def _list_names(names: list[str]) -> str:
    more = [f"and {len(names) - _MOST_NAMES:,} more"] if len(names) > _MOST_NAMES else []
    return f"{format_count(len(names))} ({'; '.join(names[:_MOST_NAMES] + more)})"
