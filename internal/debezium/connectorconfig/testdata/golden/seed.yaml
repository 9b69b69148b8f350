# Converted from seed.json. It produces the same records.
postgres:
  # The password is omitted: set PGPASSWORD, or put the whole DSN in a file and set dsn_file.
  dsn: "postgres://postgres@127.0.0.1:25432/postgres"
  slot: outbox_events
  publication: outbox_events
  tables: [public.outbox_events]
# The brokers are in the worker's configuration: pass it with --worker, or set them here.
# kafka: {brokers: [host:9092]}
debezium:
  version: "3.6"
  properties:
    name: outbox-events
    topic.prefix: app
    publication.autocreate.mode: filtered
    snapshot.mode: initial
    extended.headers.enabled: "false"
    key.converter: org.apache.kafka.connect.storage.StringConverter
    value.converter: org.apache.kafka.connect.storage.StringConverter
    transforms: outbox
    transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    transforms.outbox.table.field.event.id: event_id
    transforms.outbox.table.field.event.key: aggregate_id
    transforms.outbox.route.by.field: aggregate_type
    transforms.outbox.route.tombstone.on.empty.payload: "true"
    transforms.outbox.table.fields.additional.placement: "event_type:header:eventType,schema_version:header:schemaVersion,occurred_at:header:occurredAt,trace_id:header:traceId"
