package stored

import (
	"fmt"
	"strconv"
	"strings"
)

// walpost.gap keeps some facts only inside the sentences of detail, problem and closed_because. The wording in
// this file is therefore a stored format.

// GapDetail is a gap's detail: a sentence on its cause, optionally followed by "; " and its consequences.
type GapDetail string

// KafkaMoved returns the detail of an another_kafka gap. It identifies the pair of clusters, and is compared as a whole.
func KafkaMoved(before, now string) string {
	return fmt.Sprintf("what was published until then is in the Kafka cluster %s, and this one is %s", before, now)
}

// BlamesPublication reports, for a publication_changed gap, whether the publication itself changed rather than
// one of its tables. The errors of package slot begin with their subject.
func (d GapDetail) BlamesPublication() bool { return strings.HasPrefix(string(d), "publication ") }

// WithCause returns the detail with another first part.
func (d GapDetail) WithCause(cause string) string {
	return string(Explain(cause, Explanation(d).Hint()))
}

const published = " events are published from the table"

// BackfillSummary begins problem or closed_because after a backfill that has published what it could.
func BackfillSummary(events uint64, rows int) string {
	return fmt.Sprintf("%d%s, of %d that it has", events, published, rows)
}

// BackfilledSQL is the condition that a column begins with a BackfillSummary.
func BackfilledSQL(column string) string { return column + ` ~ '^[0-9]+` + published + `'` }

// GivenUp begins closed_because when an operator closes a gap. The operator's reason follows, so it cannot pass
// for a BackfillSummary.
const GivenUp = "given up: "

// GivenUpSQL is the condition that closed_because begins with GivenUp.
func GivenUpSQL(column string) string { return `starts_with(` + column + `, '` + GivenUp + `')` }

// GivenUpReasonSQL is the operator's reason in a column for which GivenUpSQL holds.
func GivenUpReasonSQL(column string) string {
	return `substr(` + column + `, ` + strconv.Itoa(len(GivenUp)+1) + `)`
}

// GapProblem is a gap's problem: the Explanation of why a backfill left the gap open.
type GapProblem string

// Phrases that a backfill's doubt must contain for GapProblem to recognize it.
const (
	NoRows   = "no row belongs to "
	FromTime = "--from TIME"
)

// Published reports whether the backfill published what it could and ended in a doubt, rather than failing.
func (p GapProblem) Published() bool {
	afterCount := strings.TrimLeft(string(p), "0123456789")
	return len(afterCount) < len(p) && strings.HasPrefix(afterCount, published)
}

// Events returns how many events the backfill has published, if Published holds.
func (p GapProblem) Events() int64 {
	count, _, _ := strings.Cut(string(p), published)
	n, _ := strconv.ParseInt(count, 10, 64)
	return n
}

// HasTopicsWithoutRows reports whether no row belongs to some lost topics, so that another backfill would publish
// nothing there.
func (p GapProblem) HasTopicsWithoutRows() bool { return strings.Contains(string(p), NoRows) }

// NeedsFrom reports whether the operator was asked to choose the rows with --from.
func (p GapProblem) NeedsFrom() bool { return strings.Contains(string(p), FromTime) }

// ForGap returns the problem with --gap in the commands that it suggests. One backfill stores the same problem with
// all its gaps, so the stored commands name none. --give-up, --confirm and --from always get the flag, because other gaps may be
// open and have older rows. A plain "walpost recover" gets it if the gaps are decided separately.
func (p GapProblem) ForGap(id int64, separately bool) Explanation {
	gap := " --gap " + strconv.FormatInt(id, 10)
	text := strings.ReplaceAll(string(p), " --give-up REASON", " --give-up REASON"+gap)
	text = strings.ReplaceAll(text, "walpost recover --from", "walpost recover"+gap+" --from")
	text = strings.ReplaceAll(text, " --confirm REASON", " --confirm REASON"+gap)
	if separately {
		text = strings.ReplaceAll(text, `"walpost recover"`, `"walpost recover`+gap+`"`)
	}
	return Explanation(text)
}
