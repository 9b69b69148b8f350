kafka:
  brokers: [kafka:9092]
topics:
  create: maybe
