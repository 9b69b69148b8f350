package gaphint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Remedy returns the operator's next steps. A command that gives events up names the gap, because others may be open.
func Remedy(g checkpoint.Gap) *problem.Remedy {
	giveUp := walpost.GiveUp.ForGap(g.ID)
	fill := walpost.Recover
	if g.Apart {
		fill = fill.ForGap(g.ID)
	}
	switch {
	case g.Unproven():
		return ofBackfill(g)
	case g.Reason == checkpoint.OldPrimary:
		return problem.Do("after a failover, keep applications off the old primary, and save the business rows and events that exist only there before you rewind it").
			Else("But if the old primary is still the correct one, as after a test promotion, just remove the newer server from --dsn and restart the relay").
			Then("Write the saved rows that you want to keep to this server: walpost publishes these events%s", asNewRows(g)).
			Then("Then close the gap: %q", giveUp)
	case g.Unconfigured() && len(g.Dropped) > 0:
		return problem.If("the dropped table was not an outbox (a backup table, for example)", "nothing is missing").
			Else("otherwise have the application write its events again").
			Then("Then close the gap: %q", giveUp)
	case g.Unconfigured():
		return problem.If("the table is an outbox", "add it to the configuration (%s) and restart walpost", shell.Flags("--table", g.TableNames())).
			Or("for the alternative (--give-up%s), see docs/operator-commands.md#when-a-gap-closes", gapFlag(g))
	case g.Messages:
		again := problem.Do("compare Kafka with the application's data, and have the application write the missing events again")
		if g.Reason == checkpoint.Upgraded {
			again = problem.Do("nothing is missing if you stopped the application, %q then exited with code 0, "+
				"and writes resumed only after the new cluster had the slot", walpost.Drain).Else("Otherwise, %s", again)
		}
		return again.Then("Then close the gap: %q", giveUp).
			Then("Logical messages are not stored in a table, so walpost cannot backfill them")
	case g.Reason == checkpoint.RowsDeleted:
		return problem.Do("stop deleting rows in the application, and let retention.published delete them once they are in Kafka").
			Then("Compare Kafka with the application's data, and have the application write the missing events again; "+
				"none is missing if these numbers belong to inserts that were rolled back or skipped").
			Then("Then close the gap: %q", walpost.GiveUpPolled.ForGap(g.ID))
	case g.Polled:
		return polledHint(g)
	case g.Backfill.Ended():
		return cmp.Or(ofBackfill(g), problem.Do("fix the cause, then run %q", fill)).Append(waitHint(g))
	case g.Reason == checkpoint.AnotherKafka:
		return wrongCluster("run %q, which also repeats events whose records have expired; if all events have waited in quarantine, run %q instead",
			fill, walpost.GiveUp.ForGap(g.ID)).
			Else("On the right cluster, %q backfills the events that it lacks (preview it with --plan)", fill).
			Or("to continue without them, see docs/high-availability.md#another-kafka-cluster").Append(waitHint(g))
	case g.Reason == checkpoint.KafkaLost:
		return problem.Do("%q backfills the events that these topics lack, which consumers may already have seen; preview it with --plan", fill).
			Or("To continue without them, see docs/operator-commands.md#when-kafka-has-lost-records").Append(waitHint(g))
	}
	hint := problem.Describe("%q backfills the missing events from the table; preview it with --plan", fill)
	if g.Reason == checkpoint.SlotMoved {
		return hint.Or("If these events were skipped or deleted from Kafka on purpose, see docs/operator-commands.md#when-a-gap-closes")
	}
	return hint
}

// wrongCluster returns the way back to the right Kafka cluster. The gap stays open there, so the last step closes it.
func wrongCluster(lastStep string, commands ...any) *problem.Remedy {
	return problem.If("this is the wrong cluster", "correct kafka.brokers, restart the relay, and then "+lastStep, commands...)
}

// ofBackfill returns the remedy for the result of the last backfill, or nil. One backfill stores the same steps with all
// its gaps, so its commands name none. --give-up, --confirm and --from always get --gap, because other gaps may be open
// and have older rows. A plain "walpost recover" gets it if the gaps are decided separately.
func ofBackfill(g checkpoint.Gap) *problem.Remedy {
	remedy := g.Backfill.Error.Remedy()
	if g.Backfill.LacksOnlyProof() {
		remedy = ForUnproven(g.Backfill.Outcome, g.FromDump())
	}
	return remedy.With(func(c walpost.Command) walpost.Command {
		switch {
		case c.Extends(walpost.RecoverFrom), c.Extends(walpost.RecoverAll):
			return walpost.Recover.ForGap(g.ID).And(c)
		case c.Extends(walpost.GiveUp), c.Extends(walpost.Confirm), g.Apart && c.String() == walpost.Recover.String():
			return c.ForGap(g.ID)
		}
		return c
	})
}

// ForUnproven returns the remedy for a backfill that lacks only its proof.
func ForUnproven(outcome checkpoint.BackfillOutcome, fromDump bool) *problem.Remedy {
	confirm := problem.If("only walpost deletes outbox rows", "nothing is missing: %q", walpost.Confirm)
	switch {
	case outcome == checkpoint.AwaitsTransaction:
		return problem.Do("wait: the relay checks again when that transaction has ended").Or("Or, %s", confirm)
	case fromDump:
		return confirm
	}
	return confirm.Then("Set retention.only_walpost_deletes to answer this in advance")
}

