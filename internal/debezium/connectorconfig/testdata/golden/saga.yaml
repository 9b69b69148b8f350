# Converted from saga.json. It produces the same records.
postgres:
  # The password is omitted: set PGPASSWORD, or put the whole DSN in a file and set dsn_file.
  dsn: "postgres://orderuser@order-db:5432/orderdb"
  slot: debezium
  publication: dbz_publication
  tables: [purchaseorder.outboxevent]
# The brokers are in the worker's configuration: pass it with --worker, or set them here.
# kafka: {brokers: [host:9092]}
debezium:
  version: "3.6"
  properties:
    name: order-outbox-connector
    topic.prefix: dbserver1
    key.converter: org.apache.kafka.connect.storage.StringConverter
    value.converter: org.apache.kafka.connect.storage.StringConverter
    transforms: saga
    transforms.saga.type: io.debezium.transforms.outbox.EventRouter
    transforms.saga.route.topic.replacement: "${routedByValue}.request"
