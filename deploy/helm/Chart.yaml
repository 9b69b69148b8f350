apiVersion: v2
name: walpost
description: Publishes a PostgreSQL outbox to Kafka from the WAL
type: application
version: 0.1.0
home: https://github.com/walpost/walpost
