"""Events and their ids."""

import hashlib
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import TYPE_CHECKING, Any, Generic, TypedDict, TypeVar, Unpack, cast
from uuid import UUID

from walpost._payloads import Encoder, encode_json, to_plain

if TYPE_CHECKING:  # typing has defaults only from Python 3.13
    import typing_extensions

    Payload = typing_extensions.TypeVar("Payload", default=Any)
else:
    Payload = TypeVar("Payload")

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# Stands for a missing time in a derived id, as in Go.
_NO_TIME = datetime(1, 1, 1, tzinfo=UTC)


def uuid7() -> UUID:
    """Return a new UUID of version 7, which sorts by time."""
    return _compose_id(datetime.now(UTC), 7, os.urandom(16))


def derive_id(at: datetime, key: str) -> UUID:
    """Return a UUID of version 8 that depends only on the time and the key, and equals that of outbox.DeriveID in Go.

    Pass the time of the command that causes the event, not that of the attempt.
    """
    return _compose_id(at.astimezone(UTC), 8, hashlib.sha256(key.encode()).digest())


def _compose_id(at: datetime, version: int, filling: bytes) -> UUID:
    milliseconds = (at - _EPOCH) // timedelta(milliseconds=1)
    raw = bytearray((milliseconds % 2**48).to_bytes(6) + filling[6:16])
    raw[6] = raw[6] & 0x0F | version << 4
    raw[8] = raw[8] & 0x3F | 0x80
    return UUID(bytes=bytes(raw))


class EventOptions(TypedDict, total=False):
    """The optional fields of a new event."""

    id: UUID | None
    version: int | None
    schema_version: int
    occurred_at: datetime | None
    tenant_id: str | None
    headers: Mapping[str, str] | None


@dataclass(frozen=True, kw_only=True)
class Event(Generic[Payload]):
    """An event as a handler receives it. Its type is empty if the record names none."""

    id: UUID
    aggregate_type: str
    aggregate_id: str
    type: str
    value: bytes | None = field(repr=False)
    version: int | None = None
    schema_version: int = 1
    occurred_at: datetime | None = None
    tenant_id: str | None = None
    traceparent: str | None = field(default=None, repr=False)
    tracestate: str | None = field(default=None, repr=False)
    topic: str = ""
    headers: Sequence[tuple[str, bytes | None]] = field(default=(), repr=False)

    @cached_property
    def payload(self) -> Payload:
        """The record's value, decoded as JSON, or as the class that its handler has chosen."""
        return cast(Payload, None if self.value is None else json.loads(self.value))

    def derive_id(self, prefix: str) -> UUID:
        """Return the id for an event that a handler writes, which stays the same if the handler runs again.

        The prefix must differ for each consumer and each event that it writes, such as "billing/InvoiceCreated".
        """
        return derive_id(self.occurred_at or _NO_TIME, f"{prefix}/{self.id}")

    @staticmethod
    def of(
        aggregate_type: str, aggregate_id: object, event_type: str, payload: object, **options: Unpack[EventOptions]
    ) -> "Event":
        """Return a new event for a test to deliver. The arguments are those of emit."""
        return create_event(encode_json, aggregate_type, aggregate_id, event_type, payload, options)


def create_event(
    encode: Encoder, aggregate_type: str, aggregate_id: object, event_type: str, payload: object, options: EventOptions
) -> Event:
    """Check emit's arguments, and fill in the defaults."""
    if unknown := options.keys() - EventOptions.__optional_keys__:
        raise TypeError(f"unexpected keyword arguments: {', '.join(sorted(unknown))}")
    if aggregate_id is None:
        raise ValueError("the aggregate's id is None: save or flush a new object before you emit its event")
    if payload is None:
        raise ValueError("the payload is None: pass {} for an event without data")
    if isinstance(payload, str) and payload.lstrip().startswith(("{", "[")):
        raise ValueError("the payload is JSON in a str, which would be encoded twice: pass json.loads(payload)")
    version = options.get("version")
    if version is not None and version < 1:
        raise ValueError(f"the event's version is {version}, but versions start at 1")
    headers = options.get("headers") or {}
    if not all(isinstance(text, str) for header in headers.items() for text in header):
        raise TypeError("the names and values of headers must be str")
    value = payload if isinstance(payload, bytes) else encode(to_plain(payload))
    return Event(
        id=options.get("id") or uuid7(),
        aggregate_type=aggregate_type,
        aggregate_id=str(aggregate_id),
        type=event_type,
        value=value.encode() if isinstance(value, str) else value,
        version=version,
        schema_version=options.get("schema_version", 1),
        occurred_at=(options.get("occurred_at") or datetime.now(UTC)).astimezone(UTC),
        tenant_id=options.get("tenant_id"),
        headers=[(name, text.encode()) for name, text in headers.items()],
    )