// gapFlag returns the flag that limits a command to this gap, or "" if the gap is not stored yet.
func gapFlag(g checkpoint.Gap) string {
	if g.ID == 0 {
		return ""
	}
	return fmt.Sprintf(" --gap %d", g.ID)
}

// waitHint returns the sentence about topics that wait for the gap, or nil.
func waitHint(g checkpoint.Gap) *problem.Remedy {
	if !g.HoldsTopics() {
		return nil
	}
	topics := "these topics"
	if g.Reason == checkpoint.AnotherKafka {
		topics = "all topics"
	}
	return problem.Do("Until then new events of %s wait in quarantine, unless kafka.on_lost_records is continue", topics)
}

// polledHint returns how an operator fills the gap of a polling relay.
func polledHint(g checkpoint.Gap) *problem.Remedy {
	// What Kafka lacks was published at any time before. The time at which that was noticed says nothing about it.
	anyAge := stored.KindOf(g.Reason).WasPublished
	var hint *problem.Remedy
	switch {
	case g.Marks.Column != "":
		hint = problem.Plain(marksHint(g.Marks, g.Reason, anyAge))
	case anyAge:
		hint = problem.Do("%q republishes all of the table's events for these topics", walpost.ReplayTopics.With(lackingTopics(g)))
	default:
		hint = problem.Do("%q republishes the events written since TIME: choose a time before the first missing event", walpost.ReplayFrom)
	}
	if anyAge {
		hint = hint.Prefix("events of any age may be missing: ")
	} else if !g.NotedAt.IsZero() {
		hint = hint.Warn("the gap was recorded at %s but began earlier", g.NotedAt.UTC().Format(time.RFC3339))
	}
	if g.Reason == checkpoint.CheckpointMissing {
		hint = problem.Do("%s, possibly as early as the oldest event in quarantine", hint)
	}
	if g.Reason == checkpoint.AnotherKafka {
		hint = wrongCluster("republish the events that went to the wrong cluster before you run %q", walpost.GiveUpPolled.ForGap(g.ID)).Else("otherwise %s", hint)
	}
	return hint.Warn("These events arrive after newer events of their aggregates").
		Append(check(g)).
		Then("Then close the gap: %q", walpost.GiveUpPolled.ForGap(g.ID))
}

// check returns how an operator confirms that nothing is missing. "walpost verify" proves nothing about rows that it cannot
// read, and a gap does not know of all such rows.
func check(g checkpoint.Gap) *problem.Remedy {
	const compare = "compare Kafka with the application's data, and have the application write the missing events again"
	switch {
	case len(g.Replaced) > 0:
		return problem.Do("walpost does not read the other table that had the outbox's name: copy its rows into the outbox, omitting server-generated columns").
			Or("If it was dropped, %s", compare)
	case len(g.Others) > 0:
		return problem.Do("walpost does not read %s: if events were written there, copy the rows into the outbox, omitting server-generated columns",
			strings.Join(g.Others, ", ")).
			Or("If a table was dropped, %s", compare)
	case Unseen(g) != "":
		return problem.Do("walpost cannot publish the rows of a dropped table, or check whether they are in Kafka: %s", compare)
	case g.Marks.Column != "": // verify cannot read rows with marks
		return problem.Do("If rows of the gap were deleted, or their table was dropped, %s", compare)
	}
	return problem.Do("Check that %q reports no missing events; it covers only rows that are still in the outbox and within their topic's retention", walpost.VerifyNow).
		Then("If rows of the gap were deleted, or were in another table or database, %s", compare)
}

// lackingTopics is the value of --in-topic for the topics that lack records.
func lackingTopics(g checkpoint.Gap) string {
	var topics []string
	if g.Reason == checkpoint.KafkaLost { // a gap that was read has them in Offsets
		for _, p := range slices.AppendSeq(slices.Collect(maps.Keys(g.Lost)), maps.Keys(g.Offsets)) {
			topics = append(topics, p.Topic)
		}
	}
	slices.Sort(topics)
	// The names come from a table, and the operator gives them to a shell. A hint has room for some of them.
	list := strings.Join(slices.Compact(topics), ",")
	if len(list) > 500 || strings.Trim(list, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-,") != "" {
		list = ""
	}
	return cmp.Or(list, "*")
}

// marksHint returns how to make the relay publish marked rows again. "walpost replay" cannot select them: marking rewrites a row,
// which hides when it was inserted.
func marksHint(m checkpoint.Marks, reason string, anyAge bool) string {
	if reason == checkpoint.PublicationChanged {
		return fmt.Sprintf("insert into %s the rows of the old table whose %s is null: the relay publishes them", m.Table, m.Column)
	}
	take := "choose a TIME before the first missing event"
	if anyAge {
		take = "use -infinity as TIME to select all rows"
	}
	return fmt.Sprintf("restart the relay, so that it loads the quarantine's discarded events; then run update %s set %s = null where %[2]s >= 'TIME' to republish the events published since TIME; %s",
		m.Table, m.Column, take)
}

// asNewRows returns how to copy rows into a polled table, where a row with its old tx or mark would count as published.
func asNewRows(g checkpoint.Gap) *problem.Remedy {
	if !g.Polled {
		return nil
	}
	return problem.Do(", but only if you insert them in their original order and omit two columns: %s and the sequence-generated column. %s",
		cmp.Or(g.Marks.Column, "tx"), check(g))
}
