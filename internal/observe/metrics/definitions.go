package metrics

type kind string

const (
	counter   kind = "counter"
	gauge     kind = "gauge"
	histogram kind = "histogram"
)

type definition struct {
	name    string
	kind    kind
	labels  []string
	help    string
	buckets []float64
}

const prefix = "walpost_"

// latencyBuckets reach from a good local commit-to-ack time to half an hour of
// outage.
func latencyBuckets() []float64 {
	return []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 1800}
}

// definitions is the table. Renaming a row breaks dashboards.
func definitions() []definition {
	return []definition{
		{name: "events_received_total", kind: counter, help: "Outbox rows decoded from committed transactions."},
		{name: "events_published_total", kind: counter, labels: []string{"topic"}, help: "Events acknowledged by all in-sync replicas."},
		{name: "events_ignored_total", kind: counter, labels: []string{"reason"}, help: "Changes decoded and deliberately not published."},
		{name: "published_bytes_total", kind: counter, labels: []string{"topic"}, help: "Size of the keys, values and headers of acknowledged events."},
		{name: "publish_errors_total", kind: counter, labels: []string{"class", "reason"}, help: "Failed attempts to produce a batch."},
		{name: "publish_retries_total", kind: counter, labels: []string{"reason"}, help: "Retries of a batch."},
		{name: "broker_duplicates_total", kind: counter, help: "Batches that the broker recognized as already stored."},
		{name: "sequence_errors_total", kind: counter, help: "Unexplained sequence errors; each starts a new producer epoch of a partition."},
		{name: "decode_errors_total", kind: counter, labels: []string{"reason"}, help: "Replication messages that could not be decoded."},
		{name: "stream_connects_total", kind: counter, labels: []string{"result"}, help: "Attempts to start a replication session."},
		{name: "stream_disconnects_total", kind: counter, labels: []string{"reason"}, help: "Replication sessions that ended."},
		{name: "streaming_fallbacks_total", kind: counter, labels: []string{"reason"}, help: "Reconnects to read a large transaction again without streaming."},
		{name: "cursor_leases_expired_total", kind: counter, help: "With source poll: expired leases that this instance took over because their owner was killed, frozen or disconnected. Absent until the first one."},
		{name: "commit_to_ack_seconds", kind: histogram, buckets: latencyBuckets(), help: "Time from an event's commit to its acknowledgement by Kafka."},
		{name: "produce_seconds", kind: histogram, buckets: latencyBuckets(), help: "Time from a produce request to its response."},
		{name: "batch_records", kind: histogram, buckets: []float64{1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000}, help: "Records per acknowledged batch."},
		{name: "transaction_events", kind: histogram, buckets: []float64{1, 2, 5, 10, 100, 1000, 10_000, 100_000, 1_000_000}, help: "Outbox events per transaction."},

		{name: "cleanup_deleted_rows_total", kind: counter, help: "Published rows that this process has deleted from the outbox tables."},

		{name: "cleanup_kept_rows", kind: gauge, labels: []string{"reason"}, help: "Outbox rows that the last cleanup kept, by reason."},
		{name: "cleanup_oldest_row_timestamp_seconds", kind: gauge, help: "Time of the oldest row that the last cleanup kept."},
		{name: "cleanup_last_success_timestamp_seconds", kind: gauge, help: "When cleanup last finished; before the first success, when the relay first tried. Alert when it is hours old."},
		{name: "state", kind: gauge, labels: []string{"state"}, help: "State of the relay; exactly one state is 1."},
		{name: "ready", kind: gauge, help: "1 when /readyz returns 200."},
		{name: "finding", kind: gauge, labels: []string{"code", "severity"}, help: "1 for each finding that the relay knows of; absent otherwise. The severity is page if events are late, misrouted or may be lost, ticket for another fault, or none."},
		{name: "slot_streaming", kind: gauge, help: "1 when this instance streams from the slot."},
		{name: "oldest_unpublished_age_seconds", kind: gauge, help: "Age of the oldest committed event that is not published, by PostgreSQL's clock; an upper bound while disconnected, or until the relay has caught up after a start."},
		{name: "published_through_timestamp_seconds", kind: gauge, help: "All events committed before this time are published."},
		{name: "last_event_timestamp_seconds", kind: gauge, help: "Commit time of the newest published event."},
		{name: "last_server_message_timestamp_seconds", kind: gauge, help: "When PostgreSQL last sent a message on the replication stream."},
		{name: "clock_skew_seconds", kind: gauge, help: "PostgreSQL's clock minus this machine's."},
		{name: "in_flight_events", kind: gauge, help: "Events submitted to Kafka and not acknowledged."},
		{name: "in_flight_bytes", kind: gauge, help: "Memory used by the events in flight."},
		{name: "in_flight_limit_bytes", kind: gauge, help: "Limit of in_flight_bytes, at which the relay pauses reading. Events above 1 MiB have a separate budget of the same size."},
		{name: "quarantine_events", kind: gauge, labels: []string{"state"}, help: "Quarantined events: refused, or blocked by a refused event."},
		{name: "quarantine_oldest_timestamp_seconds", kind: gauge, help: "When the oldest event in quarantine was refused."},
		{name: "topic_waiting_events", kind: gauge, labels: []string{"topic"}, help: "Quarantined events that wait for a topic that is missing or accepts nothing. Only the topics with the most events have a series."},
		{name: "held_partitions", kind: gauge, help: "Partitions and topics that are making no progress."},
		{name: "poison", kind: gauge, help: "1 while an event that cannot be published stalls the relay."},
		{name: "deleted_topics", kind: gauge, help: "Topics that relays of this slot have written to and that Kafka no longer has or shows. Alert above 0."},
		{name: "gaps", kind: gauge, help: "Open gaps: ranges of the WAL from which events may be missing in Kafka. Alert above 0."},
		{name: "gaps_unproven", kind: gauge, help: "Those of the open gaps that are backfilled, and lack only the proof that no row was deleted."},
		{name: "maintenance", kind: gauge, help: "1 during an announced maintenance window."},
		{name: "maintenance_end_timestamp_seconds", kind: gauge, help: "Announced end of the maintenance window, or 0. Its last value lets alert rules honor the window while the relays are stopped."},
		{name: "kafka_only_events", kind: gauge, help: "Unresolved events that Kafka has but the database lost in a failover or restore. Alert above 0."},
		{name: "protection_off", kind: gauge, labels: []string{"protection"}, help: "1 while a protection is off: fencing, the deduplication scan (tail) or the checkpoint, which prevent duplicates after a restart, or clone detection. The status command shows why. A fence that is off by kafka.fence, on Redpanda or on a broker without transactions counts as 0."},
		{name: "cursor_lease", kind: gauge, help: "With source poll: 1 while this instance has the cursor's lease."},
		{name: "cursor_windows", kind: gauge, help: "With source poll: windows being published. A high number means that an event in the oldest window is stuck."},
		{name: "cursor_window_age_seconds", kind: gauge, help: "With source poll: age of the oldest open window. With a mark column: how long the first row in flight has waited for its mark. 0 without such rows or without the lease."},
		{name: "received_position_bytes", kind: gauge, help: "Newest WAL position seen on the stream."},
		{name: "low_water_position_bytes", kind: gauge, help: "WAL position below which everything is published."},
		{name: "confirmed_position_bytes", kind: gauge, help: "The slot's confirmed_flush_lsn, as PostgreSQL shows it."},
		{name: "postgres_wal_position_bytes", kind: gauge, help: "Current WAL position of the server; its rate is the WAL rate."},
		{name: "slot_lag_bytes", kind: gauge, help: "WAL between the confirmed position and the server's position (on a standby, its primary's)."},
		{name: "slot_retained_wal_bytes", kind: gauge, help: "WAL that the slot retains; absent when the slot is lost."},
		{name: "slot_safe_wal_bytes", kind: gauge, help: "WAL that can be written before the slot is in danger; absent when unlimited or lost."},
		{name: "slot_wal_limit_bytes", kind: gauge, help: "max_slot_wal_keep_size; absent when unlimited."},
		{name: "wal_guard_stage", kind: gauge, help: "How close retained WAL is to its limit: 0 calm, 1 notice, 2 urgent, 3 critical, 4 minutes left. Alert at 2 or above."},
		{name: "wal_limit_reached_seconds", kind: gauge, help: "Estimated time until retained WAL reaches its limit; absent while it is not approaching the limit."},
		{name: "wal_budget_bytes", kind: gauge, help: "guard.wal_budget; absent when it is not set."},
		{name: "slot_wal_status", kind: gauge, labels: []string{"status"}, help: "The slot's wal_status; exactly one is 1."},
		{name: "slot_present", kind: gauge, help: "1 when the slot exists."},
		{name: "slot_info", kind: gauge, labels: []string{"database", "plugin", "failover", "synced", "two_phase", "invalidation_reason"}, help: "Always 1. A label is empty if the server version does not support it."},
		{name: "slot_holder_age_seconds", kind: gauge, help: "Age of the oldest transaction that keeps restart_lsn from advancing."},
		{name: "other_slots_retained_wal_bytes", kind: gauge, help: "WAL retained by the largest of the other slots."},
		{name: "standby_slot_problems", kind: gauge, help: "Standbys in the DSN that would lose the slot in a failover although failover slots are configured, that have an unread slot retaining WAL, or that refuse the login."},
		{name: "archiver_failing", kind: gauge, help: "1 when WAL archiving is failing, which also retains WAL."},
		{name: "publication_ok", kind: gauge, help: "1 when the publication and outbox tables are unchanged since the start."},
		{name: "postgres_poll_success", kind: gauge, help: "1 when the last periodic check of PostgreSQL succeeded."},
		{name: "postgres_poll_seconds", kind: gauge, help: "Duration of the last periodic check of PostgreSQL."},
		{name: "postgres_poll_timestamp_seconds", kind: gauge, help: "Time of the last periodic check of PostgreSQL."},
		{name: "build_info", kind: gauge, labels: []string{"version", "revision", "goversion"}, help: "Always 1."},
	}
}
