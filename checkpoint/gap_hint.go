package checkpoint

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/pg/stored"
)

// HasRange says that From and To tell people where the events are. The positions of a cursor do not, nor do those of two servers.
func (g Gap) HasRange() bool {
	kind := stored.Of(g.Reason)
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
	if g.ID == 0 { // not written yet
		return g.hint()
	}
	const giveUp, fill = " --give-up REASON", `"walpost recover"`
	hint := strings.ReplaceAll(g.hint(), giveUp, fmt.Sprintf("%s --gap %d", giveUp, g.ID))
	hint = strings.ReplaceAll(hint, "walpost recover --from", fmt.Sprintf("walpost recover --gap %d --from", g.ID)) // the others may have older rows
	if g.Apart {
		hint = strings.ReplaceAll(hint, fill, fmt.Sprintf(`"walpost recover --gap %d"`, g.ID))
	}
	return hint
}

// apart says that not all of these gaps may be meant to be filled: a topic or a cluster can be new on purpose, and years of rows would
// be published again.
func apart(gaps []Gap) bool {
	fillable := slices.DeleteFunc(slices.Clone(gaps), func(g Gap) bool { return g.OutOfReach() })
	return len(fillable) > 1 && slices.ContainsFunc(fillable, func(g Gap) bool { return stored.Of(g.Reason).WasPublished })
}

func (g Gap) hint() string {
	if g.Reason == OldPrimary {
		return `after a failover, keep applications away from the old primary. Before you rewind it, save what only it has: the business rows, and their events. ` +
			`Write to this server what shall count: walpost publishes these events` + g.asNewRows() + `. Then close the gap: "walpost recover --give-up REASON". ` +
			`But if the old primary is still the right one, as after a promotion for a test, do none of this: take the newer server out of --dsn, and restart the relay`
	}
	if g.Unconfigured() && len(g.Dropped) > 0 {
		return `if it was a copy, nothing is missing; if it was an outbox, let the services write its events again. Then: "walpost recover --give-up REASON"`
	}
	if g.Unconfigured() {
		return "if it is an outbox, name it in the configuration as well (" + shell.Flags("--table", g.Tables) +
			`) and restart walpost; if not: "walpost recover --give-up REASON"`
	}
	if g.Messages {
		const again = `logical messages are in no table, so that walpost cannot publish them again: compare with what the services know, let them write again what is missing, and then close the gap: "walpost recover --give-up REASON"`
		if g.Reason == Upgraded {
			return `nothing is missing if you have stopped the services, "walpost drain" has ended with code 0 after that, and they wrote again only when the new cluster had the slot. ` +
				`Then close the gap: "walpost recover --give-up REASON". If that is not so: ` + again
		}
		return again
	}
	if g.Polled {
		return g.polledHint()
	}
	if g.Problem != "" {
		return "it was tried: " + g.Problem + g.waitHint()
	}
	if g.Reason == AnotherKafka {
		return `if this is not the cluster that you mean, correct kafka.brokers and restart the relay. "walpost recover" publishes from the table what this cluster lacks; --plan shows it first. If it is meant to begin without: "walpost recover --give-up REASON"` + g.waitHint()
	}
	if g.Reason == KafkaLost {
		return `"walpost recover" publishes from the table what these topics lack; consumers may have seen those events before. --plan shows it first. If the topics are meant to begin without: "walpost recover --give-up REASON"` + g.waitHint()
	}
	const fill = `"walpost recover" publishes what is missing from the table; --plan shows it first`
	if g.Reason == SlotMoved {
		return fill + `. If an operator has passed these events over, or deleted them in Kafka, on purpose: "walpost recover --give-up REASON"`
	}
	return fill
}
