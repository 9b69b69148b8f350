package main

import (
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestRefused is the short form: fewer events, and no look at how long they wait.
func TestRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute")
	}
	testkit.DependOn(t, "../..")
	for _, tt := range []struct {
		name string
		kill time.Duration
	}{{"", 0}, {"killed", 10 * time.Second}} {
		t.Run(tt.name, func(t *testing.T) {
			o := options{rate: 200, aggregates: 100, phase: 8 * time.Second, kill: tt.kill, missing: 2 * time.Second, out: t.Output()}
			must.OK(t, run(t.Context(), o))
		})
	}
}

// TestTable: each reason that the table in docs/quarantine.md has is one that this command mends
// as "walpost status" says.
func TestTable(t *testing.T) {
	text, err := os.ReadFile("../../docs/quarantine.md")
	must.OK(t, err)
	mended := []string{
		"UNKNOWN_TOPIC_OR_PARTITION", "TOPIC_AUTHORIZATION_FAILED",
		"INVALID_RECORD",        // TestQuarantineKeyless in test/e2e: only a connector makes such an event
		"row_missing",           // TestI3ReferenceWithoutARow in test/e2e
		"newer_in_kafka",        // TestI2DiscardLostByARestore in test/e2e
		"row_too_large",         // TestLargeRows in test/hostile
		"partition_unavailable", // TestPartitionWithoutLeader in test/e2e
		"REQUEST_TOO_LARGE",     // TestNarrowBroker in sink: the setting is one of the whole cluster
	}
	for _, k := range kinds {
		mended = append(mended, k.reason)
	}
	rows := regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(string(text), -1)
	if len(rows) < 8 {
		t.Errorf("the table has %d reasons", len(rows))
	}
	for _, row := range rows {
		if !slices.Contains(mended, row[1]) {
			t.Errorf("nothing shows how %s is mended", row[1])
		}
	}
}
