kafka:
  brokers: [kafka:9092]
postgres:
  snapshot: false
