kafka:
  brokers: 9092
