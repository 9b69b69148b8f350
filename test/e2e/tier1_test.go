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
	"TestSlotMissing":                 "I6: a missing slot is an error",
	"TestI8KeptByReference":           "I8: the same bytes at every publish",
	"TestI10CheckpointRightComesBack": "I10: a protection turns itself off",
	"TestI11IDsOfStrangers":           "I11: records of other producers do not count",

	// Sources.
	"TestSources":               "slot, poll and message, with a broker of its own for the restart of Kafka",
	"TestRecordOfTheOwnTable":   "the record of the default table",
	"TestMappedTables":          "mapped columns",
	"TestPartitionedOutbox":     "a partitioned table",
	"TestRowsBeforeInit":        "the initial snapshot",
	"TestDebeziumRecords":       "a connector's file",
	"TestDebeziumTakeoverAgain": "the takeover of Debezium's slot",
	"TestApplication":           "the library, from writer to consumer",

	// Reasons for a gap.
	"TestI9SlotGoneIsAGap":              "slot_missing",
	"TestSlotLost":                      "slot_lost",
	"TestI9SlotAdvanced":                "slot_moved",
	"TestI9PublicationToggled":          "publication_changed",
	"TestI9DatabaseFromADump":           "another_cluster",
	"TestI9RelayWithOtherBrokers":       "another_kafka",
	"TestI9TopicIDWhileRunning":         "kafka_lost",
	"TestI9TableNotConfigured":          "table_unknown",
	"TestGuardReleases":                 "released",
	"TestI9OnlyTheOldPrimaryAnswers":    "old_primary, after a failover",
	"TestI9QuarantineLost":              "checkpoint_missing",
	"TestI9ServerRestoredUnderTheRelay": "a restore",
	"TestI9RowsThatAreGone":             "a gap that the table cannot fill",
	"TestGapComesFirst":                 "a backfill keeps the order",

	// Commands.
	"TestQuarantine":             "quarantine list, show and retry",
	"TestQuarantineMissingTopic": "a missing topic",
	"TestQuarantineRow":          "a row that gives no event",
	"TestReplaceSaysWhatIsOdd":   "quarantine replace",
	"TestI9GiveUpOneGap":         "recover --give-up",
	"TestCleanup":                "cleanup",
	"TestI9CleanupWithoutARelay": "cleanup keeps the last copy",
	"TestVerifyDeletedRows":      "verify",
	"TestReplay":                 "replay",
	"TestDrain":                  "drain",
	"TestPeek":                   "peek",
	"TestMaintenance":            "maintenance",
	"TestSlotAdvance":            "slot advance",
	"TestSlotDrop":               "slot drop",
	"TestStatusFromElsewhere":    "status",
	"TestOperatorLog":            "the log of operator actions",

	// Security.
	"TestKafkaSecurity":              "SASL and TLS, with a broker of its own",
	"TestRotatedPassword":            "a password that changes",
	"TestPollRole":                   "a role with least privileges",
	"TestCloneDoesNotStopProduction": "a clone of the database",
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
