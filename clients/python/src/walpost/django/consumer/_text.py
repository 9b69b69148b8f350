"""How the admin prints a parked event."""

import json
import re

from walpost._errors import shorten
from walpost._repairs import REASONS
from walpost.django.consumer.models import ParkedEvent

_JSON_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*+"|\{\s*\}|\[\s*\]|[{}\[\],:]|[^\s{}\[\],:]+')
_DEEPEST_INDENT = 20


def format_count(events: int) -> str:
    return "1 event" if events == 1 else f"{events:,} events"


def format_aggregate(event: ParkedEvent) -> str:
    return shorten(f"{event.aggregate_type} {event.aggregate_id}", 60)


def format_name(event: ParkedEvent) -> str:
    version = "" if event.aggregate_version is None else f", version {event.aggregate_version}"
    return f"{shorten(event.event_type, 60)} of {format_aggregate(event)}{version}, in {event.consumer}"


def summarize_error(event: ParkedEvent) -> str:
    return shorten(event.error.partition("\n")[0], 80)


def format_refusal(message: str) -> str:
    """Return the database's message and its hint as one line."""
    return message.replace("\nHINT:  ", ". ").removesuffix(".")


def get_state(event: ParkedEvent) -> str:
    """Return an unresolved event's reason, or the first word of its resolution."""
    return str(event.reason if event.resolved_at is None else (event.resolution or "resolved").partition(":")[0])


def explain_state(event: ParkedEvent) -> str:
    """Return the rest of a sentence whose subject is the event."""
    state = get_state(event)
    if event.resolved_at is not None:
        done = {"applied": "applied", "discarded": "skipped"}.get(state, f"resolved as {state}")
        return f"has already been {done}"
    if state == "failed" and event.next_attempt is None:
        return "is never retried. Skip it, or apply it with the SQL function continue_at"
    return REASONS.get(state, f"is parked as {state}")


def indent_json(text: str) -> str:
    """Indent JSON, and return other text unchanged. json.dumps would round numbers and drop repeated keys."""
    try:
        json.loads(text)
    except (ValueError, RecursionError):
        return text
    parts = []
    depth = 0
    for token in _JSON_TOKEN.findall(text):
        depth += (token in ("{", "[")) - (token in ("}", "]"))
        line_break = "\n" + "  " * min(depth, _DEEPEST_INDENT)
        if token in ("{", "[", ","):
            parts.append(token + line_break)
        elif token in ("}", "]"):
            parts.append(line_break + token)
        else:
            parts.append(": " if token == ":" else token)
    return "".join(parts)
