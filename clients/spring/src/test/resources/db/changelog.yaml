databaseChangeLog:
  - include:
      file: walpost/liquibase/outbox.yaml
  - include:
      file: walpost/liquibase/consumer.yaml
