"""The JSON of payloads. pydantic is imported only for a handler that has a payload class."""

import dataclasses
import json
from collections.abc import Callable, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin
from uuid import UUID

Encoder = Callable[[Any], str | bytes]
Decoder = Callable[[bytes | None], object]


def to_plain(value: Any) -> object:
    """Return the fields of a pydantic model or a dataclass, and any other value as it is."""
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return dataclasses.asdict(value)
    return value


def to_json_value(value: object) -> object:
    """Convert a value that the module json cannot encode, to a form that pydantic reads back."""
    match value:
        case UUID() | Decimal():
            return str(value)
        case date() | time():
            return value.isoformat()
        case timedelta():
            return f"{'-' if value.days < 0 else ''}PT{abs(value).total_seconds():f}S"
        case Enum():
            return value.value
    plain = to_plain(value)
    if plain is value:
        raise TypeError(f"the payload has a {type(value).__name__}, which cannot be encoded as JSON")
    return plain


encode_json: Encoder = json.JSONEncoder(default=to_json_value, allow_nan=False).encode


def create_decoder(kind: Any) -> Decoder:
    """Return the function that validates a record's value as this type."""
    if kind is bytes:
        return lambda value: value
    if kind is str:
        return lambda value: None if value is None else value.decode()
    try:
        from pydantic import TypeAdapter
    except ImportError as error:
        raise ImportError("a handler with a payload class needs pydantic 2: pip install pydantic") from error
    adapter = TypeAdapter(kind)
    if _reads_envelopes(kind):
        return lambda value: adapter.validate_json(value or b"null")
    return lambda value: adapter.validate_json(_unwrap(value or b"null"))


def _reads_envelopes(kind: Any) -> bool:
    """Report whether the type takes any JSON object, or has a field named payload."""
    origin = get_origin(kind) or kind
    if origin is Annotated:
        return _reads_envelopes(get_args(kind)[0])
    if origin in (Union, UnionType):
        return any(map(_reads_envelopes, get_args(kind)))
    if origin in (Any, object, dict, Mapping):
        return True
    if hasattr(origin, "model_fields"):
        return any("payload" in (name, field.validation_alias) for name, field in origin.model_fields.items())
    return "payload" in getattr(origin, "__dataclass_fields__", getattr(origin, "__annotations__", ()))


def _unwrap(value: bytes) -> bytes | str:
    """Return an event's JSON without the envelope and the quotes that Connect's JsonConverter adds."""
    if b'"schema"' not in value and not value.lstrip().startswith(b'"'):
        return value
    content = json.loads(value)
    is_envelope = isinstance(content, dict) and content.keys() == {"schema", "payload"}
    if is_envelope:
        content = content["payload"]
    if isinstance(content, str) and content.lstrip().startswith(("{", "[")):
        return content
    return json.dumps(content) if is_envelope else value
