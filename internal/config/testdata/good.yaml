# Everything that can be set.
postgres:
  dsn_file: testdata/secret.txt
  slot: orders_outbox
  publication: orders-outbox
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
  status_interval: 5s
  confirm_interval: 50ms
  poll_interval: 1m
  streaming: true
  on_lost_slot: recover
  snapshot: initial
  snapshot_order: version
kafka:
  brokers:
    - kafka-1:9092
    - kafka-2
    - "[::1]:9094"
  client_id: orders
  compression: ZSTD
  partitioner: crc32
  max_batch_bytes: 524288
  max_request_bytes: 1MiB
  max_in_flight: 2
  request_timeout: 1m30s
  on_lost_records: continue
  fence: false
  tls:
    enabled: true
    server_name: kafka.internal
  sasl:
    mechanism: scram-sha-512
    username: walpost
    password: "hunter2"
topic: shop.<aggregate_type>
topics:
  allow: [shop.orders, "shop.*"]
  create: true
  lossy: [shop.prices]
  on_change: refuse
  create_limit: 50
  partitions: 12
  replication_factor: 3
  configs:
    min.insync.replicas: 2
    cleanup.policy: compact,delete
    unclean.leader.election.enable: false
  map: {"Billing::Invoice": shop.invoices}
records:
  headers: {ce_source: /shop}
  time_format: rfc3339
  cloudevents: true
  trace_column: ctx
quarantine:
  enabled: false
  topic_missing_after: 10m
  max_events: 5000
  max_bytes: 64MiB
  in_a_row: 3
  by_reference: true
source: slot
sink: kafka
retention:
  published: 72h
  interval: 1m
  time_column: written
  time_zone: America/Lima
  condition: sent_at is not null
  partitions_ahead: 14
  only_walpost_deletes: true
guard:
  wal_budget: 50GiB
  on_critical: release
relay:
  in_flight_bytes: 64MiB
  max_event_bytes: 24MiB
  drain_timeout: 25s
  backfill_wait: 1m
  auto_backfill_bytes: 10GiB
  stay_alive: true
admin:
  listen: "off"
  topic_names: false
  trust_loopback: true
log:
  level: debug
  format: json
