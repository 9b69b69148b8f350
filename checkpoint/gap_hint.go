package checkpoint

import (
	"fmt"
	"slices"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/pg/stored"
)

// HasRange says that From and To tell people where the events are. The positions of a cursor do not, nor do those of two servers.
func (g Gap) HasRange() bool {
	kind := stored.KindOf(g.Reason)
	return !g.Polled && !kind.OtherServer && !kind.FromDump && (g.To == 0 || g.From < g.To)
}

// String says in one sentence what may be missing.
func (g Gap) String() string {
	if unseen := g.Unseen(); unseen != "" {
		g.Detail += "; " + unseen
	}
	if !g.HasRange() {
		return "events may be missing in Kafka: " + g.Detail
	}
	to := "now"
	if g.To > 0 {
		to = g.To.String()
	}
	if g.From == 0 {
		return fmt.Sprintf("events committed before %s may be missing in Kafka: %s", to, g.Detail)
	}
	return fmt.Sprintf("events committed between %s and %s may be missing in Kafka: %s", g.From, to, g.Detail)
}

// Hint is what an operator does about it. A command that gives events up names the gap: others may be open.
func (g Gap) Hint() string {
	giveUp := `"walpost recover --give-up REASON` + g.gapFlag() + `"`
	fill := `"walpost recover"`
	if g.Apart {
		fill = `"walpost recover` + g.gapFlag() + `"`
	}
	switch {
	case g.Reason == OldPrimary:
		return `after a failover, keep applications away from the old primary. Before you rewind it, save what only it has: the business rows, and their events. ` +
			`Write to this server what shall count: walpost publishes these events` + g.asNewRows() + `. Then close the gap: ` + giveUp + `. ` +
			`But if the old primary is still the right one, as after a promotion for a test, do none of this: take the newer server out of --dsn, and restart the relay`
	case g.Unconfigured() && len(g.Dropped) > 0:
		return `if it was a copy, nothing is missing; if it was an outbox, let the services write its events again. Then: ` + giveUp
	case g.Unconfigured():
		return "if it is an outbox, name it in the configuration as well (" + shell.Flags("--table", g.Tables) + `) and restart walpost; if not: ` + giveUp
	case g.Messages:
		again := `logical messages are in no table, so that walpost cannot publish them again: compare with what the services know, let them write again what is missing, and then close the gap: ` + giveUp
		if g.Reason == Upgraded {
			return `nothing is missing if you have stopped the services, "walpost drain" has ended with code 0 after that, and they wrote again only when the new cluster had the slot. ` +
				`Then close the gap: ` + giveUp + `. If that is not so: ` + again
		}
		return again
	case g.Polled:
		return g.polledHint()
	case g.Problem != "":
		return "it was tried: " + string(g.failure())
	case g.Reason == AnotherKafka:
		return `if this is not the cluster that you mean, correct kafka.brokers and restart the relay. ` + fill +
			` publishes from the table what this cluster lacks; --plan shows it first. If it is meant to begin without: ` + giveUp + g.waitHint()
	case g.Reason == KafkaLost:
		return fill + ` publishes from the table what these topics lack; consumers may have seen those events before. --plan shows it first. If the topics are meant to begin without: ` + giveUp + g.waitHint()
	}
	hint := fill + ` publishes what is missing from the table; --plan shows it first`
	if g.Reason == SlotMoved {
		hint += `. If an operator has passed these events over, or deleted them in Kafka, on purpose: ` + giveUp
	}
	return hint
}

// ProblemParts splits Problem into why the backfill left the gap open, and what to do. As in Hint, the commands
// name the gap.
func (g Gap) ProblemParts() (cause, hint string) {
	return stored.Explanation(g.Problem).Cause(), g.failure().Hint()
}

// failure returns Problem as an operator sees it: its commands name the gap, and it says whether topics wait.
func (g Gap) failure() stored.Explanation {
	text := stored.Explanation(g.Problem)
	if g.ID != 0 {
		text = stored.GapProblem(g.Problem).ForGap(g.ID, g.Apart)
	}
	return text + stored.Explanation(g.waitHint())
}

// gapFlag returns the flag that limits a command to this gap, or "" if the gap is not stored yet.
func (g Gap) gapFlag() string {
	if g.ID == 0 {
		return ""
	}
	return fmt.Sprintf(" --gap %d", g.ID)
}

// apart says that not all of these gaps may be meant to be filled: a topic or a cluster can be new on purpose, and years of rows would
// be published again.
func apart(gaps []Gap) bool {
	fillable := slices.DeleteFunc(slices.Clone(gaps), func(g Gap) bool { return g.OutOfReach() })
	return len(fillable) > 1 && slices.ContainsFunc(fillable, func(g Gap) bool { return stored.KindOf(g.Reason).WasPublished })
}
