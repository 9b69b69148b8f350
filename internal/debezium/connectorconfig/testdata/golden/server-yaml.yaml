# Converted from application.yaml. It produces the same records.
postgres:
  # The password is omitted: set PGPASSWORD, or put the whole DSN in a file and set dsn_file.
  dsn: "postgres://debezium@db:5432/shop"
  slot: debezium
  publication: dbz_publication
  tables: [public.outbox]
kafka:
  brokers: [kafka:9092]
log:
  level: info
debezium:
  version: "3.6"
  properties:
    debezium.sink.type: kafka
    debezium.format.key: simplestring
    debezium.format.value: binary
    debezium.format.header: clientprovided
    debezium.format.header.class: org.apache.kafka.connect.storage.SimpleHeaderConverter
    debezium.source.topic.prefix: app
    debezium.source.publication.autocreate.mode: disabled
    debezium.source.snapshot.mode: no_data
    debezium.transforms: outbox
    debezium.transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    debezium.transforms.outbox.table.fields.additional.placement: kind:header
