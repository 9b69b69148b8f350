package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// tier1 names the end-to-end tests of a plain "go test ./...", and what each one represents.
// A new test calls tier.Long, unless it replaces one of these.
var tier1 = map[string]string{
	// Invariants.
	"TestOrdinaryFlow":                "a clean stop and start repeat nothing",
	"TestTransactionShapes":           "I2: commit order, and statement order in a transaction",
	"TestZombie":                      "I2: a frozen relay is fenced",
	"TestRelayAndServerKilled":        "I1: kills of relay and server lose nothing",
	"TestStopUnderLoad":               "I1: a stop confirms only what Kafka has",
	"TestRequiredColumnDropped":       "I3: a row that cannot be mapped is not skipped",
	"TestI3CommitBehindAMessage":      "I3: for WAL messages",
	"TestAllTablesPublication":        "I4: other tables retain no WAL",
	"TestI5I7Backpressure":            "I5, I7: valid status updates and a bounded buffer",
	"TestSlotMissing":                 "I6: a missing slot is an error",
	"TestI8KeptByReference":           "I8: the same bytes at every publish",
	"TestI9SlotAdvanced":              "I9: skipped events are a gap",
	"TestI10CheckpointRightComesBack": "I10: a protection turns itself off",
	"TestI11IDsOfStrangers":           "I11: records of other producers do not count",

	// Sources.
	"TestSources":         "slot, poll and message",
	"TestRowsBeforeInit":  "the initial snapshot",
	"TestDebeziumRecords": "a connector's file",

	// Commands.
	"TestQuarantine": "quarantine list, show and retry",
	"TestReplay":     "replay",

	// Security.
	"TestPollRole": "a role with least privileges",
}

// TestTier1IsListed keeps the default run from growing unnoticed.
func TestTier1IsListed(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("*_test.go")
	must.OK(t, err)
	function := regexp.MustCompile(`(?m)^func (Test\w+)\(t \*testing\.T\) \{\n(.*)`)
	unmatched := maps.Clone(tier1)
	for _, file := range files {
		source, err := os.ReadFile(file)
		must.OK(t, err)
		for _, match := range function.FindAllStringSubmatch(string(source), -1) {
			name, firstLine := match[1], match[2]
			if name == t.Name() || strings.HasPrefix(firstLine, "\ttier.Long(") {
				continue
			}
			if _, listed := tier1[name]; !listed {
				t.Errorf("%s: %s must begin with tier.Long, or replace an entry of tier1", file, name)
			}
			delete(unmatched, name)
		}
	}
	for name, subject := range unmatched {
		t.Errorf("%s is listed, but is missing or in tier 2: nothing represents %q", name, subject)
	}
}
