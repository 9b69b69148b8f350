"""Watches a consumer's readers from a thread of its own, so that it also sees a handler that hangs."""

import threading
import time
from collections.abc import Hashable, Sequence

from walpost._errors import describe, logger
from walpost._metrics import Metrics
from walpost._reader import Reader, Run

# These are in seconds.
_GAUGE_INTERVAL = 1
_KAFKA_INTERVAL = 5
_UNHEALTHY_AFTER = 60
_CLOSE_TIMEOUT = 6

# The monitor of each group's latest run.
_latest: dict[str, "Monitor"] = {}


class Monitor:
    """Knows one run's health, blocked time, lag and missing topics."""

    def __init__(self, run: Run, readers: Sequence[Reader]) -> None:
        self._group = run.settings.group
        self._topics = [topic for topic in run.settings.topics if not topic.startswith("^")]  # without patterns
        self._readers = readers
        self._stop = run.stop
        self._inspector = run.inspector
        self._metrics = Metrics(self._group)
        self._closed = threading.Event()
        self._blocked_since: dict[Hashable, float] = {}
        self._ends: dict[tuple[str, int], int] = {}
        self._metrics.follow("blocked_seconds", self._measure_blocked)
        _latest[self._group] = self

    def is_healthy(self) -> bool:
        return not self._stop.is_set() and self._measure_blocked() < _UNHEALTHY_AFTER

    def note_fault(self) -> None:
        """Count the consumer as blocked from now on, because its process may live on."""
        self._blocked_since.setdefault("fault", time.monotonic())

    def run(self) -> None:
        try:
            self._watch()
            self._inspector.close()
        finally:
            self._closed.set()
        # prometheus_client's multiprocess mode sees only stored values.
        while _latest[self._group] is self and "fault" in self._blocked_since:
            self._metrics.set("blocked_seconds", self._measure_blocked())
            time.sleep(_GAUGE_INTERVAL)

    def wait_until_closed(self) -> None:
        """Wait for the monitor's last request after a stop, because a process that exits during one can crash."""
        self._closed.wait(_CLOSE_TIMEOUT)

    def _watch(self) -> None:
        kafka_at = 0.0
        while not self._stop.wait(_GAUGE_INTERVAL):
            if time.monotonic() >= kafka_at:
                self._query_kafka()
                kafka_at = time.monotonic() + _KAFKA_INTERVAL
            offsets = self._get_offsets()
            lags = [max(end - offsets[key], 0) for key, end in self._ends.items() if key in offsets]
            self._metrics.set("lag_records", sum(lags))
            self._metrics.set("blocked_seconds", self._measure_blocked())
        if "fault" not in self._blocked_since:
            self._metrics.set("lag_records", 0)
            self._metrics.set("blocked_seconds", 0)

    def _measure_blocked(self) -> float:
        now = time.monotonic()
        steps = [self._blocked_since, *(reader.blocked_since for reader in self._readers)]
        return now - min([now, *(since for each in steps for since in each.copy().values())])

    def _get_offsets(self) -> dict[tuple[str, int], int]:
        return {
            key: partition.get_unread()
            for reader in self._readers
            for key, partition in reader.partitions.copy().items()
            if partition.offset is not None
        }

    def _query_kafka(self) -> None:
        began = time.monotonic()
        try:
            self._inspector.poll()
            missing = [topic for topic in self._topics if not self._stop.is_set() and self._inspector.is_missing(topic)]
            if self._stop.is_set():
                return
            self._metrics.set("missing_topics", len(missing))
            self._ends = self._inspector.fetch_ends(self._get_offsets())
            self._blocked_since.pop("kafka", None)
        except Exception as error:
            if not self._stop.is_set():
                self._blocked_since.setdefault("kafka", began)
                logger.warning("Consumer %s could not query Kafka: %s", self._group, describe(error))
