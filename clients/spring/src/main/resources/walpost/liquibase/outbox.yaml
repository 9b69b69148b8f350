databaseChangeLog:
  - changeSet:
      id: walpost-outbox
      author: walpost
      runOnChange: true
      changes:
        - sqlFile:
            path: walpost/outbox.sql
            encoding: UTF-8
            splitStatements: false
            stripComments: false
