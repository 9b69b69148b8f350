package source

import (
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
)

// Hints has what the hints of the commands need to know about the source.
type Hints interface {
	// ImpliedSource returns the value of --source that must accompany --slot to name this source, or "" if none must.
	ImpliedSource() string
	// CompareNamed relates this source to a command in a hint, given the values of its --slot and --source. Either may
	// be empty.
	CompareNamed(slot, source string) Named

	// RecoverPublishes reports whether "walpost recover" publishes the events of a gap.
	RecoverPublishes(g checkpoint.Gap) bool
	// GapRemedy is what verify recommends for a gap that needs no special treatment.
	GapRemedy(g checkpoint.Gap) *problem.Remedy
}

// Named is the relation between the configured source and the one that a command in a hint names.
type Named struct {
	Other    bool // it is another slot or cursor
	SameKind bool // both are slots, or both are cursors
	// Source is the value of --source that the command needs to override the configuration, or "".
	Source string
}

func (slotSource) ImpliedSource() string { return "" }

// ImpliedSource is needed because the name alone could be that of a slot.
func (cursorSource) ImpliedSource() string { return config.SourcePoll }

func (s slotSource) CompareNamed(slot, source string) Named {
	return Named{Other: slot != "" && slot != s.name(), SameKind: source != config.SourcePoll}
}

// CompareNamed relies on hints that name a cursor always having --source.
func (c cursorSource) CompareNamed(slot, source string) Named {
	if slot != "" && source == "" {
		return Named{Other: true, Source: config.SourceSlot}
	}
	return Named{Other: slot != "" && slot != strings.TrimSuffix(c.name(), config.PollSuffix), SameKind: source == config.SourcePoll}
}

func (slotSource) RecoverPublishes(g checkpoint.Gap) bool { return !g.NeedsReplay() && !g.Unproven() }

func (cursorSource) RecoverPublishes(checkpoint.Gap) bool { return false }

func (slotSource) GapRemedy(g checkpoint.Gap) *problem.Remedy {
	if g.Apart {
		return problem.Run(walpost.Recover.ForGap(g.ID))
	}
	return problem.Run(walpost.Recover)
}

func (cursorSource) GapRemedy(g checkpoint.Gap) *problem.Remedy {
	return problem.Do("publish the gap's rows with %q", walpost.ReplayFrom).
		Then("verify cannot check deleted rows or those older than their topics' retention").
		Then("once nothing is missing, close the gap: %q", walpost.GiveUpPolled.ForGap(g.ID))
}
