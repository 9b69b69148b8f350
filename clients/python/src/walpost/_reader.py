"""The loop that connects a Kafka client to an inbox. Threads and asynchronous tasks run the same loop."""

import math
import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import islice, takewhile
from typing import TYPE_CHECKING, Any
from uuid import UUID

from walpost import _metrics
from walpost._errors import ConsumerStoppedError, describe, logger
from walpost._functions import OutdatedTablesError, Record
from walpost._inbox import Inbox
from walpost._settings import Settings
from walpost._stored_types import StoredTypes

if TYPE_CHECKING:
    from walpost._kafka import Inspector, Key

# Offload calls a function that blocks, with its arguments. A task passes it to a thread, and a thread just calls it.
Offload = Callable[..., Any]

# These are in seconds.
_BACKOFF = 1
_COMMIT_INTERVAL = 1
_POLL_INTERVAL = 1  # while fetched records wait, so that the group keeps this member
_CHECK_INTERVAL = 5
_LOCKED_INTERVAL = 5
_POLL_RECOVERY = 5  # how long polls must succeed after a failure, because those of closed partitions prove nothing
_RETRY_INTERVAL = 5
_GAUGE_INTERVAL = 30
_RETRY_TURN = 0.01  # how long retries may keep new records waiting
_QUICK_TURN = 0.1  # after a shorter turn, the next begins as soon as the fetched records are done
_RELEASE_TURN = 5  # how long the events that a record releases may keep the next record waiting
_BATCH_DURATION = 1

_FETCH_SIZE = 500
_LONGEST_IGNORED_RUN = 100  # so many consecutive records without a handler share a transaction, also without batch


@dataclass
class Partition:
    """An assigned partition. It is open while it has a mark, the metadata for its commits."""

    offset: int | None = None  # of the first unfinished record
    mark: str | None = None
    open_at: float = 0
    markers_end: int = 0  # the client's offset when it last had no record, which can be past transaction markers
    singles: int = 0  # how many records of a failed batch must still run one by one

    def get_unread(self) -> int:
        """Return the first offset that can hold an unfinished record."""
        return max(self.offset or 0, self.markers_end)


@dataclass
class Run:
    """What the readers and the monitor of one start of a consumer share."""

    settings: Settings
    stop: threading.Event
    types: StoredTypes
    inspector: "Inspector"
    waits_for_tables: bool
    started: threading.Event = field(default_factory=threading.Event)


