// Package outboxprom has Prometheus metrics for an outbox.Consumer.
//
// Pass Metrics.Observe as ConsumerOptions.Observe, and run Metrics.Poll on every instance:
//
//	go metrics.Poll(ctx, "billing", runner.Consumer(), 0)
//
// A scrape never queries the database. All series have the label consumer, so several
// consumers share one Metrics.
//
//	walpost_consumer_lag_records{consumer}              records from the first unfinished offset to the end, in this instance's partitions
//	walpost_consumer_blocked_seconds{consumer}          how long one event has been running or failing, or the instance cannot read or commit
//	walpost_consumer_lost_records_total{consumer}       records that expired unread, or whose effects a restored database may lack
//	walpost_consumer_missing_topics{consumer}           topics of this instance that do not exist in Kafka
//	walpost_consumer_messages_total{consumer,outcome}   events dealt with; the outcome ignored is apart from applied
//	walpost_consumer_attempts_total{consumer,class}     runs of the handler: applied, failed, crashed
//	walpost_consumer_released_total{consumer}           parked events that were applied after another one
//	walpost_consumer_errors_total{consumer}             calls that dealt with nothing, such as without a database
//	walpost_consumer_process_seconds{consumer}          how long an event took, attempts and waits included
//	walpost_consumer_event_age_seconds{consumer}        how old an event was when it was applied
//	walpost_consumer_parked{consumer,reason}            parked events that are not resolved
//	walpost_consumer_gap_open{consumer}                 those of them that wait for a version
//	walpost_consumer_gap_oldest_seconds{consumer}       since when the oldest of them waits
//	walpost_consumer_stale_events{consumer}             stale events of the last day that were never applied
//	walpost_consumer_processed_rows{consumer}           rows of processed_events, as the planner estimates them
//	walpost_consumer_dedup_floor_seconds{consumer}      up to which age events are known again; none while nothing was forgotten
//	walpost_consumer_poll_errors_total{consumer}        failed polls of the tables
//
// A value that is not known has no series: after a failed poll those of the
// tables are gone. The repository's deploy/consumer-alerts.yaml has alerting rules.
//
// The package registers nothing by itself and has no global state.
package outboxprom
