package stored

import (
	"fmt"
	"strings"
)

// walpost.gap keeps some facts only inside the sentences of detail, problem and closed_because. The wording below is
// therefore a stored format that must not change. No other file matches it.

const published = " events are published from the table"

// Summary begins problem or closed_because after a backfill that has published what it could.
func Summary(events uint64, rows int) string {
	return fmt.Sprintf("%d%s, of %d that it has", events, published, rows)
}

// SummarySQL is a regular expression, as an SQL literal, for a column that begins with a Summary.
const SummarySQL = `'^[0-9]+` + published + `'`

// GivenUp begins closed_because when an operator closes a gap. The operator's reason follows, so it cannot pass for a Summary.
const GivenUp = "given up: "

// Phrases that a backfill's doubt must contain for DecodeProblem to recognize it.
const (
	NoRows   = "no row belongs to "
	FromTime = "--from TIME"
)

// Problem is the outcome of a backfill that left its gap open.
type Problem struct {
	// Published says that the backfill published what it could and ended in a doubt, rather than failing.
	Published bool
	// NoRows says that no row belongs to some lost topics, so another backfill would publish nothing there.
	NoRows bool
	// NeedsFrom says that the operator was asked to choose the rows with --from.
	NeedsFrom bool
}

// DecodeProblem decodes a gap's problem column.
func DecodeProblem(problem string) Problem {
	afterCount := strings.TrimLeft(problem, "0123456789")
	return Problem{
		Published: afterCount != problem && strings.HasPrefix(afterCount, published),
		NoRows:    strings.Contains(problem, NoRows),
		NeedsFrom: strings.Contains(problem, FromTime),
	}
}

// OfPublication decodes the detail of a publication_changed gap. It reports whether the publication itself changed,
// rather than one of its tables: the errors of package slot begin with their subject.
func OfPublication(detail string) bool { return strings.HasPrefix(detail, "publication ") }

// KafkaMoved is the detail of an another_kafka gap. It identifies the pair of clusters, and is compared as a whole.
func KafkaMoved(before, now string) string {
	return fmt.Sprintf("what was published until then is in the Kafka cluster %s, and this one is %s", before, now)
}
