# PostgreSQL, Kafka and walpost, to try it. In the root of the repository:
#
#   docker compose -f deploy/compose.yaml up --build --detach
#
# That also makes the outbox table, and writes one event. Read it, and write another one:
#
#   docker compose -f deploy/compose.yaml exec kafka /opt/kafka/bin/kafka-console-consumer.sh \
#     --bootstrap-server kafka:9092 --topic outbox.event.order --from-beginning \
#     --formatter-property print.key=true --formatter-property print.headers=true
#   docker compose -f deploy/compose.yaml run --rm event
#   docker compose -f deploy/compose.yaml exec walpost /walpost status
#
# A service on the host finds PostgreSQL at 127.0.0.1:15432 and Kafka at 127.0.0.1:19092: see docs/recipes.md.
#
# "docker compose -f deploy/compose.yaml down --volumes" deletes everything.
name: walpost

x-walpost: &walpost
  build: ..
  environment:
    WALPOST_DSN: postgres://postgres:walpost@postgres:5432/shop?sslmode=disable
    WALPOST_BROKERS: kafka:9092
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  postgres:
    image: postgres:18
    command: [postgres, -c, wal_level=logical, -c, max_slot_wal_keep_size=1GB]
    environment: {POSTGRES_PASSWORD: walpost, POSTGRES_DB: shop}
    ports: ["127.0.0.1:15432:5432"]
    healthcheck:
      # Over TCP: while the image prepares the database, the server listens on a socket only.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, postgres]
      interval: 1s
      retries: 60

  kafka:
    image: apache/kafka:4.4.0
    ports: ["127.0.0.1:19092:19092"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      # Clients connect to the address that a listener advertises, so those on the host need their own listener.
      KAFKA_LISTENERS: PLAINTEXT://:9092,HOST://:19092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092,HOST://127.0.0.1:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1

  # The table, the publication and the slot.
  init:
    <<: *walpost
    command: [init, --create-table]
    depends_on:
      postgres: {condition: service_healthy}

  walpost:
    <<: *walpost
    # It waits for Kafka by itself. Local topics are disposable, so events keep flowing after you delete one.
    command: [run, --topics-create, --kafka-on-lost-records, continue]
    ports: ["127.0.0.1:8642:8642"]
    # The image checks liveness. Compose restarts no unhealthy container, so readiness is safe here,
    # and "docker compose ps" shows whether events flow.
    healthcheck:
      test: [CMD, /walpost, probe, --ready]
    restart: unless-stopped
    depends_on:
      init: {condition: service_completed_successfully}

  # One event, as a transaction of a service writes it.
  event:
    image: postgres:18
    environment: {PGPASSWORD: walpost}
    command:
      - psql
      - postgres://postgres@postgres/shop
      - --command
      - |
        insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
        values (gen_random_uuid(), 'order', '42', 'OrderPlaced', '{"amount": 100}', now())
    depends_on:
      init: {condition: service_completed_successfully}
