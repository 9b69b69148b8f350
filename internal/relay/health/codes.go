package health

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// The table of all findings. docs/reference/codes.md is generated from it.
var (
	// Reasons of /readyz.
	RelayStarting = define("starting", Kind{Part: Relay, Impact: Stops, Alert: Page, Planned: true, Role: ByOperator, Cause: "the relay is starting",
		Meaning: "The relay has not begun to stream.",
		Next:    problem.Do("Wait for the relay to start").Or("If it does not, read its log")})
	RelayDraining = define("draining", Kind{Part: Relay, Impact: Stops, Alert: Page, Planned: true, Role: ByOperator, Cause: "the relay is shutting down",
		Meaning: "The relay is delivering the events in flight before it exits.",
		Next:    problem.Do("No action is needed")})
	RelayStopped = define("stopped", Kind{Part: Relay, Impact: Stops, Alert: Page, Planned: true, Role: ByOperator, Cause: "the relay has stopped",
		Meaning: "The relay has stopped.",
		Next:    problem.Do("Read its log, and start it again")})
	SlotInUse = define("waiting_for_slot", Kind{Part: Relay, Impact: Stops, Alert: Page, Planned: true, Role: ByOperator, Cause: "the relay is waiting to take over",
		Meaning: "Another instance is streaming, or a command is creating the slot.",
		Next:    problem.Do("No action is needed: %q shows the PID", walpost.Status)})
	Recovering = define("recovering", Kind{Part: Relay, Impact: Stops, Alert: Page, Planned: true, Role: ByOperator, Cause: "the relay is running its deduplication scan",
		Meaning: "The relay is running its deduplication scan: it reads from Kafka what the previous instance delivered.",
		Next:    problem.Do("Wait for the scan to finish").Or("If it takes long, check the brokers' load and the network")})
	StreamEnded = define("stream_ended", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the replication stream has ended",
		Meaning: "The replication stream closed without an error.",
		Next:    problem.Do("No action is needed: the relay reconnects")})
	OnlyPrinted = define("only_printed", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the slot's relay only prints events (--sink stdout)",
		Meaning: "A relay with `--sink stdout` has the slot, so nothing reaches Kafka.",
		Next:    problem.Do("Stop that relay").Then("This one then publishes all events")})
	AnotherProgram = define("another_program", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "another program is using the slot",
		Meaning: "Another program, such as Debezium or `pg_recvlogical`, has the slot. walpost never receives the events that it confirms. During a [migration](../from-debezium.md), this is expected until you stop the connector.",
		Next:    problem.Do("Stop that program")})
	OtherTemplate = define("other_template", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "this instance has a different topic template",
		Meaning: "With shares, this instance has a different topic template than those that publish.",
		Next:    problem.Do(`Correct its "topic"`).Or("To change the template, stop all other instances")})
	SchemaOutdated = define("schema", Kind{Part: Postgres, Impact: Attention, Alert: Ticket, Role: ByOwner, Cause: "walpost's tables need a migration",
		Meaning: "walpost's tables are outdated, or were dropped. A relay publishes nothing until outdated tables are [upgraded](../upgrading.md).",
		Next:    problem.Do("Run %q as their owner", walpost.Init)})
	Clone = define("copy", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByOwner, Cause: "this database is a clone, or has one whose relay is running",
		Meaning: "This database is a [clone](../high-availability.md) of another one whose relay is running.",
		Next:    problem.Do(`Declare which is which with %q or "--original"`, walpost.InitCopy)})
	KafkaConnecting = define("kafka_connecting", Kind{Part: Kafka, Impact: Stops, Alert: Page, Planned: true, Role: ByKafka, Cause: "no Kafka broker has responded yet",
		Meaning: "No broker has responded yet.",
		Next:    problem.Do(`Check "kafka.brokers" and the brokers`).Then("The relay keeps retrying")})
	KafkaUnreachable = define("kafka_unreachable", Kind{Part: Kafka, Impact: Stops, Alert: Page, Planned: true, Role: ByKafka, Cause: "Kafka is unreachable",
		Meaning: "The brokers are unreachable or do not acknowledge writes.",
		Next:    problem.Do("Restore Kafka").Then(`Meanwhile, watch "walpost_slot_retained_wal_bytes"`)})
	KafkaSilent = define("kafka_silent", Kind{Part: Kafka, Impact: Stops, Alert: Page, Planned: true, Role: ByKafka, Cause: "Kafka is not acknowledging events",
		Meaning: "Events are pending, and Kafka has acknowledged none for 30 s.",
		Next:    problem.Do("Check the brokers' logs")})
	KafkaRefuses = define("kafka_refuses", Kind{Part: Kafka, Impact: Stops, Alert: Page, Role: ByKafka, Cause: "Kafka refuses the relay",
		Meaning: "Kafka refuses the relay: ACLs, authentication, TLS, or no support for idempotent producers.",
		Next:    problem.Do("Apply the fix in the hint")})
	KafkaThrottled = define("kafka_throttled", Kind{Part: Kafka, Impact: Delays, Alert: Page, Planned: true, Role: ByKafka, Cause: "a Kafka quota throttles the relay",
		Meaning: "A Kafka quota is slowing the relay down.",
		Next: problem.Do("Raise the quota or wait").
			Then("Restart the relay to skip a delay that the broker has already announced")})
	KafkaMoved = define("kafka_moved", Kind{Part: Kafka, Impact: Attention, Alert: Page, Role: ByOperator, Cause: "kafka.brokers leads to a different cluster",
		Meaning: "`kafka.brokers` resolves to a different cluster, while events still go to the previous one.",
		Next:    problem.Do("Correct the address, or restart the relay to move to the new cluster")})
	TopicMissing = define("topic_missing", Kind{Part: Kafka, Impact: Delays, Alert: Page, Role: ByKafka, Cause: "a topic is missing",
		Meaning: "A topic does not exist. After `quarantine.topic_missing_after`, its events are quarantined and the relay is ready again.",
		Next:    problem.Do(`Create the topic, or set "topics.create"`)})
	PartitionerUndecided = define("partitioner_undecided", Kind{Part: Kafka, Impact: Delays, Alert: Page, Role: ByOperator, Cause: "a topic was filled by another partitioner",
		Meaning: "`kafka.partitioner` is not set, and the default would move a topic's keys to other partitions. Its events wait like those of a missing topic.",
		Next:    problem.Do(`Set "kafka.partitioner" to one of the values in the hint, and restart the relay`)})
	PartitionUnavailable = define("partition_unavailable", Kind{Part: Kafka, Impact: Delays, Alert: Page, Planned: true, Role: ByKafka, Cause: "a partition is unavailable",
		Meaning: "A partition has no leader or too few in-sync replicas. Its events are quarantined after `quarantine.topic_missing_after`.",
		Next: problem.Do("Start the broker named in the hint").
			Or("If its data is lost, follow the hint to elect a leader, then run %q", walpost.Recover)})
	RegistryUnreachable = define("registry_unreachable", Kind{Part: Registry, Impact: Stops, Alert: Page, Planned: true, Role: ByKafka, Cause: "the schema registry is unreachable",
		Meaning: "The schema registry of a Debezium connector is unreachable, has not responded for five seconds, or refuses the relay's login.",
		Next:    problem.Do("Restore the registry, or the relay's access to it").Then("The relay keeps retrying")})
	Gap = define("gap", Kind{Part: Relay, Impact: Loses, Alert: Page, Role: ByRelay, Cause: "a gap is open, so events may be missing",
		Meaning: "Earlier events may be missing from Kafka. If Kafka has lost records, new events wait too. If `state` is `stopped`, PostgreSQL sent an incomplete transaction and the relay exits with 4.",
		Next:    problem.Do("Run %q, then %q", walpost.RecoverPlan, walpost.Recover).Then("After an exit, restart the relay")})
	GapUnproven = define("gap_unproven", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByRelay, Cause: "a gap is backfilled, but not proven complete",
		Meaning: "Events are flowing, and all rows of a gap are backfilled. PostgreSQL's statistics cannot show whether rows were deleted before that.",
		Next:    problem.Do(`If only walpost deletes outbox rows, run %q, and set "retention.only_walpost_deletes"`, walpost.Confirm)})
	Poison = define("poison", Kind{Part: Relay, Impact: Delays, Alert: Page, Role: ByOperator, Cause: "an event can be neither published nor quarantined",
		Meaning: "An event cannot be published and was not [quarantined](../quarantine.md).",
		Next:    problem.Do("Follow the hint")})
	QuarantineFails = define("quarantine", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the quarantine cannot store refused events",
		Meaning: "The [quarantine](../quarantine.md) cannot store refused events, for example because it is full; or it is disabled but still has events.",
		Next:    problem.Do("Follow the hint")})
	Misnamed = define("template_taken_back", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByRelay, Cause: "the topic template was reverted while events are quarantined",
		Meaning: "The topic template was reverted while events for the previous template are quarantined. Later events would overtake them.",
		Next:    problem.Do("Run the %q command in the hint", walpost.Replace)})
	MappingMismatch = define("mapping", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOwner, Cause: "a row does not match the mapping",
		Meaning: "A row or its table does not match the configuration, for example after a column was dropped. Nothing is skipped.",
		Next:    problem.Do("Make the mapping match the table, and restart the relay")})
	UnsendableRow = define("unsendable_row", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByRelay, Cause: "PostgreSQL cannot send a row",
		Meaning: "PostgreSQL cannot send a row or logical message: its text exceeds 1 GB or cannot be converted to UTF-8, a row filter failed, or the server has a [known bug](../high-availability.md#minor-releases).",
		Next:    problem.Do("Follow the hint, which names the command that skips only that transaction, or the minor release to install")})
	PostgresUnreachable = define("postgres_unreachable", Kind{Part: Postgres, Impact: Stops, Alert: Page, Planned: true, Role: ByDBA, Cause: "PostgreSQL is unreachable",
		Meaning: "The connection failed or was lost.",
		Next:    problem.Do("Check the server and the DSN").Then("The relay keeps retrying")})
	PostgresSilent = define("postgres_silent", Kind{Part: Postgres, Impact: Stops, Alert: Page, Planned: true, Role: ByDBA, Cause: "the relay receives nothing from PostgreSQL",
		Meaning: "The relay is connected, but has received nothing for 30 s.",
		Next:    problem.Do("Check the server and the network").Then("The relay reconnects")})
	PostgresRefuses = define("postgres_refuses", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "PostgreSQL returns an error",
		Meaning: "PostgreSQL returned a persistent error, such as a refused login, unreadable WAL or a failed write to walpost's tables.",
		Next:    problem.Do("Follow the hint, and check the server log")})
	DiskFull = define("disk_full", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "PostgreSQL's disk is full",
		Meaning: "PostgreSQL cannot write because its [disk is full](../troubleshooting.md#the-disk-is-full).",
		Next:    problem.Do("Free or add disk space").Then("The relay keeps retrying")})
	CertificateExpired = define("certificate_expired", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "a certificate for PostgreSQL has expired or is not valid yet",
		Meaning: "The server's certificate, its CA or the client certificate is outside its validity period.",
		Next:    problem.Do("Renew the certificate named in the hint").Then("The relay keeps retrying")})
	PostgresTLS = define("postgres_tls", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "the TLS handshake with PostgreSQL fails",
		Meaning: "The TLS handshake failed, for example because of an unknown CA or a wrong host name.",
		Next:    problem.Do(`Correct "sslrootcert", "sslcert" or the host in the DSN`)})
	DSNChanged = define("dsn_changed", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByOperator, Cause: "postgres.dsn_file has a new address, which needs a restart",
		Meaning: "`postgres.dsn_file` names other servers or another database than when the relay started. This pages once the former address fails.",
		Next:    problem.Do("Restart the relay")})
	TooManyConnections = define("too_many_connections", Kind{Part: Postgres, Impact: Stops, Alert: Page, Planned: true, Role: ByDBA, Cause: "PostgreSQL has reached a connection limit",
		Meaning: "PostgreSQL has reached `max_connections`, `max_wal_senders`, or the limit of the role or database.",
		Next:    problem.Do("Raise the limit, or close connections").Then("The relay keeps retrying")})
	NotPermitted = define("not_permitted", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "PostgreSQL refuses the role (wrong password or missing privilege)",
		Meaning: "Authentication failed, or the role lacks a privilege. A login that is refused at the relay's start is reported as [`postgres_refuses`](#postgres_refuses).",
		Next:    problem.Do("Fix the credentials, or grant the privilege in the hint")})
	CheckpointDenied = define("checkpoint_denied", Kind{Part: Postgres, Impact: Attention, Alert: Ticket, Role: ByOwner, Cause: "the role cannot read walpost's tables",
		Meaning: "Events are flowing, but the role cannot read walpost's tables and so cannot detect gaps.",
		Next:    problem.Do("Run the grants in the hint").Then("The relay notices within seconds")})
	ServerSetting = define("server_setting", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "a PostgreSQL setting is unsuitable",
		Meaning: "A server setting is unsuitable, such as `wal_level` or the number of replication slots.",
		Next:    problem.Do("Change the setting named in the detail")})
	Publication = define("publication", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByOwner, Cause: "the publication is missing or does not cover the outbox",
		Meaning: "The publication no longer covers the outbox tables.",
		Next:    problem.Do("Follow the hint").Then("Rows written meanwhile are backfilled or reported as a gap")})
	TableUnfit = define("table", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByOwner, Cause: "an outbox table is missing, unsuitable or wrongly mapped",
		Meaning: "An outbox table is missing or lacks a required column.",
		Next:    problem.Do("Fix the table or its mapping").Then("The relay resumes automatically")})
	TableUnpublished = define("table_unpublished", Kind{Part: Postgres, Impact: Delays, Alert: Page, Role: ByOwner, Cause: "a selected table is not published",
		Meaning: "A [pattern](../configuration.md#tables-created-later) or a connector's lists select a table that the relay cannot add to the publication, or that lacks a mapped column. Other tables are published.",
		Next:    problem.Do("Follow the hint as the table's owner, or exclude the table")})
	TableRefused = define("table_refused", Kind{Part: Postgres, Impact: Attention, Alert: NoAlert, Role: ByOwner, Cause: "walpost does not read a selected table",
		Meaning: "A published table that a pattern or a connector's lists select could run another role's code. Its new events are streamed, but backfills, cleanup, `verify` and `replay` leave it out. Only `status` and the page check this.",
		Next:    problem.Do(`Remove the object that the detail names, or add "walpost.trust_table_owners=on" to the DSN`)})
	TableLocked = define("table_locked", Kind{Part: Postgres, Impact: Stops, Alert: Page, Planned: true, Role: ByDBA, Cause: "another session has locked a table",
		Meaning: "Another session, such as a migration, has locked an outbox table or one of walpost's tables.",
		Next:    problem.Do("Wait, or terminate the session named in the detail")})
	OpenTransaction = define("open_transaction", Kind{Part: Postgres, Impact: Stops, Alert: Page, Planned: true, Role: ByDBA, Cause: "an old transaction blocks the relay's snapshot",
		Meaning: "The relay must read the tables, and PostgreSQL provides no snapshot while an older transaction is open in any database.",
		Next:    problem.Do("Wait, or terminate the transaction named in the hint")})
	SynchronousStandby = define("synchronous_standby", Kind{Part: Postgres, Impact: Attention, Alert: Ticket, Role: ByDBA, Cause: "every commit waits for the relay",
		Meaning: "PostgreSQL treats the relay as a synchronous standby, so every commit waits for it.",
		Next:    problem.Do(`List the standbys by name in "synchronous_standby_names", without "*"`)})
	Undecodable = define("decode", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "a replication message cannot be decoded",
		Meaning: "A replication message could not be decoded.",
		Next:    problem.Do("Follow the hint").Then("Nothing is skipped")})
	ProtocolError = define("protocol", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "PostgreSQL sent an unexpected message",
		Meaning: "The server sent an unexpected replication message.",
		Next:    problem.Do("Follow the hint").Then("Nothing is skipped")})
	StandbyMissing = define("standby_missing", Kind{Part: Postgres, Impact: Stops, Alert: Page, Planned: true, Role: ByDBA, Cause: "PostgreSQL is waiting for a standby server",
		Meaning: "PostgreSQL is waiting for a standby before it sends events or completes the relay's commits.",
		Next:    problem.Do("Start the standby, or remove it from the setting named in the hint")})
	StandbyBehind = define("standby_behind", Kind{Part: Postgres, Impact: Stops, Alert: Page, Planned: true, Role: ByDBA, Cause: "the standby server that the relay reads has stalled",
		Meaning: "The relay decodes on a standby that has made no progress for 45 s although its primary has, or that has WAL the primary lacks.",
		Next:    problem.Do("Follow the hint: resume replay, or repair replication")})
	NewerPrimary = define("newer_primary", Kind{Part: Postgres, Impact: Stops, Alert: Page, Planned: true, Role: ByDBA, Cause: "the relay is moving to a promoted primary",
		Meaning: "A standby was promoted, so the relay closed its session to continue on the new primary.",
		Next:    problem.Do("No action is needed: the relay reconnects")})
	StalePrimary = define("stale_primary", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "the DSN leads to a former primary",
		Meaning: "The DSN leads to a former primary.",
		Next:    problem.Do("Stop that server, or point the DSN at the current primary")})
	TwoPrimaries = define("two_primaries", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "the DSN leads to two primaries",
		Meaning: "The DSN leads to two primaries, and walpost cannot determine which is current.",
		Next:    problem.Do("Stop the wrong one, or remove it from the DSN")})
	AnotherServer = define("another_server", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByDBA, Cause: "the address reaches different servers",
		Meaning: "The server has just restarted, or one address leads to several servers.",
		Next:    problem.Do("If it persists, put the primary's own address in the DSN")})
	SlotMissing = define("slot_missing", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByRelay, Cause: "the replication slot is missing",
		Meaning: "The slot does not exist (exit code 4).",
		Next:    problem.Do("Run %q with the relay's options, or %q for a new installation", walpost.RecoverOffline, walpost.Init).Then("Then start the relay")})
	SlotLost = define("slot_lost", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByRelay, Cause: "the replication slot is lost",
		Meaning: "PostgreSQL invalidated the slot (exit code 4).",
		Next:    problem.Do("Run %q with the relay's options", walpost.RecoverOffline).Then("Then start the relay")})
	SlotUnfit = define("slot_unfit", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the replication slot is unsuitable",
		Meaning: "The slot is physical, or has the wrong plugin, database or `two_phase` setting (exit code 4).",
		Next:    problem.Do(`Follow the hint, or choose another "postgres.slot"`)})
	ForeignHistory = define("foreign_history", Kind{Part: Postgres, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the server's history does not match the relay's",
		Meaning: "The server is a different cluster, or its history does not match the slot or cursor (exit code 4).",
		Next:    problem.Do("Check that the DSN names the intended server, then follow the hint")})
	TakenOver = define("taken_over", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "another instance has taken over",
		Meaning: "Another instance fenced this one (exit code 5).",
		Next:    problem.Do("No action is needed if that is intended").Then("A restarted instance waits for the slot")})
	StatusLocked = define("status_locked", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the relay does not report its status",
		Meaning: "The relay did not report its status in time.",
		Next:    problem.Do(`Restart it if this persists or "/livez" fails too`)})
	Stalled = define("stalled", Kind{Part: Relay, Impact: Stops, Alert: Page, Planned: true, Role: ByOperator, Cause: "the relay is making no progress",
		Meaning: "The relay has been working on one change for 30 s, and Kafka has acknowledged nothing in that time. The detail shows what the relay waits for, and the last error.",
		Next:    problem.Do("Check the logs of the relay and of PostgreSQL").Or("If they show no cause, restart the relay, which loses no events")})
	Unexpected = define("unexpected", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the relay encountered an unexpected error",
		Meaning: "Any other error. The relay retries at least once a minute.",
		Next:    problem.Do("Read the detail, and report it as a bug")})

	// Findings that do not affect /readyz, or that no instance is there to report.
	NoRelay = define("no_relay", Kind{Part: Relay, Impact: Stops, Alert: Page, Planned: true, Role: ByOperator, Cause: "no relay is running",
		Meaning: "No relay has the slot or the cursor's lease, so nothing is published.",
		Next:    problem.Do("Start %q, or read its log", walpost.Run)})
	WrongSlot = define("wrong_slot", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "another slot or cursor serves these tables",
		Meaning: "The configured slot or cursor has never existed, and another one reads the same tables. The name may be mistyped.",
		Next: problem.Do(`Correct "postgres.slot" and "source"`).
			Then("Run %q only to replace that reader or to add a second one", walpost.Init)})
	WrongSource = define("wrong_source", Kind{Part: Relay, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "this name has a polling cursor and no slot",
		Meaning: "The configuration reads a slot, but this name belongs to a polling cursor.",
		Next:    problem.Do(`Set "source: poll", or choose another "postgres.slot"`)})
	KafkaDiffers = define("other_kafka", Kind{Part: Kafka, Impact: Stops, Alert: Page, Role: ByOperator, Cause: "the relay uses a different Kafka cluster",
		Meaning: "The relay that has the slot publishes to a different cluster than this configuration names.",
		Next:    problem.Do(`Stop that relay, or correct "kafka.brokers" here`)})
	PublicationChanged = define("publication_changed", Kind{Part: Postgres, Impact: Loses, Alert: Page, Role: ByOperator, Cause: "the publication was altered",
		Meaning: "The publication was altered since the relay last checked it.",
		Next:    problem.Do("Wait: the relay records a gap if events may be missing")})
	OlderRows = define("older_rows", Kind{Part: Relay, Impact: Loses, Alert: Ticket, Role: ByRelay, Cause: "older outbox rows await a decision",
		Meaning: "The outbox has rows from before the first start, which may never have been published.",
		Next:    problem.Do("Publish or skip them with the command in the hint")})
	TopicDeleted = define("topic_deleted", Kind{Part: Kafka, Impact: Loses, Alert: Page, Role: ByKafka, Cause: "a topic with records was deleted",
		Meaning: "A topic that had records no longer exists, or walpost's principal has lost its ACL. Cleanup keeps all rows meanwhile.",
		Next:    problem.Do("Recreate the topic and run %q, or run %q if it was deleted on purpose", walpost.Recover, walpost.ForgetTopic)})
	TopicCompacted = define("topic_compacted", Kind{Part: Kafka, Impact: Loses, Alert: Page, Role: ByKafka, Cause: "a topic was switched to compaction",
		Meaning: "A topic that kept all events has been switched to compaction, so Kafka deletes all but the last event of each aggregate.",
		Next:    problem.Do(`Set "cleanup.policy=delete" and run %q, or list the topic in "topics.lossy"`, walpost.ReplayFrom)})
	TopicRetention = define("topic_retention", Kind{Part: Kafka, Impact: Loses, Alert: Page, Role: ByKafka, Cause: "a topic's retention was cut to less than an hour",
		Meaning: "A topic's retention has been cut to less than an hour, so a lagging consumer loses events.",
		Next:    problem.Do(`Raise "retention.ms" and run %q, or list the topic in "topics.lossy"`, walpost.ReplayFrom)})
	SlotRecovered = define("slot_recovered", Kind{Part: Postgres, Impact: Attention, Alert: Ticket, Role: ByOperator, Cause: "a lost slot was recovered automatically",
		Meaning: "With `postgres.on_lost_slot: recover`, a relay recreated the slot or backfilled its gap within the last 24 hours. A restore looks like a failover.",
		Next:    problem.Do("Run %q, then %q", walpost.Verify, walpost.Acknowledge)})
	KafkaOnly = define("kafka_only", Kind{Part: Postgres, Impact: Loses, Alert: Ticket, Role: ByRelay, Cause: "the database lacks events that Kafka has",
		Meaning: "A failover or restore lost transactions whose events were already published.",
		Next:    problem.Do(`List them with %q, reconcile their effects, and close them with "--close"`, walpost.KafkaOnly)})
	IDsReused = define("ids_reused", Kind{Part: Postgres, Impact: Attention, Alert: Page, Role: ByOwner, Cause: "a sequence repeats event ids",
		Meaning: "After a failover or restore, a sequence issues event ids that Kafka already has, so consumers may drop new events as duplicates.",
		Next:    problem.Do("Advance the sequence with the statement in the hint")})
	Quarantined = define("quarantined", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByRelay, Cause: "events are quarantined",
		Meaning: "Refused events wait in the [quarantine](../quarantine.md), along with later events of their aggregates. Other events flow.",
		Next:    problem.Do("Fix the cause that %q shows, then run %q", walpost.Status, walpost.RetryAll)})
	AbandonedReader = define("abandoned_reader", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Planned: true, Role: ByOperator, Cause: "another slot or cursor is abandoned",
		Meaning: "A slot or cursor that published the same tables to the same topics has no relay. It blocks cleanup, and a slot retains WAL.",
		Next:    problem.Do("Drop it with the %q command in the hint", walpost.SlotDrop)})
	DuplicateReader = define("duplicate_reader", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByOperator, Cause: "two relays publish the same events",
		Meaning: "The relay of another slot or cursor publishes the same tables to the same topics, so every event arrives twice.",
		Next:    problem.Do("Stop one of the two relays")})
	Stranded = define("stranded", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByRelay, Cause: "another slot has quarantined events",
		Meaning: "A slot without a relay still has quarantined events of these tables.",
		Next:    problem.Do("Follow the hint to publish or discard them")})
	Blocked = define("blocked", Kind{Part: Kafka, Impact: Delays, Alert: Page, Role: ByKafka, Cause: "Kafka refuses some events",
		Meaning: "Kafka refuses the events of a further topic or partition while the relay is stalled.",
		Next:    problem.Do("Apply the fix in the hint")})
	InitialSnapshot = define("snapshot", Kind{Part: Relay, Impact: Delays, Alert: NoAlert, Planned: true, Role: ByOperator, Cause: "the initial snapshot is running",
		Meaning: "The relay is publishing the existing rows. Newer events wait for it.",
		Next:    problem.Do("No action is needed")})
	Lagging = define("lagging", Kind{Part: Relay, Impact: Delays, Alert: Page, Planned: true, Role: ByOperator, Cause: "the relay is lagging",
		Meaning: "The oldest unpublished event is more than 5 minutes old.",
		Next:    problem.Do("Run %q: it names the bottleneck", walpost.Status)})
	WALNearLimit = define("wal_near_limit", Kind{Part: Postgres, Impact: Attention, Alert: Page, Role: ByDBA, Cause: "retained WAL is near its limit",
		Meaning: "At the limit of [retained WAL](../operator-commands.md#retained-wal), the slot is lost or the disk fills up.",
		Next:    problem.Do("Remove what retains the WAL, as named in the hint, or raise the limit")})
	StandbySlot = define("standby_slot", Kind{Part: Postgres, Impact: Attention, Alert: Ticket, Planned: true, Role: ByDBA, Cause: "a standby server is not ready for a failover",
		Meaning: "A standby in the DSN lacks a usable copy of the slot, has a stale one that retains WAL, or refuses the login.",
		Next:    problem.Do("Apply the fix in the hint")})
	StandbyRelay = define("standby_relay", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Planned: true, Role: ByOperator, Cause: "a standby relay cannot take over",
		Meaning: "Another instance is publishing, but this one has a fault that would prevent a takeover.",
		Next:    problem.Do("Run %q on the standby's host, and apply the fix in the hint", walpost.Status)})
	RoutingDiffers = define("routing_differs", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Planned: true, Role: ByOperator, Cause: "a standby relay routes events differently",
		Meaning: "A takeover by a standby relay would change the topic, key or partition of events. With `topics.on_change: refuse`, that relay is not ready and does not take over.",
		Next:    problem.Do("Correct its configuration, or announce the change with %q", walpost.MaintenanceStart)})
	RoutingChanged = define("routing_changed", Kind{Part: Relay, Impact: Attention, Alert: Page, Role: ByRelay, Cause: "the routing has changed",
		Meaning: "Without an announcement, events began to go to another topic, key or partition. Consumers may miss them or read them out of order.",
		Next:    problem.Do("Roll the configuration back or check the consumers, then run %q", walpost.Acknowledge)})
	CleanupFailed = define("cleanup_failed", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByOwner, Cause: "cleanup is failing",
		Meaning: "Published rows cannot be deleted, have not been deleted for a long time, or are not being marked.",
		Next:    problem.Do("Run %q: it shows why rows are kept", walpost.CleanupPlan)})
	JobFailed = define("job_failed", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Planned: true, Role: ByOperator, Cause: "a background job keeps failing",
		Meaning: "A periodic check, or a connector's heartbeat query, has failed at least three times in a row over a minute or more, and no outage explains it.",
		Next:    problem.Do("Fix the error in the detail").Then("The relay keeps retrying")})
	ClockWrong = define("clock_wrong", Kind{Part: Kafka, Impact: Attention, Alert: Ticket, Role: ByOperator, Cause: "a clock is wrong",
		Meaning: "A broker has refused the timestamps of events because two clocks disagree.",
		Next:    problem.Do("Synchronize the clock named in the detail")})
	BackfillLate = define("backfill_late", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByRelay, Cause: "newer events are ahead of a gap, so their order may break",
		Meaning: "The stream has passed a gap that is not backfilled. Its events will follow newer ones of their aggregates, which are then repeated.",
		Next: problem.Do("End the transaction that delays the backfill, or follow the gap's hint").
			Then("Check consumers that depend on order")})
	HeadersAbsent = define("headers_absent", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByOwner, Cause: "events lack headers",
		Meaning: "Events are published without some automatic headers, because their columns no longer exist.",
		Next:    problem.Do("Restore or map the columns").Or("If the headers are obsolete, restart the relay")})
	OtherPartitioner = define("other_partitioner", Kind{Part: Kafka, Impact: Attention, Alert: Page, Role: ByOperator, Cause: "keys move to other partitions",
		Meaning: "A topic's earlier records were placed by another partitioner, so an aggregate's events can be read out of order.",
		Next:    problem.Do(`Set "kafka.partitioner" as the hint says`)})
	CertificateInvalid = define("certificate", Kind{Part: Kafka, Impact: Attention, Alert: Ticket, Role: ByOperator, Cause: "the Kafka client certificate is not valid",
		Meaning: "The client certificate for Kafka has expired or cannot be read. New connections may fail.",
		Next:    problem.Do(`Replace "kafka.tls.cert_file"; the relay rereads it`)})

	// Notes.
	TopicLossy = define("topic_lossy", Kind{Part: Kafka, Impact: Attention, Alert: Ticket, Role: ByKafka, Cause: "a topic is compacted or has a short retention",
		Meaning: "A topic has been compacted, or has had a retention of less than an hour, since a relay first checked it.",
		Next:    problem.Do(`Correct the topic, or list it in "topics.lossy"`)})
	CertificateExpiring = define("certificate_expiring", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByOperator, Cause: "a certificate expires soon",
		Meaning: "A server, CA or client certificate for PostgreSQL or Kafka expires within 14 days.",
		Next:    problem.Do("Renew it").Then("The relay rereads its own files")})
	WALGrowing = define("wal_growing", Kind{Part: Postgres, Impact: Attention, Alert: Ticket, Role: ByDBA, Cause: "retained WAL is growing",
		Meaning: "[Retained WAL](../operator-commands.md#retained-wal) has reached half of its limit, or would reach the limit within a day.",
		Next: problem.Do("Run %q: it names what retains the WAL", walpost.Status).
			Then(`Set "max_slot_wal_keep_size" if there is no limit`)})
	ProtectionOff = define("protection_off", Kind{Part: Relay, Impact: Attention, Alert: Ticket, Role: ByOperator, Cause: "a protection is off",
		Meaning: "Events are flowing, but a crash may cause duplicates, or the relay of a database clone may take over.",
		Next:    problem.Do("Run %q: it shows the missing privilege, ACL or setting", walpost.Status)})
	SlotUnchecked = define("slot_unchecked", Kind{Part: Postgres, Impact: Attention, Alert: Ticket, Planned: true, Role: ByDBA, Cause: "the relay cannot query the slot",
		Meaning: "The relay's periodic query of the slot fails, so the alerts on retained WAL cannot fire.",
		Next:    problem.Do("Run %q: it shows the PostgreSQL error", walpost.Status)})
	StandbyUnseen = define("standby_unseen", Kind{Part: Postgres, Impact: Attention, Alert: NoAlert, Planned: true, Role: ByDBA, Cause: "a failover may lose the slot",
		Meaning: "The primary has standbys that the DSN does not list, so the slot cannot be checked there.",
		Next:    problem.Do("List every server in the DSN")})
	UnusedReader = define("unused_reader", Kind{Part: Relay, Impact: Attention, Alert: NoAlert, Planned: true, Role: ByOperator, Cause: "another slot or cursor is unused",
		Meaning: "A slot or cursor was created for the same tables, and no relay has used it. A slot retains WAL, and a cursor blocks cleanup.",
		Next:    problem.Do("Start its relay, or drop it with the command in the hint")})
	OtherSender = define("other_sender", Kind{Part: Relay, Impact: Attention, Alert: NoAlert, Role: ByOwner, Cause: "another sender may be active",
		Meaning: "Rows of a table with a `snapshot_condition` keep being updated. If the old relay or the application still [sends and marks them](../from-your-own-relay.md#switching-over), events arrive twice. The note ends two minutes after the last update.",
		Next:    problem.Do("Stop the old relay, and turn off sending after the commit in the application").Or("If the updates have another cause, no action is needed")})
	LagPostgres = define("lag_postgres", Kind{Part: Postgres, Impact: Attention, Alert: NoAlert, Planned: true, Role: ByDBA, Cause: "PostgreSQL is decoding a backlog of WAL",
		Meaning: "The WAL sender is decoding a backlog, which includes the changes of all other tables.",
		Next:    problem.Do("Wait, or slow down bulk writes")})
	LagRelay = define("lag_relay", Kind{Part: Relay, Impact: Attention, Alert: NoAlert, Planned: true, Role: ByOperator, Cause: "walpost reads more slowly than PostgreSQL sends",
		Meaning: "PostgreSQL is waiting for the relay to read the stream.",
		Next:    problem.Do("Check the relay's CPU limit and the network")})
	LagBuffer = define("lag_buffer", Kind{Part: Relay, Impact: Attention, Alert: NoAlert, Planned: true, Role: ByOperator, Cause: "relay.in_flight_bytes limits the throughput",
		Meaning: "The relay can send only `relay.in_flight_bytes` per round trip to Kafka.",
		Next:    problem.Do("Raise it, along with the relay's memory limit")})
	LagKafka = define("lag_kafka", Kind{Part: Kafka, Impact: Attention, Alert: NoAlert, Planned: true, Role: ByKafka, Cause: "Kafka acknowledges slowly",
		Meaning: "Kafka is slow to acknowledge events, or a quota delays them.",
		Next:    problem.Do("Check the brokers' load, quotas and network")})
	LagReading = define("lag_reading", Kind{Part: Relay, Impact: Attention, Alert: NoAlert, Planned: true, Role: ByOperator, Cause: "reading from PostgreSQL limits the throughput",
		Meaning: "Kafka keeps up with all that the relay reads.",
		Next:    problem.Do("Check the CPU use of PostgreSQL and of the relay")})
)

// NotMappable is the quarantine reason of a row that makes no event.
const NotMappable = "not_mappable"

// SchemaRefused is the quarantine reason of a row whose subject or schema a registry has not accepted.
const SchemaRefused = "schema_refused"
