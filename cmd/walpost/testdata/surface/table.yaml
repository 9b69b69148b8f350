# Every key of a table that was released. Add keys, and never remove one.
postgres:
  tables:
    - public.outbox_events
    - name: Sales."Out.box"
      columns:
        id: event_uuid
        aggregate_type: kind
        aggregate_id: order_id
        type: what
        payload: body
        timestamp: happened_at
        partition: shard
      headers:
        - tenant
        - {column: trace, name: traceparent, required: true}
