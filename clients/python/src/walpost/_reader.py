"""The loop that connects a Kafka client to an inbox."""

import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from typing import Any, NamedTuple, cast

import confluent_kafka
from confluent_kafka import KafkaError, KafkaException, TopicPartition

from walpost._errors import ConsumerStoppedError
from walpost._functions import Record
from walpost._inbox import Inbox, describe, logger
from walpost._settings import Settings

# These are in seconds.
_POLL_TIMEOUT = 0.25
_KAFKA_TIMEOUT = 10
_BACKOFF = 1
_COMMIT_INTERVAL = 1
_CHECK_INTERVAL = 5
_RETRY_INTERVAL = 5
_RETRY_TURN = 1  # how long retries may keep new records waiting

_DEFAULT_CONFIG = {
    "logger": logger.getChild("kafka"),
    "topic.metadata.refresh.interval.ms": 10_000,  # by default, a new topic can go unnoticed for five minutes
    "fetch.queue.backoff.ms": 100,  # by default, a full queue pauses fetching for a second
}
_FIXED_CONFIG = {
    "auto.offset.reset": "earliest",
    "allow.auto.create.topics": False,
    # Only the reader commits, because a commit without its mark counts as an operator's reset.
    "enable.auto.commit": False,
    "enable.partition.eof": False,
}

Partition = tuple[str, int]


class Position(NamedTuple):
    """A partition's next offset, and the metadata for its commit."""

    offset: int
    mark: str


