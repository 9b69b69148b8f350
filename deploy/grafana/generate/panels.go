package main

import "fmt"

// A standby exports the same metrics as the active relay, and is never ready. Queries therefore sum
// counters, take the maximum of facts about the database, and the best value of readiness and age.
type query struct{ legend, expr string }

// tile is one current value. With a legend, it shows the legend instead.
type tile struct {
	title, help, unit string
	query             query
	levels            []level
}

// level colors the values from a number on, and can show a word for that number.
type level struct {
	from        float64
	color, word string
}

func (l level) key() string { return fmt.Sprint(l.from) }

type graph struct {
	title, help, unit string
	queries           []query
}

type row struct {
	title  string
	graphs []graph
}

const age = `min(walpost_oldest_unpublished_age_seconds)`

func rate(counter string) string { return "sum(rate(" + counter + "[$__rate_interval]))" }

func rateBy(label, counter string) string {
	return "sum by (" + label + ") (rate(" + counter + "[$__rate_interval]))"
}

func quantiles(histogram string) []query {
	buckets := rateBy("le", histogram+"_bucket")
	return []query{{"median", "histogram_quantile(0.5, " + buckets + ")"}, {"p99", "histogram_quantile(0.99, " + buckets + ")"}}
}

var (
	readyLevels      = []level{{-1, "red", "No relay"}, {0, "red", "Not ready"}, {1, "green", "Ready"}}
	ageLevels        = []level{{0, "green", ""}, {60, "orange", ""}, {300, "red", ""}}
	gapLevels        = []level{{0, "green", "None"}, {1, "red", ""}}
	quarantineLevels = []level{{0, "green", "None"}, {1, "orange", ""}}
)

// columns are those of the table of all relays. Grafana joins their series by the labels job and slot.
var columns = []tile{
	{"Ready", "", "none", query{"", `max by (job, slot) (walpost_ready) or -group by (job, slot) (last_over_time(walpost_ready[1d]))`}, readyLevels},
	{"Lag", "", "s", query{"", `min by (job, slot) (walpost_oldest_unpublished_age_seconds)`}, ageLevels},
	{"Retained WAL", "", "bytes", query{"", `max by (job, slot) (walpost_slot_retained_wal_bytes)`}, nil},
	{"Gaps", "", "none", query{"", `max by (job, slot) (walpost_gaps)`}, gapLevels},
	{"Quarantine", "", "none", query{"", `sum by (job, slot) (max by (job, slot, state) (walpost_quarantine_events))`}, quarantineLevels},
}

var tiles = []tile{
	{
		"Ready", "Whether one relay is ready: events flow and no gap is open. If not, run `walpost status`.", "none",
		query{"", `max(walpost_ready) or vector(-1)`},
		readyLevels,
	},
	{
		"State", "The state of the active relay. A standby's state is shown only if no relay is active.", "none",
		query{"{{state}}", `group by (state) (walpost_state{state!="waiting_for_slot"} == 1) or on () group by (state) (walpost_state == 1)`}, nil,
	},
	{
		"Oldest unpublished event", "How far Kafka lags. If red, run `walpost status`.", "s",
		query{"", age}, ageLevels,
	},
	{
		"Standbys", "Relays that wait to take over.", "none",
		query{"", `sum(walpost_state{state="waiting_for_slot"})`}, nil,
	},
	{
		"Gaps", "Ranges of events that may be missing in Kafka. If red, run `walpost recover --plan`.", "none",
		query{"", `max(walpost_gaps)`}, gapLevels,
	},
	{
		"Quarantined events", "Refused events, and those that they block. If orange, run `walpost quarantine list`.", "none",
		query{"", `sum(max by (state) (walpost_quarantine_events))`}, quarantineLevels,
	},
	{
		"Slot", "Whether the replication slot exists and has its WAL. If red, run `walpost recover --plan`.", "none",
		query{"", `max(walpost_slot_present) + (max(walpost_slot_wal_status{status="lost"}) or vector(0))`},
		[]level{{0, "red", "Missing"}, {1, "green", "Present"}, {2, "red", "Lost"}},
	},
	{
		"WAL limit", "How near retained WAL is to max_slot_wal_keep_size or guard.wal_budget. If red, run `walpost status`.", "none",
		query{"", `max(walpost_wal_guard_stage)`},
		[]level{{0, "green", "Calm"}, {1, "orange", "Notice"}, {2, "red", "Urgent"}, {3, "red", "Critical"}, {4, "red", "Minutes left"}},
	},
}

