"""A reader's Kafka client. Every method can block. Only a consumer that runs imports this module."""

import threading
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, cast

import confluent_kafka
from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, KafkaError, KafkaException, TopicPartition

from walpost._errors import ConsumerStoppedError, logger
from walpost._functions import Headers, Record
from walpost._settings import Settings

# These are in seconds.
_POLL_TIMEOUT = 0.25
_TIMEOUT = 10
_MONITOR_TIMEOUT = 5  # close waits for the monitor's request

_DEFAULT_CONFIG = {
    "logger": logger.getChild("kafka"),
    "topic.metadata.refresh.interval.ms": 10_000,  # by default, a new topic can go unnoticed for five minutes
    # By default, the client prefetches 64 MB, and a full queue pauses fetching for a second.
    "queued.max.messages.kbytes": 256,
    "message.max.bytes": 256 * 1024,  # the least size of a fetch; a larger record arrives all the same
    "fetch.queue.backoff.ms": 10,
}
_FIXED_CONFIG = {
    "auto.offset.reset": "earliest",
    "allow.auto.create.topics": False,
    # Only the reader commits, because a commit without its mark counts as an operator's reset.
    "enable.auto.commit": False,
    "enable.partition.eof": False,
}

# A topic, and the number of one of its partitions.
Key = tuple[str, int]
Listener = Callable[[list[Key]], None]


class Client:
    """One member of the consumer's group. The monitor's thread calls fetch_ends and count_missing_topics."""

    def __init__(self, settings: Settings, number: int) -> None:
        config: dict[str, Any] = {**_DEFAULT_CONFIG, **settings.kafka, **_FIXED_CONFIG, "group.id": settings.group}
        if number and config.get("group.instance.id"):  # members with the same id would fence each other
            config["group.instance.id"] = f"{config['group.instance.id']}-{number}"
        self._settings = settings
        self._kafka = confluent_kafka.Consumer(config)
        self._monitoring = threading.Lock()

    def subscribe(self, on_assign: Listener, on_revoke: Listener, on_lost: Listener) -> None:
        def adapt(listener: Listener) -> Callable[[object, Iterable[TopicPartition]], None]:
            return lambda _, partitions: listener([(each.topic, each.partition) for each in partitions])

        topics = list(self._settings.topics)
        self._kafka.subscribe(topics, on_assign=adapt(on_assign), on_revoke=adapt(on_revoke), on_lost=adapt(on_lost))

    def close(self) -> None:
        """Leave the group, which revokes the partitions."""
        with self._monitoring:
            self._kafka.close()

    def fetch(self, limit: int, wait: bool) -> list[Record]:
        """Return the records that the client has already, or wait briefly for one. This also runs the listeners."""
        first = self._kafka.poll(_POLL_TIMEOUT if wait else 0)
        if first is None:
            return []
        records = []
        for message in [first, *self._kafka.consume(limit - 1, 0)]:
            if problem := message.error():
                if problem.fatal() or problem.code() == KafkaError._FATAL:
                    raise ConsumerStoppedError(f"consumer {self._settings.group} has stopped: {problem.str()}")
                logger.warning("Consumer %s is waiting for Kafka: %s", self._settings.group, problem.str())
                continue
            place = cast(tuple[str, int, int], (message.topic(), message.partition(), message.offset()))
            headers = cast(Headers, message.headers() or [])
            records.append(Record(*place, message.key(), message.value(), headers, message.timestamp()[1]))
        return records

    def fetch_starts(self, keys: Collection[Key]) -> dict[Key, tuple[int, str, int]]:
        """Return each partition's committed offset, that commit's metadata, and the earliest offset."""
        earliest = self._list_offsets(keys, OFFSET_BEGINNING, _TIMEOUT)
        committed = _by_key(self._kafka.committed([TopicPartition(*key) for key in keys], _TIMEOUT))
        group = self._settings.group
        return {key: (each.offset, read_metadata(each, group), earliest[key]) for key, each in committed.items()}

    def get_positions(self, keys: Collection[Key]) -> dict[Key, int]:
        """Return the client's next offsets, which are past any transaction markers."""
        positions = self._kafka.position([TopicPartition(*key) for key in keys])
        return {(each.topic, each.partition): each.offset for each in positions}

    def pause(self, key: Key) -> None:
        self._kafka.pause([TopicPartition(*key)])

    def resume_at(self, key: Key, offset: int) -> None:
        self._kafka.resume([TopicPartition(*key)])  # a pause outlasts a rebalance
        self._kafka.seek(TopicPartition(*key, offset))

    def commit(self, offsets: Mapping[Key, tuple[int, str]]) -> None:
        """Commit each partition's offset with its metadata."""
        partitions = [TopicPartition(*key, *offset) for key, offset in offsets.items()]
        _by_key(self._kafka.commit(offsets=partitions, asynchronous=False))

    def fetch_ends(self, keys: Collection[Key]) -> dict[Key, int]:
        with self._monitoring:
            return self._list_offsets(keys, OFFSET_END, _MONITOR_TIMEOUT) if keys else {}

    def count_missing_topics(self) -> int:
        missing = 0
        for topic in self._settings.topics:
            if topic.startswith("^"):  # a pattern
                continue
            with self._monitoring:
                error = self._kafka.list_topics(topic, _MONITOR_TIMEOUT).topics[topic].error
            if error and error.code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                raise KafkaException(error)
            missing += bool(error)
        return missing

    def _list_offsets(self, keys: Collection[Key], end: int, timeout: float) -> dict[Key, int]:
        """Ask each broker once, since every request waits for the fetch that is in flight."""
        found = self._kafka.offsets_for_times([TopicPartition(*key, end) for key in keys], timeout)
        return {key: each.offset for key, each in _by_key(found).items()}


def _by_key(partitions: Collection[TopicPartition]) -> dict[Key, TopicPartition]:
    """Index a response, or raise the first error in it."""
    for each in partitions:
        if each.error:
            raise KafkaException(each.error)
    return {(each.topic, each.partition): each for each in partitions}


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
