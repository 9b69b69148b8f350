package verifycmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/observe/verify"
)

// settledTexts describe the events that need no record in their topic, by verify.Settled.What.
var settledTexts = map[string]string{
	"quarantined": "are in quarantine",
	"discarded":   "were discarded",
	"replaced":    "were published in modified form",
	"expired":     "are older than their topics' retention",
	"compacted":   "are not in a compacted topic, which has a newer event of their key",
	"kafka_only":  fmt.Sprintf("are in Kafka but lost from the database (%q)", walpost.KafkaOnly),
	"outdated":    "are only in another topic, and their own is compacted and has a newer event of their key",
	"decided":     "were published from quarantine, possibly modified,",
	"excluded":    "predate the relay and are excluded by snapshot_condition",
	"unordered":   "cannot be checked for order, because their table's sequence was restarted",
}

// unprovenTexts say why deleted rows cannot be compared.
var unprovenTexts = map[verify.Why]string{
	verify.WhyIDs:     "their ids contain no timestamp (as UUIDv7 does) to assign them to this period",
	verify.WhyShared:  "other producers write to their topics, so records cannot be matched to these rows",
	verify.WhyRemoved: "their topics no longer retain all records of that period",
}

// clauses are the parts of verify's sentence.
type clauses []string

func (c *clauses) add(format string, args ...any) { *c = append(*c, fmt.Sprintf(format, args...)) }

// addCount adds a clause that begins its arguments with the count n, unless n is zero.
func (c *clauses) addCount(n int64, format string, args ...any) {
	if n > 0 {
		c.add(format, append([]any{words.Thousands(n)}, args...)...)
	}
}

// sentence sums up a report: what could not be proven, the events, what was found, and the exceptions. gap says that a
// gap is open, whose events may be in no table.
func sentence(r *verify.Report, gap bool) string {
	var c clauses
	events, others := c.addDoubts(r, gap)
	if onlyDeleted := len(r.Deleting) > 0 && !gap && len(r.LeftOut) == 0 && r.Events == 0 && len(r.Counts) == 0; !onlyDeleted {
		c.addEvents(r, gap, events, others)
		c.addOutcome(r, events)
		c.addExceptions(r)
	}
	return windowText(r) + " " + strings.Join(c, "; ") + "."
}

// addDoubts adds what could not be compared or proven. It returns the events that it has not counted, and whether its
// clauses concern further ones.
func (c *clauses) addDoubts(r *verify.Report, gap bool) (events int64, others bool) {
	const unproven = "it cannot be proven that every committed event is in its topic: "
	events, others = r.Events, len(r.Deleting) > 0 || len(r.LeftOut) > 0
	if len(r.Deleting) > 0 {
		c.add("%s", uncomparableText(r))
	}
	if len(r.LeftOut) > 0 {
		c.add("the events of %s were not compared", cli.SingleSpaced(words.FirstNames(r.LeftOut.Strings())))
	}
	if gap {
		c.add("events may be missing, because a gap is open")
	}
	for _, f := range r.Findings {
		switch rows := words.Thousands(f.Deleted); {
		case f.Why == verify.WhyGone:
			c.add(unproven+"%s rows without a record were deleted or updated during the comparison", rows)
			events -= f.Deleted
		case f.Why == verify.WhyUntimed:
			c.add(unproven+"%s rows cannot be dated, have no record, and may have expired in Kafka or been excluded by a snapshot_condition", rows)
			events -= f.Deleted
		case f.Kind == verify.Unproven:
			c.add(unproven+"the rows of %s are deleted, from %s to %s, and %s",
				rows, f.Time.UTC().Format(time.DateTime), f.Until.UTC().Format(time.DateTime), unprovenTexts[f.Why])
		default:
			continue
		}
		others = true
	}
	return events, others
}

// addEvents adds the number of events.
func (c *clauses) addEvents(r *verify.Report, gap bool, events int64, others bool) {
	noun := "event"
	if others {
		noun = "other event"
	}
	switch {
	case events == 0 && (gap || len(r.Deleting) > 0 || r.Counts[verify.Unknown] > 0):
		c.add("no %s is known", noun)
	case gap:
		c.add("%s %ss are known", words.Thousands(events), noun)
	case events == 0:
		c.add("no %s was committed", noun)
	case events == 1:
		c.add("1 %s was committed", noun)
	default:
		c.add("%s %ss were committed", words.Thousands(events), noun)
	}
}

