"""Reads a handler's payload class from its annotation, as in Event[OrderPlaced]."""

import dataclasses
import inspect
import sys
from types import SimpleNamespace
from typing import Annotated, Any, get_args, get_origin, get_type_hints

from walpost._database import Handler
from walpost._event import Event

if sys.version_info >= (3, 14):  # otherwise, a name that is imported only for type checkers would raise NameError
    from annotationlib import Format

    _SIGNATURE_OPTIONS = {"annotation_format": Format.FORWARDREF}
else:
    _SIGNATURE_OPTIONS: dict[str, Any] = {}


def choose_payload(handler: Handler, payload: object) -> object:
    """Return the type as which the handler's payload is validated, or None. payload is the argument of that name."""
    try:
        annotated = _read_annotation(handler)
    except NameError as error:
        if payload is not None:
            return payload
        raise TypeError(
            f"the event's annotation in the handler {handler!r} cannot be resolved, because {error}: "
            "define or import the class above the handler, or pass it as payload="
        ) from error
    models = _find_models(annotated)
    if payload is None:
        return annotated if models else None
    if models and not all(issubclass(each, models) for each in _find_models(payload) or [object]):
        raise TypeError(f"the handler {handler!r} takes Event[{annotated!r}], but has payload={payload!r}")
    return payload


def _read_annotation(handler: Handler) -> object:
    """Return T if the handler's first parameter is an Event[T]. Its other annotations need not be resolvable."""
    try:
        first, *_ = inspect.signature(handler, **_SIGNATURE_OPTIONS).parameters.values()
    except ValueError:  # a built-in function has no signature
        return None
    function = inspect.unwrap(getattr(handler, "func", handler))
    names = getattr(function, "__globals__", None) or getattr(inspect.getmodule(function), "__dict__", {})
    holder = SimpleNamespace(__annotations__={"event": first.annotation})
    try:
        hint = get_type_hints(holder, names, include_extras=True)["event"]
    except NameError:
        if "[" in str(first.annotation):
            raise
        return None  # a plain Event may be imported only for type checkers
    hint = getattr(hint, "__value__", hint)  # an alias from a type statement
    return get_args(hint)[0] if get_origin(hint) is Event else None


def _find_models(kind: Any) -> tuple[type, ...]:
    """Return the pydantic models and dataclasses that a type names, also within a union or a list."""
    kind = getattr(kind, "__value__", kind)
    origin = get_origin(kind) or kind
    if isinstance(origin, type) and (hasattr(origin, "model_validate") or dataclasses.is_dataclass(origin)):
        return (origin,)
    parts = get_args(kind)[:1] if origin is Annotated else get_args(kind)
    return tuple(model for part in parts for model in _find_models(part))
