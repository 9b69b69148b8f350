kafka:
  brokers: ["https://kafka:9092"]
