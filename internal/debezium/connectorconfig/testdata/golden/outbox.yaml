# Converted from outbox.json. It produces the same records.
postgres:
  # The password is omitted: set PGPASSWORD, or put the whole DSN in a file and set dsn_file.
  dsn: "postgres://postgresuser@order-db:5432/orderdb"
  slot: debezium
  publication: dbz_publication
  tables: [inventory.outboxevent]
kafka:
  brokers: [kafka-1:9092, kafka-2:9092]
  compression: lz4
  tls:
    enabled: true
    ca_file: "/etc/kafka/ca.pem"
  sasl:
    mechanism: "SCRAM-SHA-512"
    username: connect
    # The password from testdata/worker.properties:15 is omitted: put it in a file and set password_file, or set WALPOST_KAFKA_SASL_PASSWORD.
debezium:
  version: "3.6"
  properties:
    name: outbox-connector
    topic.prefix: dbserver1
    transforms: outbox
    transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    transforms.outbox.route.topic.replacement: "${routedByValue}.events"
    transforms.outbox.table.fields.additional.placement: type:header:eventType
    key.converter: org.apache.kafka.connect.json.JsonConverter
    value.converter: org.apache.kafka.connect.json.JsonConverter
    key.converter.schemas.enable: "false"
    value.converter.schemas.enable: "false"