class Reader:
    """Reads a partition only while it is open.

    A failure closes the partition, and it is then opened again, so the database decides where it continues.
    """

    def __init__(self, number: int, inbox: Inbox, run: Run) -> None:
        self._number = number
        self._inbox = inbox
        self._run = run
        self._settings = run.settings
        self._stop = run.stop
        self._metrics = _metrics.Metrics(run.settings.group)
        self._earliest: dict[Key, int] = {}  # as Kafka has reported since the last poll
        self._fetched: dict[Key, deque[Record]] = {}
        self._uncommitted: dict[Key, tuple[int, str]] = {}
        self._batch_size = 1
        self._is_retrying = False  # whether the last turn was quick, and has left parked events that may be due
        self._due: UUID | None = None  # the one that follows the last turn's event
        self._commit_at = self._poll_at = self._check_at = self._retry_at = self._open_at = 0.0
        self._poll_failed_at = -math.inf
        self._gauges_at = 0.0 if number == 0 and _metrics.ENABLED else math.inf
        # The monitor's thread reads these.
        self.partitions: dict[Key, Partition] = {}
        self.blocked_since: dict[Hashable, float] = {}

    def run(self, offload: Offload) -> None:
        self._offload = offload
        try:
            if self._prepare(self._prepare_tables, "use its tables") and self._prepare(self._connect, "reach Kafka"):
                self._consume()
        finally:
            self.blocked_since.clear()
            self._inbox.close()

    def _prepare(self, step: Callable[[], None], what: str) -> bool:
        """Repeat a step of the start until it succeeds. Return False if the consumer stops first."""
        while not self._stop.is_set():
            with self._attempting(what):
                step()
                return True
            self._offload(self._stop.wait, _BACKOFF)
        return False

    def _prepare_tables(self) -> None:
        sql = self._inbox.sql
        with sql.database.transaction():
            try:
                sql.require_version()
            except OutdatedTablesError as error:
                # Only the start waits. Tables that vanish later may return half filled, from a dump.
                if self._run.waits_for_tables:
                    raise RuntimeError(str(error)) from None
                raise
            sql.refuse_changed_schema()
        self._run.types.store_if_due(sql)

    def _connect(self) -> None:
        from walpost._kafka import Client

        self._kafka: Client = self._offload(Client, self._settings, self._number, self._stop)

    def _consume(self) -> None:
        try:
            self._offload(self._kafka.subscribe, self._on_assign, self._on_revoke, self._on_lost)
            while not self._stop.is_set():
                self._take_turn()
        finally:
            self._offload(self._kafka.close)

    def _take_turn(self) -> None:
        now = time.monotonic()
        if now >= self._commit_at:
            self._offload(self._commit)
        if self._stop.is_set():
            return
        if now >= self._check_at:
            self._check()
        if now >= self._open_at:
            self._open()
        if now >= self._retry_at or (self._is_retrying and not self._fetched):
            self._retry()
        if now >= self._gauges_at:
            self._read_gauges()
        if self._stop.is_set():  # a poll would wait for a commit that the stop has left running
            return
        if now >= self._poll_at or not self._fetched:
            self._offload(self._fetch)
        if self._fetched and not self._stop.is_set():
            self._process()

    @contextmanager
    def _attempting(self, what: str, step: Hashable = None) -> Iterator[None]:
        """Log the block's failure, after which the next block gets a new connection.

        The step counts as blocked from its first attempt until one succeeds.
        """
        self.blocked_since.setdefault(step or what, time.monotonic())
        try:
            yield
        except ConsumerStoppedError:
            raise
        except Exception as error:
            self._warn(what, error)
            self._inbox.close()
        else:
            del self.blocked_since[step or what]

    def _warn(self, what: str, error: Exception) -> None:
        logger.warning("Consumer %s could not %s, and will try again: %s", self._settings.group, what, describe(error))

    def _fetch(self) -> None:
        """Poll the client, and keep the records of open partitions. Opening a partition fetches its records again."""
        is_idle = not self._fetched
        self._earliest.clear()
        try:
            limit = max(_FETCH_SIZE, self._batch_size) if is_idle else 1
            records, has_failed = self._kafka.fetch(limit, may_wait=is_idle and not self._is_retrying)
            if records or self._is_spare_member():
                self.blocked_since.pop("group", None)
            if has_failed:
                self._note_refusal()
            if is_idle and not records:
                self._pass_markers()
        except ConsumerStoppedError:
            raise
        except Exception as error:
            self._warn("poll Kafka", error)
            self._poll_failed_at = time.monotonic()
            self.blocked_since.setdefault("poll", self._poll_failed_at)
            self._close(self._get_open())  # the failed call may have taken records from the client
            self._stop.wait(_BACKOFF)
            return
        if time.monotonic() > self._poll_failed_at + _POLL_RECOVERY:
            self.blocked_since.pop("poll", None)
        open_keys = self._get_open()
        for record in records:
            if (key := (record.topic, record.partition)) in open_keys:
                self._fetched.setdefault(key, deque()).append(record)
        self._poll_at = time.monotonic() + _POLL_INTERVAL

    def _is_spare_member(self) -> bool:
        """Report whether a reader that was refused has joined its group since, and has got no partition."""
        since = self.blocked_since.get("group")
        if since is None or self.partitions or time.monotonic() < since + _CHECK_INTERVAL:  # leaving takes a moment
            return False
        return self._kafka.has_joined_silently()

    def _pass_markers(self) -> None:
        """Note how far the client has read in each partition without finding a record."""
        positions = self._kafka.get_positions(self._get_open())
        moved = {key: offset for key, offset in positions.items() if offset > self.partitions[key].get_unread()}
        for key, earliest in self._run.inspector.fetch_earliest(moved).items():
            if self.partitions[key].get_unread() < earliest:
                self._close([key], 0)
            else:
                self.partitions[key].markers_end = moved[key]

    def _take_records(self, key: "Key", waiting: deque[Record]) -> list[Record]:
        """Take the partition's next record or batch, but nothing beyond records that have expired unread.

        The client passes over those silently, as it does over compacted records and transaction markers.
        """
        partition = self.partitions[key]
        size = 1 if partition.singles else max(self._batch_size, self._count_ignored(waiting))
        unread = partition.get_unread()
        records: list[Record] = []
        while waiting and len(records) < size:
            if unread < waiting[0].offset:
                if key not in self._earliest:
                    self._earliest = self._offload(self._run.inspector.fetch_earliest, [key, *self._fetched])
                if unread < self._earliest[key]:
                    break
            records.append(waiting.popleft())
            unread = records[-1].offset + 1
        return records

    def _count_ignored(self, waiting: deque[Record]) -> int:
        return len(list(takewhile(self._inbox.seems_ignored, islice(waiting, _LONGEST_IGNORED_RUN))))

    def _process(self) -> None:
        """Process the next record or batch of one partition. The partitions take turns."""
        key = next(iter(self._fetched))
        waiting = self._fetched.pop(key)
        partition = self.partitions[key]
        position = partition.offset
        assert position is not None
        due = None
        with self._attempting(f"process {key[0]}/{key[1]} offset {waiting[0].offset}", key):
            records = self._take_records(key, waiting)
            began = time.monotonic()
            if not records:
                waiting.clear()
                self._offload(self._close, [key], 0)  # opening it reports the loss
            elif len(records) == 1:
                due = self._inbox.receive(position, records[0])
                partition.singles = max(partition.singles - 1, 0)
                self._advance(key, records, began)
            elif self._inbox.receive_batch(position, records, may_call_handlers=len(records) <= self._batch_size):
                self._advance(key, records, began)
            else:
                waiting.extendleft(reversed(records))
                partition.singles = len(records)
        if key in self.blocked_since:
            self._offload(self._close, [key])
        elif waiting:
            self._fetched[key] = waiting
        if due is not None:
            self._release(due)

    def _advance(self, key: "Key", records: list[Record], began: float) -> None:
        """Move past the records, and size the next batch from the time that they took."""
        self._move(key, records[-1].offset + 1)
        fitting = len(records) * _BATCH_DURATION / max(time.monotonic() - began, 1e-6)
        self._batch_size = max(1, min(int(fitting), self._settings.batch))

    def _move(self, key: "Key", offset: int) -> None:
        partition = self.partitions[key]
        assert partition.mark is not None
        partition.offset = offset
        partition.markers_end = 0
        self._uncommitted[key] = (offset, partition.mark)

    def _release(self, due: UUID | None) -> None:
        """Apply the parked events that follow a record. The retries take over what the turn leaves."""
        deadline = time.monotonic() + _RELEASE_TURN
        with self._attempting("retry parked events"):
            while due is not None and not self._stop.is_set():
                if time.monotonic() > deadline:
                    self._retry_at = 0
                    return
                delivery = self._inbox.retry(due)
                due = delivery.due if delivery else None

    def _retry(self) -> None:
        """Retry the parked events that are due. New records then get equal time, or one fetch after a quick turn."""
        began = time.monotonic()
        self._retry_at = began + _RETRY_INTERVAL
        self._is_retrying = False
        due, self._due = self._due, None
        with self._attempting("retry parked events"):
            while not self._stop.is_set():
                delivery = self._inbox.retry(due)
                if delivery is None and due is None:
                    return
                due = delivery.due if delivery else None
                spent = time.monotonic() - began
                if spent > _RETRY_TURN:
                    self._retry_at = time.monotonic() + spent
                    self._is_retrying, self._due = spent < _QUICK_TURN, due
                    return

    def _get_open(self) -> set["Key"]:
        return {key for key, partition in self.partitions.items() if partition.mark is not None}

    def _open(self) -> None:
        """Open the closed partitions whose time has come. At the consumer's start, also make its failed events due."""
        now = time.monotonic()
        keys = [key for key, each in self.partitions.items() if each.mark is None and each.open_at <= now]
        with self._attempting("open its partitions"):
            if keys:
                self._offload(self._commit)
                if self._stop.is_set():
                    return
                for key, start in self._offload(self._kafka.fetch_starts, keys).items():
                    self._open_partition(key, *start)
                self._offload(self._commit)
            if self._get_open() and not self._run.started.is_set():
                with self._inbox.sql.database.transaction():
                    self._inbox.sql.retry_events()
                self._run.started.set()
                self._retry_at = 0
            closed = [each.open_at for each in self.partitions.values() if each.mark is None]
            self._open_at = min(closed, default=math.inf)
            return
        self._open_at = time.monotonic() + _BACKOFF

    def _open_partition(self, key: "Key", group_offset: int, metadata: str, earliest: int) -> None:
        partition = self.partitions[key]
        if partition.offset is None:
            partition.offset = max(group_offset, earliest)
        sql = self._inbox.sql
        with sql.database.transaction():
            opening = sql.open_partition(*key, group_offset, metadata, earliest)
        if opening is None:
            message = "Consumer %s waits for %s/%s, whose bookmark another instance has locked"
            logger.warning(message, self._settings.group, *key)
            self.blocked_since.setdefault(("locked", key), time.monotonic())
            self._offload(self._close, [key], _LOCKED_INTERVAL)
            return
        self.blocked_since.pop(("locked", key), None)
        if opening.warning:
            logger.warning("%s", opening.warning)
        self._metrics.count_lost(opening.lost_records)
        self._offload(self._kafka.resume_at, key, opening.offset)
        partition.mark = opening.mark
        self._move(key, opening.offset)

    def _close(self, keys: Collection["Key"], delay: float = _BACKOFF) -> None:
        """Stop reading these partitions, and open them again after the delay."""
        for key in keys:
            partition = self.partitions[key]
            partition.mark = None
            partition.open_at = time.monotonic() + delay
            self._open_at = min(self._open_at, partition.open_at)
            self._fetched.pop(key, None)
            self._kafka.pause(key)

    def _commit(self) -> None:
        """Commit the positions. If that fails, the records are at worst read again as duplicates."""
        try:
            if self._uncommitted:
                self.blocked_since.setdefault("commit", time.monotonic())
                self._kafka.commit(self._uncommitted)
            self._uncommitted.clear()
            self.blocked_since.pop("commit", None)
        except Exception as error:
            self._warn("commit its offsets", error)
        self._commit_at = time.monotonic() + _COMMIT_INTERVAL

    def _check(self) -> None:
        """Close all partitions if the database has lost effects, which a pool can hide from a quiet partition.

        Also store the handlers' types when they are due.
        """
        with self._attempting("check its partitions"):
            sql = self._inbox.sql
            with sql.database.transaction():
                sql.require_version()
                for key, partition in self.partitions.items():
                    if partition.mark is not None and partition.offset is not None:
                        sql.check_bookmark(*key, partition.offset)
            self._run.types.store_if_due(sql)
            self._check_at = time.monotonic() + _CHECK_INTERVAL
            return
        self._check_at = time.monotonic() + _BACKOFF  # before the partitions are opened again
        self._offload(self._close, self._get_open())

    def _read_gauges(self) -> None:
        self._gauges_at = time.monotonic() + _GAUGE_INTERVAL
        try:
            with self._inbox.sql.database.transaction():
                self._metrics.set_unapplied(self._inbox.sql.count_unapplied())
        except Exception as error:  # a role without privileges on the views can still consume
            self._warn("count its parked events", error)
            self._inbox.close()

    def _note_refusal(self) -> None:
        """Count the reader as blocked until its next assignment or record. Kafka reports a refusal only once."""
        self.blocked_since.setdefault("group", time.monotonic())

    def _on_assign(self, keys: list["Key"]) -> None:
        self._forget(keys)
        self.partitions.update((key, Partition()) for key in keys)
        self.blocked_since.pop("group", None)
        self._open_at = 0

    def _on_revoke(self, keys: list["Key"]) -> None:
        self._commit()
        self._forget(keys)

    def _on_lost(self, keys: list["Key"]) -> None:
        self._note_refusal()  # prefetched records may have followed the error that has cost the membership
        self._forget(keys)

    def _forget(self, keys: list["Key"]) -> None:
        for key in keys:
            self.partitions.pop(key, None)
            self._fetched.pop(key, None)
            self._uncommitted.pop(key, None)
            self.blocked_since.pop(key, None)
            self.blocked_since.pop(("locked", key), None)
