package config

import "slices"

// The groups of help and reference.
const (
	groupPostgres   = "PostgreSQL"
	groupKafka      = "Kafka"
	groupTopics     = "Topics"
	groupQuarantine = "Quarantine"
	groupRetention  = "Retention"
	groupGuard      = "WAL"
	groupRelay      = "Relay"
	groupDebezium   = "From Debezium"
	groupLog        = "Log"
)

// The configuration file is the one option that cannot be in the file.
const (
	FileFlag    = "config"
	FileEnv     = "WALPOST_CONFIG"
	DefaultFile = "walpost.yaml"
	fileHelp    = "configuration file; by default ./" + DefaultFile + " or ./" + OtherDefaultFile

	// OtherDefaultFile is read if DefaultFile does not exist.
	OtherDefaultFile = "walpost.yml"
)

// Options is the table, in the order in which options are shown.
func Options() []Option {
	return appendToGroup(appendToGroup(appendToGroup(baseOptions(), databaseTokenOptions()), kafkaTokenOptions()), recordOptions())
}

// appendToGroup inserts options after the last one of their group.
func appendToGroup(table, more []Option) []Option {
	end := len(table)
	for table[end-1].Group != more[0].Group {
		end--
	}
	return slices.Insert(table, end, more...)
}

func baseOptions() []Option {
	return []Option{
		{
			Name: "postgres.dsn", Flag: "dsn", Group: groupPostgres, Secret: true, Global: true,
			Help: "PostgreSQL connection string, as a URL or keyword=value; libpq's PG* variables fill in the rest",
			at:   func(c *Config) any { return &c.Postgres.DSN },
		},
		{
			Name: "postgres.slot", Flag: "slot", Group: groupPostgres, Default: "walpost", Global: true,
			Help: "replication slot name",
			at:   func(c *Config) any { return &c.Postgres.Slot },
		},
		{
			Name: "postgres.publication", Flag: "publication", Group: groupPostgres, Default: "walpost", Global: true,
			Help: "publication name",
			at:   func(c *Config) any { return &c.Postgres.Publication },
		},
		{
			Name: "postgres.tables", Flag: "table", Group: groupPostgres, Default: "public.outbox_events", Global: true,
			Help: "outbox table, as schema.table or a pattern such as tenant_*.outbox; repeatable; map its columns in the configuration file",
			at:   func(c *Config) any { return &c.Postgres.Tables },
		},
		{
			Name: "postgres.status_interval", Flag: "status-interval", Group: groupPostgres, Default: "10s",
			Help: "maximum time between status updates to PostgreSQL, at most 10s",
			at:   func(c *Config) any { return &c.Postgres.StatusInterval },
		},
		{
			Name: "postgres.confirm_interval", Flag: "confirm-interval", Group: groupPostgres, Default: "100ms",
			Help: "minimum time between confirmations to PostgreSQL",
			at:   func(c *Config) any { return &c.Postgres.ConfirmInterval },
		},
		{
			Name: "postgres.poll_interval", Flag: "poll-interval", Group: groupPostgres, Default: "10s",
			Help: "how often to check the slot, publication and tables, at most 60s",
			at:   func(c *Config) any { return &c.Postgres.PollInterval },
		},
		{
			Name: "postgres.streaming", Flag: "streaming", Group: groupPostgres, Default: "false",
			Help: "stream large transactions instead of spilling them; can misroute events, see docs/large-transactions.md",
			at:   func(c *Config) any { return &c.Postgres.Streaming },
		},
		{
			Name: "postgres.on_lost_slot", Flag: "on-lost-slot", Group: groupPostgres, Default: LostSlotStop,
			Enum: []string{LostSlotStop, LostSlotRecover},
			Help: "when the slot is missing or invalidated: stop for an operator, or recreate it and backfill",
			at:   func(c *Config) any { return &c.Postgres.OnLostSlot },
		},
		{
			Name: "postgres.snapshot", Flag: "snapshot", Group: groupPostgres, Default: SnapshotNone, Global: true,
			Enum: []string{SnapshotNone, SnapshotInitial},
			Help: "whether to publish, once, the rows that predate the slot; unless this is set explicitly, status asks for a decision about such rows",
			at:   func(c *Config) any { return &c.Postgres.Snapshot },
		},
		{
			Name: "postgres.snapshot_order", Flag: "snapshot-order", Group: groupPostgres,
			Help: "column or SQL expression that orders the initial snapshot; by default a sequence column, or else transaction order",
			at:   func(c *Config) any { return &c.Postgres.SnapshotOrder },
		},
		{
			Name: "postgres.mark_column", Flag: "mark-column", Group: groupPostgres, Global: true,
			Help: "with source poll, for a table that cannot be altered: the timestamp column, such as published_at, to set when a row is published",
			at:   func(c *Config) any { return &c.Postgres.MarkColumn },
		},
		{
			Name: "postgres.shares", Flag: "shares", Group: groupPostgres, Default: "1", Global: true,
			Help: "with a mark column: split the aggregates into this many shares so that several instances can publish; at most 16",
			at:   func(c *Config) any { return &c.Postgres.Shares },
		},

		{
			Name: "kafka.brokers", Flag: "brokers", Group: groupKafka, Global: true,
			Help: "Kafka bootstrap brokers, as host:port; the default port is 9092",
			at:   func(c *Config) any { return &c.Kafka.Brokers },
		},
		{
			Name: "kafka.client_id", Flag: "kafka-client-id", Group: groupKafka,
			Help: "Kafka client id; walpost-<slot> by default",
			at:   func(c *Config) any { return &c.Kafka.ClientID },
		},
		{
			Name: "kafka.compression", Flag: "kafka-compression", Group: groupKafka, Default: "none",
			Enum: []string{"none", "gzip", "snappy", "lz4", "zstd"},
			Help: "compression of record batches",
			at:   func(c *Config) any { return &c.Kafka.Compression },
		},
		{
			Name: "kafka.partitioner", Flag: "kafka-partitioner", Group: groupKafka, Default: "murmur2",
			Enum: []string{"murmur2", "crc32", "fnv1a", "kafkajs-legacy"},
			Help: "hash from key to partition: that of the Java client, librdkafka, sarama or KafkaJS 1",
			at:   func(c *Config) any { return &c.Kafka.Partitioner },
		},
		{
			Name: "kafka.max_batch_bytes", Flag: "kafka-max-batch-bytes", Group: groupKafka, Default: "1MB",
			Help: "maximum size of a record batch; keep it below the topics' max.message.bytes",
			at:   func(c *Config) any { return &c.Kafka.MaxBatchBytes },
		},
		{
			Name: "kafka.max_request_bytes", Flag: "kafka-max-request-bytes", Group: groupKafka, Default: "1MB",
			Help: "maximum size of a produce request; if set, larger events are quarantined; if unset, at least kafka.max_batch_bytes, and a larger event is sent alone",
			at:   func(c *Config) any { return &c.Kafka.MaxRequestBytes },
		},
		{
			Name: "kafka.max_in_flight", Flag: "kafka-max-in-flight", Group: groupKafka, Default: "5",
			Help: "maximum number of unacknowledged requests per connection, and so of batches per partition; 1 to 5",
			at:   func(c *Config) any { return &c.Kafka.MaxInFlight },
		},
		{
			Name: "kafka.request_timeout", Flag: "kafka-request-timeout", Group: groupKafka, Default: "10s",
			Help: "time before a request is retried; extended up to twelvefold for a slow broker",
			at:   func(c *Config) any { return &c.Kafka.RequestTimeout },
		},
		{
			Name: "kafka.on_lost_records", Flag: "kafka-on-lost-records", Group: groupKafka, Default: LostWait,
			Enum: []string{LostWait, LostContinue},
			Help: `what a topic does after Kafka has lost its records: wait in quarantine for "walpost recover", which keeps the order, or continue at once`,
			at:   func(c *Config) any { return &c.Kafka.OnLostRecords },
		},
		{
			Name: "kafka.fence", Flag: "kafka-fence", Group: groupKafka, Default: "true",
			Help: "fence earlier relays with a transactional id, except on Redpanda; turn it off for other brokers that are not Apache Kafka",
			at:   func(c *Config) any { return &c.Kafka.Fence },
		},
		{
			Name: "kafka.tls.enabled", Flag: "kafka-tls", Group: groupKafka, Default: "false",
			Help: "connect to the brokers with TLS",
			at:   func(c *Config) any { return &c.Kafka.TLS.Enabled },
		},
		{
			Name: "kafka.tls.ca_file", Flag: "kafka-tls-ca-file", Group: groupKafka,
			Help: "CA certificates, as PEM, JKS or PKCS #12; the system's by default",
			at:   func(c *Config) any { return &c.Kafka.TLS.CAFile },
		},
		{
			Name: "kafka.tls.ca_password", Flag: "kafka-tls-ca-password", Group: groupKafka, Secret: true, NoFlag: true,
			Help: "password of kafka.tls.ca_file, if it is a Java truststore",
			at:   func(c *Config) any { return &c.Kafka.TLS.CAPassword },
		},
		{
			Name: "kafka.tls.cert_file", Flag: "kafka-tls-cert-file", Group: groupKafka,
			Help: "client certificate, as PEM, JKS or PKCS #12",
			at:   func(c *Config) any { return &c.Kafka.TLS.CertFile },
		},
		{
			Name: "kafka.tls.key_file", Flag: "kafka-tls-key-file", Group: groupKafka,
			Help: "private key of the client certificate; may be the same file",
			at:   func(c *Config) any { return &c.Kafka.TLS.KeyFile },
		},
		{
			Name: "kafka.tls.key_password", Flag: "kafka-tls-key-password", Group: groupKafka, Secret: true, NoFlag: true,
			Help: "password of kafka.tls.key_file, if it is encrypted or a Java keystore",
			at:   func(c *Config) any { return &c.Kafka.TLS.KeyPassword },
		},
		{
			Name: "kafka.tls.server_name", Flag: "kafka-tls-server-name", Group: groupKafka,
			Help: "name to expect in the brokers' certificates; each broker's host name by default",
			at:   func(c *Config) any { return &c.Kafka.TLS.ServerName },
		},
		{
			Name: "kafka.tls.skip_hostname_verify", Flag: "kafka-tls-skip-hostname-verify", Group: groupKafka, Default: "false",
			Help: "accept any broker certificate that a CA in kafka.tls.ca_file has issued, whichever host it names",
			at:   func(c *Config) any { return &c.Kafka.TLS.SkipHostnameVerify },
		},
		{
			Name: "kafka.tls.insecure_skip_verify", Flag: "kafka-tls-insecure-skip-verify", Group: groupKafka, Default: "false",
			Help: "accept any broker certificate; for testing only",
			at:   func(c *Config) any { return &c.Kafka.TLS.InsecureSkipVerify },
		},
		{
			Name: "kafka.sasl.mechanism", Flag: "kafka-sasl-mechanism", Group: groupKafka,
			Enum: []string{SASLPlain, SASLScramSHA256, SASLScramSHA512, SASLOAuthBearer},
			Help: "SASL mechanism, if any",
			at:   func(c *Config) any { return &c.Kafka.SASL.Mechanism },
		},
		{
			Name: "kafka.sasl.username", Flag: "kafka-sasl-username", Group: groupKafka,
			Help: "SASL user name",
			at:   func(c *Config) any { return &c.Kafka.SASL.Username },
		},
		{
			Name: "kafka.sasl.password", Flag: "kafka-sasl-password", Group: groupKafka, Secret: true, NoFlag: true,
			Help: "SASL password",
			at:   func(c *Config) any { return &c.Kafka.SASL.Password },
		},
		{
			Name: "kafka.sasl.allow_plaintext", Flag: "kafka-sasl-allow-plaintext", Group: groupKafka, Default: "false",
			Help: "allow sending a PLAIN password, a token or a client secret without TLS",
			at:   func(c *Config) any { return &c.Kafka.SASL.AllowPlaintext },
		},

		{
			Name: "topic", Flag: "topic", Group: groupTopics, Default: "outbox.event.<aggregate_type>", Global: true,
			Help: "topic name template",
			at:   func(c *Config) any { return &c.Topic },
		},
		{
			Name: "topics.allow", Flag: "topics-allow", Group: groupTopics,
			Help: "topics that walpost may write to, as names or patterns with *, ? and [a-z]; all by default",
			at:   func(c *Config) any { return &c.Topics.Allow },
		},
		{
			Name: "topics.lossy", Flag: "topics-lossy", Group: groupTopics,
			Help: "topics whose compaction or retention of under an hour is intended, as names or patterns; check, status and the alerts report any other",
			at:   func(c *Config) any { return &c.Topics.Lossy },
		},
		{
			Name: "topics.on_change", Flag: "topics-on-change", Group: groupTopics, Default: ChangeReport,
			Enum: []string{ChangeReport, ChangeRefuse},
			Help: `what a relay does if it would give events another topic, key or partition than the last one: publish and report it, or refuse until "walpost maintenance start" announces the change`,
			at:   func(c *Config) any { return &c.Topics.OnChange },
		},
		{
			Name: "topics.create", Flag: "topics-create", Group: groupTopics, Default: "false",
			Help: "create missing topics instead of waiting for them",
			at:   func(c *Config) any { return &c.Topics.Create },
		},
		{
			Name: "topics.create_limit", Flag: "topics-create-limit", Group: groupTopics, Default: "1000",
			Help: "maximum number of topics that one process creates",
			at:   func(c *Config) any { return &c.Topics.CreateLimit },
		},
		{
			Name: "topics.partitions", Flag: "topics-partitions", Group: groupTopics, Default: "-1",
			Help: "partitions of a new topic; -1 uses the broker's default",
			at:   func(c *Config) any { return &c.Topics.Partitions },
		},
		{
			Name: "topics.replication_factor", Flag: "topics-replication-factor", Group: groupTopics, Default: "-1",
			Help: "replication factor of a new topic; -1 uses the broker's default",
			at:   func(c *Config) any { return &c.Topics.ReplicationFactor },
		},
		{
			Name: "topics.configs", Flag: "topics-config", Group: groupTopics,
			Help: "setting of a new topic, such as min.insync.replicas=2; repeatable",
			at:   func(c *Config) any { return &c.Topics.Configs },
		},

		{
			Name: "quarantine.enabled", Flag: "quarantine", Group: groupQuarantine, Default: "true",
			Help: "store refused events in walpost.quarantine, so that they block only their own aggregates",
			at:   func(c *Config) any { return &c.Quarantine.Enabled },
		},
		{
			Name: "quarantine.topic_missing_after", Flag: "quarantine-topic-missing-after", Group: groupQuarantine, Default: "1m",
			Help: "how long a topic or partition may be unavailable before its events are quarantined",
			at:   func(c *Config) any { return &c.Quarantine.TopicMissingAfter },
		},
		{
			Name: "quarantine.max_events", Flag: "quarantine-max-events", Group: groupQuarantine, Default: "100000",
			Help: "number of quarantined events at which the relay stalls",
			at:   func(c *Config) any { return &c.Quarantine.MaxEvents },
		},
		{
			Name: "quarantine.max_bytes", Flag: "quarantine-max-bytes", Group: groupQuarantine, Default: "1GiB",
			Help: "size of quarantined payloads at which the relay stalls",
			at:   func(c *Config) any { return &c.Quarantine.MaxBytes },
		},
		{
			Name: "quarantine.in_a_row", Flag: "quarantine-in-a-row", Group: groupQuarantine, Default: "10",
			Help: "stall after this many consecutive refusals with the same reason, in different aggregates and transactions, which suggests a configuration error; 0 disables the check",
			at:   func(c *Config) any { return &c.Quarantine.InARow },
		},
		{
			Name: "quarantine.by_reference", Flag: "quarantine-by-reference", Group: groupQuarantine, Default: "false",
			Help: "leave the payloads of blocked events in the outbox table; safe only if nothing but walpost deletes or updates its rows",
			at:   func(c *Config) any { return &c.Quarantine.ByReference },
		},

		{
			Name: "retention.published", Flag: "retention-published", Group: groupRetention,
			Help: "how long to keep published outbox rows, at least 1h; forever by default",
			at:   func(c *Config) any { return &c.Retention.Published },
		},
		{
			Name: "retention.interval", Flag: "retention-interval", Group: groupRetention, Default: "5m",
			Help: "how often the relay deletes expired rows",
			at:   func(c *Config) any { return &c.Retention.Interval },
		},
		{
			Name: "retention.time_column", Flag: "retention-time-column", Group: groupRetention,
			Help: "column with the time of a row; by default the column that the server fills from its clock, or else the commit time",
			at:   func(c *Config) any { return &c.Retention.TimeColumn },
		},
		{
			Name: "retention.time_zone", Flag: "retention-time-zone", Group: groupRetention,
			Help: "time zone of a row's time if its column has none, such as Europe/Berlin or UTC. Without it, ranges of time on such a column are refused, and cleanup adds 12 hours. It does not change records",
			at:   func(c *Config) any { return &c.Retention.TimeZone },
		},
		{
			Name: "retention.condition", Flag: "retention-condition", Group: groupRetention,
			Help: "delete only rows that meet this condition, such as completion_date is not null; required for a table with another tool's state column, where true ignores that state",
			at:   func(c *Config) any { return &c.Retention.Condition },
		},
		{
			Name: "retention.partitions_ahead", Flag: "retention-partitions-ahead", Group: groupRetention, Default: "0",
			Help: "number of future partitions to create for an outbox table that is partitioned by time",
			at:   func(c *Config) any { return &c.Retention.PartitionsAhead },
		},
		{
			Name: "retention.only_walpost_deletes", Flag: "retention-only-walpost-deletes", Group: groupRetention, Default: "false",
			Help: "declare that nothing but walpost deletes outbox rows, so that a backfilled gap closes by itself after a crash or failover",
			at:   func(c *Config) any { return &c.Retention.OnlyWalpostDeletes },
		},

		{
			Name: "guard.wal_budget", Flag: "guard-wal-budget", Group: groupGuard,
			Help: "how much WAL this and other slots may retain, such as 50GiB; status and metrics warn as it or max_slot_wal_keep_size comes near",
			at:   func(c *Config) any { return (*walSize)(&c.Guard.WALBudget) },
		},
		{
			Name: "guard.on_critical", Flag: "guard-on-critical", Group: groupGuard, Default: GuardHold,
			Enum: []string{GuardHold, GuardRelease},
			Help: "what to do minutes before the WAL limit: keep the WAL, or release it and backfill its events from the table",
			at:   func(c *Config) any { return &c.Guard.OnCritical },
		},

		{
			Name: "source", Flag: "source", Group: groupRelay, Default: SourceSlot, Global: true,
			Enum: []string{SourceSlot, SourcePoll, SourceMessage},
			Help: "where to read events: outbox rows in the WAL, the table itself, or logical messages",
			at:   func(c *Config) any { return &c.Source },
		},
		{
			Name: "sink", Flag: "sink", Group: groupRelay, Default: SinkKafka,
			Enum: []string{SinkKafka, SinkStdout},
			Help: "where to send events; stdout is for testing, prints JSON lines and confirms nothing",
			at:   func(c *Config) any { return &c.Sink },
		},
		{
			Name: "relay.in_flight_bytes", Flag: "in-flight-bytes", Group: groupRelay, Default: "8MiB",
			Help: "memory for unacknowledged events, at least 1MiB; events above 1MiB have a separate budget of the same size",
			at:   func(c *Config) any { return &c.Relay.InFlightBytes },
		},
		{
			Name: "relay.max_event_bytes", Flag: "max-event-bytes", Group: groupRelay, Default: "12MiB",
			Help: "maximum row size, from 1MiB to 95MiB; larger rows are quarantined; an increase needs more memory, see docs/configuration.md#size-and-memory",
			at:   func(c *Config) any { return &c.Relay.MaxEventBytes },
		},
		{
			Name: "relay.drain_timeout", Flag: "drain-timeout", Group: groupRelay, Default: "20s",
			Help: "how long a shutdown waits for events in flight",
			at:   func(c *Config) any { return &c.Relay.DrainTimeout },
		},
		{
			Name: "relay.backfill_wait", Flag: "backfill-wait", Group: groupRelay, Default: "2m",
			Help: "how long all events wait while open transactions delay a backfill; then newer events go first",
			at:   func(c *Config) any { return &c.Relay.BackfillWait },
		},
		{
			Name: "relay.auto_backfill_bytes", Flag: "auto-backfill-bytes", Group: groupRelay, Default: "4GiB",
			Help: "largest outbox that is backfilled without walpost recover; all events wait while it is scanned",
			at:   func(c *Config) any { return &c.Relay.AutoBackfillBytes },
		},
		{
			Name: "relay.stay_alive", Flag: "stay-alive", Group: groupRelay, Default: "false",
			Help: "instead of exiting with 4, stay up and not ready until an operator has acted",
			at:   func(c *Config) any { return &c.Relay.StayAlive },
		},
		{
			// 8642 lies outside 9090-9999, where the exporters of the
			// Prometheus world have their ports.
			Name: "admin.listen", Flag: "admin-listen", Group: groupRelay, Default: ":8642",
			Help: "address of the relay's health probes, metrics and status page, or off",
			at:   func(c *Config) any { return &c.Admin.Listen },
		},
		{
			Name: "admin.topic_names", Flag: "admin-topic-names", Group: groupRelay, Default: "true",
			Help: "include topic names in the metrics, which anyone who reaches admin.listen can read",
			at:   func(c *Config) any { return &c.Admin.TopicNames },
		},
		{
			Name: "admin.trust_loopback", Flag: "admin-trust-loopback", Group: groupRelay, Default: "false",
			Help: "serve the status page to loopback clients, such as kubectl port-forward, while admin.listen is open to the network",
			at:   func(c *Config) any { return &c.Admin.TrustLoopback },
		},

		{
			Name: "debezium.config", Flag: "debezium", Group: groupDebezium, Global: true,
			Help: "Debezium connector configuration to run as it is, such as a .json or .properties file",
			at:   func(c *Config) any { return &c.Debezium.Config },
		},
		{
			Name: "debezium.worker", Flag: "worker", Group: groupDebezium, Global: true,
			Help: "Kafka Connect worker's .properties file, for brokers and converters that the connector does not set",
			at:   func(c *Config) any { return &c.Debezium.Worker },
		},
		{
			Name: "debezium.version", Flag: "debezium-version", Group: groupDebezium,
			Help: "Debezium version whose records to reproduce; by default 3.6, or an older one if 3.6 cannot run the connector",
			at:   func(c *Config) any { return &c.Debezium.Version },
		},
		{
			Name: "debezium.context_headers", Flag: "debezium-context-headers", Group: groupDebezium, Default: "true",
			Help: "send the __debezium.context headers of that version",
			at:   func(c *Config) any { return &c.Debezium.ContextHeaders },
		},
		{
			Name: "debezium.java_version", Flag: "debezium-java-version", Group: groupDebezium, Default: "21",
			Help: "Java version that the connector ran on; versions before 19 format some floating-point numbers differently",
			at:   func(c *Config) any { return &c.Debezium.JavaVersion },
		},
		{
			Name: "debezium.apicurio_version", Flag: "debezium-apicurio-version", Group: groupDebezium, Default: "0",
			Help: "major version of Apicurio's converters, 2 or 3, which write different schema ids; 0 assumes 2, unless the connector's options are those of 3",
			at:   func(c *Config) any { return &c.Debezium.ApicurioVersion },
		},
		{
			Name: "debezium.reproduce_debug_text", Flag: "debezium-reproduce-debug-text", Group: groupDebezium, Default: "false",
			Help: "accept configurations that produce Java's debug text as the value, and reproduce it",
			at:   func(c *Config) any { return &c.Debezium.ReproduceText },
		},
		{
			Name: "debezium.properties", Flag: "debezium-properties", Group: groupDebezium, NoFlag: true,
			Help: "connector keys that determine the records, as an alternative to debezium.config",
			at:   func(c *Config) any { return &c.Debezium.Properties },
		},

		{
			Name: "log.level", Flag: "log-level", Group: groupLog, Default: "info", Global: true,
			Enum: []string{"debug", "info", "warn", "error"},
			Help: "minimum log level",
			at:   func(c *Config) any { return &c.Log.Level },
		},
		{
			Name: "log.format", Flag: "log-format", Group: groupLog, Default: "auto", Global: true,
			Enum: []string{"auto", "console", "json"},
			Help: "log format; auto is console on a terminal and json otherwise",
			at:   func(c *Config) any { return &c.Log.Format },
		},
	}
}
