package routine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// mode is the relay's state during an operation.
type mode string

const (
	live    mode = "live"
	stopped mode = "stopped"
)

// usualMajors are the versions of PostgreSQL on which an operation runs unless it names one.
var usualMajors = []int{14, 18}

// combination is one way to run the operations.
type combination struct {
	setup *setup
	major int
	mode  mode
}

func TestRoutine(t *testing.T) {
	tier.Long(t, tier.Routine)
	testkit.DependOn(t, "../..")
	kafka := startBroker(t)
	for _, c := range listCombinations() {
		t.Run(fmt.Sprintf("%s/%d/%s", c.setup.name, c.major, c.mode), func(t *testing.T) {
			user := kafka.addUser()
			defer user.allowRestart()
			t.Parallel()
			c.runOperations(t, user)
		})
	}
}

// listCombinations returns each set-up in both modes, on every version that an operation needs.
func listCombinations() []combination {
	majors := slices.Clone(usualMajors)
	for _, op := range operations {
		if op.major != 0 && !slices.Contains(majors, op.major) {
			majors = append(majors, op.major)
		}
	}
	var all []combination
	for _, setup := range setups {
		for _, major := range majors {
			all = append(all, combination{setup, major, live}, combination{setup, major, stopped})
		}
	}
	return all
}

// includes reports whether an operation applies to the combination.
func (c combination) includes(op operation) bool {
	onMajor := op.major == c.major || op.major == 0 && slices.Contains(usualMajors, c.major)
	return onMajor && (!op.needsPartitions || c.setup.partitioned) && (!op.needsRelay || c.mode == live)
}

// runOperations runs each operation as a subtest. After a failure it builds a new installation.
func (c combination) runOperations(t *testing.T, kafka *brokerUser) {
	var in *installation
	for _, op := range operations {
		if !c.includes(op) {
			continue
		}
		if in == nil {
			in = install(t, c, kafka)
		}
		if !t.Run(op.name, func(t *testing.T) { c.runOperation(t, in, op) }) {
			in.shutDown()
			in = nil
		}
	}
}

// runOperation performs an operation under load, and judges the result.
func (c combination) runOperation(t *testing.T, in *installation, op operation) {
	in.showLogsOnFailure(t)
	allowed := allowedRepeats{rows: op.repeats}
	if op.repeats != "" && c.major == 14 {
		// The backfill that follows an attach finds the equal records, and so cannot skip the events of its gap.
		allowed.after = in.committedVersions(t)
	}
	load := startLoad(t, in, op.interruptsWriters)
	if op.before != nil {
		op.before(t, in)
		in.awaitEvents(t)
		in.awaitTwoChecks(t)
	}
	if c.mode == stopped {
		stopRelay(t, in.relay)
	}
	load.awaitCommits(t)
	op.do(t, in)
	load.awaitCommits(t)
	if c.mode == stopped {
		in.relay = in.startRelay()
	}
	if op.asks != "" {
		in.answerQuestion(t, op.asks)
	}
	in.judge(t, load, allowed)
}
