from typing import Any

import psycopg
import pytest
from frameworks import Framework, column, emit_in_handler
from inboxes import BILLING, open_inbox, receive
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from walpost import Event

PARENT = f"00-{1:032x}-{2:016x}-01"


def test_a_trace_continues_in_retries_and_new_events(
    framework: Framework, db: psycopg.Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr("walpost._tracing._tracer", provider.get_tracer("walpost"))
    billing = framework.consumer(**BILLING)

    @billing.on("Placed")
    def bill(event: Event, *handle: Any) -> None:
        assert column(db, "select count(*) from parked_events") == [1]
        emit_in_handler(handle, "invoice", 1, "Created", {})

    with open_inbox(billing) as inbox, provider.get_tracer("service").start_as_current_span("unrelated"):
        receive(inbox, "1", traceparent=PARENT, tracestate="a=b")
        billing.retry_events()
        inbox.retry(None)
        spans = exporter.get_finished_spans()
    assert {(span.context.trace_id, span.parent.span_id, span.kind) for span in spans} == {
        (1, 2, trace.SpanKind.CONSUMER)
    }
    assert (spans[0].status.is_ok, spans[-1].status.is_ok) == (False, True)
    assert (spans[0].name, [link.context.span_id for link in spans[0].links]) == ("process orders", [2])
    names = ["messaging.operation.name", "messaging.destination.partition.id", "messaging.kafka.offset", "error.type"]
    assert [spans[0].attributes.get(name) for name in names] == ["process", "0", 0, "AssertionError"]
    assert [spans[-1].attributes.get(name) for name in names] == ["process", None, None, None]
    [created] = framework.tester().emitted()
    assert (created.traceparent, created.tracestate) == (f"00-{1:032x}-{spans[-1].context.span_id:016x}-01", "a=b")


def test_without_an_sdk_the_trace_is_passed_on(framework: Framework) -> None:
    billing = framework.consumer(**BILLING)
    billing.on("Placed")(lambda event, *handle: emit_in_handler(handle, "invoice", 1, "Created", {}))
    with open_inbox(billing) as inbox:
        receive(inbox, "1", traceparent=PARENT)
        receive(inbox, "2")
    assert [event.traceparent for event in framework.tester().emitted()] == [PARENT, None]
