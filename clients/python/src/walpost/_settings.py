"""A consumer's settings."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Required, TypedDict

from walpost._tables import check_schema


class ConsumerOptions(TypedDict, total=False):
    """The keyword arguments of Consumer. See docs/python.md#settings."""

    group: Required[str]
    topics: Required[Sequence[str]]
    kafka: Mapping[str, Any]
    from_beginning: bool | None
    any_id: bool
    read_committed: bool
    sweep_keep: timedelta | None
    sweep_interval: timedelta
    outage_exceptions: Sequence[type[BaseException]]
    schema: str | None
    batch: int
    concurrency: int


@dataclass(frozen=True, kw_only=True)
class Settings:
    """ConsumerOptions with their defaults."""

    group: str
    topics: Sequence[str]
    kafka: Mapping[str, Any] = field(default_factory=dict, repr=False)
    from_beginning: bool | None = None
    any_id: bool = False
    read_committed: bool = False
    sweep_keep: timedelta | None = None
    sweep_interval: timedelta = timedelta(hours=1)
    outage_exceptions: Sequence[type[BaseException]] = ()
    schema: str | None = None
    batch: int = 1
    concurrency: int = 1

    def __post_init__(self) -> None:
        if not self.group:
            raise ValueError("a consumer needs a group")
        if isinstance(self.topics, str) or not self.topics:
            raise ValueError('topics must be a list of names, such as ["outbox.event.order"]')
        if not isinstance(self.sweep_keep, timedelta | None) or not isinstance(self.sweep_interval, timedelta):
            raise TypeError("sweep_keep and sweep_interval must be timedelta values")
        if not all(isinstance(number, int) and number >= 1 for number in (self.batch, self.concurrency)):
            raise ValueError("batch and concurrency must be integers of 1 or more")
        check_schema(self.schema)
