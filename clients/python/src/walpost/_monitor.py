"""Watches a consumer's readers from a thread of its own, so that it also sees a handler that hangs."""

import threading
import time
from collections.abc import Hashable, Sequence

from walpost._errors import describe, logger
from walpost._metrics import Metrics
from walpost._reader import Reader

# These are in seconds.
_GAUGE_INTERVAL = 1
_KAFKA_INTERVAL = 5
_UNHEALTHY_AFTER = 60


class Monitor:
    """Knows one run's health, blocked time, lag and missing topics."""

    def __init__(self, group: str, readers: Sequence[Reader], stop: threading.Event) -> None:
        self._group = group
        self._readers = readers
        self._stop = stop
        self._metrics = Metrics(group)
        self._blocked_since: dict[Hashable, float] = {}
        self._ends: dict[tuple[str, int], int] = {}
        self._metrics.follow("blocked_seconds", self._measure_blocked)

    def is_healthy(self) -> bool:
        return not self._stop.is_set() and self._measure_blocked() < _UNHEALTHY_AFTER

    def note_fault(self) -> None:
        """Count the consumer as blocked from now on, because its process may live on."""
        self._blocked_since.setdefault("fault", time.monotonic())

    def run(self) -> None:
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

    def _measure_blocked(self) -> float:
        now = time.monotonic()
        steps = [self._blocked_since]
        steps += [reader.blocked_since for reader in self._readers if reader.client is not None]
        return now - min([now, *(since for each in steps for since in each.copy().values())])

    def _get_offsets(self) -> dict[tuple[str, int], int]:
        return {
            key: max(partition.offset, partition.markers_end)
            for reader in self._readers
            for key, partition in reader.partitions.copy().items()
            if partition.offset is not None
        }

    def _query_kafka(self) -> None:
        client = self._readers[0].client
        if client is None:
            return
        began = time.monotonic()
        try:
            self._metrics.set("missing_topics", client.count_missing_topics())
            self._ends = client.fetch_ends(self._get_offsets())
            self._blocked_since.pop("kafka", None)
        except Exception as error:
            if not self._stop.is_set():
                self._blocked_since.setdefault("kafka", began)
                logger.warning("Consumer %s could not query Kafka: %s", self._group, describe(error))
