databaseChangeLog:
  - changeSet:
      id: walpost-consumer
      author: walpost
      runOnChange: true
      changes:
        - sqlFile:
            path: walpost/consumer.sql
            encoding: UTF-8
            splitStatements: false
            stripComments: false
