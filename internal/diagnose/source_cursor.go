package diagnose

import (
	"cmp"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/retention"
)

// CursorSource is the Source of a relay that polls.
type CursorSource struct{}

func (CursorSource) addFaults(f *Facts, l *list, _ []health.Finding) bool {
	if f.Serving != nil {
		l.add(*f.Serving)
	}
	if f.Cursor == nil {
		l.addErr(sourceCode(f.CursorErr), f.CursorErr)
		return true
	}
	l.addErr(health.Clone, f.Clone)
	l.addErr(sourceCode(f.CursorErr), f.CursorErr)
	if t, told := f.Owner.Troubles[f.Name]; told && len(*l) == 0 && f.Cursor.Held && !f.besideActive() {
		code, state := health.ParseCode(t.Reason), "is not ready"
		if code.Kind().Impact == health.Attention {
			state = "needs attention"
		}
		l.add(health.NewFinding(code, f.Owner.Name()+" has the lease but "+state+": "+t.Detail, t.HintSteps.Remedy(t.Hint)))
	}
	return false
}

func (CursorSource) addLag(*Facts, *list) {}

func (CursorSource) addWALFindings(*Facts, *list) {}

func (CursorSource) relayExplainsQuarantine(*Facts) bool { return false }

func (CursorSource) inactive(_ *Facts, relayHint *problem.Remedy) (text string, hint *problem.Remedy) {
	return "no relay has the cursor's lease, so no events are published",
		cmp.Or(relayHint, problem.Describe("start %q", walpost.RunPoll).Or("if a relay is already running, its log shows why it is not polling"))
}

func (CursorSource) runCommand() walpost.Command { return walpost.RunPoll }

func (CursorSource) late(f *Facts) (text string, hint *problem.Remedy) {
	return "events are waiting, the oldest since " + words.Stamp(f.WaitingSince), problem.Do("check the relay that has the lease, %s: %s", f.Owner.Name(), askThere)
}

func (CursorSource) olderRows() (noun string, hint *problem.Remedy) {
	return "cursor", retention.OlderThanCursorHint
}

func (CursorSource) kafkaOnlyText(f *Facts) string {
	return f.KafkaOnly.String() + "; or their rows are in a former outbox table that was swapped out"
}

func (CursorSource) walLimit(*Facts) string { return "none: polling retains no WAL" }
