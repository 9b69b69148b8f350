"""A consumer's Kafka clients. Every method can block. Only a consumer that runs imports this module."""

import struct
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import Future, wait
from contextlib import contextmanager
from typing import Any, cast

import confluent_kafka
from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, KafkaError, KafkaException, TopicPartition

from walpost._errors import ConsumerStoppedError, logger
from walpost._functions import Headers, Record
from walpost._settings import Settings

# These are in seconds.
_POLL_TIMEOUT = 0.25
_TIMEOUT = 10
_INSPECTOR_TIMEOUT = 5
_STOP_TIMEOUT = 8  # for the last commit and for leaving the group, together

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
_MISSING = (KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._UNKNOWN_TOPIC, KafkaError._UNKNOWN_PARTITION)

# A topic, and the number of one of its partitions.
Key = tuple[str, int]
Listener = Callable[[list[Key]], None]


class Client:
    """One member of the consumer's group."""

    def __init__(self, settings: Settings, number: int, stop: threading.Event) -> None:
        instance = settings.kafka.get("group.instance.id")
        # Members with the same id would fence each other.
        self._kafka = _connect(settings, {"group.instance.id": f"{instance}-{number}"} if number and instance else {})
        self._settings = settings
        self._stop = stop
        self._is_in_listener = False
        self._deadline: float | None = None
        self._busy = threading.Lock()  # close must not overtake a commit that was left running

    def subscribe(self, on_assign: Listener, on_revoke: Listener, on_lost: Listener) -> None:
        def adapt(listener: Listener) -> Callable[[object, Iterable[TopicPartition]], None]:
            def listen(_: object, partitions: Iterable[TopicPartition]) -> None:
                self._is_in_listener = True
                try:
                    listener([(each.topic, each.partition) for each in partitions])
                finally:
                    self._is_in_listener = False

            return listen

        topics = list(self._settings.topics)
        self._kafka.subscribe(topics, on_assign=adapt(on_assign), on_revoke=adapt(on_revoke), on_lost=adapt(on_lost))

    def close(self) -> None:
        """Leave the group, which revokes the partitions."""
        self._deadline = self._deadline or time.monotonic() + _STOP_TIMEOUT
        try:
            self._call_until_deadline(self._kafka.close)
        except TimeoutError as error:
            logger.warning("Consumer %s could not leave its group: %s", self._settings.group, error)

    def fetch(self, limit: int, may_wait: bool) -> tuple[list[Record], bool]:
        """Return the records that the client has already, or wait briefly for one. This also runs the listeners.

        The second result is true if an error other than a missing topic has followed the last record.
        """
        first = self._kafka.poll(_POLL_TIMEOUT if may_wait else 0)
        if first is None:
            return [], False
        records = []
        has_failed = False
        # After an error, a further call could run the assignment that ends it before the caller has seen it.
        for message in [first] if first.error() else [first, *self._kafka.consume(limit - 1, 0)]:
            if problem := message.error():
                if problem.fatal() or problem.code() == KafkaError._FATAL:
                    raise ConsumerStoppedError(f"consumer {self._settings.group} has stopped: {problem.str()}")
                logger.warning("Consumer %s is waiting for Kafka: %s", self._settings.group, problem.str())
                has_failed = has_failed or problem.code() not in _MISSING
                continue
            has_failed = False
            place = cast(tuple[str, int, int], (message.topic(), message.partition(), message.offset()))
            headers = cast(Headers, message.headers() or [])
            records.append(Record(*place, message.key(), message.value(), headers, message.timestamp()[1]))
        return records, has_failed

    def has_joined_silently(self) -> bool:
        """Report whether this is a member under the protocol "consumer", which announces no empty assignment."""
        if {**_DEFAULT_CONFIG, **self._settings.kafka}.get("group.protocol") != "consumer":
            return False
        # Only this serialized form has the member's epoch, which is positive while the group has accepted it.
        magic, epoch = struct.unpack_from("=7si", self._kafka.consumer_group_metadata())
        return bool(magic == b"CGMDv2:" and epoch > 0)

    def fetch_starts(self, keys: Collection[Key]) -> dict[Key, tuple[int, str, int]]:
        """Return each partition's committed offset, that commit's metadata, and the earliest offset."""
        earliest = _list_offsets(self._kafka, keys, OFFSET_BEGINNING, _TIMEOUT)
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
        self._call_until_deadline(lambda: _by_key(self._kafka.commit(offsets=partitions, asynchronous=False)))

    def _call_until_deadline(self, call: Callable[[], object]) -> None:
        """Run a call that has no timeout. Once the consumer stops, leave it to its thread after a few seconds."""
        if self._is_in_listener:  # the client lets no other thread in until the listener returns
            call()
            return
        result: Future[object] = Future()

        def run() -> None:
            try:
                with self._busy:
                    result.set_result(call())
            except Exception as error:
                result.set_exception(error)

        threading.Thread(target=run, name=f"{self._settings.group}-kafka", daemon=True).start()
        while not wait([result], _POLL_TIMEOUT).done:
            if self._deadline is None and self._stop.is_set():
                self._deadline = time.monotonic() + _STOP_TIMEOUT
            if self._deadline is not None and time.monotonic() > self._deadline:
                raise TimeoutError("Kafka does not respond, and the consumer is stopping")
        result.result()


