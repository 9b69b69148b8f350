module github.com/walpost/walpost/outbox/outboxkafka

go 1.25.0

require (
	github.com/google/uuid v1.6.0
	github.com/jackc/pgx/v5 v5.14.1
	github.com/segmentio/kafka-go v0.4.51
	github.com/walpost/walpost/outbox v0.0.0-20270110103729-ab986ac7cd7a
)

require (
	github.com/jackc/pgpassfile v1.0.0 // indirect
	github.com/jackc/pgservicefile v0.0.0-20240606120523-5a60cdf6a761 // indirect
	github.com/klauspost/compress v1.20.5 // indirect
	github.com/pierrec/lz4/v4 v4.1.34 // indirect
	golang.org/x/text v0.41.0 // indirect
)
