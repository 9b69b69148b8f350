# Converted from application.properties. It produces the same records.
postgres:
  # The password is omitted: set PGPASSWORD, or put the whole DSN in a file and set dsn_file.
  dsn: "postgres://quarkus@pg:5432/quarkus"
  slot: debezium
  publication: dbz_publication
  tables: [public.outboxevent]
kafka:
  brokers: [kafka:9092]
admin:
  listen: ":8080"
log:
  level: warn
debezium:
  version: "3.6"
  properties:
    debezium.sink.type: kafka
    debezium.format.key: simplestring
    debezium.format.value: json
    debezium.format.schemas.enable: "false"
    debezium.format.header.schemas.enable: "true"
    debezium.source.topic.prefix: tutorial
    debezium.source.snapshot.mode: no_data
    debezium.transforms: outbox
    debezium.transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    debezium.transforms.outbox.route.topic.replacement: "$${routedByValue}.events"
    debezium.transforms.outbox.table.fields.additional.placement: "type:header:eventType,tracingspancontext:header"
    debezium.transforms.outbox.table.field.event.timestamp: timestamp
