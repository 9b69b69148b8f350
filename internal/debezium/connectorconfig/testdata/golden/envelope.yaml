# Converted from envelope.json. It produces the same records.
postgres:
  # The password is omitted: set PGPASSWORD, or put the whole DSN in a file and set dsn_file.
  dsn: "postgres://postgres@127.0.0.1:25432/golden"
  slot: golden
  publication: golden
  tables: [public.outboxevent]
# The brokers are in the worker's configuration: pass it with --worker, or set them here.
# kafka: {brokers: [host:9092]}
debezium:
  version: "3.6"
  properties:
    name: envelope-json-schemas
    topic.prefix: app
    publication.autocreate.mode: filtered
    snapshot.mode: no_data
    key.converter: org.apache.kafka.connect.json.JsonConverter
    value.converter: org.apache.kafka.connect.json.JsonConverter
    key.converter.schemas.enable: "true"
    value.converter.schemas.enable: "true"
    transforms: outbox
    transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    transforms.outbox.table.fields.additional.placement: "type:envelope:eventType,version:envelope,at:envelope:occurredAt"
    transforms.outbox.table.field.event.schema.version: version
    transforms.outbox.table.expand.json.payload: "true"
    transforms.outbox.table.json.payload.null.behavior: optional_bytes
    transforms.outbox.route.topic.regex: "(.*)-(.*)"
    transforms.outbox.route.topic.replacement: "$2.$1"