// addOutcome adds the counts of the findings, or that the events are in their topics.
func (c *clauses) addOutcome(r *verify.Report, events int64) {
	var found clauses
	for _, kind := range verify.Kinds {
		if kind != verify.Unproven && kind != verify.Late {
			found.addCount(r.Counts[kind], "%s %s", findingText(kind))
		}
	}
	late := r.Counts[verify.Late]
	if len(found) > 0 {
		found.addCount(late, "%s %s", findingText(verify.Late))
		c.add("verify found: %s", strings.Join(found, ", "))
		return
	}
	if events <= 0 {
		return
	}
	subject, order := "every one", ""
	if len(r.Settled) > 0 {
		subject = "with the exceptions that follow, each"
	} else if events == 1 {
		subject = "it"
	}
	if late > 0 || events > withoutOrder(r) {
		order = ", and in order per aggregate"
	}
	if late > 0 {
		order += fmt.Sprintf(" except for %s in %s aggregates, which were published later, after newer ones", words.Thousands(late), words.Thousands(r.LateAggregates))
	}
	c.add("%s is in its topic exactly once, under its key%s", subject, order)
}

// addExceptions adds the events and records to which the outcome does not apply.
func (c *clauses) addExceptions(r *verify.Report) {
	c.addCount(r.ValuesNotCompared, "%s are present, value not compared, because the registry does not give their rows the schema ids that their records have")
	if len(r.Apart) > 0 {
		c.add("the order was compared only within each table, not between the events of %s", cli.SingleSpaced(strings.Join(r.Apart, " and ")))
	}
	for _, s := range r.Settled {
		c.add("%s %s", words.Thousands(s.Events), settledText(s))
	}
	c.addCount(r.Replayed, "%s more records come from replays (%q)", walpost.Replay)
	c.addCount(r.Mended, "%s records with a wrong payload, key or topic are still in Kafka, and a replay has republished their events")
	if len(r.Trusted) > 0 {
		c.add("these replays are accepted because of --trust-replay: %s", cli.SingleSpaced(strings.Join(r.Trusted, ", ")))
	}
	c.addCount(r.Deleted, "the rows of %s have since been deleted, and were checked against the ledger")
	c.addCount(r.Uncompared, "%s more records belong to another period according to their ids, and their rows are deleted")
	c.addCount(r.Orderless, "the order of %s events was not compared, because their original order cannot be determined")
	for _, what := range slices.Sorted(maps.Keys(r.Other)) {
		c.add("%s %s were not compared", words.Thousands(r.Other[what]), what)
	}
	if r.NewerTopics != "" {
		c.add("%s", cli.SingleSpaced(r.NewerTopics))
	}
	for _, g := range r.GivenUp {
		c.add("gap %d of %s may have had events that are in no table, and was given up by %s: '%s'",
			g.ID, g.Noted.UTC().Format(time.DateTime), g.By, cli.SingleSpaced(g.Reason))
	}
}

func settledText(s verify.Settled) string {
	if s.What == "repeated" {
		return "are duplicated because " + s.Reason
	}
	text := settledTexts[s.What]
	if s.By != "" {
		text += " by " + s.By
	}
	if s.Reason != "" {
		text += ": '" + cli.SingleSpaced(s.Reason) + "'"
	}
	return text
}

// withoutOrder counts the events whose order was not compared, including those that have no record.
func withoutOrder(r *verify.Report) int64 {
	n := r.Orderless
	for _, s := range r.Settled {
		if slices.Contains([]string{"quarantined", "discarded", "expired", "compacted", "outdated", "excluded", "unordered"}, s.What) {
			n += s.Events
		}
	}
	return n
}

// findingText names a kind, for one and for more.
func findingText(k verify.Kind) string {
	return map[verify.Kind]string{
		verify.Missing: "missing", verify.Pending: "not published yet", verify.Changed: "with a different payload", verify.WrongKey: "with a different key",
		verify.WrongTopic: "in another topic", verify.WrongPartition: "in the wrong partition for their key", verify.OutOfOrder: "out of order",
		verify.Doubled: "in Kafka more than once", verify.Unknown: "in Kafka without a row", verify.Unbalanced: "periods in which deleted rows and records differ",
		verify.UnknownReplay: "from a replay that is not recorded in the database",
		verify.SharedID:      "with the same id as another event (consumers treat them as duplicates)",
		verify.Late:          "published later, after newer events of their aggregates",
	}[k]
}

// windowText begins the sentence.
func windowText(r *verify.Report) string {
	to := r.To.UTC().Format(time.DateTime) + " UTC"
	if r.Later {
		return "Up to " + to + ", and in part after it,"
	}
	if r.From.IsZero() {
		return "Up to " + to
	}
	return "Between " + r.From.UTC().Format(time.DateTime) + " and " + to
}

// uncomparableText begins verify's sentence.
func uncomparableText(r *verify.Report) string {
	text := "verify cannot compare the outbox with Kafka, because " + command.DeletesRows(r.Deleting)
	if r.Rowless > 0 {
		text += fmt.Sprintf(" (records without a row: %s)", words.Thousands(r.Rowless))
	}
	return text
}
