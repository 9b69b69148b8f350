package diagnose

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay/health"
)

// Source has the findings and the wording that differ between a replication slot and a polling cursor. It is
// SlotSource or CursorSource.
type Source interface {
	// addFaults adds the faults of the source itself. It returns true if no further finding would help.
	addFaults(f *Facts, l *list, reported []health.Finding) (final bool)
	// addLag reports late events of a local relay that knows of no fault.
	addLag(f *Facts, l *list)
	// addWALFindings adds those about retained WAL and standbys.
	addWALFindings(f *Facts, l *list)
	// relayExplainsQuarantine reports whether the relay's own finding replaces those about quarantined events.
	relayExplainsQuarantine(f *Facts) bool

	// inactive describes a source that no relay reads. A relayHint that is not empty replaces the usual hint.
	inactive(f *Facts, relayHint *problem.Remedy) (text string, hint *problem.Remedy)
	// runCommand starts a relay.
	runCommand() walpost.Command
	// late describes events that wait for a relay on another machine.
	late(f *Facts) (text string, hint *problem.Remedy)
	// olderRows returns the source's noun, and the hint for rows that are older than the source.
	olderRows() (noun string, hint *problem.Remedy)
	// kafkaOnlyText describes the published events that the database lacks.
	kafkaOnlyText(f *Facts) string
	// walLimit says how long the retained WAL can grow.
	walLimit(f *Facts) string
}

// askThere ends the hint for a relay on another machine.
var askThere = problem.Do("run %q on its host, or read its log", walpost.Status)
