package diagnose

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay/health"
)

// UndecidedRows describes outbox rows that predate the slot or cursor and await the operator's decision. unstarted is
// true before the first relay has started, when a snapshot still keeps the events in order.
func UndecidedRows(source Source, unstarted bool) error {
	noun, hint := source.olderRows()
	if unstarted {
		hint = problem.Do("start %q to publish the older rows first, or %q to skip them",
			source.runCommand().And(walpost.RunSnapshot), source.runCommand().And(walpost.RunNoSnapshot))
	}
	return problem.New("the outbox has rows that are older than the "+noun+": they may be missing in Kafka, and no decision to publish or skip them is recorded", hint)
}

// olderRowsFinding returns the finding for Facts.Older.
func (f *Facts) olderRowsFinding() health.Finding {
	return health.FindingOf(health.OlderRows, UndecidedRows(f.Source, f.Unstarted && !f.active()))
}
