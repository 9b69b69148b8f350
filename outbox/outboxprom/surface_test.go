package outboxprom

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// released are the metrics with their labels. Dashboards depend on them: add lines, and never change one.
var released = []string{
	"walpost_consumer_attempts_total {consumer,class}",
	"walpost_consumer_blocked_seconds {consumer}",
	"walpost_consumer_dedup_floor_seconds {consumer}",
	"walpost_consumer_errors_total {consumer}",
	"walpost_consumer_event_age_seconds {consumer}",
	"walpost_consumer_gap_oldest_seconds {consumer}",
	"walpost_consumer_gap_open {consumer}",
	"walpost_consumer_lag_records {consumer}",
	"walpost_consumer_lost_records_total {consumer}",
	"walpost_consumer_messages_total {consumer,outcome}",
	"walpost_consumer_missing_topics {consumer}",
	"walpost_consumer_parked {consumer,reason}",
	"walpost_consumer_poll_errors_total {consumer}",
	"walpost_consumer_process_seconds {consumer}",
	"walpost_consumer_processed_rows {consumer}",
	"walpost_consumer_released_total {consumer}",
	"walpost_consumer_stale_events {consumer}",
}

func TestMetricsAreKept(t *testing.T) {
	t.Parallel()
	described := regexp.MustCompile(`fqName: "(\w+)".*variableLabels: (\{.*?\})`)
	var got []string
	for _, c := range newMetrics().collectors() {
		descriptions := make(chan *prometheus.Desc, 1)
		c.Describe(descriptions)
		got = append(got, strings.Join(described.FindStringSubmatch((<-descriptions).String())[1:], " "))
	}
	if slices.Sort(got); !slices.Equal(got, released) {
		t.Errorf("the metrics differ from the released ones:\n%s", strings.Join(got, "\n"))
	}
}
