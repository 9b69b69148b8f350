"""A consumer's metrics, if prometheus_client is installed. Their names and labels are those of outboxprom in Go."""

import threading
from collections.abc import Callable
from functools import cache
from importlib.util import find_spec
from typing import Any

from walpost._database import Rows

ENABLED = find_spec("prometheus_client") is not None

_REASONS = ("gap", "failed", "crash", "held", "too_old", "unhandled")
_OUTCOMES = ("applied", "ignored", "duplicate", "stale", "parked", "held", "too_old")
_registering = threading.Lock()


class _Absent:
    """Stands for any metric without prometheus_client."""

    def _discard(self, *_: object) -> "_Absent":
        return self

    __getitem__ = labels = inc = set = set_function = observe = _discard


@cache
def _register() -> Any:
    """Register the metrics, and return them by their short names."""
    if not ENABLED:
        return _Absent()
    from prometheus_client import Counter, Gauge, Histogram

    metrics: dict[str, Any] = {}

    def add(kind: Callable[..., Any], name: str, text: str, *labels: str, **options: object) -> None:
        metrics[name] = kind(f"walpost_consumer_{name}", text, ["consumer", *labels], **options)

    shared = {"multiprocess_mode": "liveall"}  # a series for each live process, of which the alerts take the largest
    add(Counter, "messages", "Events processed, by outcome.", "outcome")
    add(Counter, "attempts", "Runs of the handler: applied or failed.", "class")
    add(Counter, "lost_records", "Records that expired unread, or that the database has no bookmark for.")
    buckets = [0.0005 * 4**power for power in range(9)]
    add(Histogram, "process_seconds", "Time to process an event, including retries.", buckets=buckets)
    add(Gauge, "parked", "Unresolved parked events, by reason.", "reason", **shared)
    add(Gauge, "gap_oldest_seconds", "Age of the oldest event that waits for an earlier version.", **shared)
    add(Gauge, "stale_events", "Events of the last day whose aggregate had passed their version.", **shared)
    add(Gauge, "missing_topics", "Topics of this instance that do not exist in Kafka.", **shared)
    add(Gauge, "lag_records", "Unfinished records in this instance's partitions.", multiprocess_mode="livesum")
    add(Gauge, "blocked_seconds", "Longest time that a step has been running or failing.", **shared)
    return metrics


class Metrics:
    """The series of one consumer. The first instance registers the metrics with the default registry."""

    def __init__(self, group: str) -> None:
        with _registering:
            self._all = _register()
        self._group = group
        self._messages = {outcome: self._all["messages"].labels(group, outcome) for outcome in _OUTCOMES}
        self._attempts = {kind: self._all["attempts"].labels(group, kind) for kind in ("applied", "failed")}
        self._seconds = self._all["process_seconds"].labels(group)
        self._lost = self._all["lost_records"].labels(group)

    def count_event(self, outcome: str, reason: str | None, seconds: float) -> None:
        if outcome == "gap":
            outcome = reason if reason in ("held", "too_old") else "parked"
        self._messages["applied" if outcome == "apply" else outcome].inc()
        self._seconds.observe(seconds)

    def count_attempts(self, kind: str, number: int) -> None:
        self._attempts[kind].inc(number)

    def count_lost(self, records: int) -> None:
        self._lost.inc(records)

    def set_unapplied(self, rows: Rows) -> None:
        """Set the gauges of the tables from the rows of Functions.count_unapplied."""
        events = {reason: number for reason, number, _ in rows}
        for reason in _REASONS:
            self._all["parked"].labels(self._group, reason).set(events.get(reason, 0))
        self.set("stale_events", events.get("stale", 0))
        self.set("gap_oldest_seconds", sum(age for reason, _, age in rows if reason == "gap"))

    def set(self, gauge: str, value: float) -> None:
        self._all[gauge].labels(self._group).set(value)

    def follow(self, gauge: str, read: Callable[[], float]) -> None:
        """Compute a gauge at each scrape. prometheus_client's multiprocess mode sees only what set has stored."""
        self._all[gauge].labels(self._group).set_function(read)
