# Converted from corpus.json. It produces the same records.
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
    name: headers-typed-json
    topic.prefix: app
    publication.autocreate.mode: filtered
    snapshot.mode: no_data
    key.converter: org.apache.kafka.connect.storage.StringConverter
    value.converter: org.apache.kafka.connect.storage.StringConverter
    transforms: outbox
    transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    transforms.outbox.table.fields.additional.placement: " type : HEADER : et ,type:header:id,aggregatetype:header:type,payload:header:copy"
    header.converter: org.apache.kafka.connect.json.JsonConverter
    header.converter.schemas.enable: "false"
