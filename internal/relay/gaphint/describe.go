// Package gaphint says what a gap means and what to do about it. It computes both from the gap's codes and numbers.
package gaphint

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Describe says what may be missing, and why the last backfill left the gap open.
func Describe(g checkpoint.Gap) string {
	if g.Unproven() {
		return describeUnproven(g)
	}
	text := strings.Join(slices.DeleteFunc([]string{g.Detail, Unseen(g), DescribeBackfill(g)}, func(part string) bool { return part == "" }), "; ")
	to := "now"
	if g.To > 0 {
		to = g.To.String()
	}
	switch {
	case !HasRange(g):
		return "events may be missing in Kafka: " + text
	case g.From == 0:
		return fmt.Sprintf("events committed before %s may be missing in Kafka: %s", to, text)
	}
	return fmt.Sprintf("events committed between %s and %s may be missing in Kafka: %s", g.From, to, text)
}

func describeUnproven(g checkpoint.Gap) string {
	return fmt.Sprintf("no event of gap %d is missing unless its row was deleted before the backfill. "+
		"walpost cannot rule that out, because %s", g.ID, g.Backfill.Error.Cause())
}

// DescribeBackfill says why the last backfill left the gap open, or returns "".
func DescribeBackfill(g checkpoint.Gap) string {
	switch b := g.Backfill; {
	case g.Unproven():
		return summarize(b.Events, b.From) + ", so " + describeUnproven(g)
	case b.Published:
		return summarize(b.Events, b.From) + ", but " + b.Error.Cause()
	}
	return g.Backfill.Error.Cause()
}

// DescribeClosed says how a gap was closed.
func DescribeClosed(c checkpoint.Closed) string {
	if c.BackfillEvents == nil || c.ClosedAs == checkpoint.ClosedGivenUp {
		return strings.ReplaceAll(string(c.ClosedAs), "_", " ") + ": " + c.ClosedNote
	}
	how := string(c.ClosedAs) + ": "
	switch outcome := checkpoint.BackfillOutcome(c.ClosedAs); {
	case outcome == checkpoint.Declared:
		how = "the gap is "
	case outcome == checkpoint.Proven && c.BackfillFrom != nil:
		how = "the gap is closed: "
	case outcome == checkpoint.Proven:
		how = "the gap is closed, and none of its events is missing: "
	}
	return summarize(*c.BackfillEvents, *cmp.Or(c.BackfillFrom, &time.Time{})) + "; " + how + c.ClosedNote
}

func summarize(events int64, from time.Time) string {
	text := "the backfill published " + words.Plural(events, "event")
	if !from.IsZero() {
		text += " from " + from.UTC().Format(time.RFC3339) + " on (older rows were skipped by --from)"
	}
	return text
}

// HasRange reports whether From and To mean something to an operator. A cursor's positions do not, nor do those of two servers.
func HasRange(g checkpoint.Gap) bool {
	kind := stored.KindOf(g.Reason)
	return !g.Polled && !kind.OtherServer && !kind.FromDump && (g.To == 0 || g.From < g.To)
}

// Unseen describes the events of a polled gap that neither "walpost replay" nor "walpost verify" can read, or returns "".
func Unseen(g checkpoint.Gap) string {
	var list []string
	tell := func(format string, tables []string) {
		if g.Polled && len(tables) > 0 {
			list = append(list, fmt.Sprintf(format, strings.Join(slices.Compact(slices.Sorted(slices.Values(tables))), ", ")))
		}
	}
	tell("rows written to another table while it was named %s are not in the outbox", g.Replaced)
	tell("%s may have had the name of the outbox for a while, and was not read", g.Others)
	if !g.FromDump() { // there each table has another OID
		tell("events that were unpublished when %s was dropped are missing", g.Dropped)
		tell("%s was created after the gap began, and may have replaced another table of that name", g.Younger)
	}
	return strings.Join(list, "; ")
}
