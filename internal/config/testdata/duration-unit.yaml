kafka:
  brokers: [kafka:9092]
relay:
  drain_timeout: 20 secnds