class Inspector:
    """A client that joins no group, for the questions of the monitor and the readers.

    On a reader's client, each question would wait for the fetch that is in flight, and delay the next.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._kafka: confluent_kafka.Consumer | None = None
        self._changed = threading.Condition()
        self._users = 0
        self._is_closed = False

    def close(self) -> None:
        with self._changed:
            self._is_closed = True
            self._changed.wait_for(lambda: not self._users)
            if self._kafka is not None:
                self._kafka.close()

    def poll(self) -> None:
        """Run the client's callbacks, which log and may fetch a token."""
        with self._using() as kafka:
            kafka.poll(0)

    def fetch_earliest(self, keys: Collection[Key]) -> dict[Key, int]:
        return self._fetch_offsets(keys, OFFSET_BEGINNING)

    def fetch_ends(self, keys: Collection[Key]) -> dict[Key, int]:
        return self._fetch_offsets(keys, OFFSET_END)

    def is_missing(self, topic: str) -> bool:
        with self._using() as kafka:
            error = kafka.list_topics(topic, _INSPECTOR_TIMEOUT).topics[topic].error
        if error and error.code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
            raise KafkaException(error)
        return bool(error)

    def _fetch_offsets(self, keys: Collection[Key], end: int) -> dict[Key, int]:
        if not keys:
            return {}
        with self._using() as kafka:
            return _list_offsets(kafka, keys, end, _INSPECTOR_TIMEOUT)

    @contextmanager
    def _using(self) -> Iterator[confluent_kafka.Consumer]:
        """Lend the client, which can serve several threads at once, but must not be closed under them."""
        with self._changed:
            if self._is_closed:
                raise RuntimeError("the consumer is stopping")
            if self._kafka is None:
                # A static member's id and the service's statistics belong to the readers.
                self._kafka = _connect(self._settings, {"group.instance.id": None, "statistics.interval.ms": 0})
            self._users += 1
        try:
            yield self._kafka
        finally:
            with self._changed:
                self._users -= 1
                self._changed.notify_all()


def _connect(settings: Settings, overrides: Mapping[str, Any]) -> confluent_kafka.Consumer:
    """Create a client. A wrong property stops the consumer, while a failed login is worth another attempt."""
    config = {**_DEFAULT_CONFIG, **settings.kafka, **_FIXED_CONFIG, "group.id": settings.group, **overrides}
    try:
        return confluent_kafka.Consumer(config)
    except Exception as error:
        if isinstance(error, KafkaException) and error.args[0].code() != KafkaError._INVALID_ARG:
            raise
        raise ConsumerStoppedError(f"consumer {settings.group} cannot use its Kafka settings: {error}") from error


def _list_offsets(kafka: confluent_kafka.Consumer, keys: Collection[Key], end: int, timeout: float) -> dict[Key, int]:
    """Return each partition's earliest or last offset, with one request for each broker."""
    found = kafka.offsets_for_times([TopicPartition(*key, end) for key in keys], timeout)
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
