version: "2"
sql:
  - engine: postgresql
    schema: queries/schema.sql
    queries: queries/orders.sql
    gen:
      go:
        package: queries
        out: queries
