package check

import (
	"fmt"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay/health"
)

// Guards is what "walpost require-event" has installed for the configured outbox.
type Guards struct {
	Err    error // the catalog could not be read
	Tables []Guard
	Unused []string // outboxes with a trigger on which no guard relies
}

// Guard is a table whose changes need an event.
type Guard struct {
	Table        string
	Columns      []string // empty for all
	Warn         bool
	Enabled      bool   // all of its triggers exist and fire
	Outdated     bool   // its stored SQL differs from what require-event installs
	BrokenOutbox string // an outbox whose trigger is missing or disabled
}

// check writes no line if nothing is guarded.
func (f Guards) check(w *checkWriter) {
	const code = "require_event"
	reinstall := problem.Do("run %q again, with the guard's --columns and --warn", walpost.RequireEvent)
	reinstallOrRemove := problem.Do("%s, or with --remove", reinstall)
	if f.Err != nil {
		w.item(code, "").problem(health.Warn, f.Err)
	}
	for _, g := range f.Tables {
		item := w.item(code, g.Table).by(health.ByOwner)
		target := g.Table
		if len(g.Columns) > 0 {
			target += " (" + strings.Join(g.Columns, ", ") + ")"
		}
		effect := "is refused"
		if g.Warn {
			effect = "raises a warning"
		}
		switch {
		case !g.Enabled:
			item.advise(health.Fail, fmt.Sprintf("a trigger that guards %s is missing or disabled, so changes without an event go unnoticed", target), reinstallOrRemove)
		case g.BrokenOutbox != "":
			item.advise(health.Fail, fmt.Sprintf("the trigger on outbox %s is missing or disabled, as after replacing that table, so a change to %s %s even with its event",
				g.BrokenOutbox, target, effect), reinstall)
		case g.Outdated:
			item.advise(health.Warn, fmt.Sprintf("a change to %s without an event %s, but the guard is outdated: "+
				"it can fire during pg_restore, and dropping one listed column leaves the others unguarded", target, effect), reinstall)
		default:
			item.pass("a change to %s without an event %s", target, effect)
		}
	}
	for _, outbox := range f.Unused {
		w.item(code, outbox).by(health.ByOwner).advise(health.Fail,
			fmt.Sprintf("outbox %s has the trigger of require-event, but the guarded table or its triggers are missing", outbox),
			reinstallOrRemove)
	}
}
