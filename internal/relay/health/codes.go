package health

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// The table of all findings. docs/reference/codes.md is generated from it.
var (
	// Reasons of /readyz.
	RelayStarting = define("starting", Kind{Relay, Stops, Page, true, ByOperator, "the relay is starting",
		"The relay has not begun to stream.",
		problem.Do("Wait for the relay to start").Or("If it does not, read its log")})
	RelayDraining = define("draining", Kind{Relay, Stops, Page, true, ByOperator, "the relay is shutting down",
		"The relay is delivering the events in flight before it exits.",
		problem.Do("No action is needed")})
	RelayStopped = define("stopped", Kind{Relay, Stops, Page, true, ByOperator, "the relay has stopped",
		"The relay has stopped.",
		problem.Do("Read its log, and start it again")})
	SlotInUse = define("waiting_for_slot", Kind{Relay, Stops, Page, true, ByOperator, "the relay is waiting to take over",
		"Another instance is streaming, or a command is creating the slot.",
		problem.Do("No action is needed: %q shows the PID", walpost.Status)})
	Recovering = define("recovering", Kind{Relay, Stops, Page, true, ByOperator, "the relay is running its deduplication scan",
		"The relay is running its deduplication scan: it reads from Kafka what the previous instance delivered.",
		problem.Do("Wait for the scan to finish").Or("If it takes long, check the brokers' load and the network")})
	StreamEnded = define("stream_ended", Kind{Relay, Stops, Page, false, ByOperator, "the replication stream has ended",
		"The replication stream closed without an error.",
		problem.Do("No action is needed: the relay reconnects")})
	OnlyPrinted = define("only_printed", Kind{Relay, Stops, Page, false, ByOperator, "the slot's relay only prints events (--sink stdout)",
		"A relay with `--sink stdout` has the slot, so nothing reaches Kafka.",
		problem.Do("Stop that relay").Then("This one then publishes all events")})
	AnotherProgram = define("another_program", Kind{Postgres, Stops, Page, false, ByOperator, "another program is using the slot",
		"Another program, such as Debezium or `pg_recvlogical`, has the slot. walpost never receives the events that it confirms. During a [migration](../from-debezium.md), this is expected until you stop the connector.",
		problem.Do("Stop that program")})
	OtherTemplate = define("other_template", Kind{Relay, Stops, Page, false, ByOperator, "this instance has a different topic template",
		"With shares, this instance has a different topic template than those that publish.",
		problem.Do(`Correct its "topic"`).Or("To change the template, stop all other instances")})
	Clone = define("copy", Kind{Postgres, Stops, Page, false, ByOwner, "this database is a clone, or has one whose relay is running",
		"This database is a [clone](../high-availability.md) of another one whose relay is running.",
		problem.Do(`Declare which is which with %q or "--original"`, walpost.InitCopy)})
	KafkaConnecting = define("kafka_connecting", Kind{Kafka, Stops, Page, true, ByKafka, "no Kafka broker has responded yet",
		"No broker has responded yet.",
		problem.Do(`Check "kafka.brokers" and the brokers`).Then("The relay keeps retrying")})
	KafkaUnreachable = define("kafka_unreachable", Kind{Kafka, Stops, Page, true, ByKafka, "Kafka is unreachable",
		"The brokers are unreachable or do not acknowledge writes.",
		problem.Do("Restore Kafka").Then(`Meanwhile, watch "walpost_slot_retained_wal_bytes"`)})
	KafkaSilent = define("kafka_silent", Kind{Kafka, Stops, Page, true, ByKafka, "Kafka is not acknowledging events",
		"Events are pending, and Kafka has acknowledged none for 30 s.",
		problem.Do("Check the brokers' logs")})
	KafkaRefuses = define("kafka_refuses", Kind{Kafka, Stops, Page, false, ByKafka, "Kafka refuses the relay",
		"Kafka refuses the relay: ACLs, authentication, TLS, or no support for idempotent producers.",
		problem.Do("Apply the fix in the hint")})
	KafkaThrottled = define("kafka_throttled", Kind{Kafka, Delays, Page, true, ByKafka, "a Kafka quota throttles the relay",
		"A Kafka quota is slowing the relay down.",
		problem.Do("Raise the quota or wait").
			Then("Restart the relay to skip a delay that the broker has already announced")})
	KafkaMoved = define("kafka_moved", Kind{Kafka, Attention, Page, false, ByOperator, "kafka.brokers leads to a different cluster",
		"`kafka.brokers` resolves to a different cluster, while events still go to the previous one.",
		problem.Do("Correct the address, or restart the relay to move to the new cluster")})
	TopicMissing = define("topic_missing", Kind{Kafka, Delays, Page, false, ByKafka, "a topic is missing",
		"A topic does not exist. After `quarantine.topic_missing_after`, its events are quarantined and the relay is ready again.",
		problem.Do(`Create the topic, or set "topics.create"`)})
	PartitionerUndecided = define("partitioner_undecided", Kind{Kafka, Delays, Page, false, ByOperator, "a topic was filled by another partitioner",
		"`kafka.partitioner` is not set, and the default would move a topic's keys to other partitions. Its events wait like those of a missing topic.",
		problem.Do(`Set "kafka.partitioner" to one of the values in the hint, and restart the relay`)})
	PartitionUnavailable = define("partition_unavailable", Kind{Kafka, Delays, Page, true, ByKafka, "a partition is unavailable",
		"A partition has no leader or too few in-sync replicas. Its events are quarantined after `quarantine.topic_missing_after`.",
		problem.Do("Start the broker named in the hint").
			Or("If its data is lost, follow the hint to elect a leader, then run %q", walpost.Recover)})
	RegistryUnreachable = define("registry_unreachable", Kind{Registry, Stops, Page, true, ByKafka, "the schema registry is unreachable",
		"The schema registry of a Debezium connector is unreachable, has not responded for five seconds, or refuses the relay's login.",
		problem.Do("Restore the registry, or the relay's access to it").Then("The relay keeps retrying")})
	Gap = define("gap", Kind{Relay, Loses, Page, false, ByRelay, "a gap is open, so events may be missing",
		"Earlier events may be missing from Kafka. If Kafka has lost records, new events wait too. If `state` is `stopped`, PostgreSQL sent an incomplete transaction and the relay exits with 4.",
		problem.Do("Run %q, then %q", walpost.RecoverPlan, walpost.Recover).Then("After an exit, restart the relay")})
	GapUnproven = define("gap_unproven", Kind{Relay, Attention, Ticket, false, ByRelay, "a gap is backfilled, but not proven complete",
		"Events are flowing, and all rows of a gap are backfilled. PostgreSQL's statistics cannot show whether rows were deleted before that.",
		problem.Do(`If only walpost deletes outbox rows, run %q, and set "retention.only_walpost_deletes"`, walpost.Confirm)})
	Poison = define("poison", Kind{Relay, Delays, Page, false, ByOperator, "an event can be neither published nor quarantined",
		"An event cannot be published and was not [quarantined](../quarantine.md).",
		problem.Do("Follow the hint")})
	QuarantineFails = define("quarantine", Kind{Relay, Stops, Page, false, ByOperator, "the quarantine cannot store refused events",
		"The [quarantine](../quarantine.md) cannot store refused events, for example because it is full; or it is disabled but still has events.",
		problem.Do("Follow the hint")})
	Misnamed = define("template_taken_back", Kind{Relay, Stops, Page, false, ByRelay, "the topic template was reverted while events are quarantined",
		"The topic template was reverted while events for the previous template are quarantined. Later events would overtake them.",
		problem.Do("Run the %q command in the hint", walpost.Replace)})
	MappingMismatch = define("mapping", Kind{Relay, Stops, Page, false, ByOwner, "a row does not match the mapping",
		"A row or its table does not match the configuration, for example after a column was dropped. Nothing is skipped.",
		problem.Do("Make the mapping match the table, and restart the relay")})
	UnsendableRow = define("unsendable_row", Kind{Postgres, Stops, Page, false, ByRelay, "PostgreSQL cannot send a row",
		"PostgreSQL cannot send a row or logical message: its text exceeds 1 GB or cannot be converted to UTF-8, a row filter failed, or the server has a [known bug](../high-availability.md#minor-releases).",
		problem.Do("Follow the hint, which names the command that skips only that transaction, or the minor release to install")})
	PostgresUnreachable = define("postgres_unreachable", Kind{Postgres, Stops, Page, true, ByDBA, "PostgreSQL is unreachable",
		"The connection failed or was lost.",
		problem.Do("Check the server and the DSN").Then("The relay keeps retrying")})
	PostgresSilent = define("postgres_silent", Kind{Postgres, Stops, Page, true, ByDBA, "the relay receives nothing from PostgreSQL",
		"The relay is connected, but has received nothing for 30 s.",
		problem.Do("Check the server and the network").Then("The relay reconnects")})
	PostgresRefuses = define("postgres_refuses", Kind{Postgres, Stops, Page, false, ByDBA, "PostgreSQL returns an error",
		"PostgreSQL returned a persistent error, such as a refused login, unreadable WAL or a failed write to walpost's tables.",
		problem.Do("Follow the hint, and check the server log")})
	DiskFull = define("disk_full", Kind{Postgres, Stops, Page, false, ByDBA, "PostgreSQL's disk is full",
		"PostgreSQL cannot write because its [disk is full](../troubleshooting.md#the-disk-is-full).",
		problem.Do("Free or add disk space").Then("The relay keeps retrying")})
	CertificateExpired = define("certificate_expired", Kind{Postgres, Stops, Page, false, ByDBA, "a certificate for PostgreSQL has expired or is not valid yet",
		"The server's certificate, its CA or the client certificate is outside its validity period.",
		problem.Do("Renew the certificate named in the hint").Then("The relay keeps retrying")})
	PostgresTLS = define("postgres_tls", Kind{Postgres, Stops, Page, false, ByDBA, "the TLS handshake with PostgreSQL fails",
		"The TLS handshake failed, for example because of an unknown CA or a wrong host name.",
		problem.Do(`Correct "sslrootcert", "sslcert" or the host in the DSN`)})
	DSNChanged = define("dsn_changed", Kind{Relay, Attention, Ticket, false, ByOperator, "postgres.dsn_file has a new address, which needs a restart",
		"`postgres.dsn_file` names other servers or another database than when the relay started. This pages once the former address fails.",
		problem.Do("Restart the relay")})
	TooManyConnections = define("too_many_connections", Kind{Postgres, Stops, Page, true, ByDBA, "PostgreSQL has reached a connection limit",
		"PostgreSQL has reached `max_connections`, `max_wal_senders`, or the limit of the role or database.",
		problem.Do("Raise the limit, or close connections").Then("The relay keeps retrying")})
	NotPermitted = define("not_permitted", Kind{Postgres, Stops, Page, false, ByDBA, "PostgreSQL refuses the role (wrong password or missing privilege)",
		"Authentication failed, or the role lacks a privilege. A login that is refused at the relay's start is reported as [`postgres_refuses`](#postgres_refuses).",
		problem.Do("Fix the credentials, or grant the privilege in the hint")})
	CheckpointDenied = define("checkpoint_denied", Kind{Postgres, Attention, Ticket, false, ByOwner, "the role cannot read walpost's tables",
		"Events are flowing, but the role cannot read walpost's tables and so cannot detect gaps.",
		problem.Do("Run the grants in the hint").Then("The relay notices within seconds")})
	ServerSetting = define("server_setting", Kind{Postgres, Stops, Page, false, ByDBA, "a PostgreSQL setting is unsuitable",
		"A server setting is unsuitable, such as `wal_level` or the number of replication slots.",
		problem.Do("Change the setting named in the detail")})
	Publication = define("publication", Kind{Postgres, Stops, Page, false, ByOwner, "the publication is missing or does not cover the outbox",
		"The publication no longer covers the outbox tables.",
		problem.Do("Follow the hint").Then("Rows written meanwhile are backfilled or reported as a gap")})
	TableUnfit = define("table", Kind{Postgres, Stops, Page, false, ByOwner, "an outbox table is missing, unsuitable or wrongly mapped",
		"An outbox table is missing or lacks a required column.",
		problem.Do("Fix the table or its mapping").Then("The relay resumes automatically")})
	TableUnpublished = define("table_unpublished", Kind{Postgres, Delays, Page, false, ByOwner, "a selected table is not published",
		"A [pattern](../configuration.md#tables-created-later) or a connector's lists select a table that the relay cannot add to the publication, or that lacks a mapped column. Other tables are published.",
		problem.Do("Follow the hint as the table's owner, or exclude the table")})
	TableRefused = define("table_refused", Kind{Postgres, Attention, NoAlert, false, ByOwner, "walpost does not read a selected table",
		"A published table that a pattern or a connector's lists select could run another role's code. Its new events are streamed, but backfills, cleanup, `verify` and `replay` leave it out. Only `status` and the page check this.",
		problem.Do(`Remove the object that the detail names, or add "walpost.trust_table_owners=on" to the DSN`)})
	TableLocked = define("table_locked", Kind{Postgres, Stops, Page, true, ByDBA, "another session has locked a table",
		"Another session, such as a migration, has locked an outbox table or one of walpost's tables.",
		problem.Do("Wait, or terminate the session named in the detail")})
	OpenTransaction = define("open_transaction", Kind{Postgres, Stops, Page, true, ByDBA, "an old transaction blocks the relay's snapshot",
		"The relay must read the tables, and PostgreSQL provides no snapshot while an older transaction is open in any database.",
		problem.Do("Wait, or terminate the transaction named in the hint")})
	SynchronousStandby = define("synchronous_standby", Kind{Postgres, Attention, Ticket, false, ByDBA, "every commit waits for the relay",
		"PostgreSQL treats the relay as a synchronous standby, so every commit waits for it.",
		problem.Do(`List the standbys by name in "synchronous_standby_names", without "*"`)})
	Undecodable = define("decode", Kind{Relay, Stops, Page, false, ByOperator, "a replication message cannot be decoded",
		"A replication message could not be decoded.",
		problem.Do("Follow the hint").Then("Nothing is skipped")})
	ProtocolError = define("protocol", Kind{Postgres, Stops, Page, false, ByOperator, "PostgreSQL sent an unexpected message",
		"The server sent an unexpected replication message.",
		problem.Do("Follow the hint").Then("Nothing is skipped")})
	StandbyMissing = define("standby_missing", Kind{Postgres, Stops, Page, true, ByDBA, "PostgreSQL is waiting for a standby server",
		"PostgreSQL is waiting for a standby before it sends events or completes the relay's commits.",
		problem.Do("Start the standby, or remove it from the setting named in the hint")})
	StandbyBehind = define("standby_behind", Kind{Postgres, Stops, Page, true, ByDBA, "the standby server that the relay reads has stalled",
		"The relay decodes on a standby that has made no progress for 45 s although its primary has, or that has WAL the primary lacks.",
		problem.Do("Follow the hint: resume replay, or repair replication")})
	NewerPrimary = define("newer_primary", Kind{Postgres, Stops, Page, true, ByDBA, "the relay is moving to a promoted primary",
		"A standby was promoted, so the relay closed its session to continue on the new primary.",
		problem.Do("No action is needed: the relay reconnects")})
	StalePrimary = define("stale_primary", Kind{Postgres, Stops, Page, false, ByDBA, "the DSN leads to a former primary",
		"The DSN leads to a former primary.",
		problem.Do("Stop that server, or point the DSN at the current primary")})
	TwoPrimaries = define("two_primaries", Kind{Postgres, Stops, Page, false, ByDBA, "the DSN leads to two primaries",
		"The DSN leads to two primaries, and walpost cannot determine which is current.",
		problem.Do("Stop the wrong one, or remove it from the DSN")})
	AnotherServer = define("another_server", Kind{Postgres, Stops, Page, false, ByDBA, "the address reaches different servers",
		"The server has just restarted, or one address leads to several servers.",
		problem.Do("If it persists, put the primary's own address in the DSN")})
	SlotMissing = define("slot_missing", Kind{Postgres, Stops, Page, false, ByRelay, "the replication slot is missing",
		"The slot does not exist (exit code 4).",
		problem.Do("Run %q with the relay's options, or %q for a new installation", walpost.RecoverOffline, walpost.Init).Then("Then start the relay")})
	SlotLost = define("slot_lost", Kind{Postgres, Stops, Page, false, ByRelay, "the replication slot is lost",
		"PostgreSQL invalidated the slot (exit code 4).",
		problem.Do("Run %q with the relay's options", walpost.RecoverOffline).Then("Then start the relay")})
	SlotUnfit = define("slot_unfit", Kind{Postgres, Stops, Page, false, ByOperator, "the replication slot is unsuitable",
		"The slot is physical, or has the wrong plugin, database or `two_phase` setting (exit code 4).",
		problem.Do(`Follow the hint, or choose another "postgres.slot"`)})
	ForeignHistory = define("foreign_history", Kind{Postgres, Stops, Page, false, ByOperator, "the server's history does not match the relay's",
		"The server is a different cluster, or its history does not match the slot or cursor (exit code 4).",
		problem.Do("Check that the DSN names the intended server, then follow the hint")})
	TakenOver = define("taken_over", Kind{Relay, Stops, Page, false, ByOperator, "another instance has taken over",
		"Another instance fenced this one (exit code 5).",
		problem.Do("No action is needed if that is intended").Then("A restarted instance waits for the slot")})
	StatusLocked = define("status_locked", Kind{Relay, Stops, Page, false, ByOperator, "the relay does not report its status",
		"The relay did not report its status in time.",
		problem.Do(`Restart it if this persists or "/livez" fails too`)})
	Stalled = define("stalled", Kind{Relay, Stops, Page, true, ByOperator, "the relay is making no progress",
		"The relay has been working on one change for 30 s, and Kafka has acknowledged nothing in that time. The detail shows what the relay waits for, and the last error.",
		problem.Do("Check the logs of the relay and of PostgreSQL").Or("If they show no cause, restart the relay, which loses no events")})
	Unexpected = define("unexpected", Kind{Relay, Stops, Page, false, ByOperator, "the relay encountered an unexpected error",
		"Any other error. The relay retries at least once a minute.",
		problem.Do("Read the detail, and report it as a bug")})

	// Findings that do not affect /readyz, or that no instance is there to report.
	NoRelay = define("no_relay", Kind{Relay, Stops, Page, true, ByOperator, "no relay is running",
		"No relay has the slot or the cursor's lease, so nothing is published.",
		problem.Do("Start %q, or read its log", walpost.Run)})
	WrongSlot = define("wrong_slot", Kind{Relay, Stops, Page, false, ByOperator, "another slot or cursor serves these tables",
		"The configured slot or cursor has never existed, and another one reads the same tables. The name may be mistyped.",
		problem.Do(`Correct "postgres.slot" and "source"`).
			Then("Run %q only to replace that reader or to add a second one", walpost.Init)})
	WrongSource = define("wrong_source", Kind{Relay, Stops, Page, false, ByOperator, "this name has a polling cursor and no slot",
		"The configuration reads a slot, but this name belongs to a polling cursor.",
		problem.Do(`Set "source: poll", or choose another "postgres.slot"`)})
	KafkaDiffers = define("other_kafka", Kind{Kafka, Stops, Page, false, ByOperator, "the relay uses a different Kafka cluster",
		"The relay that has the slot publishes to a different cluster than this configuration names.",
		problem.Do(`Stop that relay, or correct "kafka.brokers" here`)})
	SchemaOutdated = define("schema", Kind{Postgres, Attention, Ticket, false, ByOwner, "walpost's tables need a migration",
		"walpost's tables are outdated, or were dropped.",
		problem.Do("Run %q as their owner", walpost.Init)})
	PublicationChanged = define("publication_changed", Kind{Postgres, Loses, Page, false, ByOperator, "the publication was altered",
		"The publication was altered since the relay last checked it.",
		problem.Do("Wait: the relay records a gap if events may be missing")})
	OlderRows = define("older_rows", Kind{Relay, Loses, Ticket, false, ByRelay, "older outbox rows await a decision",
		"The outbox has rows from before the first start, which may never have been published.",
		problem.Do("Publish or skip them with the command in the hint")})
	TopicDeleted = define("topic_deleted", Kind{Kafka, Loses, Page, false, ByKafka, "a topic with records was deleted",
		"A topic that had records no longer exists, or walpost's principal has lost its ACL. Cleanup keeps all rows meanwhile.",
		problem.Do("Recreate the topic and run %q, or run %q if it was deleted on purpose", walpost.Recover, walpost.ForgetTopic)})
	TopicCompacted = define("topic_compacted", Kind{Kafka, Loses, Page, false, ByKafka, "a topic was switched to compaction",
		"A topic that kept all events has been switched to compaction, so Kafka deletes all but the last event of each aggregate.",
		problem.Do(`Set "cleanup.policy=delete" and run %q, or list the topic in "topics.lossy"`, walpost.Replay)})
	TopicRetention = define("topic_retention", Kind{Kafka, Loses, Page, false, ByKafka, "a topic's retention was cut to less than an hour",
		"A topic's retention has been cut to less than an hour, so a lagging consumer loses events.",
		problem.Do(`Raise "retention.ms" and run %q, or list the topic in "topics.lossy"`, walpost.Replay)})
	SlotRecovered = define("slot_recovered", Kind{Postgres, Attention, Ticket, false, ByOperator, "a lost slot was recovered automatically",
		"With `postgres.on_lost_slot: recover`, a relay recreated the slot or backfilled its gap within the last 24 hours. A restore looks like a failover.",
		problem.Do("Run %q, then %q", walpost.Verify, walpost.Acknowledge)})
	KafkaOnly = define("kafka_only", Kind{Postgres, Loses, Ticket, false, ByRelay, "the database lacks events that Kafka has",
		"A failover or restore lost transactions whose events were already published.",
		problem.Do(`List them with %q, reconcile their effects, and close them with "--close"`, walpost.KafkaOnly)})
	IDsReused = define("ids_reused", Kind{Postgres, Attention, Page, false, ByOwner, "a sequence repeats event ids",
		"After a failover or restore, a sequence issues event ids that Kafka already has, so consumers may drop new events as duplicates.",
		problem.Do("Advance the sequence with the statement in the hint")})
	Quarantined = define("quarantined", Kind{Relay, Attention, Ticket, false, ByRelay, "events are quarantined",
		"Refused events wait in the [quarantine](../quarantine.md), along with later events of their aggregates. Other events flow.",
		problem.Do("Fix the cause that %q shows, then run %q", walpost.Status, walpost.Retry)})
	AbandonedReader = define("abandoned_reader", Kind{Relay, Attention, Ticket, true, ByOperator, "another slot or cursor is abandoned",
		"A slot or cursor that published the same tables to the same topics has no relay. It blocks cleanup, and a slot retains WAL.",
		problem.Do("Drop it with the %q command in the hint", walpost.SlotDrop)})
	DuplicateReader = define("duplicate_reader", Kind{Relay, Attention, Ticket, false, ByOperator, "two relays publish the same events",
		"The relay of another slot or cursor publishes the same tables to the same topics, so every event arrives twice.",
		problem.Do("Stop one of the two relays")})
	Stranded = define("stranded", Kind{Relay, Attention, Ticket, false, ByRelay, "another slot has quarantined events",
		"A slot without a relay still has quarantined events of these tables.",
		problem.Do("Follow the hint to publish or discard them")})
	Blocked = define("blocked", Kind{Kafka, Delays, Page, false, ByKafka, "Kafka refuses some events",
		"Kafka refuses the events of a further topic or partition while the relay is stalled.",
		problem.Do("Apply the fix in the hint")})
	InitialSnapshot = define("snapshot", Kind{Relay, Delays, NoAlert, true, ByOperator, "the initial snapshot is running",
		"The relay is publishing the existing rows. Newer events wait for it.",
		problem.Do("No action is needed")})
	Lagging = define("lagging", Kind{Relay, Delays, Page, true, ByOperator, "the relay is lagging",
		"The oldest unpublished event is more than 5 minutes old.",
		problem.Do("Run %q: it names the bottleneck", walpost.Status)})
	WALNearLimit = define("wal_near_limit", Kind{Postgres, Attention, Page, false, ByDBA, "retained WAL is near its limit",
		"At the limit of [retained WAL](../operator-commands.md#retained-wal), the slot is lost or the disk fills up.",
		problem.Do("Remove what retains the WAL, as named in the hint, or raise the limit")})
	StandbySlot = define("standby_slot", Kind{Postgres, Attention, Ticket, true, ByDBA, "a standby server is not ready for a failover",
		"A standby in the DSN lacks a usable copy of the slot, has a stale one that retains WAL, or refuses the login.",
		problem.Do("Apply the fix in the hint")})
	StandbyRelay = define("standby_relay", Kind{Relay, Attention, Ticket, true, ByOperator, "a standby relay cannot take over",
		"Another instance is publishing, but this one has a fault that would prevent a takeover.",
		problem.Do("Run %q on the standby's host, and apply the fix in the hint", walpost.Status)})
	RoutingDiffers = define("routing_differs", Kind{Relay, Attention, Ticket, true, ByOperator, "a standby relay routes events differently",
		"A takeover by a standby relay would change the topic, key or partition of events. With `topics.on_change: refuse`, that relay is not ready and does not take over.",
		problem.Do("Correct its configuration, or announce the change with %q", walpost.MaintenanceStart)})
	RoutingChanged = define("routing_changed", Kind{Relay, Attention, Page, false, ByRelay, "the routing has changed",
		"Without an announcement, events began to go to another topic, key or partition. Consumers may miss them or read them out of order.",
		problem.Do("Roll the configuration back or check the consumers, then run %q", walpost.Acknowledge)})
	CleanupFailed = define("cleanup_failed", Kind{Relay, Attention, Ticket, false, ByOwner, "cleanup is failing",
		"Published rows cannot be deleted, have not been deleted for a long time, or are not being marked.",
		problem.Do("Run %q: it shows why rows are kept", walpost.CleanupPlan)})
	JobFailed = define("job_failed", Kind{Relay, Attention, Ticket, true, ByOperator, "a background job keeps failing",
		"A periodic check, or a connector's heartbeat query, has failed at least three times in a row over a minute or more, and no outage explains it.",
		problem.Do("Fix the error in the detail").Then("The relay keeps retrying")})
	ClockWrong = define("clock_wrong", Kind{Kafka, Attention, Ticket, false, ByOperator, "a clock is wrong",
		"A broker has refused the timestamps of events because two clocks disagree.",
		problem.Do("Synchronize the clock named in the detail")})
	BackfillLate = define("backfill_late", Kind{Relay, Attention, Ticket, false, ByRelay, "newer events are ahead of a gap, so their order may break",
		"The stream has passed a gap that is not backfilled. Its events will follow newer ones of their aggregates, which are then repeated.",
		problem.Do("End the transaction that delays the backfill, or follow the gap's hint").
			Then("Check consumers that depend on order")})
	HeadersAbsent = define("headers_absent", Kind{Relay, Attention, Ticket, false, ByOwner, "events lack headers",
		"Events are published without some automatic headers, because their columns no longer exist.",
		problem.Do("Restore or map the columns").Or("If the headers are obsolete, restart the relay")})
	OtherPartitioner = define("other_partitioner", Kind{Kafka, Attention, Page, false, ByOperator, "keys move to other partitions",
		"A topic's earlier records were placed by another partitioner, so an aggregate's events can be read out of order.",
		problem.Do(`Set "kafka.partitioner" as the hint says`)})
	CertificateInvalid = define("certificate", Kind{Kafka, Attention, Ticket, false, ByOperator, "the Kafka client certificate is not valid",
		"The client certificate for Kafka has expired or cannot be read. New connections may fail.",
		problem.Do(`Replace "kafka.tls.cert_file"; the relay rereads it`)})

	// Notes.
	TopicLossy = define("topic_lossy", Kind{Kafka, Attention, Ticket, false, ByKafka, "a topic is compacted or has a short retention",
		"A topic has been compacted, or has had a retention of less than an hour, since a relay first checked it.",
		problem.Do(`Correct the topic, or list it in "topics.lossy"`)})
	CertificateExpiring = define("certificate_expiring", Kind{Relay, Attention, Ticket, false, ByOperator, "a certificate expires soon",
		"A server, CA or client certificate for PostgreSQL or Kafka expires within 14 days.",
		problem.Do("Renew it").Then("The relay rereads its own files")})
	WALGrowing = define("wal_growing", Kind{Postgres, Attention, Ticket, false, ByDBA, "retained WAL is growing",
		"[Retained WAL](../operator-commands.md#retained-wal) has reached half of its limit, or would reach the limit within a day.",
		problem.Do("Run %q: it names what retains the WAL", walpost.Status).
			Then(`Set "max_slot_wal_keep_size" if there is no limit`)})
	ProtectionOff = define("protection_off", Kind{Relay, Attention, Ticket, false, ByOperator, "a protection is off",
		"Events are flowing, but a crash may cause duplicates, or the relay of a database clone may take over.",
		problem.Do("Run %q: it shows the missing privilege, ACL or setting", walpost.Status)})
	SlotUnchecked = define("slot_unchecked", Kind{Postgres, Attention, Ticket, true, ByDBA, "the relay cannot query the slot",
		"The relay's periodic query of the slot fails, so the alerts on retained WAL cannot fire.",
		problem.Do("Run %q: it shows the PostgreSQL error", walpost.Status)})
	StandbyUnseen = define("standby_unseen", Kind{Postgres, Attention, NoAlert, true, ByDBA, "a failover may lose the slot",
		"The primary has standbys that the DSN does not list, so the slot cannot be checked there.",
		problem.Do("List every server in the DSN")})
	UnusedReader = define("unused_reader", Kind{Relay, Attention, NoAlert, true, ByOperator, "another slot or cursor is unused",
		"A slot or cursor was created for the same tables, and no relay has used it. A slot retains WAL, and a cursor blocks cleanup.",
		problem.Do("Start its relay, or drop it with the command in the hint")})
	OtherSender = define("other_sender", Kind{Relay, Attention, NoAlert, false, ByOwner, "another sender may be active",
		"Rows of a table with a `snapshot_condition` keep being updated. If the old relay or the application still [sends and marks them](../from-your-own-relay.md#switching-over), events arrive twice. The note ends two minutes after the last update.",
		problem.Do("Stop the old relay, and turn off sending after the commit in the application").Or("If the updates have another cause, no action is needed")})
	LagPostgres = define("lag_postgres", Kind{Postgres, Attention, NoAlert, true, ByDBA, "PostgreSQL is decoding a backlog of WAL",
		"The WAL sender is decoding a backlog, which includes the changes of all other tables.",
		problem.Do("Wait, or slow down bulk writes")})
	LagRelay = define("lag_relay", Kind{Relay, Attention, NoAlert, true, ByOperator, "walpost reads more slowly than PostgreSQL sends",
		"PostgreSQL is waiting for the relay to read the stream.",
		problem.Do("Check the relay's CPU limit and the network")})
	LagBuffer = define("lag_buffer", Kind{Relay, Attention, NoAlert, true, ByOperator, "relay.in_flight_bytes limits the throughput",
		"The relay can send only `relay.in_flight_bytes` per round trip to Kafka.",
		problem.Do("Raise it, along with the relay's memory limit")})
	LagKafka = define("lag_kafka", Kind{Kafka, Attention, NoAlert, true, ByKafka, "Kafka acknowledges slowly",
		"Kafka is slow to acknowledge events, or a quota delays them.",
		problem.Do("Check the brokers' load, quotas and network")})
	LagReading = define("lag_reading", Kind{Relay, Attention, NoAlert, true, ByOperator, "reading from PostgreSQL limits the throughput",
		"Kafka keeps up with all that the relay reads.",
		problem.Do("Check the CPU use of PostgreSQL and of the relay")})
)

// NotMappable is the quarantine reason of a row that makes no event.
const NotMappable = "not_mappable"

// SchemaRefused is the quarantine reason of a row whose subject or schema a registry has not accepted.
const SchemaRefused = "schema_refused"
