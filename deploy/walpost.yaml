# walpost's configuration, for the unit walpost.service. "walpost config reference" names every option,
# "walpost config validate --config /etc/walpost/walpost.yaml" finds mistakes.
# The connection string is in a file of its own, because it has the password.
kafka:
  brokers: [localhost:9092]

# Kafka with TLS and a password. Only root reads the password's file, so also enable the unit's two lines for Kafka.
#  tls: {enabled: true}
#  sasl: {mechanism: SCRAM-SHA-512, username: walpost, password_file: /etc/walpost/kafka}

# The replication slot that "walpost init" created, if it is not named walpost.
# postgres: {slot: shop}

# Published rows are deleted after this time. Without it, the outbox table grows. The relay's role then
# needs DELETE on the table.
# retention: {published: 72h}