var rows = []row{
	{"Flow", []graph{
		{"Events", "Events read from PostgreSQL, acknowledged by Kafka, and deliberately not published.", "cps", []query{
			{"received", rate("walpost_events_received_total")},
			{"published", rate("walpost_events_published_total")},
			{"ignored: {{reason}}", rateBy("reason", "walpost_events_ignored_total")},
		}},
		{"Lag", "Age of the oldest committed event that is not in Kafka.", "s", []query{{"oldest unpublished event", age}}},
		{"Commit to acknowledgement", "Time from an event's commit until Kafka has it.", "s", quantiles("walpost_commit_to_ack_seconds")},
		{"Busiest topics", "Events published to the ten busiest topics.", "cps", []query{
			{"{{topic}}", "topk(10, " + rateBy("topic", "walpost_events_published_total") + ")"},
		}},
	}},
	{"WAL", []graph{
		{"Retained WAL", "At max_slot_wal_keep_size, PostgreSQL invalidates the slot. Without a limit, the disk can fill.", "bytes", []query{
			{"retained", `max(walpost_slot_retained_wal_bytes)`},
			{"not confirmed", `max(walpost_slot_lag_bytes)`},
			{"largest other slot", `max(walpost_other_slots_retained_wal_bytes)`},
			{"max_slot_wal_keep_size", `max(walpost_slot_wal_limit_bytes)`},
			{"guard.wal_budget", `max(walpost_wal_budget_bytes)`},
		}},
		{"Time until the limit", "Empty while retained WAL is not approaching a limit.", "s", []query{{"time left", `min(walpost_wal_limit_reached_seconds)`}}},
		{"WAL written", "The rate of the whole server, at which retained WAL grows while the relay is stalled.", "Bps", []query{
			{"written", `max(deriv(walpost_postgres_wal_position_bytes[$__rate_interval]))`},
		}},
		{"Oldest transaction", "A long transaction retains WAL even when the relay is up to date.", "s", []query{{"age", `max(walpost_slot_holder_age_seconds)`}}},
	}},
	{"Kafka", []graph{
		{"Produce latency", "Time from a produce request to its response.", "s", quantiles("walpost_produce_seconds")},
		{"Errors and retries", "Failed attempts and retries, by Kafka's reason. `walpost status` explains those that persist.", "cps", []query{
			{"error: {{reason}}", rateBy("reason", "walpost_publish_errors_total")},
			{"retry: {{reason}}", rateBy("reason", "walpost_publish_retries_total")},
		}},
		{"In flight", "Memory of unacknowledged events. At the limit, the relay pauses reading.", "bytes", []query{
			{"in flight", `max(walpost_in_flight_bytes)`},
			{"limit", `max(walpost_in_flight_limit_bytes)`},
		}},
		{"Stalled partitions and deleted topics", "`walpost status` names them.", "none", []query{
			{"stalled partitions", `max(walpost_held_partitions)`},
			{"deleted topics", `max(walpost_deleted_topics)`},
		}},
	}},
	{"Quarantine and cleanup", []graph{
		{"Quarantine", "Refused events, and the later events of their aggregates (held).", "none", []query{
			{"{{state}}", `max by (state) (walpost_quarantine_events)`},
		}},
		{"Oldest quarantined event", "Empty while the quarantine is.", "s", []query{{"age", `time() - min(walpost_quarantine_oldest_timestamp_seconds)`}}},
		{"Cleanup", "Rows deleted, and rows that the last cleanup kept. Empty without retention.published.", "short", []query{
			{"deleted in the last hour", `sum(increase(walpost_cleanup_deleted_rows_total[1h]))`},
			{"kept: {{reason}}", `max by (reason) (walpost_cleanup_kept_rows)`},
		}},
		{"Time since the last cleanup", "If it grows for hours, run `walpost cleanup --plan`.", "s", []query{
			{"age", `time() - max(walpost_cleanup_last_success_timestamp_seconds)`},
		}},
	}},
}
