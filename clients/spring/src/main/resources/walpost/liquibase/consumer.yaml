databaseChangeLog:
  # A property's first definition counts, so the including changelog can name a schema.
  - property:
      name: walpost.schema
      value: ""
  - changeSet:
      id: walpost-consumer
      author: walpost
      runOnChange: true
      changes:
        - sql:
            sql: set local walpost.schema = '${walpost.schema}'
        - sqlFile:
            path: walpost/consumer.sql
            encoding: UTF-8
            splitStatements: false
            stripComments: false