class Reader:
    """Reads a partition only while it has a position for it.

    A failure drops the position, and the partition is then opened again, so the database decides where it continues.
    """

    def __init__(self, inbox: Inbox, settings: Settings, stop: threading.Event) -> None:
        self._inbox = inbox
        self._settings = settings
        self._stop = stop
        config: dict[str, Any] = {**_DEFAULT_CONFIG, **settings.kafka, **_FIXED_CONFIG, "group.id": settings.group}
        self._kafka = confluent_kafka.Consumer(config)
        self._assigned: set[Partition] = set()
        self._positions: dict[Partition, Position] = {}
        self._uncommitted: dict[Partition, Position] = {}
        self._commit_at = 0.0
        self._check_at = 0.0
        self._retry_at = 0.0

    def run(self) -> None:
        with closing(self._inbox), closing(self._kafka):  # closing the client revokes its partitions, which commits
            topics = list(self._settings.topics)
            self._kafka.subscribe(topics, on_assign=self._on_assign, on_revoke=self._on_revoke, on_lost=self._on_lost)
            while not self._stop.is_set():
                self._take_turn()

    def _take_turn(self) -> None:
        now = time.monotonic()
        if now >= self._commit_at:
            self._commit()
        with self._attempting("check or open its partitions"):
            if now >= self._check_at:
                self._check()
            if len(self._positions) < len(self._assigned):
                self._open()
        if now >= self._retry_at:
            with self._attempting("retry parked events"):
                self._retry()
        with self._attempting("poll Kafka"):
            self._read()

    @contextmanager
    def _attempting(self, what: str) -> Iterator[None]:
        """Log the block's failure, and back off. The next block gets a new connection."""
        try:
            yield
        except ConsumerStoppedError:
            raise
        except Exception as error:
            self._warn(what, error)
            self._inbox.close()
            time.sleep(_BACKOFF)

    def _warn(self, what: str, error: Exception) -> None:
        logger.warning("Consumer %s could not %s, and will try again: %s", self._settings.group, what, describe(error))

    def _read(self) -> None:
        message = self._kafka.poll(_POLL_TIMEOUT)
        if message is None or self._stop.is_set():
            return
        if problem := message.error():
            if problem.fatal() or problem.code() == KafkaError._FATAL:
                raise ConsumerStoppedError(f"consumer {self._settings.group} has stopped: {problem.str()}")
            logger.warning("Consumer %s is waiting for Kafka: %s", self._settings.group, problem.str())
            return
        partition = cast(Partition, (message.topic(), message.partition()))
        position = self._positions.pop(partition, None)
        if position is None:  # opening the partition fetches the record again
            return
        offset = cast(int, message.offset())
        with self._attempting(f"process {partition[0]}/{partition[1]} offset {offset}"):
            headers = cast(list[tuple[str, bytes | None]], message.headers() or [])
            record = Record(*partition, offset, message.key(), message.value(), headers, message.timestamp()[1])
            self._inbox.receive(position.offset, record)
            self._move(partition, Position(offset + 1, position.mark))

    def _move(self, partition: Partition, position: Position) -> None:
        self._positions[partition] = position
        self._uncommitted[partition] = position

    def _open(self) -> None:
        """Open the assigned partitions that have no position."""
        self._commit()
        closed = [TopicPartition(*partition) for partition in self._assigned - self._positions.keys()]
        for committed in self._kafka.committed(closed, _KAFKA_TIMEOUT):
            if committed.error:
                raise KafkaException(committed.error)
            partition = (committed.topic, committed.partition)
            earliest, _ = self._kafka.get_watermark_offsets(TopicPartition(*partition), _KAFKA_TIMEOUT)
            metadata = read_metadata(committed, self._settings.group)
            sql = self._inbox.sql
            with sql.database.transaction():
                offset, mark, warning = sql.open_partition(*partition, committed.offset, metadata, earliest)
            if warning:
                logger.warning("%s", warning)
            self._kafka.seek(TopicPartition(*partition, offset))
            self._move(partition, Position(offset, mark))
        self._commit()

    def _commit(self) -> None:
        """Commit the positions. If that fails, the records are at worst read again as duplicates."""
        offsets = [TopicPartition(*partition, *position) for partition, position in self._uncommitted.items()]
        try:
            for result in self._kafka.commit(offsets=offsets, asynchronous=False) if offsets else ():
                if result.error:
                    raise KafkaException(result.error)
            self._uncommitted.clear()
        except KafkaException as error:
            self._warn("commit its offsets", error)
        self._commit_at = time.monotonic() + _COMMIT_INTERVAL

    def _check(self) -> None:
        """Fail if the database has lost effects. A pool can hide a failover, and a quiet partition would not notice."""
        positions = self._positions
        self._positions = {}  # after a failure, all partitions are opened again
        sql = self._inbox.sql
        with sql.database.transaction():
            sql.require_version()
            for partition, position in positions.items():
                sql.check_bookmark(*partition, position.offset)
        self._positions = positions
        self._check_at = time.monotonic() + _CHECK_INTERVAL

    def _retry(self) -> None:
        """Retry the parked events that are due. While there are more, retries and new records get equal time."""
        began = time.monotonic()
        self._retry_at = began + _RETRY_INTERVAL
        while not self._stop.is_set() and self._inbox.retry():
            spent = time.monotonic() - began
            if spent > _RETRY_TURN:
                self._retry_at = time.monotonic() + spent
                return

    def _on_assign(self, _: object, partitions: Iterable[TopicPartition]) -> None:
        self._assigned.update((each.topic, each.partition) for each in partitions)

    def _on_revoke(self, kafka: object, partitions: Iterable[TopicPartition]) -> None:
        self._commit()
        self._on_lost(kafka, partitions)

    def _on_lost(self, _: object, partitions: Iterable[TopicPartition]) -> None:
        for each in partitions:
            partition = (each.topic, each.partition)
            self._assigned.discard(partition)
            self._positions.pop(partition, None)
            self._uncommitted.pop(partition, None)


def read_metadata(committed: TopicPartition, group: str) -> str:
    """Return a commit's metadata, with nothing after the consumer's mark.

    confluent-kafka reads metadata up to a NUL, which only it commits. Random bytes thus follow another client's mark.
    """
    try:
        metadata = committed.metadata or ""
    except UnicodeDecodeError as error:
        metadata = error.object.decode(errors="replace")
    mark = f"walpost:{group}"
    return mark if metadata.startswith(mark) else metadata
