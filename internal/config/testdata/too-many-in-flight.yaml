kafka:
  brokers: [kafka:9092]
  max_in_flight: 6
